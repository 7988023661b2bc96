//! Arguments of `muster mesh`.

use clap::{ArgGroup, Args, Subcommand};
use cli_base::args::{Connection, Output};

use crate::complete::{ResourceKind, names};

/// `muster mesh`.
#[derive(Debug, Args)]
pub struct MeshArgs {
    #[command(subcommand)]
    pub(crate) verb: MeshVerb,
}

/// Subcommands of `muster mesh`.
#[derive(Debug, Subcommand)]
pub(crate) enum MeshVerb {
    /// Show the health of the tunnels between hosts
    Status(MeshStatus),
    /// Override a host's detected endpoint or MTU
    Set(MeshSet),
}

/// `muster mesh status`.
#[derive(Debug, Args)]
pub(crate) struct MeshStatus {
    /// Show the tunnels and networks of this host
    #[arg(value_name = "HOST", add = names(ResourceKind::Host))]
    pub(crate) host: Option<String>,
    /// Watch for changes
    #[arg(long, short)]
    pub(crate) watch: bool,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster mesh set`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("change").required(true).multiple(true)))]
pub(crate) struct MeshSet {
    /// Host name or ID
    #[arg(value_name = "HOST", add = names(ResourceKind::Host))]
    pub(crate) host: String,
    /// Address that other hosts try first, such as a port forwarded to UDP 5050
    #[arg(long, value_name = "IP[:PORT]", group = "change")]
    pub(crate) endpoint: Option<String>,
    /// Largest tunnel MTU that reaches the host (1280 to 1420); the mesh uses the smallest of all hosts
    #[arg(long, value_name = "BYTES", group = "change")]
    pub(crate) mtu: Option<u16>,
    /// Remove earlier overrides
    #[arg(long, group = "change")]
    pub(crate) reset: bool,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
