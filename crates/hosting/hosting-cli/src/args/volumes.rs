//! Arguments of `muster volumes`.

use clap::{Args, Subcommand};
use cli_base::args::{ConfirmFlags, Connection, Output};

use crate::complete::{ResourceKind, names};

/// `muster volumes`.
#[derive(Debug, Args)]
pub struct VolumesArgs {
    #[command(subcommand)]
    pub(crate) verb: VolumesVerb,
}

/// Subcommands of `muster volumes`.
#[derive(Debug, Subcommand)]
pub(crate) enum VolumesVerb {
    /// List volumes with their schedule and last backup
    List {
        /// Only this project
        #[arg(add = names(ResourceKind::Project))]
        project: Option<String>,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// Move a backup, or an unused or replaced volume, to the trash
    Rm {
        /// A backup ID (bak_...) or a volume ID (vol_...)
        #[arg(required_unless_present = "replaced")]
        id: Option<String>,
        /// Every volume that a restore or a recovery has replaced, in one plan
        #[arg(long, conflicts_with = "id")]
        replaced: bool,
        /// With --replaced: only those of this project
        #[arg(long, conflicts_with = "id", value_name = "NAME", add = names(ResourceKind::Project))]
        project: Option<String>,
        /// Delete it now; this cannot be undone
        #[arg(long)]
        purge: bool,
        #[command(flatten)]
        confirmation: ConfirmFlags,
        #[command(flatten)]
        connection: Connection,
    },
}
