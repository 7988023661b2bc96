//! Refusals for hosts of the published wire format that placement cannot make, because it chooses hosts only for new
//! replicas, and knows neither the ingress hosts nor the sizes of files.

use hosting_model::hosting::{Host, ProjectSnapshot};
use scheduler::published::{MAX_FILE_BYTES, domain_refusal, inexpressible};
use scheduler::{HostView, Refusal};

use super::{Change, DeploymentPlan, existing_replicas};

/// Returns the refusals of a plan whose services are placed.
pub(super) fn refusals(
    plan: &DeploymentPlan,
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    ingress_hosts: &[&Host],
) -> Vec<String> {
    let mut refusals = Vec::new();
    for planned in plan.planned.iter().filter(|it| it.change != Change::Unchanged && it.after() > 0) {
        let Some(release) = &planned.release else { continue };
        let current = planned.service.current.as_ref().and_then(|id| snapshot.releases.get(id));
        // A domain that is already served must not block other changes.
        let domains = release.spec.domains.iter();
        let added = domains.filter(|it| current.is_none_or(|current| !current.spec.domains.contains(it)));
        let mut reasons: Vec<_> = added.filter_map(|it| domain_refusal(it, ingress_hosts)).collect();
        let is_large = |id| plan.sizes.get(id).is_some_and(|size| *size as u64 > MAX_FILE_BYTES);
        let large = release.files.iter().find(|(_, id)| is_large(*id));
        let large = large.map(|((kind, name), _)| format!("{} {name}, which is over 256 KiB", kind.as_str()));
        for host in hosts.iter().map(|it| &it.host).filter(|it| it.facts.published_format) {
            let keeps = existing_replicas(snapshot, planned, release).any(|it| it.host_id == host.id);
            if keeps || planned.starts_on.contains(&host.id) {
                let key = inexpressible(snapshot, &planned.service, release, host).or_else(|| large.clone());
                reasons.extend(key.map(|key| format!("{} {}", host.name, Refusal::WireFormat { key })));
            }
        }
        // Placement names the host too if no other is eligible.
        reasons.retain(|reason| !plan.refusals.iter().any(|it| it.contains(reason)));
        refusals.extend(reasons.iter().map(|reason| format!("{}: {reason}", planned.service.name)));
    }
    refusals
}
