//! The flags of `muster cluster`.

use clap::{Args, Subcommand};

use super::{Connection, Output};

/// `muster cluster`.
#[derive(Debug, Args)]
pub struct ClusterArgs {
    #[command(subcommand)]
    pub(crate) verb: ClusterVerb,
}

/// Subcommands of `muster cluster`.
#[derive(Debug, Subcommand)]
pub(crate) enum ClusterVerb {
    /// List the live servers and their connected agents
    Status {
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
}
