//! Flags.

use clap::Args;

#[derive(Debug, Args)]
pub(crate) struct ExecArgs {}

#[derive(Debug, Args)]
pub(crate) struct PortForwardArgs {}
