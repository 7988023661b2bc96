//! The flags of `muster supervisor`.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

use super::{Cli, Command, Global};

#[derive(Debug, Parser)]
struct SupervisorOnly {
    #[command(flatten)]
    global: Global,
    #[command(flatten)]
    args: SupervisorArgs,
}

/// Parses a valid `muster supervisor` command line without building every other command, whose definitions would stay
/// resident for as long as the supervisor runs. Help and errors are left to the full parser.
pub(crate) fn parse_supervisor_only() -> Option<Cli> {
    std::env::args_os().nth(1).filter(|command| command == "supervisor")?;
    let SupervisorOnly { global, args } = SupervisorOnly::try_parse_from(std::env::args_os().skip(1)).ok()?;
    Some(Cli { global, command: Command::Supervisor(args) })
}

/// `muster supervisor`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct SupervisorArgs {
    #[command(subcommand)]
    pub(crate) verb: Option<SupervisorVerb>,
    /// The supervisor.yaml to use; the upstream OpAMP supervisor's format is accepted
    #[arg(long, short, env = "MUSTER_SUPERVISOR_CONFIG", value_name = "FILE", required = true)]
    pub(crate) config: Option<PathBuf>,
    /// User to switch to when started as root; overrides agent.run_as
    #[arg(long, value_name = "NAME")]
    pub(crate) user: Option<String>,
    /// Check the file, print a summary and exit
    #[arg(long)]
    pub(crate) check: bool,
    /// Ignored; accepted for compatibility with the upstream supervisor
    #[arg(long, hide = true, allow_hyphen_values = true, value_name = "GATES")]
    pub(crate) feature_gates: Vec<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum SupervisorVerb {
    /// Install and start a systemd unit that supervises this machine's Collector; reads the token from OPAMP_TOKEN
    Install(InstallArgs),
    /// The same as muster uninstall supervisor
    Uninstall(super::uninstall::UninstallArgs),
}

#[derive(Debug, Args)]
pub(crate) struct InstallArgs {
    /// OpAMP endpoint, such as wss://muster.example.com:4320/v1/opamp
    #[arg(long, value_name = "URL")]
    pub(crate) server: String,
    /// CA certificate of the server, if the system does not trust it
    #[arg(long, value_name = "FILE")]
    pub(crate) ca_file: Option<PathBuf>,
    /// The Collector [default: otelcol-contrib or otelcol from PATH]
    #[arg(long, value_name = "PATH")]
    pub(crate) executable: Option<PathBuf>,
    /// Let the server change the configuration and connection settings, and restart the Collector
    #[arg(long)]
    pub(crate) accept_remote_config: bool,
    /// Let operators read samples of the telemetry that the Collector receives
    #[arg(long)]
    pub(crate) allow_samples: bool,
    /// Another directory that remote configurations may name; repeatable
    #[arg(long, value_name = "DIR")]
    pub(crate) allow_path: Vec<String>,
    /// Accept Collector upgrades signed by this minisign public key; repeatable
    #[arg(long, value_name = "KEY")]
    pub(crate) package_key: Vec<String>,
    /// Replace an existing supervisor.yaml
    #[arg(long)]
    pub(crate) force: bool,
    /// Only write the files, below this directory
    #[arg(long, value_name = "DIR")]
    pub(crate) root: Option<PathBuf>,
}
