//! Arguments of `muster builds`.

use clap::{Args, Subcommand};

use super::jobs::{TaskCancel, TaskList, TaskLogs, TaskShow};

/// `muster builds`.
#[derive(Debug, Args)]
pub struct BuildsArgs {
    #[command(subcommand)]
    pub(crate) verb: BuildsVerb,
}

/// Subcommands of `muster builds`. `muster deploy` starts builds.
#[derive(Debug, Subcommand)]
pub(crate) enum BuildsVerb {
    /// List builds, newest first
    List(TaskList),
    /// Show a build and its image
    Show(TaskShow),
    /// Print a build's log
    Logs(TaskLogs),
    /// Cancel a build
    Cancel(TaskCancel),
}
