//! Drift detection: compares agents' effective configurations with their offers.

use std::time::Duration;

use agent_config::scrub;
use opamp_proto::Part;
use tokio::time::Instant;

use super::Rollouts;

/// Maximum drift checks per iteration. None is urgent.
const MAX_DRIFT_CHECKS: usize = 100;
/// A check parses two configurations of any size, while every rollout and rollback waits for its next step.
const MAX_DRIFT_TIME: Duration = Duration::from_millis(100);

impl Rollouts {
    /// Checks queued agents for drift. An agent whose report is not stored yet is requeued.
    pub(super) async fn check_drift(&mut self) {
        let plan = self.configs.plan();
        let started = Instant::now();
        for _ in 0..self.drift_queue.len().min(MAX_DRIFT_CHECKS) {
            if started.elapsed() >= MAX_DRIFT_TIME {
                self.has_deferred_drift_checks = true;
                return;
            }
            let Some(uid) = self.drift_queue.pop_front() else { return };
            let Some(agent) = self.server.agents().get(uid) else { continue };
            let Some((fingerprint, files)) = self.configs.begin_drift_check(&agent) else { continue };
            let Ok(Some(effective)) = self.store.effective_config(uid).await else { continue };
            let reported = agent.read(|session| session.part(Part::EffectiveConfig).cloned());
            let is_current =
                reported.is_some_and(|reported| agent.data().is_stored_as(&reported, &effective));
            if !is_current {
                if let Some(tracker) = agent.data().config_tracker().as_mut() {
                    tracker.needs_drift_check = true;
                }
                self.drift_queue.push_back(uid);
                continue;
            }
            let secrets = plan.secrets.clone();
            let compare = move || {
                scrub::drift(&secrets.scrubber, &files, effective).is_some_and(|found| !found.is_empty())
            };
            let drifted = server_base::tasks::blocking(compare).await.unwrap_or(false);
            self.configs.finish_drift_check(&agent, fingerprint, drifted);
        }
    }
}
