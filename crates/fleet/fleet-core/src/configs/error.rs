//! Why a change to a configuration or an assignment was refused.

use model::AssignmentId;
use server_base::http::problem::ApiError;
use server_base::secrets::SealError;
use store::StoreError;

/// Error from an operator's change.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("there is no assignment {0}")]
    Unknown(AssignmentId),
    /// The assignment changed since the caller read it.
    #[error("the assignment was modified concurrently; reload it and retry")]
    Conflict,
    /// The operation is not valid in the assignment's current state.
    #[error("{0}")]
    State(&'static str),
    /// A secret is missing, unusable or still in use.
    #[error("{0}")]
    Secret(String),
    /// A secret cannot be sealed.
    #[error(transparent)]
    Seal(#[from] SealError),
}

impl From<ChangeError> for ApiError {
    fn from(error: ChangeError) -> Self {
        match error {
            ChangeError::Store(error) => error.into(),
            ChangeError::Unknown(_) => Self::not_found(error.to_string()),
            ChangeError::Conflict => Self::changed(error.to_string()),
            ChangeError::Seal(error) => Self::internal(&error),
            ChangeError::State(_) | ChangeError::Secret(_) => Self::conflict(error.to_string()),
        }
    }
}
