//! The flags of `muster uninstall`.

use clap::{Args, Subcommand};
use cli_base::args::ConfirmFlags;

use super::agent::HostAgentArgs;

/// What `muster uninstall` removes.
#[derive(Debug, Subcommand)]
pub(crate) enum Role {
    /// Remove the server; its data directory stays
    Server(UninstallArgs),
    /// Remove the OpAMP supervisor and stop its Collector; its storage stays
    Supervisor(UninstallArgs),
    /// Remove the host agent; volumes and its data directory stay
    #[command(alias = "host")]
    Agent(Box<UninstallAgentArgs>),
}

#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct UninstallArgs {
    /// Also delete the data directory and the settings; volumes and the server's key file are always kept
    #[arg(long)]
    pub(crate) delete_data: bool,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
}

#[derive(Debug, Args)]
pub(crate) struct UninstallAgentArgs {
    #[command(flatten)]
    pub(crate) common: UninstallArgs,
    /// Also remove the containers and networks that this host runs for Muster
    #[arg(long)]
    pub(crate) remove_containers: bool,
    #[command(flatten)]
    pub(crate) paths: HostAgentArgs,
}
