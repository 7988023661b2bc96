//! Published routes as ours. The format leaves it to the primary ingress host when to order a certificate.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use host_proto::desired::{AcmeOrder, Certificate, Domain, HttpRoute, Ingress, Upstream};
use host_proto::id::{CertificateId, RouteId, ServiceId};
use host_proto::{DesiredState, Secret};
use serde_json::json;

use super::state::Fresh;
use super::{AgentEdge, Settings, resources};
use crate::channel::{Channel, parse};
use crate::format::{self, CertStatus, DomainStatus, set, timestamp};
use crate::{Result, ids};

/// The pause after a first order, whose challenge may have reached another host too early, and after later ones.
const RETRY_MS: [u64; 2] = [60_000, 20 * 60_000];

fn directory_url(ca: &str) -> &str {
    match ca {
        "" | "production" => "https://acme-v02.api.letsencrypt.org/directory",
        "staging" => "https://acme-staging-v02.api.letsencrypt.org/directory",
        url => url,
    }
}

fn certificate(it: &format::Certificate) -> Result<Certificate> {
    let (id, names) =
        (ids::derived(&format!("{} {}", it.domain, it.cert_pem))?, vec![it.domain.to_lowercase()]);
    Ok(Certificate { id, names, chain_pem: it.cert_pem.clone(), key_pem: it.key_pem.clone() })
}

impl Fresh {
    /// `address` may have a port of its own.
    fn upstream(&self, field: &str, address: &str, port: u16) -> Result<Upstream> {
        let it =
            address.parse().or_else(|_| ids::field(field, address).map(|ip| SocketAddr::new(ip, port)))?;
        let id = resources::replica_at(&self.state, it.ip()).map_or_else(|| ids::derived(address), Ok)?;
        Ok(Upstream { replica_id: id, ip: it.ip(), port: it.port() })
    }

    pub(super) fn add_routes(&mut self, published: &format::DesiredState) -> Result {
        for it in &published.tcp_proxies {
            let upstreams =
                it.upstreams.iter().map(|at| self.upstream("tcpProxies.upstreams", at, it.host_port));
            let route = parse(json!({
                "id": ids::derived::<RouteId>(&it.host_port.to_string())?, "kind": "tcp", "listen_port": it.host_port,
                "upstreams": upstreams.collect::<Result<Vec<_>>>()?,
            }))?;
            self.state.routes.push(route);
        }
        let Some(published) = &published.ingress else { return Ok(()) };
        let mut ingress: Ingress = parse(json!({
            "http_port": 80, "https_port": 443, "trusted_proxies": published.trusted_proxies,
            "acme": published.acme_primary.then(|| json!({
                "directory_url": directory_url(&published.acme_ca), "email": published.acme_email,
            })),
        }))?;
        self.errors
            .extend(published.console.as_ref().map(|_| "ingress: this agent serves no console".to_owned()));
        for it in &published.routes {
            if published.private || !matches!(&*it.tls, "acme" | "off" | "pending") {
                let reason = "this agent serves neither a private ingress nor tls internal";
                self.errors.push(format!("route {}: {reason}", it.domain));
                continue;
            }
            let (name, https) = (it.domain.to_lowercase(), it.tls == "acme");
            let domain = Domain { name, port: it.port, https, ..Domain::default() };
            let service_id: ServiceId = ids::local("routes.serviceId", &it.service_id)?;
            let route = |domain, upstreams| {
                let (service_id, service) = (service_id.clone(), it.upstream_name.clone());
                HttpRoute {
                    domain,
                    service_id,
                    service,
                    upstreams,
                    rules: Vec::new(),
                    canary: None,
                    hold: false,
                }
            };
            // Only the primary host can answer a challenge.
            if let Some(primary) =
                set(&*published.acme_primary_addr).filter(|_| https && !published.acme_primary)
            {
                let relay =
                    Domain { path: "/.well-known/acme-challenge".to_owned(), https: false, ..domain.clone() };
                ingress.routes.extend(self.upstream("", primary, 80).map(|it| route(relay, vec![it])));
            }
            let ips = published
                .upstreams
                .iter()
                .filter(|known| known.name == it.upstream_name)
                .flat_map(|it| &it.ips);
            let upstreams =
                ips.map(|ip| self.upstream("upstreams.ips", ip, it.port)).collect::<Result<_>>()?;
            ingress.routes.push(route(domain, upstreams));
        }
        self.state.certificates = published.certificates.iter().map(certificate).collect::<Result<_>>()?;
        self.state.ingress = Some(ingress).filter(|_| !published.private);
        Ok(())
    }
}

