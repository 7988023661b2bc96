//! Arguments of `muster images`.

use clap::{Args, Subcommand};
use cli_base::args::{ConfirmFlags, Connection, Output};

use super::deploy::DeployWaitArgs;
use crate::complete::{ResourceKind, names};

/// `muster images`.
#[derive(Debug, Args)]
pub struct ImagesArgs {
    #[command(subcommand)]
    pub(crate) verb: ImagesVerb,
}

/// Subcommands of `muster images`.
#[derive(Debug, Subcommand)]
pub(crate) enum ImagesVerb {
    /// List images and the releases that use them
    List {
        /// Only this repository, such as shop/web
        repository: Option<String>,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// Check whether the image tags of a project have moved
    Check {
        /// Project name
        #[arg(add = names(ResourceKind::Project))]
        project: String,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// Deploy the images that a project's tags have moved to
    Update(ImagesUpdate),
    /// Delete a tag or an image that no release needs
    Rm {
        /// REPOSITORY:TAG or REPOSITORY@DIGEST
        image: String,
        #[command(flatten)]
        confirmation: ConfirmFlags,
        #[command(flatten)]
        connection: Connection,
    },
    /// Delete the images and layers that no release or pushed tag needs
    Prune {
        /// Keep anything pushed more recently than this; a short time can fail a push in progress
        #[arg(long, value_name = "DURATION", default_value = "24h")]
        older_than: String,
        /// Keep the images of only the last N releases of each service, and of those that run [default: all]
        #[arg(long, value_name = "N")]
        keep_releases: Option<u32>,
        #[command(flatten)]
        confirmation: ConfirmFlags,
        #[command(flatten)]
        connection: Connection,
    },
}

/// `muster images update`.
#[derive(Debug, Args)]
pub(crate) struct ImagesUpdate {
    /// A project, or one of its services
    #[arg(value_name = "PROJECT[/SERVICE]", add = names(ResourceKind::Project))]
    pub(crate) target: String,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) wait_args: DeployWaitArgs,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
