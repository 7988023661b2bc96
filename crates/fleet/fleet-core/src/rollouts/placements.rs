//! Collects agents' updates, and writes their placements to the store in chunks.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::time::Duration;

use fleet_model::{ConfigPlacement, ConfigState, Slot};
use opamp_proto::InstanceUid;
use server_base::{clock, error_chain, lock};
use store::StoreError;
use tokio::time::Instant;

use super::Rollouts;

/// How long the write of a transient state is delayed, in case it is superseded.
pub(super) const TRANSIENT_WRITE_DELAY: Duration = Duration::from_secs(1);
/// Maximum number of placements per write.
const WRITE_CHUNK: usize = 4000;

pub(super) type PendingPlacements = HashMap<(InstanceUid, Slot), PendingPlacement>;

/// A placement that waits to be written.
pub(super) struct PendingPlacement {
    placement: ConfigPlacement,
    queued_at: Instant,
}

impl PendingPlacement {
    /// Transient states are delayed briefly: most agents respond to an offer immediately, so only the result is written.
    fn is_due(&self) -> bool {
        let is_transient = matches!(self.placement.state, ConfigState::Offered | ConfigState::Applying)
            && self.placement.reason.is_empty();
        !is_transient || self.queued_at.elapsed() >= TRANSIENT_WRITE_DELAY
    }
}

impl Rollouts {
    /// Processes pending updates. The map is reused while updates keep arriving, because allocating one for the whole
    /// fleet in each iteration costs more than processing it.
    pub(super) fn drain_updates(&mut self, placements: &mut PendingPlacements) {
        let mut updates = std::mem::take(&mut self.update_buffer);
        // Taken together, so that each list has every layer for which an update is current.
        let joined = {
            let mut queued = self.configs.updates();
            std::mem::swap(&mut updates, &mut *queued);
            std::mem::take(&mut *lock(&self.configs.joined_layers))
        };
        if updates.is_empty() && joined.is_empty() {
            return;
        }
        let plan = self.configs.plan();
        let now = Instant::now();
        for ((uid, slot), update) in updates.drain() {
            self.apply_update(&plan, uid, slot, &update);
            match placements.entry((uid, slot)) {
                Entry::Occupied(mut known) => known.get_mut().placement = update.placement,
                Entry::Vacant(vacant) => {
                    vacant.insert(PendingPlacement { placement: update.placement, queued_at: now });
                }
            }
            if update.needs_drift_check {
                self.drift_queue.push_back(uid);
            }
        }
        self.update_buffer = updates;
        if !joined.is_empty() {
            placements.retain(|(uid, slot), _| {
                !slot.is_layer() || joined.get(uid).is_none_or(|layers| layers.contains(slot))
            });
            self.retained_layers.extend(joined);
        }
    }

    /// Persists placements, keeping those that fail for a retry.
    pub(super) async fn persist_placements(&mut self, placements: &mut PendingPlacements) {
        if let Err(error) = self.configs.rejections.flush(&self.store, &self.configs.peers).await {
            tracing::debug!(error = %error_chain(&error), "cannot store rejected offers");
        }
        let retained: Vec<_> = self.retained_layers.clone().into_iter().collect();
        for chunk in retained.chunks(WRITE_CHUNK) {
            if let Err(error) = self.store.retain_layers(chunk.to_vec()).await {
                return tracing::debug!(error = %error_chain(&error), "cannot delete former layers");
            }
            self.hub.changed(chunk.iter().map(|(uid, _)| *uid));
        }
        self.retained_layers = HashMap::new();
        let mut due: Vec<_> = placements.extract_if(|_, pending| pending.is_due()).collect();
        // Each chunk then touches its own part of the index, instead of all of it.
        due.sort_unstable_by_key(|((uid, _), _)| *uid);
        let mut stored = 0;
        for chunk in due.chunks(WRITE_CHUNK) {
            let rows: Vec<_> =
                chunk.iter().map(|((uid, slot), pending)| (*uid, *slot, pending.placement.clone())).collect();
            let written = match self.record_failures(&rows).await {
                Ok(()) => self.store.put_slot_placements(rows).await,
                Err(error) => Err(error),
            };
            if let Err(error) = written {
                tracing::debug!(error = %error_chain(&error), "configuration state updates are delayed");
                break;
            }
            stored += chunk.len();
            self.hub.changed(chunk.iter().map(|((uid, _), _)| *uid));
        }
        placements.extend(due.into_iter().skip(stored));
    }

    /// Records when agents began to fail. Failures from before startup are identified from the store.
    async fn record_failures(
        &self,
        chunk: &[(InstanceUid, Slot, ConfigPlacement)],
    ) -> Result<(), StoreError> {
        let failures = &self.configs.failures;
        let configs = || chunk.iter().filter(|(_, slot, _)| *slot == Slot::Config);
        let is_new = |(uid, _, placement): &&(_, _, ConfigPlacement)| {
            placement.state == ConfigState::Failed && !failures.contains(*uid)
        };
        let new: Vec<_> = configs().filter(is_new).map(|(uid, ..)| *uid).collect();
        let stored = match new.is_empty() {
            true => HashMap::new(),
            false => self.store.agent_placements(new).await?,
        };
        let now = clock::now();
        configs().for_each(|(uid, _, placement)| failures.record(*uid, placement, stored.get(uid), now));
        Ok(())
    }
}
