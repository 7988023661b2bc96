//! A build and a configuration as one thing. OpAMP offers them apart, so the server also tells Muster's supervisor which
//! two belong together, and [`machine`] decides there what to try.
//!
//! The server derives each [`Target`] from its plan and repeats it in every session. It takes a reported failure for
//! the answer to a target only after the [`Ack`]: until then, the failure may be that of another pair.

pub mod machine;

use serde::{Deserialize, Serialize};

/// The type of a [`crate::remote_config::PAIR_CAPABILITY`] message that holds a [`Target`].
pub const TARGET_TYPE: &str = "target";
/// The type of one that holds an [`Ack`].
pub const ACK_TYPE: &str = "ack";

/// An agent's executable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Build {
    /// The one in the supervisor's settings.
    Local,
    Package {
        name: String,
        version: String,
    },
}

impl Build {
    fn package(&self) -> Option<&str> {
        match self {
            Self::Local => None,
            Self::Package { name, .. } => Some(name),
        }
    }
}

/// What an agent should run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Target {
    /// The hash of the offered configuration; `None` if the agent keeps what it has.
    pub config: Option<Vec<u8>>,
    /// `None` if the agent keeps what it has.
    pub build: Option<Build>,
    /// Whether one rollout moves both, so that neither may be applied alone.
    pub is_joint: bool,
    /// Identifies each rollout that gives the agent a half. A retry has a new value.
    pub attempts: Vec<i64>,
}

/// The supervisor has withdrawn the failures that do not hold for this target.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ack {
    pub target: Target,
    /// It needs the configuration's offer again.
    pub wants_config: bool,
    /// It needs the offer of packages again.
    pub wants_build: bool,
}
