//! Ingress decisions: which hosts run the proxy, where each domain routes to, and when a drained backend may stop.

pub mod gate;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use host_proto::canary::Split;
use host_proto::desired::{
    Action, AddressMatch, Chain, Egress, FirewallRule, HttpRoute, Ingress, Network, PortRange, Protocol,
    Upstream,
};
use hosting_model::hosting::ingress::{Claim, Domains};
use hosting_model::hosting::{DeploymentState, Host, Phase, ProjectSnapshot, Release, Replica, Service};
use hosting_model::service::ServiceSpec;
use model::RunningTime;

use crate::canary::Canary;
use crate::step::running_deployment;
use crate::storage::current_release;
use crate::verdict::is_still_starting;

/// The host label that selects ingress hosts.
pub const LABEL: &str = "ingress";
/// Timeout for ingress hosts to release a replica. A dead host is marked offline before it expires.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(90);
/// The same for the last replica of a stop-first update. Visitors wait meanwhile, and an event stream never ends.
const LAST_RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the ingress hosts, oldest first: those labelled `ingress=true` or, if there are none, all except those
/// labelled `ingress=false`.
pub fn hosts(all: &[Host]) -> Vec<&Host> {
    let labelled = |host: &Host, value| host.labels.get(LABEL).is_some_and(|label| label == value);
    let explicit = all.iter().any(|host| labelled(host, "true"));
    let selected = |host: &&Host| if explicit { labelled(host, "true") } else { !labelled(host, "false") };
    let mut hosts: Vec<_> = all.iter().filter(|host| host.facts.ingress).filter(selected).collect();
    hosts.sort_by_key(|host| &host.id);
    hosts
}

/// One route per domain, with the claim that it follows. While a deployment moves a domain, a claim with backends wins.
/// `address` is `None` for a replica that cannot be reached.
pub fn routes<'a>(
    domains: &'a Domains,
    address: impl Fn(&Replica) -> Option<Ipv4Addr>,
) -> Vec<(Claim<'a>, HttpRoute)> {
    let mut routes: BTreeMap<_, (Claim<'a>, HttpRoute)> = BTreeMap::new();
    for claim in domains.claims() {
        let upstreams = upstreams(&claim, &address);
        if let Some((holder, first)) = routes.get(&claim.domain.key()) {
            let is_handed_over = is_given_up(holder) && !is_given_up(&claim);
            let takes_over = (first.upstreams.is_empty() || is_handed_over) && !upstreams.is_empty();
            if !takes_over {
                continue;
            }
        }
        let hold = upstreams.is_empty() && is_in_planned_gap(claim.project, claim.service);
        let route = HttpRoute {
            domain: claim.domain.clone(),
            service_id: claim.service.id.clone(),
            service: claim.owner(),
            upstreams,
            rules: crate::access::inherited::of_lock(claim.project),
            canary: split(&claim, &address),
            hold,
        };
        routes.insert(claim.domain.key(), (claim, route));
    }
    routes.into_values().collect()
}

/// Whether a service stays, but without this domain, as when a proxy is put in front of it. The route must move before
/// the deployment is done, or nothing would wait for it.
fn is_given_up(claim: &Claim<'_>) -> bool {
    let Some(desired) = claim.project.desired(claim.service).release else { return false };
    !claim.manual && desired.spec.domains.iter().all(|domain| domain.key() != claim.domain.key())
}

/// Whether a deployment or its rollback has taken a service's last replica out of traffic, and brings another.
fn is_in_planned_gap(project: &ProjectSnapshot, service: &Service) -> bool {
    use DeploymentState::{RollingBack, Running};
    let deployment = project.deployment.as_ref().filter(|it| matches!(it.state, Running | RollingBack));
    let Some(item) = deployment.and_then(|deployment| deployment.item(&service.id)) else { return false };
    // Nobody expects a new service to answer yet.
    if item.from.is_none() && item.replaces.is_none() {
        return false;
    }
    // A serving replica that gets no traffic is on a host that is down.
    let mut serving = project.replicas.iter().filter(|replica| replica.phase == Phase::Serving);
    if serving.any(|replica| project.has_domains_of(&replica.service_id, &service.id)) {
        return false;
    }
    let mut heirs = project.services.iter().filter(|other| project.has_domains_of(&other.id, &service.id));
    heirs.any(|heir| project.desired(heir).count > 0)
}

/// The healthy replicas, or all serving ones if none is healthy.
fn upstreams(claim: &Claim<'_>, address: impl Fn(&Replica) -> Option<Ipv4Addr>) -> Vec<Upstream> {
    let replicas = claim.project.replicas_of(&claim.service.id);
    let mut serving: Vec<_> = replicas.filter(|replica| replica.phase == Phase::Serving).collect();
    if serving.is_empty() {
        serving = unproven_successors(claim);
    }
    serving.retain(|replica| address(replica).is_some());
    let any_ready = serving.iter().any(|replica| replica.is_ready());
    serving
        .into_iter()
        .filter(|replica| replica.is_ready() || !any_ready)
        .filter_map(|replica| upstream(claim, replica, address(replica)?))
        .collect()
}

/// The ready replicas of an update that has stopped the old ones. While they are judged, they are all that visitors have.
fn unproven_successors<'a>(claim: &Claim<'a>) -> Vec<&'a Replica> {
    let Claim { project, service, domain, .. } = *claim;
    let had_domain =
        |old: &Release| claim.manual || old.spec.domains.iter().any(|own| own.key() == domain.key());
    if running_deployment(project).is_none() || !current_release(project, service).is_some_and(had_domain) {
        return Vec::new();
    }
    project
        .replicas_of(&service.id)
        .filter(|replica| {
            replica.phase == Phase::Starting && replica.is_ready() && has_loaded(claim, replica)
        })
        .collect()
}

