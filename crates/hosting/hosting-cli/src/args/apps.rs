//! Arguments of `muster init`, which `muster sources set` shares.

use std::path::PathBuf;

use clap::Args;
use clap::builder::PossibleValuesParser;
use hosting_model::database::AppDatabase;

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
    /// Target of the backups [default: the off-site target, else server]
    #[arg(long, value_name = "NAME")]
    pub(crate) backup_target: Option<String>,
    /// Service that gets the domain and the connection variable [default: web]
    #[arg(long, value_name = "NAME")]
    pub(crate) service: Option<String>,
}

/// `muster init`.
#[derive(Debug, Args)]
pub struct InitArgs {
    /// Directory to write compose.yaml in
    #[arg(value_name = "DIRECTORY", default_value = ".")]
    pub(crate) directory: PathBuf,
    /// Run this image instead of building the directory's Dockerfile
    #[arg(long, value_name = "IMAGE")]
    pub(crate) image: Option<String>,
    #[command(flatten)]
    pub(crate) app: AppFlags,
}

fn database_names() -> PossibleValuesParser {
    PossibleValuesParser::new(AppDatabase::all().map(AppDatabase::name).chain(["none"]))
}
