//! Refusals for hosts of the published wire format that placement cannot make, because it chooses hosts only for new
//! replicas, and knows neither the ingress hosts nor the sizes of files.

use hosting_model::hosting::{Host, ProjectSnapshot, Release};
use scheduler::place::PlacementFailure;
use scheduler::published::{MAX_FILE_BYTES, domain_refusal, inexpressible};
use scheduler::{HostView, Refusal};

use crate::services::deploy::releases::{current_release, kept_replicas};
use crate::services::deploy::{DeploymentPlan, PlanRefusal};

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
            let reason = Refusal::WireFormat { key };
            if !is_named_by_placement(&plan.refusals, &host.name, &reason) {
                plan.refusals.push(PlanRefusal::UnfitHost {
                    service: service.name.clone(),
                    host: host.name.clone(),
                    reason,
                });
            }
        }
    }
}

fn oversized_file(plan: &DeploymentPlan, release: &Release) -> Option<String> {
    for ((kind, name), version) in &release.files {
        if plan.file_sizes.get(version).is_some_and(|size| *size as u64 > MAX_FILE_BYTES) {
            return Some(format!("{} {name}, which is over 256 KiB", kind.as_str()));
        }
    }
    None
}

/// Placement names the host too if no other is eligible.
fn is_named_by_placement(refusals: &[PlanRefusal], host: &str, reason: &Refusal) -> bool {
    refusals.iter().any(|refusal| match refusal {
        PlanRefusal::Placement { failure: PlacementFailure::NoEligibleHost(reasons), .. } => {
            reasons.get(host) == Some(reason)
        }
        _ => false,
    })
}
