//! Warns about traffic that reaches a service unexpectedly: a database's published port, and a name that two projects
//! have on one network.

use std::collections::BTreeSet;
use std::sync::Arc;

use hosting_model::database::{is_client, is_database};
use hosting_model::hosting::{Project, ProjectSnapshot, Release};

use crate::services::deploy::{Change, DeploymentPlan, PlanWarning, ServicePlan};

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
    plan.warnings.extend(plan.planned.iter().filter_map(open_database));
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

fn open_database(planned: &ServicePlan) -> Option<PlanWarning> {
    let spec = &planned.deployed_release()?.spec;
    let open = spec.ports.iter().filter(|port| port.host_ip.is_none_or(|ip| ip.is_unspecified()));
    let ports: Vec<u16> = open.map(|port| port.host).collect();
    if ports.is_empty() {
        return None;
    }
    if !is_database(&spec.container) || is_client(spec) {
        return None;
    }
    Some(PlanWarning::OpenDatabase { service: planned.service.name.clone(), ports })
}
