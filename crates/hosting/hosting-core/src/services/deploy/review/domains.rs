//! Refuses plans whose domains are taken or cannot be served, or whose ports collide with the ingress.

use std::sync::Arc;

use host_proto::desired::Domain;
use hosting_model::hosting::ingress::{Claim, Settings, name_covers};
use hosting_model::hosting::{Host, Risk, RiskKind, Service};
use hosting_model::service::Order;
use hosting_store::ingress::IngressRows;
use model::WallTime;
use scheduler::access::guard_to_follow;
use scheduler::certificates::{best, lacks_wildcard, unobtainable};

use crate::domains::conflicts::{IngressConflict, ingress_port};
use crate::services::deploy::{Change, DeploymentPlan, PlanRefusal, PlanWarning};

pub(crate) struct IngressInputs<'a> {
    pub(crate) rows: &'a IngressRows,
    /// The domains that are served now.
    pub(crate) claims: Vec<Claim<'a>>,
    pub(crate) now: WallTime,
    /// Needed if the plan [`concerns_ingress_hosts`].
    pub(crate) all_hosts: Arc<Vec<Host>>,
    /// The conflicts that are not the project's own, if the plan [`adds_domain`].
    pub(crate) conflicts: Vec<IngressConflict>,
    /// The names of the ingress hosts that cannot split traffic.
    pub(crate) hosts_without_canaries: Vec<String>,
    /// Those that cannot hold requests.
    pub(crate) hosts_without_holds: Vec<String>,
}

/// A domain as it is served after the deployment.
struct Route<'a> {
    domain: &'a Domain,
    /// `PROJECT/SERVICE`.
    owner: String,
}

