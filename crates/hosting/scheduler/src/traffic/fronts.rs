//! Who connects to a service, and which of those are proxies through which its visitors enter.
//!
//! These questions are asked for each service, and finding a service's desired release takes a search. So a list first
//! rules out services by their releases alone, with [`owners`].

use std::collections::BTreeSet;

use host_proto::id::ServiceId;
use host_proto::probe::{BEHIND, DomainProbe, ProbeOutcome};
use hosting_model::database::Database;
use hosting_model::hosting::{ProjectSnapshot, Release, Replica, Service};
use hosting_model::service::{Check, Order};
use model::RunningTime;

use super::probes::{ProjectDomains, request_path, serving};
use crate::jobs::dependencies;
use crate::moves::moving;
use crate::step::{running_deployment, runs_container_of};
use crate::storage::{current_release, desired_order};
use crate::verdict::{published, used_ports};
use crate::watch::stores_data;

/// Images that pass requests on. They find their app by name, so their Compose files often omit `depends_on`.
const PROXY_IMAGES: [&str; 7] = ["caddy", "envoy", "haproxy", "httpd", "nginx", "openresty", "traefik"];
/// The name for which a published port is asked.
const LOCAL: &str = "localhost";
const MAX_INTERNAL_PROBES: usize = 4;

fn running_release<'a>(snapshot: &'a ProjectSnapshot, service: &Service) -> Option<&'a Release> {
    let desired = snapshot.desired(service);
    desired
        .release
        .filter(|release| desired.count > 0 && !release.spec.one_shot && !release.spec.is_collector())
}

/// The services that have such a release, whether or not it is the desired one.
fn owners<'a>(
    snapshot: &'a ProjectSnapshot,
    matches: impl Fn(&'a Release) -> bool,
) -> BTreeSet<&'a ServiceId> {
    let mut ids = BTreeSet::new();
    for release in snapshot.releases.values() {
        if matches(release) {
            ids.insert(&release.service_id);
        }
    }
    ids
}

fn is_bare_proxy(release: &Release) -> bool {
    let image = release.spec.container.image.short();
    let name = image.rsplit('/').next().unwrap_or_default().split([':', '@', '-']).next().unwrap_or_default();
    release.spec.depends_on.is_empty() && PROXY_IMAGES.contains(&name)
}

/// Whether `user` connects to `service` itself.
fn connects_to(snapshot: &ProjectSnapshot, user: &Service, service: &Service) -> bool {
    let Some((own, other)) = running_release(snapshot, user).zip(running_release(snapshot, service)) else {
        return false;
    };
    if own.spec.depends_on.iter().any(|dependency| dependency.service == service.name) {
        return true;
    }
    // What has an entrance of its own, or is a database, is not behind a proxy by default.
    let is_app = other.spec.domains.is_empty()
        && !is_bare_proxy(other)
        && Database::of(&other.spec.container).is_none();
    is_app && is_bare_proxy(own) && !dependencies(snapshot, &service.name).contains(user.name.as_str())
}

/// The running services that connect to a service.
pub(crate) fn users<'a>(snapshot: &'a ProjectSnapshot, service: &Service) -> Vec<&'a Service> {
    let possible = owners(snapshot, |release| {
        release.spec.depends_on.iter().any(|it| it.service == service.name) || is_bare_proxy(release)
    });
    snapshot
        .services
        .iter()
        .filter(|user| possible.contains(&user.id) && connects_to(snapshot, user, service))
        .collect()
}

/// Whether the requests for `front` can reach `service`.
pub fn is_behind(snapshot: &ProjectSnapshot, service: &Service, front: &Service) -> bool {
    dependencies(snapshot, &front.name).contains(service.name.as_str())
        || is_implied_behind(snapshot, service, front)
}

/// The services that the requests for `front` can reach.
pub(crate) fn behind<'a>(snapshot: &'a ProjectSnapshot, front: &Service) -> Vec<&'a Service> {
    let declared = dependencies(snapshot, &front.name);
    // A service with domains of its own is only behind those that declare it.
    let inner = owners(snapshot, |release| release.spec.domains.is_empty());
    let is_reached = |service: &&Service| {
        declared.contains(service.name.as_str())
            || (inner.contains(&service.id) && is_implied_behind(snapshot, service, front))
    };
    snapshot.services.iter().filter(is_reached).collect()
}

fn is_implied_behind(snapshot: &ProjectSnapshot, service: &Service, front: &Service) -> bool {
    connects_to(snapshot, front, service) || keeps_data_for(snapshot, service, front)
}

/// Compose files often omit `depends_on`, so a database counts, and so does a store that a variable of `front` names.
fn keeps_data_for(snapshot: &ProjectSnapshot, service: &Service, front: &Service) -> bool {
    let Some((store, user)) = running_release(snapshot, service).zip(running_release(snapshot, front)) else {
        return false;
    };
    if service.id == front.id || !store.spec.domains.is_empty() {
        return false;
    }
    let names_it = |value: &String| value.split(['/', '@', ':', ',']).any(|part| part == service.name);
    let is_used =
        Database::of(&store.spec.container).is_some() || user.spec.container.env.values().any(names_it);
    is_used && stores_data(snapshot, service, store)
}

