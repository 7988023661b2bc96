//! Why a change to a configuration or an assignment was refused.

use agent_config::Problem;
use model::AssignmentId;
use server_base::http::problem::ApiError;
use server_base::secrets::SealError;
use store::StoreError;

/// Error from an operator's change.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("there is no rollout {0}")]
    Unknown(AssignmentId),
    /// The assignment changed since the caller read it.
    #[error("the rollout was modified concurrently; reload it and retry")]
    Conflict,
    /// The operation is not valid in the assignment's current state.
    #[error("{0}")]
    State(Refusal),
    #[error("secret {name:?} is used by {}; save and roll out a revision without it first", .users.join(", "))]
    SecretInUse { name: String, users: Vec<String> },
    /// A revision refers to a secret that is missing or unusable.
    #[error("{config} revision {revision}: {}", describe(.problem))]
    UnusableSecret { config: String, revision: u32, problem: Box<Problem> },
    /// A secret cannot be sealed.
    #[error(transparent)]
    Seal(#[from] SealError),
}

/// Why an assignment's state does not allow a change.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error("the rollout is being cleared; create a new one")]
    Clearing,
    #[error("only a rollout in progress can be paused")]
    NotRolling,
    #[error("only a paused rollout can be resumed")]
    NotPaused,
    #[error("the rollout is not awaiting approval")]
    NotAwaitingApproval,
    #[error("no rollout is in progress")]
    NoRollout,
    #[error(
        "OpAMP cannot withdraw these connection settings; roll out other settings, or remove the rollout without clearing"
    )]
    CannotWithdraw,
    #[error(
        "agents cannot keep a layer without its rollout; remove it with --clear, which takes it off them"
    )]
    LayerInUse,
    #[error(
        "rollout {0} has not ended; finish it or roll it back before its configuration moves with a build"
    )]
    NotAtRest(AssignmentId),
    #[error("this version is already rolled out; change the configuration with `muster configs rollout`")]
    BuildRolledOut,
}

impl From<ChangeError> for ApiError {
    fn from(error: ChangeError) -> Self {
        match error {
            ChangeError::Store(error) => error.into(),
            ChangeError::Unknown(_) => Self::not_found(error.to_string()),
            ChangeError::Conflict => Self::changed(error.to_string()),
            ChangeError::Seal(error) => Self::internal(&error),
            ChangeError::State(_) | ChangeError::SecretInUse { .. } | ChangeError::UnusableSecret { .. } => {
                Self::conflict(error.to_string())
            }
        }
    }
}

fn describe(problem: &Problem) -> String {
    let Problem { file, line, column, message, .. } = problem;
    let position = if *line == 0 { String::new() } else { format!(":{line}:{column}") };
    format!("{file}{position}: {message}")
}
