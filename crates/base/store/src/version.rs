//! Optimistic concurrency: each change increments a row's version, and a change can require a specific version.

use crate::error::StoreError;

/// The row versions that a change accepts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Expected {
    #[default]
    Any,
    OneOf(Vec<u64>),
}

impl Expected {
    /// Returns `StoreError::Changed` if `version` is not accepted. `label` names the row in the error.
    pub fn check(&self, version: u64, label: &'static str) -> Result<(), StoreError> {
        match self {
            Self::OneOf(versions) if !versions.contains(&version) => Err(StoreError::Changed(label)),
            Self::Any | Self::OneOf(_) => Ok(()),
        }
    }
}
