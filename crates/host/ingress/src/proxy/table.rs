//! The routing table. A new table inherits the pools, health, counters, parsed keys and verified passwords of the
//! previous one.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use host_proto::Secret;
use host_proto::desired::{Certificate, Domain, HttpRoute, Upstream};
use host_proto::id::{CertificateId, ServiceId};
use host_proto::message::ServiceTraffic;
use host_proto::probe::route_key;
use http::header::{HOST, TRANSFER_ENCODING};
use http::uri::PathAndQuery;
use http::{HeaderValue, Request, Uri, Version};
use hyper::body::Body;
use ipnet::IpNet;
use rustls::sign::CertifiedKey;

use super::backend::Backend;
use super::basic_auth::{HashLock, Verifier};
use super::canary::Stage;
use super::failing_paths::FailingPaths;
use super::gap::Gap;
use super::guard::Guards;
use super::record::Counters;
use super::{Config, headers, path};

/// The routing table. Maps keyed by name store `*.example.com` as `.example.com`, so that a lookup needs no allocation.
#[derive(Default)]
pub(super) struct Table {
    /// Longest path first.
    routes: HashMap<String, Vec<Arc<Route>>>,
    certificates: HashMap<String, Arc<CertifiedKey>>,
    keys: HashMap<CertificateId, Arc<CertifiedKey>>,
    trusted: Vec<IpNet>,
    verifiers: Vec<Arc<Verifier>>,
    hash_lock: HashLock,
    pub(super) rejected: Vec<(CertificateId, String)>,
    pub(super) backends: HashMap<Upstream, Arc<Backend>>,
    /// By service and domain. A service keeps the counters of its former domains, so that its sums never fall.
    counters: BTreeMap<ServiceId, BTreeMap<String, Counters>>,
    pub(super) stages: BTreeMap<String, Arc<Stage>>,
    /// By domain.
    pub(super) gaps: BTreeMap<String, Arc<Gap>>,
    /// By domain, with the upstreams that they are about.
    failing_paths: BTreeMap<String, (Vec<Upstream>, Arc<FailingPaths>)>,
    pub(super) thumbprint: String,
    pub(super) https_port: u16,
    pub(super) access_log: bool,
}

pub(super) struct Route {
    pub(super) domain: Domain,
    pub(super) service: Arc<str>,
    pub(super) counters: Counters,
    pub(super) guards: Guards,
    pub(super) stage: Option<Arc<Stage>>,
    pub(super) gap: Option<Arc<Gap>>,
    pub(super) failing_paths: Arc<FailingPaths>,
    /// Canary backends come last, starting at `first_canary`.
    backends: Vec<Arc<Backend>>,
    first_canary: usize,
    /// Round-robin positions for the baseline and the canary backends.
    next: [AtomicUsize; 2],
}

impl Table {
    pub(super) fn build(config: &Config, old: &Self, workers: usize) -> Self {
        let ingress = &config.ingress;
        let mut table = Self {
            trusted: ingress.trusted_proxies.iter().filter_map(|range| range.parse().ok()).collect(),
            thumbprint: ingress.acme_thumbprint.clone(),
            https_port: ingress.https_port,
            access_log: ingress.access_log,
            hash_lock: old.hash_lock.clone(),
            ..Self::default()
        };
        ingress.routes.iter().for_each(|route| table.add_route(route, old, workers));
        table.routes.values_mut().for_each(|routes| routes.sort_by_key(|it| Reverse(it.domain.path.len())));
        config.certificates.iter().for_each(|certificate| table.add_certificate(certificate, old));
        table
    }

