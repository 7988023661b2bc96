//! Arguments of `muster services move` and `moves`.

use clap::Args;
use cli_base::args::{ConfirmFlags, Connection, Output};

use super::backups::Wait;
use crate::complete::{ResourceKind, names};

/// `muster services move`.
#[derive(Debug, Args)]
pub(crate) struct ServicesMove {
    /// Service name
    #[arg(value_name = "PROJECT/SERVICE", add = names(ResourceKind::Service))]
    pub(crate) service: String,
    /// New host [default: one that can run the service and has room for its data]
    #[arg(long, visible_alias = "host", value_name = "HOST", add = names(ResourceKind::Host))]
    pub(crate) to: Option<String>,
    /// Host to leave, if the service has volumes on several
    #[arg(long, value_name = "HOST", add = names(ResourceKind::Host))]
    pub(crate) from: Option<String>,
    /// Cancel the service's move
    #[arg(long, conflicts_with_all = ["to", "from"])]
    pub(crate) cancel: bool,
    /// With --cancel: if the new host became unreachable after the switch, go back to the old copy without later writes
    #[arg(long, requires = "cancel")]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) wait: Wait,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster services moves`.
#[derive(Debug, Args)]
pub(crate) struct ServicesMoves {
    /// Filter by project
    #[arg(value_name = "PROJECT", add = names(ResourceKind::Project))]
    pub(crate) project: Option<String>,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
