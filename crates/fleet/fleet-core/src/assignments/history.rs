//! Decides whether the revision that a new rollout replaces has run. The end of its own rollout usually records that,
//! but a revision that is settled at once may be replaced sooner, or get its first agents later.

use fleet_model::assignment::ApplyStatus;
use fleet_model::{Assignment, ConfigState};
use model::RevisionId;
use opamp_server::Server;
use store::StoreError;

use crate::configs::Configs;
use crate::opamp::Endpoint;

/// How an assignment's agents have answered its settled revision.
#[derive(Default)]
struct Answers {
    applied: u64,
    failed: u64,
}

impl Configs {
    /// The assignment's current revision, if a rollback from `next` may return to it and that is not on record yet.
    pub(super) async fn replaced_working_revision(
        &self,
        server: &Server<Endpoint>,
        assignment: &Assignment,
        next: RevisionId,
    ) -> Result<Option<RevisionId>, StoreError> {
        let Some(settled) = assignment.settled else { return Ok(None) };
        if next.0 <= settled.0 || assignment.goal() != Some(settled) {
            return Ok(None);
        }
        // A rollout to all agents at once leaves its revision settled even if a gate rejects it.
        if assignment.pause.is_some() {
            return Ok(None);
        }
        if self.store.has_run(assignment.id, settled).await? {
            return Ok(None);
        }
        // The store lags behind the connected agents.
        let mut answers = self.live_answers(server, assignment);
        if answers.applied + answers.failed == 0 {
            answers = self.stored_answers(assignment).await?;
        }
        Ok((answers.applied > answers.failed).then_some(settled))
    }

    fn live_answers(&self, server: &Server<Endpoint>, assignment: &Assignment) -> Answers {
        let mut answers = Answers::default();
        self.observe_all(server, assignment, |_, agent| {
            let Some(status) = &agent.slot_status else { return };
            let placement = &status.placement;
            let is_assigned =
                placement.assignment == Some(assignment.id) && placement.revision == assignment.settled;
            if !is_assigned || placement.is_withheld() {
                return;
            }
            let has_lost_health = status.was_healthy && agent.healthy == Some(false);
            match status.apply_status {
                Some(ApplyStatus::Applied) if !has_lost_health => answers.applied += 1,
                Some(ApplyStatus::Applied | ApplyStatus::Failed) => answers.failed += 1,
                _ => {}
            }
        });
        answers
    }

    async fn stored_answers(&self, assignment: &Assignment) -> Result<Answers, StoreError> {
        let mut answers = Answers::default();
        for count in self.store.assignment_counts().await? {
            if count.assignment != assignment.id || count.revision != assignment.settled {
                continue;
            }
            match count.state {
                ConfigState::InSync | ConfigState::Drifted => {
                    answers.applied += count.agents - count.unhealthy;
                    answers.failed += count.unhealthy;
                }
                ConfigState::Failed => answers.failed += count.agents,
                _ => {}
            }
        }
        Ok(answers)
    }
}