/// Many servers open their port before their app can answer. Held requests must not be spent on that.
fn has_loaded(claim: &Claim<'_>, replica: &Replica) -> bool {
    let deployment = claim.project.deployment.as_ref();
    let before = deployment.and_then(|deployment| deployment.watch.baselines.get(&claim.domain.to_string()));
    // Otherwise no answer may ever come, as from a host that runs no probes.
    let expects_answer = before.is_some_and(|before| before.answered);
    !expects_answer || replica.probes().any(|result| !is_still_starting(result))
}

/// A replica is reached on the port of its own release.
fn upstream(claim: &Claim<'_>, replica: &Replica, ip: Ipv4Addr) -> Option<Upstream> {
    let own = claim
        .project
        .release_of(replica)?
        .spec
        .domains
        .iter()
        .find(|domain| domain.key() == claim.domain.key());
    Some(Upstream { replica_id: replica.id.clone(), ip: ip.into(), port: own.unwrap_or(claim.domain).port })
}

/// Returns the traffic split of a running canary stage. Without a ready replica, the old release serves the canary's
/// share, which counts as failed.
fn split(claim: &Claim<'_>, address: impl Fn(&Replica) -> Option<Ipv4Addr>) -> Option<Split> {
    let canary =
        Canary::of(claim.project, &claim.service.id).filter(|canary| canary.stage().started_at.is_some())?;
    // A host that cannot reach the new replicas has nothing to compare.
    canary.replicas().find_map(&address)?;
    let ready = canary.replicas().filter(|replica| replica.is_ready());
    let upstreams = ready.filter_map(|replica| upstream(claim, replica, address(replica)?)).collect();
    Some(Split { id: canary.id(), percent: canary.stage().percent, sticky: canary.spec.sticky, upstreams })
}

/// Lets containers that may reach the internet also reach the domains that their own host serves.
pub fn hairpin_rule(network: &Network, ingress: &Ingress) -> Option<FirewallRule> {
    if network.egress != Egress::Allow {
        return None;
    }
    Some(FirewallRule {
        id: format!("fwr_ingress-{}", network.bridge).parse().ok()?,
        chain: Chain::HostIn,
        action: Action::Accept,
        proto: Some(Protocol::Tcp),
        src: AddressMatch::Network(network.id.clone()),
        dst: AddressMatch::Any,
        ports: [ingress.http_port, ingress.https_port]
            .map(|port| PortRange { first: port, last: port })
            .into(),
        comment: String::new(),
    })
}

/// Whether `other` answers the requests that a draining replica got.
fn takes_requests_of(snapshot: &ProjectSnapshot, other: &Replica, draining: &Replica) -> bool {
    if other.phase != Phase::Serving {
        return false;
    }
    if snapshot.has_domains_of(&other.service_id, &draining.service_id) {
        return true;
    }
    let (Some(new), Some(old)) = (snapshot.release_of(other), snapshot.release_of(draining)) else {
        return false;
    };
    share_domain(&old.spec, &new.spec)
}

/// Whether two specifications declare the same name and path.
pub fn share_domain(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    one.domains.iter().any(|own| other.domains.iter().any(|theirs| theirs.key() == own.key()))
}

/// Whether a draining replica keeps running while an ingress host routes to it.
pub(crate) fn awaits_release(
    snapshot: &ProjectSnapshot,
    replica: &Replica,
    holds_requests: bool,
    now: RunningTime,
) -> bool {
    if snapshot.replicas.iter().any(|other| takes_requests_of(snapshot, other, replica)) {
        return now < replica.phase_since.after(RELEASE_TIMEOUT);
    }
    // An ingress that cannot hold requests answers 503 until a replacement runs, so waiting would lengthen its outage.
    if !holds_requests {
        return false;
    }
    // A host that has not got the hold yet would send requests to a stopped container.
    let is_replaced =
        snapshot.service_of(replica).is_some_and(|service| is_in_planned_gap(snapshot, service));
    is_replaced && now < replica.phase_since.after(LAST_RELEASE_TIMEOUT)
}
