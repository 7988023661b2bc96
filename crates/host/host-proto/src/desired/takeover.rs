//! The foreign containers that an adoption stops, and restores if it fails. This is the one exception to STATE-8, and a
//! host executes it only if it permits host access.

use serde::{Deserialize, Serialize};

/// The containers of one Compose project.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Takeover {
    /// Unique for each adoption.
    pub id: String,
    /// `true`: stop them and disable their restart policies. `false`: restore them.
    pub stop: bool,
    /// The containers as they were before.
    pub containers: Vec<OriginalContainer>,
}

/// A container before the adoption.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct OriginalContainer {
    /// The engine's id.
    pub id: String,
    pub name: String,
    /// Whether it was running.
    pub running: bool,
    /// Its restart policy, in the syntax of `docker run --restart`.
    pub restart: String,
    /// The length of its longest dependency chain. Higher stages stop first and start last.
    pub stage: u32,
}
