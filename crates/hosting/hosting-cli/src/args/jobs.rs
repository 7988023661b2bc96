//! Arguments of `muster jobs`, and the arguments that it shares with `muster builds`.

use clap::{Args, Subcommand};
use cli_base::args::{Connection, Output};

use crate::complete::{ResourceKind, names};

/// `muster jobs`.
#[derive(Debug, Args)]
pub struct JobsArgs {
    #[command(subcommand)]
    pub(crate) verb: JobsVerb,
}

/// Subcommands of `muster jobs`.
#[derive(Debug, Subcommand)]
pub(crate) enum JobsVerb {
    /// List the jobs that services define, with their next and last runs
    List(JobsList),
    /// Run a job or a command in a new container of a service
    Run(JobsRun),
    /// List runs, newest first
    History(TaskList),
    /// Show a run and its exit code
    Show(TaskShow),
    /// Print a run's output
    Logs(TaskLogs),
    /// Cancel a run and stop its container
    Cancel(TaskCancel),
}

/// `muster jobs list`.
#[derive(Debug, Args)]
pub(crate) struct JobsList {
    /// Filter by project
    #[arg(value_name = "PROJECT", add = names(ResourceKind::Project))]
    pub(crate) project: Option<String>,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster jobs run`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  muster jobs run shop/web/cleanup\n  muster jobs run shop/web -- ./manage.py reindex"
)]
pub(crate) struct JobsRun {
    /// The service, and one of its jobs
    #[arg(value_name = "PROJECT/SERVICE[/JOB]", add = names(ResourceKind::Service))]
    pub(crate) target: String,
    /// Command to run instead of the job's or the service's
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<String>,
    /// Print the run's ID and do not wait for it
    #[arg(long, short)]
    pub(crate) detach: bool,
    /// Stop the run after this long (90s, 15m, 12h) [default: the job's timeout, or 1h]
    #[arg(long, value_name = "DURATION")]
    pub(crate) timeout: Option<String>,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// Lists builds or runs.
#[derive(Debug, Args)]
pub(crate) struct TaskList {
    /// Filter by project, service and job
    #[arg(value_name = "PROJECT[/SERVICE[/JOB]]", add = names(ResourceKind::Project))]
    pub(crate) filter: Option<String>,
    /// Maximum number of results
    #[arg(long, value_name = "COUNT", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=500))]
    pub(crate) limit: u32,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// Shows a build or run.
#[derive(Debug, Args)]
pub(crate) struct TaskShow {
    /// ID of the build or run
    pub(crate) id: String,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// Prints the log of a build or run.
#[derive(Debug, Args)]
pub(crate) struct TaskLogs {
    /// ID of the build or run
    pub(crate) id: String,
    /// Keep printing until it ends; exit code 1 unless it succeeds
    #[arg(long, short)]
    pub(crate) follow: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// Cancels a build or run.
#[derive(Debug, Args)]
pub(crate) struct TaskCancel {
    /// ID of the build or run
    pub(crate) id: String,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
