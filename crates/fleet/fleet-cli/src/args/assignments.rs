//! The command line of `muster rollouts`.

mod strategy;

use clap::{Args, Subcommand};
use cli_base::args::{ConfirmFlags, Connection, Output};
use fleet_model::assignment::strategy::VolumeDrop;
pub(crate) use strategy::StrategyArgs;

use super::labels::SelectorArgs;
use crate::complete::{Noun, names};

/// `muster rollouts`.
#[derive(Debug, Args)]
pub struct AssignmentsArgs {
    #[command(subcommand)]
    pub(crate) verb: AssignmentsVerb,
}

/// Subcommands of `muster rollouts`.
#[derive(Debug, Subcommand)]
pub(crate) enum AssignmentsVerb {
    /// List rollouts, highest precedence first
    List(AssignmentsList),
    /// Show a rollout's progress, and why it stopped
    Show(AssignmentsShow),
    /// List a rollout's agents
    Agents(AssignmentsAgents),
    /// Preview which agents would receive a configuration, and why others would not
    Preview(AssignmentsPreview),
    /// Assign a configuration to matching agents and roll it out in batches
    Create(AssignmentsCreate),
    /// Roll out another revision; an older one that has run goes to all agents at once
    SetRevision(AssignmentsSetRevision),
    /// Return to an earlier revision, on all agents at once
    Rollback(AssignmentsRollback),
    /// Give up a revision that was rolled back automatically, which ends its alert
    Dismiss(AssignmentsResume),
    /// Roll the current revision out again: after a rollback, a pause or an abort, or to agents that failed
    Retry(AssignmentsRetry),
    /// Accept what a stopped rollout does to the data, and let it go on
    Accept(AssignmentsResume),
    /// Show or set whether rollouts stop when they change the data
    Policy(AssignmentsPolicy),
    /// Change a rollout's selector, priority, batch size or strategy, and keep its revision
    Set(AssignmentsSet),
    /// Pause a rollout until it is resumed
    Pause(AssignmentsPause),
    /// Resume a paused rollout, ignoring earlier failures
    Resume(AssignmentsResume),
    /// Approve the next stage of a rollout that awaits approval
    Approve(AssignmentsResume),
    /// Abort a rollout; updated agents keep the new revision and no others receive it
    Abort(AssignmentsAbort),
    /// Remove a rollout; its agents keep running their configuration unless --clear stops them
    Rm(AssignmentsRm),
}

/// `muster rollouts policy`.
#[derive(Debug, Clone, Args)]
pub(crate) struct AssignmentsPolicy {
    /// What later rollouts do about a change in the data that nobody has accepted
    #[arg(long, value_name = "ACTION", value_parser = ["stop", "report"])]
    pub(crate) on_findings: Option<String>,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster rollouts list`.
#[derive(Debug, Clone, Args)]
pub(crate) struct AssignmentsList {
    /// Filter by configuration
    #[arg(long, value_name = "NAME", add = names(Noun::Config))]
    pub(crate) config: Option<String>,
    /// Filter by state: rolling, paused, done, aborted, clearing, rolling back or rolled back
    #[arg(long, value_name = "STATE")]
    pub(crate) state: Option<String>,
    /// Watch for changes
    #[arg(long, short)]
    pub(crate) watch: bool,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster rollouts show`.
#[derive(Debug, Clone, Args)]
pub(crate) struct AssignmentsShow {
    /// Rollout ID, or the name of a configuration with exactly one rollout
    #[arg(add = names(Noun::Assignment))]
    pub(crate) id: String,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster rollouts agents`.
#[derive(Debug, Clone, Args)]
pub(crate) struct AssignmentsAgents {
    /// Rollout ID, or the name of a configuration with exactly one rollout
    #[arg(add = names(Noun::Assignment))]
    pub(crate) id: String,
    /// Filter by state: waiting, in sync, offered, applying, failed, drifted or not configurable
    #[arg(long, value_name = "STATE")]
    pub(crate) state: Option<String>,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// The resource to assign and the agents to target.
#[derive(Debug, Clone, Args)]
pub(crate) struct Target {
    /// Configuration name, package/NAME or connection/NAME
    #[arg(add = names(Noun::Config))]
    pub(crate) config: String,
    /// Revision number [default: latest]
    #[arg(long, value_name = "NUMBER")]
    pub(crate) revision: Option<u32>,
    /// Add the configuration to whatever else the agents get; the layer with the highest priority wins conflicts
    #[arg(long)]
    pub(crate) layer: bool,
    #[command(flatten)]
    pub(crate) selector_args: SelectorArgs,
    /// Priority; the highest wins when several rollouts match an agent
    #[arg(long, value_name = "NUMBER", allow_hyphen_values = true)]
    pub(crate) priority: Option<i32>,
    /// Batch size, as a percentage of matching agents
    #[arg(long, visible_alias = "batch", value_name = "PERCENT", value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) batch_percent: Option<u32>,
    #[command(flatten)]
    pub(crate) strategy: StrategyArgs,
}

/// The options of `muster packages rollout` and `muster connections rollout`.
#[derive(Debug, Clone, Args)]
pub struct RolloutOptions {
    #[command(flatten)]
    pub(crate) selector_args: SelectorArgs,
    /// Priority; the highest wins when several rollouts match an agent
    #[arg(long, value_name = "NUMBER", allow_hyphen_values = true)]
    pub(crate) priority: Option<i32>,
    /// Batch size, as a percentage of matching agents [default: the rollout's, or 10]
    #[arg(long, visible_alias = "batch", value_name = "PERCENT", value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) batch_percent: Option<u32>,
    #[command(flatten)]
    pub(crate) strategy: StrategyArgs,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) waiting: RolloutWaitArgs,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster rollouts preview`.
#[derive(Debug, Clone, Args)]
pub(crate) struct AssignmentsPreview {
    #[command(flatten)]
    pub(crate) target: Target,
    /// Maximum number of agents to list
    #[arg(long, value_name = "COUNT", default_value_t = 20, value_parser = clap::value_parser!(u32).range(0..=500))]
    pub(crate) limit: u32,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// Flags for waiting on a rollout.
#[derive(Debug, Clone, Args)]
pub(crate) struct RolloutWaitArgs {
    /// Wait for the rollout to finish; exit code 5 if it stops or its agents cannot take it, 6 on timeout
    #[arg(long)]
    pub(crate) wait: bool,
    /// Maximum time to wait (90s, 15m, 12h)
    #[arg(long, value_name = "DURATION", default_value = "15m", requires = "wait")]
    pub(crate) timeout: String,
}

/// `muster rollouts create`.
#[derive(Debug, Clone, Args)]
pub(crate) struct AssignmentsCreate {
    #[command(flatten)]
    pub(crate) target: Target,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) waiting: RolloutWaitArgs,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster rollouts set-revision`.
#[derive(Debug, Clone, Args)]
pub(crate) struct AssignmentsSetRevision {
    #[command(flatten)]
    pub(crate) rollout: RolloutArgs,
    /// Revision number
    pub(crate) revision: u32,
}

/// `muster rollouts rollback`.
#[derive(Debug, Clone, Args)]
pub(crate) struct AssignmentsRollback {
    #[command(flatten)]
    pub(crate) rollout: RolloutArgs,
    /// Target revision [default: the last earlier revision that was fully rolled out and ran]
    pub(crate) revision: Option<u32>,
}

/// `muster rollouts retry`.
#[derive(Debug, Clone, Args)]
pub(crate) struct AssignmentsRetry {
    #[command(flatten)]
    pub(crate) rollout: RolloutArgs,
    /// Let this revision send up to this much less of a signal, such as logs=95%; repeatable
    #[arg(long, value_name = "SIGNAL=PERCENT%", value_delimiter = ',', value_parser = VolumeDrop::parse_entry)]
    pub(crate) accept_drop: Vec<(String, u32)>,
}

/// Flags shared by the commands that start a rollout of an existing assignment.
#[derive(Debug, Clone, Args)]
pub(crate) struct RolloutArgs {
    /// Rollout ID, or the name of a configuration with exactly one rollout
    #[arg(add = names(Noun::Assignment))]
    pub(crate) id: String,
    /// Batch size, as a percentage of matching agents [default: the rollout's, or 100 for a rollback]
    #[arg(long, visible_alias = "batch", value_name = "PERCENT", value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) batch_percent: Option<u32>,
    #[command(flatten)]
    pub(crate) strategy: StrategyArgs,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) waiting: RolloutWaitArgs,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster rollouts set`.
#[derive(Debug, Clone, Args)]
#[command(group(clap::ArgGroup::new("change").multiple(true).required(true)
    .args(["selector", "all", "priority", "batch_percent", "soak", "later_soak", "stages", "canary", "approval",
        "failure_budget", "on_failure", "telemetry_gate"])))]
