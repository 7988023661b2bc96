//! Arguments of `muster env`, `rollback` and `open`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use cli_base::args::{ConfirmFlags, Connection, Output};

use super::deploy::DeployWaitArgs;
use crate::complete::{ResourceKind, names};

/// `muster env`.
#[derive(Debug, Args)]
pub struct EnvArgs {
    #[command(subcommand)]
    pub(crate) verb: EnvVerb,
}

#[derive(Debug, Subcommand)]
pub(crate) enum EnvVerb {
    /// List a project's variables
    #[command(alias = "show")]
    List {
        /// Project name [default: this directory's]
        #[arg(add = names(ResourceKind::Project))]
        project: Option<String>,
        /// Same as the PROJECT argument
        #[arg(long = "project", short = 'p', value_name = "NAME", conflicts_with = "project")]
        project_flag: Option<String>,
        /// Include the values
        #[arg(long)]
        show_values: bool,
        /// List the variables of the project's previews
        #[arg(long)]
        previews: bool,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// Print a variable's value
    Get {
        /// The project, unless it is this directory's, then the name
        #[arg(value_name = "NAME", required = true, num_args = 1..=2)]
        words: Vec<String>,
        #[command(flatten)]
        connection: Connection,
    },
    /// Set variables, and deploy the project with them
    Set {
        /// The project, unless it is this directory's, then NAME=VALUE; a NAME alone takes this shell's value
        #[arg(value_name = "VARIABLE", required_unless_present_any = ["env_file", "generate", "set", "unset"])]
        words: Vec<String>,
        // `muster projects variables` is read as this command, and has these three flags.
        #[arg(long, hide = true)]
        set: Vec<String>,
        #[arg(long, hide = true)]
        unset: Vec<String>,
        #[arg(long, hide = true, requires = "no_deploy")]
        show_values: bool,
        /// Set every variable of an env file
        #[arg(long, short = 'f', aliases = ["file", "from-file"], value_name = "FILE")]
        env_file: Option<PathBuf>,
        /// Give this variable a random value, which is kept; each preview gets its own
        #[arg(long, value_name = "NAME")]
        generate: Vec<String>,
        #[command(flatten)]
        flags: EnvFlags,
    },
    /// Remove variables, and deploy the project without them
    #[command(aliases = ["rm", "remove", "delete"])]
    Unset {
        /// The project, unless it is this directory's, then the names
        #[arg(value_name = "NAME", required = true)]
        words: Vec<String>,
        #[command(flatten)]
        flags: EnvFlags,
    },
}

#[derive(Debug, Args)]
pub(crate) struct EnvFlags {
    /// Project name, in place of the first argument
    #[arg(long, short = 'p', value_name = "NAME", add = names(ResourceKind::Project))]
    pub(crate) project: Option<String>,
    /// Only save the change, for the next or first deployment
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) no_deploy: bool,
    /// Change the variables of the project's previews, which get none of its own
    #[arg(long, conflicts_with_all = ["dry_run", "no_deploy"])]
    pub(crate) previews: bool,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) wait_args: DeployWaitArgs,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster rollback`.
#[derive(Debug, Args)]
pub struct RollbackArgs {
    /// PROJECT, PROJECT/SERVICE, or a configuration of agents [default: this directory's project]
    #[arg(add = names(ResourceKind::ProjectOrService))]
    pub target: Option<String>,
    /// The project's deployment, the service's release or the configuration's revision [default: the previous one]
    #[arg(long, value_name = "NUMBER")]
    pub to: Option<u32>,
    /// Also return a project's databases to their backups from before the change; later writes go to the trash
    #[arg(long)]
    pub data: bool,
    /// Also pause the project's Git source, so that the next push does not bring the change back
    #[arg(long)]
    pub pause: bool,
    #[command(flatten)]
    pub confirmation: ConfirmFlags,
    #[command(flatten)]
    pub wait_args: DeployWaitArgs,
    #[command(flatten)]
    pub output: Output,
    #[command(flatten)]
    pub connection: Connection,
}

/// `muster open`.
#[derive(Debug, Args)]
pub struct OpenArgs {
    /// What to open [default: this directory's project, or else the console]
    #[arg(value_name = "PROJECT[/SERVICE]", add = names(ResourceKind::ProjectOrService))]
    pub(crate) target: Option<String>,
    /// Open its page in the console, even if it has a domain
    #[arg(long)]
    pub(crate) console: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
