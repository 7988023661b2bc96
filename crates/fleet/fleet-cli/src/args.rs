//! Arguments of the fleet commands.

pub mod agent_commands;
pub mod agents;
pub mod assignments;
pub mod attestation;
pub mod certificates;
pub mod configs;
pub mod connections;
pub mod labels;
pub mod packages;
pub(crate) mod samples;
pub mod usage;
