//! Checks of hosts of the published wire format that placement cannot make, because it chooses hosts only for new
//! replicas, and knows neither the ingress hosts nor the sizes of files.

use hosting_model::hosting::{Host, ProjectSnapshot, Release};
use hosting_model::service::Order;
use scheduler::place::PlacementFailure;
use scheduler::published::{MAX_FILE_BYTES, domain_refusal, inexpressible};
use scheduler::{HostView, Refusal};

use crate::services::deploy::releases::{current_release, kept_replicas};
use crate::services::deploy::{Change, DeploymentPlan, PlanRefusal, PlanWarning, ServicePlan};

pub(super) fn check(
    plan: &mut DeploymentPlan,
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    all_hosts: &[Host],
) {
    let ingress_hosts = scheduler::ingress::hosts(all_hosts);
    for planned in &plan.planned {
        let Some(release) = planned.starting_release() else { continue };
        let service = &planned.service;
        let current = current_release(snapshot, service);
        for domain in &release.spec.domains {
            // A domain that is already served must not block other changes.
            if current.is_some_and(|current| current.spec.domains.contains(domain)) {
                continue;
            }
            if let Some(reason) = domain_refusal(domain, &ingress_hosts) {
                plan.refusals.push(PlanRefusal::UnservableDomain { service: service.name.clone(), reason });
            }
        }
        for HostView { host, .. } in hosts.iter().filter(|view| view.host.facts.published_format) {
            let keeps_replica = kept_replicas(snapshot, release).any(|replica| replica.host_id == host.id);
            if !keeps_replica && !planned.starts_on.contains(&host.id) {
                continue;
            }
            let key =
                inexpressible(snapshot, service, release, host).or_else(|| oversized_file(plan, release));
            let Some(key) = key else { continue };
            refuse_host(&mut plan.refusals, &service.name, &host.name, Refusal::WireFormat { key });
        }
    }
    for HostView { host, .. } in hosts.iter().filter(|view| view.host.facts.published_format) {
        let mut local = plan.planned.iter().filter(|planned| planned.hosts.contains(&host.name));
        if local.any(|client| outlives_an_address(client, &plan.planned)) {
            plan.warnings.push(PlanWarning::NoStableAddresses { host: host.name.clone() });
        }
    }
}

/// Whether a service keeps running while one that it depends on moves to new replica addresses.
fn outlives_an_address(client: &ServicePlan, services: &[ServicePlan]) -> bool {
    if client.change != Change::Unchanged {
        return false;
    }
    let Some(release) = &client.release else { return false };
    let mut moving = services.iter().filter(|planned| changes_address(planned));
    moving.any(|server| {
        release.spec.depends_on.iter().any(|dependency| dependency.service == server.service.name)
    })
}

fn changes_address(planned: &ServicePlan) -> bool {
    let Some(release) = &planned.release else { return false };
    planned.change == Change::Changed && release.spec.update.order == Order::StartFirst
}

fn oversized_file(plan: &DeploymentPlan, release: &Release) -> Option<String> {
    for ((kind, name), version) in &release.files {
        if plan.file_sizes.get(version).is_some_and(|size| *size as u64 > MAX_FILE_BYTES) {
            return Some(format!("{} {name}, which is over 256 KiB", kind.as_str()));
        }
    }
    None
}

/// Adds a host's refusal of a service, unless placement has named it, as it does if no other host is eligible.
pub(super) fn refuse_host(refusals: &mut Vec<PlanRefusal>, service: &str, host: &str, reason: Refusal) {
    let is_named = refusals.iter().any(|refusal| match refusal {
        PlanRefusal::Placement { failure: PlacementFailure::NoEligibleHost(reasons), .. } => {
            reasons.get(host) == Some(&reason)
        }
        _ => false,
    });
    if !is_named {
        refusals.push(PlanRefusal::UnfitHost { service: service.to_owned(), host: host.to_owned(), reason });
    }
}