/// Whether the visitors of `entrance`, if it has any, reach `service`.
pub(crate) fn is_entrance_of(snapshot: &ProjectSnapshot, entrance: &Service, service: &Service) -> bool {
    entrance.id == service.id || is_behind(snapshot, service, entrance)
}

/// Since when the services behind `front` have had the replicas that they have now. Earlier errors may be those of others.
pub(crate) fn behind_since(snapshot: &ProjectSnapshot, front: &Service) -> RunningTime {
    let services = behind(snapshot, front).into_iter();
    let oldest =
        services.filter_map(|other| serving(snapshot, &other.id).iter().map(|it| it.phase_since).min());
    oldest.max().unwrap_or(RunningTime(0))
}

/// The services with domains whose requests can reach a service.
pub(crate) fn fronts<'a>(domains: &ProjectDomains<'a>, service: &Service) -> Vec<&'a Service> {
    let project = domains.project;
    let has_domains = |front: &Service| {
        running_release(project, front).is_some_and(|own| !domains.of_release(own).is_empty())
    };
    let must_be_declared = running_release(project, service).is_none_or(|own| !own.spec.domains.is_empty());
    let possible = owners(project, |release| {
        if must_be_declared && release.spec.depends_on.is_empty() {
            return false;
        }
        !domains.of_release(release).is_empty()
    });
    let candidates = project.services.iter().filter(|front| possible.contains(&front.id));
    candidates.filter(|front| has_domains(front) && is_behind(project, service, front)).collect()
}

/// Whether a probe is for a published port. Its visitors may use any name and path, and no option changes the probe.
pub(crate) fn is_for_port(probed_name: &str) -> bool {
    probed_name.split_once(BEHIND).is_some_and(|(name, _)| name == LOCAL)
}

pub(crate) fn is_internal(probed_name: &str) -> bool {
    probed_name.contains(BEHIND)
}

/// While an app behind a proxy or a published port is replaced, its old and new replicas are asked what a visitor would
/// ask. That compares them before the new ones get any.
pub(super) fn internal_probes(domains: &ProjectDomains<'_>, replica: &Replica) -> Vec<DomainProbe> {
    let project = domains.project;
    let Some(service) = project.service_of(replica) else { return Vec::new() };
    let Some(target) = running_release(project, service) else { return Vec::new() };
    // A port that fails is asked until it answers, so that its deployment can recover.
    let is_failing =
        replica.probes().any(|it| is_for_port(&it.domain) && it.outcome == ProbeOutcome::ServerError);
    if !is_failing && !is_renewed(project, service) && moving(project, &service.name).is_none() {
        return Vec::new();
    }
    if !domains.of_release(target).is_empty() || Database::of(&target.spec.container).is_some() {
        return Vec::new();
    }
    let with_domains = owners(project, |release| !domains.of_release(release).is_empty());
    let proxies = project
        .services
        .iter()
        .filter(|user| with_domains.contains(&user.id) && connects_to(project, user, service));
    let releases = proxies.filter_map(|front| running_release(project, front));
    let mut entrances = releases.flat_map(|release| domains.of_release(release));
    let entrance =
        entrances.find_map(|domain| Some((domain.to_string(), request_path(domain)?, domain.https)));
    let ports = if entrance.is_some() { proxied_ports(project, service, target) } else { web_ports(target) };
    let (domain, path, https) = entrance.unwrap_or_else(|| (LOCAL.to_owned(), "/".to_owned(), false));
    let to_probe = |port| DomainProbe {
        replica_id: replica.id.clone(),
        domain: format!("{domain}{BEHIND}{}:{port}", service.name),
        port,
        path: Some(path.clone()),
        https,
        round: None,
    };
    ports.into_iter().take(MAX_INTERNAL_PROBES).map(to_probe).collect()
}

/// Whether the running deployment gives a service nothing but new replicas. Scaling it does not.
pub(crate) fn is_renewed(project: &ProjectSnapshot, service: &Service) -> bool {
    let Some((deployment, target)) = running_deployment(project).zip(running_release(project, service))
    else {
        return false;
    };
    let mut active = project.replicas_of(&service.id).filter(|replica| replica.is_active());
    current_release(project, service).is_none_or(|current| current.container_hash != target.container_hash)
        || active.all(|replica| replica.created_at >= deployment.created_at)
}

/// The ports of an old replica that serves beside the new ones. Otherwise the proxy's own probe is enough.
fn proxied_ports(project: &ProjectSnapshot, service: &Service, target: &Release) -> BTreeSet<u16> {
    let old = serving(project, &service.id).into_iter().find(|old| !runs_container_of(project, old, target));
    let old = old.filter(|_| desired_order(project, target) == Order::StartFirst);
    old.map(|old| used_ports(project, service, old)).unwrap_or_default()
}

/// The published ports that may belong to a web server.
fn web_ports(release: &Release) -> BTreeSet<u16> {
    // Without a domain's name and path, a probe says less than a health check that does more than connect.
    let health = release.spec.container.health.as_ref();
    if health.is_some_and(|health| !matches!(health.check, Check::None | Check::Tcp { .. })) {
        return BTreeSet::new();
    }
    // The other well-known ports belong to protocols whose servers log a stranger's request as an attack.
    published(release).into_iter().filter(|port| *port == 80 || *port >= 1024).collect()
}
