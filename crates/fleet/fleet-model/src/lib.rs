//! Pure fleet model: agents, assignments, rollouts and trust.

#[macro_use]
extern crate model;

pub mod agent;
pub mod assignment;
pub mod attribute;
pub mod condition;
pub mod data_diff;
pub mod failures;
pub mod finding;
pub mod health;
pub mod pair;
pub mod remote_config;
pub mod replacement;
pub mod restart;
mod shared;
pub mod state;
pub mod states;
pub mod trust;
pub mod usage;

pub use agent::{AgentDetail, AgentFacts, AgentParts, AgentSummary};
pub use assignment::apply_status::{ConfigPlacement, ConfigState};
pub use assignment::reason::{Reason, ReasonKind};
pub use assignment::slot::Slot;
pub use assignment::{Assignment, AssignmentState, Grant};
pub use health::HealthTree;
pub use remote_config::{RemoteConfigState, RemoteConfigStatus};
pub use replacement::Identity;
pub use state::{ConnectionState, Transport};
