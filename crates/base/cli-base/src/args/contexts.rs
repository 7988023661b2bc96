//! The command line of `muster context`.

use clap::{Args, Subcommand};

use super::Output;
use crate::complete::{ResourceKind, names};

/// `muster context`.
#[derive(Debug, Args)]
pub struct ContextArgs {
    #[command(subcommand)]
    pub(crate) verb: ContextVerb,
}

/// Subcommands of `muster context`.
#[derive(Debug, Subcommand)]
pub(crate) enum ContextVerb {
    /// List contexts; an asterisk marks the current one
    List(ContextList),
    /// Set the current context
    Use(ContextUse),
    /// Show a context, without its token
    Show(ContextShow),
    /// Remove a context without ending its session; to end it too, use muster logout --context NAME
    Rm(ContextRm),
}

/// `muster context list`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ContextList {
    #[command(flatten)]
    pub(crate) output: Output,
}

/// `muster context use`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ContextUse {
    /// Context name
    #[arg(add = names(ResourceKind::Context))]
    pub(crate) name: String,
}

/// `muster context show`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ContextShow {
    /// Context name [default: current context]
    #[arg(add = names(ResourceKind::Context))]
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) output: Output,
}

/// `muster context rm`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ContextRm {
    /// Context name
    #[arg(add = names(ResourceKind::Context))]
    pub(crate) name: String,
}
