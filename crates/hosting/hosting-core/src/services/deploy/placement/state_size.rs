//! Checks that each host's desired state still fits in one message. An oversized state is never sent and would block
//! every other deployment on that host, so such a plan is refused.

use std::collections::BTreeMap;

use host_proto::id::{FileId, HostId};
use hosting_model::hosting::{Host, ProjectSnapshot, Release, Service};
use scheduler::HostView;
use scheduler::size::{MAX_STATE_BYTES, replica_bytes};

use crate::services::deploy::PlanRefusal;
use crate::services::deploy::releases::active_replicas;

/// Plans that add less than this to a host are not checked: there is always at least this much headroom.
const MIN_CHECKED_GROWTH: usize = 64 << 10;

/// What a deployment adds to the state of each host.
#[derive(Default)]
pub(crate) struct Growths(BTreeMap<HostId, Growth>);

#[derive(Default)]
struct Growth {
    host: String,
    added_bytes: usize,
    removed_bytes: usize,
    /// The service that a refusal names.
    largest: ServiceShare,
}

#[derive(Default, PartialEq, PartialOrd)]
struct ServiceShare {
    bytes: usize,
    replicas: usize,
    service: String,
}

impl Growth {
    /// Net growth once the deployment finishes. Replicas are replaced in batches, so the removed bytes are fully
    /// freed only after the last one.
    fn net_bytes(&self) -> usize {
        self.added_bytes.saturating_sub(self.removed_bytes)
    }

    fn add_replica(&mut self, service: &str, bytes: usize) {
        self.added_bytes += bytes;
        if self.largest.service == service {
            self.largest.bytes += bytes;
            self.largest.replicas += 1;
            return;
        }
        let share = ServiceShare { bytes, replicas: 1, service: service.to_owned() };
        if share > self.largest {
            self.largest = share;
        }
    }
}

impl Growths {
    /// `starts_on` has one entry per new replica.
    pub(super) fn add(
        &mut self,
        snapshot: &ProjectSnapshot,
        service: &Service,
        release: &Release,
        starts_on: &[&HostView],
        file_sizes: &BTreeMap<FileId, usize>,
    ) {
        for HostView { host, .. } in starts_on {
            let growth = self.0.entry(host.id.clone()).or_default();
            growth.host.clone_from(&host.name);
            growth.add_replica(&service.name, replica_bytes(snapshot, service, release, host));
        }
        let file_bytes: usize = release.files.values().filter_map(|version| file_sizes.get(version)).sum();
        for (id, growth) in &mut self.0 {
            let Some(view) = starts_on.iter().find(|view| view.host.id == *id) else { continue };
            // Files are sent base64-encoded.
            growth.added_bytes += file_bytes / 3 * 4;
            growth.removed_bytes += replaced_bytes(snapshot, service, release, &view.host);
        }
    }

    pub(crate) fn hosts_to_check(&self) -> Vec<HostId> {
        let large = self.0.iter().filter(|(_, growth)| growth.net_bytes() >= MIN_CHECKED_GROWTH);
        large.map(|(id, _)| id.clone()).collect()
    }

    /// `state_bytes` has the current size of the state of the [`Self::hosts_to_check`].
    pub(crate) fn refusals(&self, state_bytes: &BTreeMap<HostId, usize>) -> Vec<PlanRefusal> {
        let mut refusals = Vec::new();
        for (id, growth) in &self.0 {
            let Some(current) = state_bytes.get(id) else { continue };
            let total_bytes = current + growth.net_bytes();
            if total_bytes > MAX_STATE_BYTES {
                refusals.push(PlanRefusal::StateTooLarge {
                    service: growth.largest.service.clone(),
                    host: growth.host.clone(),
                    total_bytes,
                    service_bytes: growth.largest.bytes,
                    replicas: growth.largest.replicas,
                });
            }
        }
        refusals
    }
}

/// Returns the size of the replicas that `next` replaces on a host.
fn replaced_bytes(snapshot: &ProjectSnapshot, service: &Service, next: &Release, host: &Host) -> usize {
    let mut bytes = 0;
    for replica in active_replicas(snapshot, &service.id).filter(|replica| replica.host_id == host.id) {
        let Some(old) = snapshot.release_of(replica) else { continue };
        if old.container_hash != next.container_hash {
            bytes += replica_bytes(snapshot, service, old, host);
        }
    }
    bytes
}
