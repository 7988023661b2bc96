//! The rolling update: gives each of a service's slots, or replica numbers, a replica of the desired release. Empty slots
//! are filled immediately. While a new replica is not ready, only the rest of its batch is replaced.

use hosting_model::hosting::{Phase, Release, Replica};
use hosting_model::service::Order;

use super::advance::replaces;
use super::{Change, ServiceContext, Step};
use crate::adoption;

/// The replicas that have one number.
struct Slot<'a> {
    number: u32,
    /// Active replicas of the desired container that stay on their hosts.
    current: Vec<&'a Replica>,
    /// All others, in any phase.
    old: Vec<&'a Replica>,
    /// Those of `old` that still serve.
    old_serving: Vec<&'a Replica>,
}

/// How many more replacements of serving replicas may begin in this step.
struct Budget<'a> {
    /// Replacements that fail the service if they find no host.
    required: usize,
    /// The rest of a parallel batch.
    optional: usize,
    /// A replica of an unfinished replacement, which the other slots wait for.
    awaited: Option<&'a Replica>,
}

impl ServiceContext<'_> {
    pub(super) fn fill_slots(&self, step: &mut Step, release: &Release, replicas: &[&Replica]) {
        // The deployment is about to roll back.
        if step.failed.contains_key(&self.service.id) && self.is_deploying() {
            return;
        }
        let mut budget = self.budget(release, replicas);
        for &number in self.slots.keys() {
            let slot = self.slot(number, replicas);
            if let Some(replica) = slot.current.iter().find(|replica| replica.release_id != release.id)
                && self.may_adopt(step, replica)
            {
                step.changes
                    .push(Change::Adopt { replica_id: replica.id.clone(), release_id: release.id.clone() });
            }
            self.retire_superseded(step, &slot);
            if !slot.current.is_empty() || slot.old.iter().any(|replica| self.can_return(replica)) {
                continue;
            }
            // An adoption prepares all replicas at once, and checks dependencies when it starts them.
            if adoption::pending(self.snapshot).is_none()
                && let Some(dependency) = self.unmet_dependency(release)
            {
                step.wait(self.service, dependency);
                continue;
            }
            if slot.old_serving.is_empty() {
                self.fill_vacant(step, release, &slot);
            } else {
                self.replace_within_budget(step, release, &slot, &mut budget);
            }
        }
    }

    fn slot<'r>(&self, number: u32, replicas: &[&'r Replica]) -> Slot<'r> {
        let mut slot = Slot { number, current: Vec::new(), old: Vec::new(), old_serving: Vec::new() };
        for &replica in replicas.iter().filter(|replica| replica.number == number) {
            if replica.is_active() && self.is_current(replica) {
                slot.current.push(replica);
                continue;
            }
            slot.old.push(replica);
            if replica.phase == Phase::Serving {
                slot.old_serving.push(replica);
            }
        }
        slot
    }

    fn retire_superseded(&self, step: &mut Step, slot: &Slot<'_>) {
        // Replicas that were still starting for another release are no longer needed.
        for replica in slot.old.iter().filter(|replica| replica.is_pending()) {
            self.retire(step, replica);
        }
        let Some(survivor) = self.survivor(&slot.current) else { return };
        for replica in &slot.old_serving {
            self.retire(step, replica);
        }
        // Surplus copies of the same number are retired with the old replicas (OFF-3).
        for copy in slot.current.iter().filter(|copy| copy.id != survivor.id) {
            self.retire(step, copy);
        }
    }

    /// Fills a slot in which nothing serves.
    fn fill_vacant(&self, step: &mut Step, release: &Release, slot: &Slot<'_>) {
        if slot.old.is_empty() || self.order() == Order::StartFirst {
            return self.add(step, slot.number, release, Phase::Starting);
        }
        // Add it while its predecessor is still on record, so that it inherits that replica's addresses.
        if slot.old.iter().all(|replica| self.is_online(replica)) {
            return self.add(step, slot.number, release, Phase::Preparing);
        }
        self.wait_for_removal(step, slot.number, &slot.old);
    }

    fn replace_within_budget(
        &self,
        step: &mut Step,
        release: &Release,
        slot: &Slot<'_>,
        budget: &mut Budget<'_>,
    ) {
        if budget.required > 0 {
            budget.required -= 1;
            return self.replace_serving(step, release, slot);
        }
        // Only updates go in batches. A replica that already runs the desired container is being drained.
        if budget.optional > 0 && !slot.old_serving.iter().any(|replica| self.runs_desired(replica)) {
            budget.optional -= 1;
            return self.add_to_batch(step, release, slot.number);
        }
        if let Some(awaited) = budget.awaited {
            let state = if awaited.is_pending() { "ready" } else { "removed from its host" };
            step.wait(self.service, format!("replica {} to be {state}", awaited.number));
        }
    }

    /// A replica that does not fit beside the others waits for its turn.
    fn add_to_batch(&self, step: &mut Step, release: &Release, number: u32) {
        let Some(host) = self.choose_host(step, number, release).host else { return };
        // Whoever sets the parallelism vouches for the memory.
        if release.spec.update.parallelism.is_none() && !self.surge_fits(step, &host, release) {
            return step.wait(self.service, "replaced replicas to free their memory");
        }
        self.add_on(step, host, number, release, Phase::Starting);
    }

    fn replace_serving(&self, step: &mut Step, release: &Release, slot: &Slot<'_>) {
        if self.order_for(&slot.old_serving) == Order::StartFirst {
            return self.add(step, slot.number, release, Phase::Starting);
        }
        // Do not give up a replica on an offline host for one that cannot start there.
        if slot.old_serving.iter().any(|replica| self.offline_host(replica).is_some()) {
            return self.wait_for_removal(step, slot.number, &slot.old_serving);
        }
        self.add(step, slot.number, release, Phase::Preparing);
    }

    fn budget<'r>(&self, release: &Release, replicas: &[&'r Replica]) -> Budget<'r> {
        let incoming = replicas.iter().filter(|replica| self.is_incoming(replica, replicas)).count();
        let awaited = replicas
            .iter()
            .copied()
            .find(|replica| self.is_incoming(replica, replicas) || self.is_outgoing(replica, replicas));
        if let Some(canary) = self.canary() {
            let required = canary.size(self.slots.len()).saturating_sub(incoming);
            return Budget { required, optional: 0, awaited };
        }
        let required = if awaited.is_some() { 0 } else { 1 };
        let batch = self.parallel_batch(release, replicas).unwrap_or(0);
        Budget { required, optional: batch.saturating_sub(incoming + required), awaited }
    }

    /// Whether a replica is a replacement that does not serve yet.
    fn is_incoming(&self, replica: &Replica, replicas: &[&Replica]) -> bool {
        replica.is_pending()
            && self.is_current(replica)
            && replicas.iter().any(|other| replaces(replica, other))
    }

    /// Whether a replica has been replaced, and the update waits for its host to remove it.
    fn is_outgoing(&self, replica: &Replica, replicas: &[&Replica]) -> bool {
        if !self.has_slot(replica) || self.is_current(replica) {
            return false;
        }
        // Only an online host confirms a removal.
        if !self.is_online(replica) {
            return false;
        }
        match replica.phase {
            // An adopting host removes nothing, so there is nothing to wait for.
            Phase::Removing => !self.host_of(replica).is_some_and(|view| view.host.adopting),
            Phase::Draining => true,
            Phase::Preparing | Phase::Starting | Phase::Serving => {
                replicas.iter().any(|other| other.number == replica.number && self.serves_current(other))
            }
        }
    }

    pub(super) fn serves_current(&self, replica: &Replica) -> bool {
        replica.phase == Phase::Serving && self.is_current(replica)
    }

    /// How many replicas may be replaced at once; `None` if they go singly.
    fn parallel_batch(&self, release: &Release, replicas: &[&Replica]) -> Option<usize> {
        let batch = release.spec.update.batch(u32::try_from(self.slots.len()).unwrap_or(u32::MAX));
        if batch <= 1 {
            return None;
        }
        // The first replica goes alone, so that a bad release starts only once.
        if !replicas.iter().any(|replica| replica.is_ready() && self.serves_current(replica)) {
            return None;
        }
        (self.order() == Order::StartFirst).then_some(batch as usize)
    }
}
