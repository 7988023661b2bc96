//! Arguments that add to an app: those of `muster init`, `sources set` and `projects add`.

use std::path::PathBuf;

use clap::builder::PossibleValuesParser;
use clap::{ArgGroup, Args};
use cli_base::args::{Connection, Output};
use compose::app::BuildSettings;
use hosting_model::database::AppDatabase;

use super::deploy::DeployWaitArgs;

/// Flags that add a domain and databases to a project.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub(crate) struct AppFlags {
    /// Serve the app over HTTPS at this domain, or none
    #[arg(long, value_name = "NAME")]
    pub(crate) domain: Option<String>,
    /// The app's HTTP port [default: from the Dockerfile]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) port: Option<u16>,
    /// Add a database with a daily backup and a connection variable (repeatable)
    #[arg(long, value_name = "NAME", value_parser = database_names())]
    pub(crate) database: Vec<String>,
    /// Keep this directory of the app's container in a volume, with a daily backup (repeatable), or none
    #[arg(long, value_name = "PATH")]
    pub(crate) volume: Vec<String>,
    /// Target of the backups [default: the off-site target, else server]
    #[arg(long, value_name = "NAME")]
    pub(crate) backup_target: Option<String>,
    /// Service that gets the domain, the connection variable and the volumes [default: web]
    #[arg(long, value_name = "NAME")]
    pub(crate) service: Option<String>,
}

/// Flags that replace Muster's guesses about an app without a Compose file. Each is stored with the project.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub(crate) struct BuildFlags {
    /// Version of the language's runtime for an app without a Dockerfile, such as 22 or 3.13, or none
    #[arg(long, value_name = "VERSION")]
    pub(crate) runtime_version: Option<String>,
    /// Shell command that builds an app without a Dockerfile, or none
    #[arg(long, value_name = "COMMAND")]
    pub(crate) build_command: Option<String>,
    /// Shell command that starts the web process of an app without a Compose file, or none
    #[arg(long, value_name = "COMMAND")]
    pub(crate) start_command: Option<String>,
}

impl BuildFlags {
    pub(crate) fn settings(self, directory: Option<String>) -> BuildSettings {
        let Self { runtime_version, build_command, start_command } = self;
        BuildSettings { directory, runtime_version, build_command, start_command }
    }
}

/// `muster projects add`.
#[derive(Debug, Clone, Args)]
#[command(group = ArgGroup::new("addition").required(true).multiple(true))]
pub(crate) struct ProjectsAdd {
    /// Project name [default: this directory's]
    pub(crate) project: Option<String>,
    /// Add a database with a daily backup and a connection variable (repeatable)
    #[arg(long, value_name = "NAME", group = "addition",
        value_parser = PossibleValuesParser::new(AppDatabase::all().map(AppDatabase::name)))]
    pub(crate) database: Vec<String>,
    /// Keep this directory of the app's container in a volume, with a daily backup (repeatable)
    #[arg(long, value_name = "PATH", group = "addition")]
    pub(crate) volume: Vec<String>,
    /// Service that gets the connection variable and the volumes; alone, that of each added database [default: web]
    #[arg(long, value_name = "NAME", group = "addition")]
    pub(crate) service: Option<String>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) wait_args: DeployWaitArgs,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster init`.
#[derive(Debug, Args)]
pub struct InitArgs {
    /// Directory to write compose.yaml in
    #[arg(value_name = "DIRECTORY", default_value = ".")]
    pub(crate) directory: PathBuf,
    /// Run this image instead of building the directory
    #[arg(long, value_name = "IMAGE", conflicts_with_all = ["path", "BuildFlags"])]
    pub(crate) image: Option<String>,
    /// Project whose stored choices the files keep [default: the directory's name]
    #[arg(long, short = 'p', value_name = "NAME")]
    pub(crate) project: Option<String>,
    /// The app's directory in a repository with several, or none
    #[arg(long, value_name = "DIRECTORY")]
    pub(crate) path: Option<String>,
    #[command(flatten)]
    pub(crate) app: AppFlags,
    #[command(flatten)]
    pub(crate) build: BuildFlags,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

fn database_names() -> PossibleValuesParser {
    PossibleValuesParser::new(AppDatabase::all().map(AppDatabase::name).chain(["none"]))
}
