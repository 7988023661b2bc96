//! A secret's next value is staged with what users could also write by hand: a second secret, and a layer that
//! substitutes it for the first. Both are named `NAME.staged`.

use std::time::Duration;

use agent_config::layers::VARIABLES_FILE;
use fleet_model::assignment::ApprovalState;
use fleet_model::{Assignment, AssignmentState};
use model::RunningTime;

use super::{LoadedRevision, Plan};

pub const SUFFIX: &str = ".staged";
/// A first stage that waits for traffic or for a person delays the other rollouts of its value no longer than this.
const MAX_PROOF_WAIT: Duration = Duration::from_mins(5);

/// The name of the second secret, and of the layer.
pub fn staged_name(secret: &str) -> String {
    format!("{secret}{SUFFIX}")
}

/// The layer's only file.
pub fn layer_text(secret: &str) -> String {
    format!("secrets:\n  \"{secret}\": \"{secret}{SUFFIX}\"\n")
}

impl LoadedRevision {
    /// The secret whose next value this revision stages.
    pub fn staged_secret(&self) -> Option<&str> {
        let secret = self.config.strip_suffix(SUFFIX)?;
        let mut files = self.files.as_ref()?.iter();
        files.all(|file| file.name == VARIABLES_FILE && file.body == layer_text(secret)).then_some(secret)
    }
}

impl Plan {
    /// The secret whose next value an assignment rolls out.
    pub fn staged_by(&self, assignment: &Assignment) -> Option<&str> {
        self.revision(assignment.goal()?)?.staged_secret()
    }

    /// Whether a rollout of a secret's next value must not start yet, because another one tries the value first.
    pub fn awaits_proof(&self, assignment: &Assignment, now: RunningTime) -> bool {
        if assignment.batches > 0 || now.since(assignment.rollout_started) >= MAX_PROOF_WAIT {
            return false;
        }
        let Some(secret) = self.staged_by(assignment) else { return false };
        let mut rollouts = self.staging(secret);
        let has_passed = |it: &&Assignment| {
            let is_past_stage = it.state == AssignmentState::Done || it.approval == ApprovalState::Pending;
            !it.is_rolled_back() && it.batches > u32::from(!is_past_stage)
        };
        if rollouts.iter().any(has_passed) {
            return false;
        }
        rollouts.retain(|it| matches!(it.state, AssignmentState::Rolling | AssignmentState::Paused));
        let first = rollouts.iter().find(|it| it.batches > 0).or_else(|| rollouts.first());
        first.is_some_and(|it| it.id != assignment.id)
    }

    /// The rollouts of a secret's next value.
    pub fn staging(&self, secret: &str) -> Vec<&Assignment> {
        self.assignments().iter().filter(|assignment| self.staged_by(assignment) == Some(secret)).collect()
    }
}
