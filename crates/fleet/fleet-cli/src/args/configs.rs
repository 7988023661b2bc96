//! The command line of `muster configs`.

use std::path::PathBuf;

use clap::builder::Resettable;
use clap::{Args, Subcommand};
use cli_base::args::{Connection, Output};

use super::assignments::RolloutOptions;
use crate::complete::{Noun, names};

/// `muster configs`.
#[derive(Debug, Args)]
pub struct ConfigsArgs {
    #[command(subcommand)]
    pub(crate) verb: ConfigsVerb,
}

/// Subcommands of `muster configs`.
#[derive(Debug, Subcommand)]
pub(crate) enum ConfigsVerb {
    /// List configurations
    List(ConfigsList),
    /// Show a configuration with its files
    Show(ConfigsShow),
    /// Show a configuration's revisions, newest first
    History(ConfigsHistory),
    /// Create or update configurations from files; agents receive them only in a rollout
    Apply(ConfigsApply),
    /// Roll out a configuration's latest revision; with --file, save that revision first
    Rollout(Box<ConfigsRollout>),
    /// Validate files with the server's checks
    Check(ConfigsCheck),
    /// Compare two revisions, or the latest revision with local files
    Diff(ConfigsDiff),
    /// Show the files that an agent gets, and the layers and variables that they come from
    Render(ConfigsRender),
    /// Replay samples through an agent's current configuration and a draft, and show how the data differs
    Preview(super::samples::ConfigsPreview),
    /// Replay OTLP JSON files through a configuration with a local Collector, and check what its exporters get
    Test(super::samples::ConfigsTest),
    /// Remove an unused configuration
    Rm(ConfigsRm),
    /// Import an agent's effective config as a new configuration
    Import(ConfigsImport),
    /// Manage the secrets that configurations reference as ${secret:NAME}
    #[command(subcommand)]
    Secrets(ConfigSecretsVerb),
}

/// `muster configs render`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ConfigsRender {
    /// Agent instance_uid (or a unique prefix), name or hostname
    #[arg(add = names(Noun::Agent))]
    pub(crate) agent: String,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster configs secrets`.
#[derive(Debug, Subcommand)]
pub(crate) enum ConfigSecretsVerb {
    /// List secrets and the configurations that use them; values are never shown
    List {
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// Create or rotate a secret; agents get a new value in stages, and it rolls back if a gate fails
    Set {
        /// Secret name, as in ${secret:NAME}
        #[arg(add = names(Noun::ConfigSecret))]
        name: String,
        /// Read the value from this file instead of standard input or a prompt
        #[arg(long, value_name = "FILE")]
        from_file: Option<PathBuf>,
        /// Give all agents the new value at once, without gates or a rollback
        #[arg(long)]
        at_once: bool,
        /// Roll the new value out in stages, which is the default
        #[arg(long, conflicts_with = "at_once")]
        stage: bool,
        /// Show what would change without setting it
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        waiting: super::assignments::RolloutWaitArgs,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// Remove a secret that no configuration uses
    Rm {
        /// Secret name
        #[arg(add = names(Noun::ConfigSecret))]
        name: String,
        #[command(flatten)]
        confirmation: cli_base::args::ConfirmFlags,
        #[command(flatten)]
        connection: Connection,
    },
}

/// `muster configs list`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ConfigsList {
    /// Filter by text in the name or description
    #[arg(long, short = 'q', value_name = "TEXT")]
    pub(crate) query: Option<String>,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster configs show`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ConfigsShow {
    /// Configuration name
    #[arg(add = names(Noun::Config))]
    pub(crate) name: String,
    /// Revision number [default: latest]
    #[arg(long, value_name = "NUMBER")]
    pub(crate) revision: Option<u32>,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster configs history`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ConfigsHistory {
    /// Configuration name
    #[arg(add = names(Noun::Config))]
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// Paths to read configuration files from.
#[derive(Debug, Clone, Args)]
pub struct Sources {
    /// File, directory, or - for standard input (repeatable)
    #[arg(long = "file", short = 'f', value_name = "PATH", required = true)]
    pub(crate) files: Vec<PathBuf>,
}

/// `muster configs apply`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ConfigsApply {
    /// Configuration name for all files. If omitted, each given file, and each file or subdirectory of a given
    /// directory, becomes a separate configuration named after it
    #[arg(add = names(Noun::Config))]
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) sources: Sources,
    /// File name within a single-file configuration [default: the existing name, or the local file name for the first
    /// revision]
    #[arg(long, value_name = "NAME")]
    pub(crate) file_name: Option<String>,
    /// Content type of the files, such as application/yaml [default: the existing type, or that of the file name]
    #[arg(long, value_name = "TYPE")]
    pub(crate) content_type: Option<String>,
    /// Message to record in the history
    #[arg(long, short, value_name = "TEXT")]
    pub(crate) message: Option<String>,
    /// Show the changes without applying them
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster configs rollout`.
#[derive(Debug, Clone, Args)]
#[command(mut_arg("selector", |selector| selector.required_unless_present(Resettable::<clap::Id>::Reset)
    .help("Attribute and label selector [default: that of the configuration's only rollout]")))]
pub(crate) struct ConfigsRollout {
    /// Configuration name
    #[arg(add = names(Noun::Config))]
    pub(crate) name: String,
    /// File, directory, or - for standard input (repeatable); it stays saved if you decline the plan
    #[arg(long = "file", short = 'f', value_name = "PATH")]
    pub(crate) files: Vec<PathBuf>,
    /// Message to record in the history
    #[arg(long, short, value_name = "TEXT", requires = "files")]
    pub(crate) message: Option<String>,
    /// Content type of the files, such as application/yaml [default: the existing type, or that of the file name]
    #[arg(long, value_name = "TYPE", requires = "files")]
    pub(crate) content_type: Option<String>,
    /// Add the configuration to whatever else the agents get [default: as in its other rollouts]
    #[arg(long)]
    pub(crate) layer: bool,
    #[command(flatten)]
    pub(crate) options: RolloutOptions,
}

/// `muster configs check`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ConfigsCheck {
    #[command(flatten)]
    pub(crate) sources: Sources,
    /// Also have one matching agent under `muster supervisor` validate the files, without applying them. A layer is
    /// merged with what that agent gets
    #[arg(long, value_name = "SELECTOR")]
    pub(crate) on: Option<String>,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster configs diff`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ConfigsDiff {
    /// Configuration name
    #[arg(add = names(Noun::Config))]
    pub(crate) name: String,
    /// Old revision [default: the last earlier one that agents ran, or else the one before the new revision]
    #[arg(long, value_name = "NUMBER")]
    pub(crate) from: Option<u32>,
    /// New revision [default: latest]
    #[arg(long, value_name = "NUMBER", conflicts_with = "files")]
    pub(crate) to: Option<u32>,
    /// Compare with these files instead: a file, a directory, or - for standard input
    #[arg(long = "file", short = 'f', value_name = "PATH")]
    pub(crate) files: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster configs rm`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ConfigsRm {
    /// Configuration name
    #[arg(add = names(Noun::Config))]
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) confirmation: cli_base::args::ConfirmFlags,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster configs import`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ConfigsImport {
    /// Name of the new configuration
    pub(crate) name: String,
    /// Agent instance_uid (or a unique prefix), name or hostname
    #[arg(long, value_name = "INSTANCE_UID", add = names(Noun::Agent))]
    pub(crate) from_agent: String,
    /// Message to record in the history
    #[arg(long, short, value_name = "TEXT")]
    pub(crate) message: Option<String>,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
