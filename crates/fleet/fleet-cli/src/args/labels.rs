//! Flags of the commands for agent labels, overrides and saved views.

use clap::{Args, Subcommand};
use cli_base::args::{ConfirmFlags, Connection, Output};

use crate::complete::{Noun, names};

/// Selects the agents to change. A missing or empty selector never selects all agents implicitly.
#[derive(Debug, Clone, Args)]
pub(crate) struct SelectorArgs {
    /// Attribute and label selector, such as `service.name=web,env in (prod,stage),!canary`
    #[arg(long, short = 'l', value_name = "SELECTOR", required_unless_present = "all")]
    pub(crate) selector: Option<String>,
    /// Select all agents
    #[arg(long, conflicts_with = "selector")]
    pub(crate) all: bool,
}

/// `muster agents label`.
#[derive(Debug, Clone, Args)]
pub(crate) struct AgentsLabel {
    /// Agent instance_uid (or a unique prefix), name or hostname
    #[arg(add = names(Noun::Agent))]
    pub(crate) instance_uid: String,
    /// Labels to set (KEY=VALUE) or remove (KEY-)
    #[arg(required = true, value_name = "LABEL")]
    pub(crate) labels: Vec<String>,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster agents override`.
#[derive(Debug, Clone, Args)]
pub(crate) struct AgentsOverride {
    /// Agent instance_uid (or a unique prefix), name or hostname
    #[arg(add = names(Noun::Agent))]
    pub(crate) instance_uid: String,
    /// Configuration name
    #[arg(add = names(Noun::Config))]
    pub(crate) config: String,
    /// Revision number [default: latest]
    #[arg(long, value_name = "NUMBER")]
    pub(crate) revision: Option<u32>,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster agents unset`.
#[derive(Debug, Clone, Args)]
pub(crate) struct AgentsUnset {
    /// Agent instance_uid (or a unique prefix), name or hostname
    #[arg(add = names(Noun::Agent))]
    pub(crate) instance_uid: String,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster labels`.
#[derive(Debug, Args)]
pub struct LabelsArgs {
    #[command(subcommand)]
    pub(crate) verb: LabelsVerb,
}

/// Subcommands of `muster labels`.
#[derive(Debug, Subcommand)]
pub(crate) enum LabelsVerb {
    /// List agent labels
    List(LabelsList),
    /// Set or remove labels on all agents matching a selector
    #[command(visible_alias = "set")]
    Apply(LabelsApply),
}

/// `muster labels list`.
#[derive(Debug, Clone, Args)]
pub(crate) struct LabelsList {
    /// Filter by attribute and label selector
    #[arg(long, short = 'l', value_name = "SELECTOR")]
    pub(crate) selector: Option<String>,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster labels apply`.
#[derive(Debug, Clone, Args)]
pub(crate) struct LabelsApply {
    /// Labels to set (KEY=VALUE) or remove (KEY-)
    #[arg(required = true, value_name = "LABEL")]
    pub(crate) labels: Vec<String>,
    #[command(flatten)]
    pub(crate) selector_args: SelectorArgs,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster views`.
#[derive(Debug, Args)]
pub struct ViewsArgs {
    #[command(subcommand)]
    pub(crate) verb: ViewsVerb,
}

/// Subcommands of `muster views`.
#[derive(Debug, Subcommand)]
pub(crate) enum ViewsVerb {
    /// List saved views
    List(ViewsList),
    /// Save an agent filter as a named view
    Create(ViewsCreate),
    /// Remove a view
    Rm(ViewsRm),
}

/// `muster views list`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ViewsList {
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster views create`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ViewsCreate {
    /// View name
    pub(crate) name: String,
    /// Filter by attribute and label selector
    #[arg(long, short = 'l', value_name = "SELECTOR")]
    pub(crate) selector: Option<String>,
    /// Filter by text in the agent's name, host or IDs
    #[arg(long, short = 'q', value_name = "TEXT")]
    pub(crate) query: Option<String>,
    /// Filter by connection state: connected, silent or disconnected
    #[arg(long, value_name = "STATE")]
    pub(crate) state: Option<String>,
    /// Filter by health: healthy, unhealthy or unknown
    #[arg(long, value_name = "HEALTH")]
    pub(crate) health: Option<String>,
    /// Filter by a condition that is false or unknown
    #[arg(long, value_name = "TYPE")]
    pub(crate) condition: Option<String>,
    /// Filter by configuration state
    #[arg(long, value_name = "STATE")]
    pub(crate) config_state: Option<String>,
    /// Filter by assigned configuration
    #[arg(long, value_name = "NAME", add = names(Noun::Config))]
    pub(crate) config: Option<String>,
    /// Sort key
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    pub(crate) sort: Option<String>,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster views rm`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ViewsRm {
    /// View name or ID
    #[arg(add = names(Noun::View))]
    pub(crate) view: String,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