    fn add_route(&mut self, route: &HttpRoute, old: &Self, workers: usize) {
        let backend = |upstream: &Upstream| {
            let inherit =
                || old.backends.get(upstream).cloned().unwrap_or_else(|| Backend::new(upstream, workers));
            self.backends.entry(upstream.clone()).or_insert_with(inherit).clone()
        };
        let canaries = route.canary.iter().flat_map(|it| &it.upstreams);
        let backends = route.upstreams.iter().chain(canaries).map(backend).collect();
        let stage = route.canary.as_ref().map(|split| {
            let inherit = || old.stages.get(&split.id).cloned().unwrap_or_else(|| Stage::new(split, workers));
            self.stages.entry(split.id.clone()).or_insert_with(inherit).clone()
        });
        let gap = (route.hold && route.upstreams.is_empty()).then(|| self.gap(&route.domain, old));
        let failing_paths = self.failing_paths(route, old);
        let (first_canary, next) = (route.upstreams.len(), Default::default());
        let inherit = || old.counters.get(&route.service_id).cloned().unwrap_or_default();
        let by_domain = self.counters.entry(route.service_id.clone()).or_insert_with(inherit);
        let counters =
            by_domain.entry(route.domain.to_string()).or_insert_with(|| Counters::new(workers)).clone();
        let guards = Guards::new(&route.rules, |hash| self.verifier(hash, old));
        let (domain, service) = (route.domain.clone(), route.service.as_str().into());
        let routes = self.routes.entry(domain.name.trim_start_matches('*').to_owned()).or_default();
        routes.push(Arc::new(Route {
            domain,
            service,
            counters,
            guards,
            stage,
            gap,
            failing_paths,
            backends,
            first_canary,
            next,
        }));
    }

    fn gap(&mut self, domain: &Domain, old: &Self) -> Arc<Gap> {
        let key = domain.to_string();
        let gap = old.gaps.get(&key).cloned().unwrap_or_else(|| Gap::new(domain));
        self.gaps.entry(key).or_insert(gap).clone()
    }

    /// Starts over when the replicas change, so that no release is blamed for a path of the one before.
    fn failing_paths(&mut self, route: &HttpRoute, old: &Self) -> Arc<FailingPaths> {
        let key = route.domain.to_string();
        let kept = old.failing_paths.get(&key).filter(|(upstreams, _)| *upstreams == route.upstreams);
        let paths = kept.map_or_else(FailingPaths::new, |(_, paths)| paths.clone());
        self.failing_paths.insert(key, (route.upstreams.clone(), paths.clone()));
        paths
    }

    fn verifier(&mut self, hash: &Secret, old: &Self) -> Arc<Verifier> {
        let find = |table: &Self| table.verifiers.iter().find(|it| it.is_for(hash)).cloned();
        find(self).unwrap_or_else(|| {
            let verifier = find(old).unwrap_or_else(|| Verifier::new(hash, &self.hash_lock));
            self.verifiers.push(verifier.clone());
            verifier
        })
    }

    fn add_certificate(&mut self, certificate: &Certificate, old: &Self) {
        let load =
            || crate::certificate::load(&certificate.chain_pem, certificate.key_pem.expose()).map(Arc::new);
        let loaded = old.keys.get(&certificate.id).cloned().map_or_else(load, Ok);
        for name in certificate.names.iter().map(|name| name.trim_start_matches('*')) {
            // An unusable certificate does not displace the one in use.
            if let Some(key) = loaded.as_ref().ok().or_else(|| old.certificates.get(name)) {
                self.certificates.entry(name.to_owned()).or_insert_with(|| key.clone());
            }
        }
        match loaded {
            Ok(key) => drop(self.keys.insert(certificate.id.clone(), key)),
            Err(error) => self.rejected.push((certificate.id.clone(), error)),
        }
    }

    pub(super) fn traffic(&self) -> Vec<ServiceTraffic> {
        let mut traffic = Vec::new();
        for (service, by_domain) in &self.counters {
            let domains = by_domain.iter().map(|(domain, counters)| (domain.clone(), counters.total()));
            let worst = |domain: &String| Some((domain.clone(), self.failing_paths.get(domain)?.1.worst()?));
            let failing_paths = by_domain.keys().filter_map(worst).collect();
            traffic.push(ServiceTraffic {
                failing_paths,
                ..ServiceTraffic::of_domains(service.clone(), domains.collect())
            });
        }
        traffic
    }

