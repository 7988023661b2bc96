//! Flags.

use clap::Args;

#[derive(Debug, Args)]
pub(crate) struct SupervisorArgs {}
