//! Whether a host has the memory for the replicas that an update starts beside their predecessors.

use host_proto::id::HostId;
use hosting_model::hosting::{Phase, Release};

use super::{Change, ServiceContext, Step};
use crate::host_view::find_view;

/// Assumed for a service that has no limit and has not been measured yet.
const UNMEASURED_BYTES: u64 = 256 << 20;
/// The share of a host's available memory that an update may take. The sample is up to 30 s old, and a process often
/// needs more while it starts.
const USABLE_PERCENT: u64 = 75;

impl ServiceContext<'_> {
    /// Whether a replica of `release` fits on a host beside the project's extra ones, including those that `step` adds.
    pub(super) fn surge_fits(&self, step: &Step, host: &HostId, release: &Release) -> bool {
        let memory = find_view(self.hosts, host).and_then(|view| view.memory.as_ref());
        // A host that sends no metrics has only the limit on the batch.
        let Some(memory) = memory else { return true };
        let mut extra = vec![release];
        for replica in self.snapshot.replicas.iter().filter(|replica| replica.host_id == *host) {
            // A replaced replica holds its memory until it is gone.
            if matches!(replica.phase, Phase::Starting | Phase::Draining | Phase::Removing) {
                extra.extend(self.snapshot.release_of(replica));
            }
        }
        for change in &step.changes {
            match change {
                Change::Add { release_id, host_id, .. } if host_id == host => {
                    extra.extend(self.snapshot.releases.get(release_id));
                }
                Change::Phase { replica_id, phase: Phase::Draining } => {
                    let local = self.snapshot.replica(replica_id).filter(|replica| replica.host_id == *host);
                    extra.extend(local.and_then(|replica| self.snapshot.release_of(replica)));
                }
                _ => {}
            }
        }
        let needed =
            extra.into_iter().map(|release| self.expected_bytes(release)).fold(0, u64::saturating_add);
        needed <= memory.available_bytes / 100 * USABLE_PERCENT
    }

    /// The most that a replica of the service uses, and at least the release's reservation.
    fn expected_bytes(&self, release: &Release) -> u64 {
        let samples = self.snapshot.replicas_of(&release.service_id).filter_map(|replica| {
            self.host_of(replica)?.memory.as_ref()?.replica_bytes.get(&replica.id).copied()
        });
        let limit = release.spec.container.resources.memory_bytes;
        let used = samples.max().or(limit).unwrap_or(UNMEASURED_BYTES);
        used.max(release.spec.placement.reserve.memory_bytes.unwrap_or(0))
    }
}
