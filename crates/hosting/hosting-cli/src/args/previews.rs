//! Arguments of `muster previews`.

use clap::{Args, Subcommand};
use cli_base::args::{ConfirmFlags, Connection, Output};

/// `muster previews`.
#[derive(Debug, Args)]
pub struct PreviewsArgs {
    #[command(subcommand)]
    pub(crate) verb: PreviewsVerb,
}

/// Subcommands of `muster previews`.
#[derive(Debug, Subcommand)]
pub(crate) enum PreviewsVerb {
    /// List previews
    List {
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// Show a preview, with what merging it would change in production
    Show {
        /// Preview name
        name: String,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// Start a preview of a branch; pull requests get theirs by themselves
    Create {
        /// Source name
        source: String,
        /// Branch to follow
        #[arg(long = "ref", alias = "branch", value_name = "BRANCH")]
        branch: String,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// Delete a preview's data, and deploy it again
    Reset(PreviewChange),
    /// Delete a preview with its data; a push to its pull request brings it back
    Rm(PreviewChange),
}

#[derive(Debug, Args)]
pub(crate) struct PreviewChange {
    /// Preview name
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// The flags of `sources set` that are about previews.
#[derive(Debug, Default, PartialEq, Eq, Args)]
pub struct PreviewFlags {
    /// Run a preview of each pull request at a domain such as 'pr-{number}.preview.example.com', or off
    #[arg(long, value_name = "DOMAIN", conflicts_with = "configs")]
    pub(crate) previews: Option<String>,
    /// How many previews can run at once [default: 5]
    #[arg(long, value_name = "COUNT", conflicts_with = "configs")]
    pub(crate) preview_limit: Option<u32>,
    /// For how long after its last push a preview runs [default: 72h]
    #[arg(long, value_name = "DURATION", conflicts_with = "configs")]
    pub(crate) preview_expiry: Option<String>,
    /// What the databases of previews start with; a change resets every preview [default: empty]
    #[arg(long, value_name = "DATA", conflicts_with = "configs")]
    pub(crate) preview_data: Option<DataChoice>,
    /// Production's job that masks the copy, which implies --preview-data masked
    #[arg(long, value_name = "SERVICE/JOB", conflicts_with = "configs")]
    pub(crate) preview_masking_job: Option<String>,
    /// Columns that the masking job may leave as they are, separated by commas; '' for none
    #[arg(long, value_name = "TABLE.COLUMN", value_delimiter = ',', conflicts_with = "configs")]
    pub(crate) preview_public_columns: Option<Vec<String>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum DataChoice {
    Empty,
    Masked,
    Unmasked,
}
