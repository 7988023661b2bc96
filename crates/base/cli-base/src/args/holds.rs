//! The flags of `muster holds`.

use clap::{Args, Subcommand};

use super::alerts::CommonFlags;
use super::{ConfirmFlags, Connection};

/// `muster holds`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct HoldsArgs {
    #[command(subcommand)]
    pub(crate) verb: Option<HoldsVerb>,
    #[command(flatten)]
    pub(crate) common: CommonFlags,
}

/// Subcommands of `muster holds`.
#[derive(Debug, Subcommand)]
pub(crate) enum HoldsVerb {
    /// List the changes that wait for a person (the default)
    List(CommonFlags),
    /// Show a hold's effects, and what each answer does
    Show {
        /// Hold ID, such as project:shop
        id: String,
        #[command(flatten)]
        common: CommonFlags,
    },
    /// Let a held change go ahead
    Release(DecideArgs),
    /// Drop a held change and keep what runs
    Discard(DecideArgs),
}

/// `muster holds release` and `discard`.
#[derive(Debug, Args)]
pub(crate) struct DecideArgs {
    /// Hold ID, such as project:shop
    pub(crate) id: String,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
