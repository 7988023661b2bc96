//! Checks that each host's desired state still fits in one message. An oversized state is never sent and would block
//! every other deployment on that host, so such a plan is refused.

use std::collections::BTreeMap;

use host_proto::id::{FileId, HostId};
use hosting_model::hosting::{Host, ProjectSnapshot, Release};
use scheduler::HostView;
use scheduler::size::{MAX_STATE_BYTES, replica_bytes};
use store::StoreError;

use super::{DeploymentPlan, ServicePlan, Services};
use crate::services::state::HostCache;

/// Plans that add less than this to a host are not checked: there is always at least this much headroom.
const MIN_CHECKED_GROWTH: usize = 64 << 10;

/// What a deployment adds to the state of a host, in bytes.
#[derive(Debug, Clone, Default)]
pub(super) struct Growth {
    host: String,
    added: usize,
    removed: usize,
    /// The service that adds the most: bytes, replica count and name.
    largest: (usize, usize, String),
}

impl Growth {
    /// Net growth once the deployment finishes. Replicas are replaced in batches, so the removed bytes are fully
    /// freed only after the last one.
    fn bytes(&self) -> usize {
        self.added.saturating_sub(self.removed)
    }
}

/// Growth by host.
pub(super) type Growths = BTreeMap<HostId, Growth>;

/// Adds a service's growth to its hosts. `chosen` has one entry per new replica, and `sizes` holds the sizes of the
/// request's files.
pub(super) fn add(
    growths: &mut Growths,
    snapshot: &ProjectSnapshot,
    planned: &ServicePlan,
    release: &Release,
    chosen: &[&HostView],
    sizes: &BTreeMap<FileId, usize>,
) {
    let service = &planned.service;
    for view in chosen {
        let bytes = replica_bytes(snapshot, service, release, &view.host);
        let growth = growths.entry(view.host.id.clone()).or_default();
        growth.host.clone_from(&view.host.name);
        growth.added += bytes;
        let candidate =
            if growth.largest.2 == service.name { growth.largest.clone() } else { (0, 0, String::new()) };
        let candidate = (candidate.0 + bytes, candidate.1 + 1, service.name.clone());
        growth.largest = growth.largest.clone().max(candidate);
    }
    for (id, growth) in growths.iter_mut().filter(|(id, _)| chosen.iter().any(|view| view.host.id == **id)) {
        // Files are sent base64-encoded.
        growth.added += release.files.values().filter_map(|it| sizes.get(it)).sum::<usize>() / 3 * 4;
        growth.removed += replaced_bytes(snapshot, planned, release, id, chosen);
    }
}

/// Returns the size of the replicas that are replaced on a host.
fn replaced_bytes(
    snapshot: &ProjectSnapshot,
    planned: &ServicePlan,
    next: &Release,
    id: &HostId,
    hosts: &[&HostView],
) -> usize {
    let host: Option<&Host> = hosts.iter().find(|view| view.host.id == *id).map(|view| &view.host);
    let old = snapshot.replicas_of(&planned.service.id).filter(|it| it.host_id == *id && it.is_active());
    let old =
        old.filter_map(|it| snapshot.release_of(it)).filter(|it| it.container_hash != next.container_hash);
    old.filter_map(|it| Some(replica_bytes(snapshot, &planned.service, it, host?))).sum()
}

impl Services {
    /// Adds a refusal for each host whose desired state would be too large.
    pub(super) async fn check_state_size(
        &self,
        mut plan: DeploymentPlan,
    ) -> Result<DeploymentPlan, StoreError> {
        for (id, growth) in &plan.growths {
            if growth.bytes() < MIN_CHECKED_GROWTH {
                continue;
            }
            let current = self
                .load_desired_state(id, &mut HostCache::default())
                .await?
                .map_or(0, |(state, _)| state.size());
            let total = current + growth.bytes();
            if total > MAX_STATE_BYTES {
                let (bytes, count, service) = &growth.largest;
                plan.refusals.push(format!(
                    "{service}: the desired state of {} would be {}, including {} for {count} replicas of \
                     this service, but the limit is {}; use fewer replicas, or smaller variables, labels \
                     and files",
                    growth.host,
                    mib(total),
                    mib(*bytes),
                    mib(MAX_STATE_BYTES)
                ));
            }
        }
        Ok(plan)
    }
}

fn mib(bytes: usize) -> String {
    let tenths = bytes.saturating_mul(10) >> 20;
    format!("{}.{} MiB", tenths / 10, tenths % 10)
}