    pub(super) fn route_keys(&self) -> BTreeSet<String> {
        let mut keys = BTreeSet::new();
        for route in self.routes.values().flatten() {
            keys.extend(
                route.backends.iter().map(|backend| route_key(&route.domain, backend.address.port())),
            );
        }
        keys
    }

    /// The routes of a lower-case name. An exact name hides a wildcard.
    pub(super) fn routes(&self, name: &str) -> &[Arc<Route>] {
        lookup(&self.routes, name).map_or(&[], Vec::as_slice)
    }

    pub(super) fn certificate(&self, name: &str) -> Option<&Arc<CertifiedKey>> {
        lookup(&self.certificates, name)
    }

    pub(super) fn trusts(&self, ip: IpAddr) -> bool {
        self.trusted.iter().any(|range| range.contains(&ip))
    }
}

fn lookup<'a, T>(map: &'a HashMap<String, T>, name: &str) -> Option<&'a T> {
    map.get(name).or_else(|| map.get(name.get(name.find('.')?..)?))
}

impl Route {
    pub(super) fn matches(&self, path: &str) -> bool {
        path::is_under(path, &self.domain.path)
    }

    /// Sets the target, version and framing that the backend's protocol needs.
    pub(super) fn retarget(&self, request: &mut Request<impl Body>, host: HeaderValue) -> Option<()> {
        let domain = &self.domain;
        let mut target = std::mem::take(request.uri_mut()).into_parts().path_and_query?;
        if domain.strip_path && !domain.path.is_empty() {
            let rest = target.as_str().strip_prefix(&domain.path)?;
            target = PathAndQuery::try_from(format!("/{}", rest.strip_prefix('/').unwrap_or(rest))).ok()?;
            request.headers_mut().insert("x-forwarded-prefix", domain.path.as_str().try_into().ok()?);
        }
        if domain.h2c {
            *request.uri_mut() = Uri::builder()
                .scheme("http")
                .authority(host.as_bytes())
                .path_and_query(target)
                .build()
                .ok()?;
            *request.version_mut() = Version::HTTP_2;
            request.headers_mut().remove(HOST);
            return Some(());
        }
        if request.version() == Version::HTTP_2 {
            headers::join_cookies(request.headers_mut());
        }
        if !request.body().is_end_stream() && request.body().size_hint().exact().is_none() {
            request.headers_mut().insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
        }
        *request.uri_mut() = target.into();
        *request.version_mut() = Version::HTTP_11;
        request.headers_mut().insert(HOST, host);
        Some(())
    }

    /// Picks the next backend round-robin that is not in `failed`, preferring the request's release. An ejected backend
    /// is chosen only as a last resort.
    pub(super) fn pick(&self, failed: &[usize], canary: bool) -> Option<(usize, &Arc<Backend>)> {
        let (old, new) = (0..self.first_canary, self.first_canary..self.backends.len());
        let (own, other) = if canary { (new, old) } else { (old, new) };
        let next = &self.next[usize::from(canary)];
        let first = own.start + next.fetch_add(1, Relaxed).checked_rem(own.len()).unwrap_or(0);
        let mut untried =
            (first..own.end).chain(own.start..first).chain(other).filter(|index| !failed.contains(index));
        let index =
            untried.clone().find(|index| self.backends[*index].admits()).or_else(|| untried.next())?;
        if index != first && own.contains(&index) {
            // Otherwise the neighbour of an ejected backend would get twice its share.
            next.store(index - own.start + 1, Relaxed);
        }
        Some((index, &self.backends[index]))
    }

    pub(super) fn is_canary(&self, backend: usize) -> bool {
        backend >= self.first_canary
    }
}