pub(crate) fn adds_domain(plan: &DeploymentPlan, claims: &[Claim<'_>]) -> bool {
    plan.domains().any(|domain| !is_served(domain, claims))
}

pub(crate) fn concerns_ingress_hosts(
    plan: &DeploymentPlan,
    claims: &[Claim<'_>],
    settings: &Settings,
) -> bool {
    if plan.domains().next().is_some() {
        return true;
    }
    let mut releases = plan.changed().flat_map(|planned| &planned.release);
    !claims.is_empty() && releases.any(|release| ingress_port(&release.spec, settings).is_some())
}

fn is_served(domain: &Domain, claims: &[Claim<'_>]) -> bool {
    claims.iter().any(|claim| claim.domain == domain)
}

pub(super) fn check(plan: &mut DeploymentPlan, inputs: &IngressInputs<'_>) {
    let mut routes = Vec::new();
    for claim in &inputs.claims {
        let is_replanned = plan.planned.iter().any(|planned| planned.service.id == claim.service.id);
        let is_kept = if claim.manual { !plan.removes(&claim.service.id) } else { !is_replanned };
        if is_kept {
            routes.push(Route { domain: claim.domain, owner: claim.owner() });
        }
    }
    for planned in &plan.planned {
        let Some(release) = &planned.release else { continue };
        let service = &planned.service.name;
        let owner = format!("{}/{service}", plan.project.name);
        for domain in &release.spec.domains {
            if let Some(other) =
                routes.iter().find(|route| route.domain.key() == domain.key() && route.owner != owner)
            {
                plan.refusals.push(PlanRefusal::DomainTaken {
                    service: service.clone(),
                    domain: domain.clone(),
                    owner: other.owner.clone(),
                });
            }
            routes.push(Route { domain, owner: owner.clone() });
            // A problem with a domain that is already served must not block other changes.
            if is_served(domain, &inputs.claims) {
                continue;
            }
            match certificate_refusal(service, domain, inputs) {
                Some(refusal) => plan.refusals.push(refusal),
                None => plan.warnings.extend(certificate_warning(service, domain, inputs)),
            }
            plan.warnings.extend(access_rules_warning(&plan.project.name, &planned.service, domain, inputs));
            plan.destructive.extend(open_domain(&planned.service, domain, inputs));
        }
    }
    // The ingress needs its ports only while there is a domain.
    if !routes.is_empty() {
        refuse_port_conflicts(plan, inputs);
    }
    warn_of_gaps(plan, inputs);
}

/// Names the hosts that answer 503 between a service's only replica and its successor.
fn warn_of_gaps(plan: &mut DeploymentPlan, inputs: &IngressInputs<'_>) {
    for planned in plan.planned.iter().filter(|planned| planned.change == Change::Changed) {
        let Some(release) = &planned.release else { continue };
        let stops_first = planned.stop_first || release.spec.update.order == Order::StopFirst;
        let has_domain = inputs.claims.iter().any(|claim| claim.service.id == planned.service.id);
        if !stops_first || !has_domain || planned.after() != 1 {
            continue;
        }
        for host in &inputs.hosts_without_holds {
            let service = planned.service.name.clone();
            plan.warnings.push(PlanWarning::RequestsNotHeld { service, host: host.clone() });
        }
    }
}

fn certificate_refusal(service: &str, domain: &Domain, inputs: &IngressInputs<'_>) -> Option<PlanRefusal> {
    let rows = inputs.rows;
    let reason = lacks_wildcard(domain, &rows.certificates, rows.settings.dns.as_ref(), inputs.now)?;
    Some(PlanRefusal::NoCertificate { service: service.to_owned(), domain: domain.clone(), reason })
}

fn certificate_warning(service: &str, domain: &Domain, inputs: &IngressInputs<'_>) -> Option<PlanWarning> {
    let rows = inputs.rows;
    if !domain.https || best(&rows.certificates, &domain.name, inputs.now).is_some() {
        return None;
    }
    let reason = unobtainable(&domain.name, &rows.settings.acme_directory, rows.settings.dns.as_ref())?;
    Some(PlanWarning::NoCertificate { service: service.to_owned(), domain: domain.clone(), reason })
}

/// Access rules belong to a name, not to a service, so a new domain may have more or fewer than its author expects.
fn access_rules_warning(
    project: &str,
    owner: &Service,
    new: &Domain,
    inputs: &IngressInputs<'_>,
) -> Option<PlanWarning> {
    let all_rules = &inputs.rows.rules;
    let has_rules = |domain: &Domain| all_rules.iter().any(|rules| name_covers(&rules.name, &domain.name));
    let service = owner.name.clone();
    let domain = new.clone();
    if all_rules.iter().any(|rules| name_covers(&rules.name, &new.name) && !rules.applies_to(project)) {
        return Some(PlanWarning::ForeignAccessRules { service, domain });
    }
    if inputs.claims.iter().any(|claim| claim.domain.name == new.name) {
        return None;
    }
    has_rules(new).then_some(PlanWarning::InheritsAccessRules { service, domain })
}

fn open_domain(service: &Service, new: &Domain, inputs: &IngressInputs<'_>) -> Option<Risk> {
    let guarded = guard_to_follow(&service.id, new, &inputs.claims, &inputs.rows.rules)?;
    let text = format!(
        "{}: {new} serves the service to anyone, without the access rules of {}; to keep it closed, first run \
         `muster domains rules set {}`",
        service.name, guarded.name, new.name
    );
    Some(RiskKind::OpenDomain.to(&[&service.name, &new.name], text))
}

fn refuse_port_conflicts(plan: &mut DeploymentPlan, inputs: &IngressInputs<'_>) {
    let mut conflicts = inputs.conflicts.clone();
    let has_new_domain = adds_domain(plan, &inputs.claims);
    let ingress_hosts = scheduler::ingress::hosts(&inputs.all_hosts);
    for planned in &plan.planned {
        // An unchanged service's port only stands in the way of a new domain.
        let release = if has_new_domain { planned.release.as_ref() } else { planned.deployed_release() };
        let Some(release) = release else { continue };
        let Some(port) = ingress_port(&release.spec, &inputs.rows.settings) else { continue };
        for host in &planned.hosts {
            if ingress_hosts.iter().any(|ingress| ingress.name == *host) {
                conflicts.push(IngressConflict::PublishedPort {
                    service: planned.service.name.clone(),
                    host: host.clone(),
                    port,
                });
            }
        }
    }
    plan.refusals.extend(conflicts.into_iter().map(PlanRefusal::Ingress));
}
