//! The flags of `muster status`.

use clap::{Args, ValueEnum};

use super::{Connection, Output};

/// `muster status`.
#[derive(Debug, Args)]
pub struct StatusArgs {
    /// The least serious finding that fails the command: with 8 if it is unknown, otherwise with 7
    #[arg(long, value_enum, default_value = "unknown", value_name = "HEALTH")]
    pub(crate) fail_on: FailOn,
    /// Do without an item of the set-up list: bucket, recovery-file or alert-channel (repeatable)
    #[arg(long, value_name = "ITEM", value_delimiter = ',')]
    pub(crate) dismiss: Vec<String>,
    /// Put a dismissed item back on the set-up list (repeatable)
    #[arg(long, value_name = "ITEM", value_delimiter = ',')]
    pub(crate) undismiss: Vec<String>,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// The values of `--fail-on`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum FailOn {
    Unknown,
    Warning,
    Critical,
}
