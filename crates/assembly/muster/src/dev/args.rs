//! The flags and the subcommand of `muster dev`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use cli_base::args::Connection;

use crate::cli::CommonArgs;

/// `muster dev`.
#[derive(Debug, Clone, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct DevArgs {
    #[command(subcommand)]
    pub(super) verb: Option<DevVerb>,
    /// Data directory
    #[arg(
        long,
        env = "MUSTER_DATA_DIR",
        default_value = "./var/dev",
        default_value_if("no_demo", "true", "./var/dev-empty")
    )]
    pub(super) data_dir: PathBuf,
    /// Listen address for OpAMP agents; falls back to a free port if in use
    #[arg(long, env = "MUSTER_OPAMP_LISTEN", default_value = "127.0.0.1:4320", value_name = "ADDRESS")]
    pub(super) opamp_listen: String,
    /// Listen address for the console and API; falls back to a free port if in use
    #[arg(long, env = "MUSTER_LISTEN", default_value = "127.0.0.1:5050", value_name = "ADDRESS")]
    pub(super) listen: String,
    /// Start an empty server: no agents, no host, and ./var/dev-empty as the default data directory
    #[arg(long, env = "MUSTER_NO_DEMO")]
    pub(super) no_demo: bool,
    /// Do not start any agent
    #[arg(long, env = "MUSTER_NO_DEMO_AGENT")]
    pub(super) no_demo_agent: bool,
    /// Start only one unconfigured agent, without the simulated Collectors and the installed one
    #[arg(long, env = "MUSTER_NO_DEMO_FLEET")]
    pub(super) no_demo_fleet: bool,
    /// Add no host: neither this machine with its container engine (DOCKER_HOST or the default socket), nor a simulated one
    #[arg(long, env = "MUSTER_NO_DEMO_HOST")]
    pub(super) no_demo_host: bool,
    #[command(flatten)]
    pub(super) common: CommonArgs,
}

/// Subcommands of `muster dev`.
#[derive(Debug, Clone, Subcommand)]
pub(super) enum DevVerb {
    /// Roll out a bad revision to the simulated Collectors, and watch the gates roll it back
    ///
    /// Uses the running `muster dev`, whichever context is current. Exits with 0 once the revision is rolled back.
    BadRollout(Box<Connection>),
    /// Run the demo's app, inside its container
    #[command(hide = true)]
    Shop,
}
