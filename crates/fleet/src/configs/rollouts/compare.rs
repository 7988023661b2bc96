//! Looks for drift: compares what agents report to run with what they were given.

use opamp_proto::Part;

use super::Rollouts;
use crate::opamp::scrub;

/// Effective configurations that are compared in one turn: each takes a fraction of a millisecond, and nobody waits.
const COMPARED: usize = 100;

impl Rollouts {
    /// Looks for drift where an agent reported what it runs. What it reported may not be stored yet: then it waits.
    pub(super) async fn compare_some(&mut self) {
        let plan = self.configs.plan();
        for _ in 0..self.comparing.len().min(COMPARED) {
            let Some(uid) = self.comparing.pop_front() else { return };
            let Some(agent) = self.server.agents().get(uid) else { continue };
            let Some((fingerprint, files)) = self.configs.to_compare(&agent) else { continue };
            let Ok(Some(effective)) = self.store.effective_config(uid).await else { continue };
            let reported = agent.read(|session| session.part(Part::EffectiveConfig).cloned());
            let is_current =
                reported.is_some_and(|reported| agent.data().is_stored_as(&reported, &effective));
            if !is_current {
                if let Some(placed) = agent.data().placed().as_mut() {
                    placed.reports_anew = true;
                }
                self.comparing.push_back(uid);
                continue;
            }
            let secrets = plan.secrets.clone();
            let compare = move || {
                scrub::drift(&secrets.scrubber, &files, effective).is_some_and(|found| !found.is_empty())
            };
            let drifted = tokio::task::spawn_blocking(compare).await.unwrap_or(false);
            self.configs.compared(&agent, fingerprint, drifted);
        }
    }
}