/// What this host knows about each name.
#[derive(Debug, Default)]
pub(super) struct Certificates {
    /// When to renew the server's certificate.
    renew_at: BTreeMap<String, u64>,
    /// When to order again, and the result of the last order.
    orders: BTreeMap<String, (u64, Result<format::Certificate>)>,
    status: CertStatus,
    /// The names of the last applied state. The proxy could not answer the challenge for another.
    pub(super) served: BTreeSet<String>,
}

impl Certificates {
    pub(super) fn receive(&mut self, state: &mut DesiredState, settings: &Settings) {
        let renewal =
            |it: &Certificate| Some((it.names.concat(), (settings.renew_at)(&it.chain_pem, &it.key_pem)?));
        self.renew_at = state.certificates.iter().filter_map(renewal).collect();
        if let Some(Ingress { acme: Some(acme), acme_thumbprint, .. }) = &mut state.ingress {
            (acme.account_key_pem, *acme_thumbprint) = settings.acme_account.clone();
        }
    }

    /// The certificates from this host that are newer than the server's.
    pub(super) fn unconfirmed(&self) -> impl Iterator<Item = &format::Certificate> {
        let newer = self.orders.iter().filter(|(name, (at, _))| self.renew_at.get(*name) < Some(at));
        newer.filter_map(|(_, (_, result))| result.as_ref().ok())
    }

    /// Adds those certificates and the orders that are due, and reports the status of the names.
    pub(super) fn add(&mut self, state: &mut DesiredState, channel: &mut Channel) {
        let Some(Ingress { acme: Some(acme), routes, .. }) = &mut state.ingress else { return };
        // The proxy uses the first certificate for a name.
        state.certificates.splice(..0, self.unconfirmed().flat_map(certificate));
        let mut status = CertStatus::default();
        for name in routes.iter().filter(|it| it.domain.https).map(|it| &it.domain.name) {
            let wildcard = format!("*.{}", name.split_once('.').unwrap_or_default().1);
            let is_valid = self.renew_at.get(name).max(self.renew_at.get(&wildcard)) > Some(&channel.now);
            let (order_at, result) = self.orders.get(name).map_or((0, None), |it| (it.0, Some(&it.1)));
            let (text, error) = match result {
                _ if is_valid => ("active", ""),
                None if !self.served.contains(name) => ("issuing", ""),
                _ if order_at <= channel.now => {
                    let order = |cert_id| AcmeOrder { cert_id, name: name.clone(), replaces: None };
                    acme.orders.extend(ids::derived(&format!("{name} {order_at}")).map(order));
                    ("issuing", "")
                }
                Some(Err(error)) => ("error", &**error),
                _ => ("active", ""),
            };
            status.domains.insert(name.clone(), DomainStatus { status: text.into(), error: error.into() });
        }
        if std::mem::replace(&mut self.status, status) != self.status {
            channel.publish(&self.status);
        }
    }
}

impl AgentEdge {
    pub(super) fn finish_order(&mut self, id: &CertificateId, result: Result<(String, Secret)>) {
        let mut orders = self.local.ingress.iter().flat_map(|it| &it.acme).flat_map(|it| &it.orders);
        let Some(name) = orders.find(|it| it.cert_id == *id).map(|it| it.name.clone()) else { return };
        let renew_at = result.as_ref().ok().and_then(|(chain, key)| (self.settings.renew_at)(chain, key));
        let result = result.map(|(cert_pem, key_pem)| {
            let not_after = (self.settings.codecs.expiry)(&cert_pem, &key_pem).map_or(0, timestamp);
            format::Certificate { domain: name.clone(), cert_pem, key_pem, not_after }
        });
        result.iter().for_each(|it| self.channel.publish(it));
        let now = self.channel.now;
        let retry_at = now + RETRY_MS[usize::from(self.certs.orders.contains_key(&name))];
        self.certs.orders.insert(name, (renew_at.filter(|it| *it > now).unwrap_or(retry_at), result));
    }
}
