//! Schedules the steps of a plan: phase by phase, and within a phase as soon as a step's dependencies succeed.
//! Independent steps may run concurrently. A step whose dependency failed is skipped, and the others continue
//! (STATE-10). Executing steps is up to the caller.

use std::collections::BTreeSet;

use host_proto::desired::registry_of;

use crate::item::{Item, Phase};
use crate::plan::{Plan, Step};

/// Maximum number of concurrent steps other than pulls. They mostly wait for the engine, which has other work too.
const MAX_CONCURRENT_STEPS: usize = 8;
/// Maximum number of concurrent pulls. They have their own limit because a slow registry can take hours.
const MAX_CONCURRENT_PULLS: usize = 8;
/// Maximum number of concurrent pulls per registry, so that a stalled registry does not block others.
const MAX_PULLS_PER_REGISTRY: usize = 3;

/// Whether a step for `item` fits within the concurrency limits.
pub fn has_capacity<'a>(in_progress: impl Iterator<Item = &'a Item>, item: &Item) -> bool {
    let mut pulls = Vec::new();
    let mut other_steps = 0;
    for running in in_progress {
        match running {
            Item::Image(image) => pulls.push(image),
            _ => other_steps += 1,
        }
    }
    let Item::Image(image) = item else { return other_steps < MAX_CONCURRENT_STEPS };
    let same_registry = pulls.iter().filter(|other| registry_of(other) == registry_of(image)).count();
    pulls.len() < MAX_CONCURRENT_PULLS && same_registry < MAX_PULLS_PER_REGISTRY
}

/// A plan in execution.
#[derive(Debug)]
pub struct Run {
    waiting: Vec<Step>,
    running: Vec<(Phase, Item)>,
    failed: BTreeSet<Item>,
    unfinished: BTreeSet<Item>,
}

impl Run {
    pub fn new(plan: Plan) -> Self {
        let unfinished = plan.steps.iter().map(|step| step.item.clone()).collect();
        Self { waiting: plan.steps, running: Vec::new(), failed: BTreeSet::new(), unfinished }
    }

    /// Returns a step of this phase that is ready and within the concurrency limits. The caller executes it and reports
    /// the outcome with `Run::end`.
    pub fn next(&mut self, phase: Phase, has_capacity: impl Fn(&Item) -> bool) -> Option<Step> {
        self.skip_blocked_steps();
        let ready = self.waiting.iter().position(|step| {
            step.phase == phase
                && step.needs.iter().all(|need| !self.unfinished.contains(need))
                && has_capacity(&step.item)
        })?;
        let step = self.waiting.remove(ready);
        self.running.push((step.phase, step.item.clone()));
        Some(step)
    }

    /// Drops the steps whose dependencies failed, transitively.
    fn skip_blocked_steps(&mut self) {
        loop {
            let failed = &self.failed;
            let (skipped, waiting): (Vec<Step>, Vec<Step>) = std::mem::take(&mut self.waiting)
                .into_iter()
                .partition(|step| step.needs.iter().any(|need| failed.contains(need)));
            self.waiting = waiting;
            if skipped.is_empty() {
                return;
            }
            self.failed.extend(skipped.into_iter().map(|step| step.item));
        }
    }

    /// Records the outcome of a step.
    pub fn end(&mut self, item: &Item, succeeded: bool) {
        self.running.retain(|(_, running)| running != item);
        if succeeded {
            self.unfinished.remove(item);
        } else {
            self.failed.insert(item.clone());
        }
    }

    /// Whether this phase is finished, so that the next can start.
    pub fn is_finished(&mut self, phase: Phase) -> bool {
        self.skip_blocked_steps();
        !self.waiting.iter().any(|step| step.phase == phase)
            && !self.running.iter().any(|(running, _)| *running == phase)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(number: usize) -> Item {
        Item::Replica(format!("rep_{number}").parse().unwrap())
    }

    fn pull(registry: &str, number: usize) -> Item {
        Item::Image(format!("{registry}/app{number}:1"))
    }

    #[test]
    fn stalled_registry_blocks_neither_other_steps_nor_other_registries() {
        let mut in_progress = Vec::new();
        while has_capacity(in_progress.iter(), &pull("slow.example", 0)) {
            in_progress.push(pull("slow.example", in_progress.len()));
        }
        assert_eq!(in_progress.len(), MAX_PULLS_PER_REGISTRY);
        assert!(has_capacity(in_progress.iter(), &pull("other.example", 0)));
        let mut replicas = 0;
        while has_capacity(in_progress.iter(), &replica(0)) {
            replicas += 1;
            in_progress.push(replica(replicas));
        }
        assert_eq!(replicas, MAX_CONCURRENT_STEPS);
        // Other steps do not block pulls either.
        assert!(has_capacity(in_progress.iter(), &pull("other.example", 0)));
        let others = (0..MAX_CONCURRENT_PULLS).map(|number| pull(&format!("r{number}.example"), number));
        let all: Vec<Item> = others.collect();
        assert!(!has_capacity(all.iter(), &pull("other.example", 0)));
    }
}
