//! Seeded requests for the simulation's canaries.

use std::collections::BTreeMap;

use host_proto::canary::Comparison;
use hosting_model::service::canary::{Stage, StageState};
use scheduler::canary::{Canary, StageTraffic};

use super::Sim;

#[derive(Default)]
pub(crate) struct Traffic {
    pub(crate) seed: u64,
    /// Requests in each quarter of a second.
    pub(crate) per_tick: u32,
    /// The error rate and mean latency in milliseconds, of the old release and of the new one.
    pub(crate) releases: [(f64, f64); 2],
    pub(crate) unreported: bool,
    pub(crate) stages: BTreeMap<String, Comparison>,
}

impl Sim {
    pub(super) fn canary_reports(&self) -> BTreeMap<String, StageTraffic> {
        let report = |canary: Canary<'_>| {
            let requests = self.traffic.stages.get(&canary.id()).cloned().unwrap_or_default();
            (canary.id(), StageTraffic { requests, is_complete: !self.traffic.unreported })
        };
        self.snapshot
            .services
            .iter()
            .filter_map(|it| Canary::of(&self.snapshot, &it.id))
            .map(report)
            .collect()
    }

    pub(super) fn simulate_requests(&mut self) {
        let canary = self.snapshot.services.iter().find_map(|it| Canary::of(&self.snapshot, &it.id));
        let Some(canary) = canary.filter(|it| it.stage().started_at.is_some()) else { return };
        let traffic = &mut self.traffic;
        let (counted, mut random) =
            (traffic.stages.entry(canary.id()).or_default(), fastrand::Rng::with_seed(traffic.seed));
        for _ in 0..traffic.per_tick {
            let is_new = random.u8(..100) < canary.stage().percent;
            let (errors, mean_ms) = traffic.releases[usize::from(is_new)];
            let latency =
                std::time::Duration::from_secs_f64((1.0 - random.f64()).ln().abs() * mean_ms / 1000.0);
            let sample = if is_new { &mut counted.canary } else { &mut counted.baseline };
            sample.record(latency.as_micros().try_into().unwrap(), random.f64() < errors);
        }
        traffic.seed = random.get_seed();
    }

    pub(crate) fn stages(&self) -> &[Stage] {
        &self.snapshot.deployment.as_ref().or(self.last_deployment.as_ref()).unwrap().items[0].canary
    }

    pub(crate) fn stage_states(&self) -> Vec<StageState> {
        self.stages().iter().map(|it| it.state).collect()
    }

    pub(crate) fn approve(&mut self, stage: usize) {
        self.snapshot.deployment.as_mut().unwrap().items[0].canary[stage].approved_by =
            Some("admin".to_owned());
    }
}
