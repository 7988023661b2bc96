//! Names what does not reach a service as its file may suggest: a port that is closed to other machines, and a name that
//! two projects have on one network.

use std::collections::BTreeSet;
use std::sync::Arc;

use hosting_model::hosting::{Project, ProjectSnapshot, Release};

use scheduler::desired::route_of;
use scheduler::exposure::cause;

use super::domains::IngressInputs;
use crate::services::deploy::releases::current_release;
use crate::services::deploy::{Change, DeploymentPlan, PlanWarning};

/// A service's name or alias on a network.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DnsName {
    network: String,
    name: String,
}

/// The names that the plan may add to a network of another project.
pub(crate) fn new_names(plan: &DeploymentPlan) -> BTreeSet<DnsName> {
    let mut names = BTreeSet::new();
    for planned in &plan.planned {
        let Some(release) = planned.deployed_release() else { continue };
        let joins_shared = release.spec.shared.networks.iter().any(|network| network.shared_name.is_some());
        if planned.change == Change::New || joins_shared {
            names.extend(dns_names(&plan.project, &planned.service.name, release));
        }
    }
    names
}

pub(super) fn check(plan: &mut DeploymentPlan, all_projects: &[Arc<ProjectSnapshot>]) {
    let own_names = new_names(plan);
    let mut ambiguous = BTreeSet::new();
    for other in all_projects.iter().filter(|other| other.project.id != plan.project.id) {
        for service in &other.services {
            let Some(release) = other.desired(service).release else { continue };
            ambiguous
                .extend(dns_names(&other.project, &service.name, release).intersection(&own_names).cloned());
        }
    }
    for DnsName { network, name } in ambiguous {
        plan.warnings.push(PlanWarning::AmbiguousName { network, name });
    }
}

fn dns_names(project: &Project, service: &str, release: &Release) -> BTreeSet<DnsName> {
    let mut names = BTreeSet::new();
    for attachment in &release.spec.container.networks {
        let Some(network) = release.spec.shared.network(&attachment.network) else { continue };
        for name in attachment.aliases.iter().map(String::as_str).chain([service]) {
            names.insert(DnsName { network: network.global_name(&project.name), name: name.to_owned() });
        }
    }
    names
}

/// Names each port that the plan closes, or adds as a closed one.
pub(super) fn name_closed_ports(
    plan: &mut DeploymentPlan,
    before: &ProjectSnapshot,
    inputs: &IngressInputs<'_>,
) {
    for planned in &plan.planned {
        let Some(release) = planned.deployed_release() else { continue };
        let cause_in = |release: &Release, port| {
            let manual =
                inputs.claims.iter().filter(|claim| claim.manual && claim.service.id == planned.service.id);
            let domains: Vec<_> =
                release.spec.domains.iter().chain(manual.map(|claim| claim.domain)).collect();
            cause(&plan.project.name, &release.spec, port, &domains, &inputs.rows.rules)
        };
        let current = current_release(before, &planned.service);
        for port in &release.spec.ports {
            let was_closed =
                current.is_some_and(|old| old.spec.ports.contains(port) && cause_in(old, port).is_some());
            let is_kept_open =
                route_of(&planned.service, port).is_some_and(|route| inputs.rows.exposure.is_open(&route));
            if let Some(cause) = cause_in(release, port).filter(|_| !was_closed && !is_kept_open) {
                plan.warnings.push(PlanWarning::ClosedPort {
                    service: planned.service.name.clone(),
                    port: port.clone(),
                    cause,
                });
            }
        }
    }
}
