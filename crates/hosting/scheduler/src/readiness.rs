//! What follows from readiness: what a host waits for before it reports a replica as ready, and which replicas get
//! traffic. [`crate::verdict`] judges whether one works.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::{HostId, ReplicaId, ServiceId};
use hosting_model::hosting::{Phase, ProjectSnapshot, Release, Replica};
use hosting_model::service::Condition;

use crate::step::running_deployment;
use crate::traffic::probes::ProjectDomains;

/// Returns the ports that a project's new replicas on a host must open before the host reports them ready: those that
/// their domains will send traffic to.
pub fn ready_ports(domains: &ProjectDomains<'_>, host: &HostId) -> BTreeMap<ReplicaId, BTreeSet<u16>> {
    let project = domains.project;
    let mut required = BTreeMap::new();
    // A failover or an automatic rollback has no release to fall back on, so one domain with a wrong port must not
    // keep the whole service down.
    let Some(deployment) = running_deployment(project) else { return required };
    for replica in project.replicas.iter().filter(|replica| replica.host_id == *host) {
        // Neither a new domain nor an upgrade of Muster may take a serving replica out of traffic.
        if !replica.is_pending() {
            continue;
        }
        if !deployment.items.iter().any(|item| item.to.as_ref() == Some(&replica.release_id)) {
            continue;
        }
        let Some(release) = project.release_of(replica) else { continue };
        let ports: BTreeSet<u16> = domains.of_release(release).iter().map(|domain| domain.port).collect();
        if !ports.is_empty() {
            required.insert(replica.id.clone(), ports);
        }
    }
    required
}

/// The services that must be healthy before a release's replicas start again after a boot.
pub(crate) fn boot_after(project: &ProjectSnapshot, release: &Release) -> Vec<ServiceId> {
    if release.spec.one_shot {
        return Vec::new();
    }
    let awaited =
        release.spec.depends_on.iter().filter(|dependency| dependency.condition == Condition::Healthy);
    awaited.filter_map(|dependency| Some(project.service(&dependency.service)?.id.clone())).collect()
}

/// Whether DNS names and ports may route to a replica.
pub fn takes_traffic(replica: &Replica) -> bool {
    replica.phase == Phase::Serving && replica.is_ready()
}
