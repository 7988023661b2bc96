//! The command line of `muster agents restart`, `forget` and `send`.

use std::path::PathBuf;

use clap::Args;
use cli_base::args::{ConfirmFlags, Connection, Output};

use super::agents::AgentsShow;
use crate::complete::{Noun, names};

/// Agents by name or by selector.
#[derive(Debug, Clone, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct AgentTargets {
    /// Agent instance_uid (or a unique prefix), name or hostname
    #[arg(value_name = "AGENT", add = names(Noun::Agent))]
    pub(crate) agents: Vec<String>,
    /// Attribute and label selector, such as `service.name=web,env in (prod,stage),!canary`
    #[arg(long, short = 'l')]
    pub(crate) selector: Option<String>,
    /// Select all agents
    #[arg(long)]
    pub(crate) all: bool,
}

/// `muster agents restart`.
#[derive(Debug, Clone, Args)]
pub(crate) struct AgentsRestart {
    #[command(flatten)]
    pub(crate) targets: AgentTargets,
    /// Batch size, as a percentage of the agents [default: 10 with --selector or --all, otherwise 100]
    #[arg(long, visible_alias = "batch", value_name = "PERCENT", value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) batch_percent: Option<u32>,
    /// How long each stage's agents have to come back
    #[arg(long, value_name = "DURATION", default_value = "2m")]
    pub(crate) timeout: String,
    /// Restart even if that loses data queued for a failing exporter
    #[arg(long)]
    pub(crate) lose_queues: bool,
    /// Return without waiting for the outcome
    #[arg(long)]
    pub(crate) no_wait: bool,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster agents forget`.
#[derive(Debug, Clone, Args)]
pub(crate) struct AgentsForget {
    #[command(flatten)]
    pub(crate) targets: AgentTargets,
    /// Only agents that have been disconnected for at least this long (90s, 15m, 12h)
    #[arg(long, value_name = "DURATION")]
    pub(crate) disconnected_for: Option<String>,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster agents send`.
#[derive(Debug, Clone, Args)]
pub(crate) struct AgentsSend {
    #[command(flatten)]
    pub(crate) agent: AgentsShow,
    /// Custom capability, such as com.example.pause
    pub(crate) capability: String,
    /// Message type
    #[arg(value_name = "TYPE")]
    pub(crate) kind: String,
    /// Payload as text
    #[arg(long, short, value_name = "TEXT")]
    pub(crate) data: Option<String>,
    /// Read the payload from a file, or from standard input with `-`
    #[arg(long, short, conflicts_with = "data")]
    pub(crate) file: Option<PathBuf>,
    /// Wait for the agent's next message of this capability and print its payload
    #[arg(long)]
    pub(crate) wait: bool,
    /// How long to wait
    #[arg(long, value_name = "DURATION", default_value = "1m")]
    pub(crate) timeout: String,
}