pub(crate) struct AssignmentsSet {
    /// Rollout ID, or the name of a configuration with exactly one rollout
    #[arg(add = names(Noun::Assignment))]
    pub(crate) id: String,
    /// New attribute and label selector
    #[arg(long, short = 'l', value_name = "SELECTOR")]
    pub(crate) selector: Option<String>,
    /// Select all agents
    #[arg(long, conflicts_with = "selector")]
    pub(crate) all: bool,
    /// Priority; the highest wins when several rollouts match an agent
    #[arg(long, value_name = "NUMBER", allow_hyphen_values = true)]
    pub(crate) priority: Option<i32>,
    /// Batch size, as a percentage of matching agents
    #[arg(long, visible_alias = "batch", value_name = "PERCENT", value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) batch_percent: Option<u32>,
    #[command(flatten)]
    pub(crate) strategy: StrategyArgs,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster rollouts pause`.
#[derive(Debug, Clone, Args)]
pub(crate) struct AssignmentsPause {
    /// Rollout ID, or the name of a configuration with exactly one rollout
    #[arg(add = names(Noun::Assignment))]
    pub(crate) id: String,
    /// Reason to record
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: Option<String>,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster rollouts resume`, `approve`, `accept` and `dismiss`.
#[derive(Debug, Clone, Args)]
pub(crate) struct AssignmentsResume {
    /// Rollout ID, or the name of a configuration with exactly one rollout
    #[arg(add = names(Noun::Assignment))]
    pub(crate) id: String,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) waiting: RolloutWaitArgs,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster rollouts abort`.
#[derive(Debug, Clone, Args)]
pub(crate) struct AssignmentsAbort {
    /// Rollout ID, or the name of a configuration with exactly one rollout
    #[arg(add = names(Noun::Assignment))]
    pub(crate) id: String,
    /// Reason to record
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: Option<String>,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster rollouts rm`.
#[derive(Debug, Clone, Args)]
pub(crate) struct AssignmentsRm {
    /// Rollout ID, or the name of a configuration with exactly one rollout
    #[arg(add = names(Noun::Assignment))]
    pub(crate) id: String,
    /// Send the agents an empty configuration. This stops supervised Collectors, except those with local pipelines
    /// under Muster's supervisor. An OpAMP Bridge deletes the configuration's resources.
    /// For a package, remove it, so that supervisors run their installed executable again; for own telemetry, stop it
    #[arg(long)]
    pub(crate) clear: bool,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) waiting: RolloutWaitArgs,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
