//! Arguments of the `muster backups` commands that get data in and out.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use cli_base::args::{ConfirmFlags, Connection, Output};

use super::backups::Wait;

#[derive(Debug, Subcommand)]
pub(crate) enum DataVerb {
    /// List the files of a backup
    #[command(alias = "ls-files")]
    Files(BackupsFiles),
    /// Save a dump, a file, or a directory as a tar archive
    Download(BackupsDownload),
    /// Put one file or directory of a backup back, and leave all other files alone
    RestoreFile(BackupsRestoreFile),
    /// Replace a project's database with a dump from another server; the old volume is kept
    #[command(alias = "load")]
    Import(BackupsImport),
}

/// `muster backups files`.
#[derive(Debug, Args)]
pub(crate) struct BackupsFiles {
    /// A backup ID, or PROJECT/VOLUME for that volume's latest backup
    pub(crate) backup: String,
    /// A directory or a file [default: the top of the volume]
    pub(crate) path: Option<PathBuf>,
    /// Also list what is in the directories
    #[arg(long, short)]
    pub(crate) recursive: bool,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster backups download`.
#[derive(Debug, Args)]
pub(crate) struct BackupsDownload {
    /// A backup ID, or PROJECT/VOLUME for that volume's latest backup
    pub(crate) backup: String,
    /// A file or a directory [default: the whole backup]
    pub(crate) path: Option<PathBuf>,
    /// File or directory to save it in, or - for standard output [default: a new file in this directory]
    #[arg(long, value_name = "PATH")]
    pub(crate) to: Option<PathBuf>,
    /// Replace a file that exists
    #[arg(long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster backups restore-file`.
#[derive(Debug, Args)]
pub(crate) struct BackupsRestoreFile {
    /// A backup ID, or PROJECT/VOLUME for that volume's latest backup
    pub(crate) backup: String,
    /// A file or a directory, from the top of the volume
    pub(crate) path: PathBuf,
    #[command(flatten)]
    pub(crate) wait: Wait,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster backups import`.
#[derive(Debug, Args)]
pub(crate) struct BackupsImport {
    /// The database: PROJECT/SERVICE, PROJECT/VOLUME, or a project that has one
    pub(crate) into: String,
    /// A dump of PostgreSQL, MySQL, MariaDB or MongoDB, which may be compressed; - reads standard input
    #[arg(default_value = "-")]
    pub(crate) file: PathBuf,
    /// Database to load it into [default: the one that the app uses]
    #[arg(long, value_name = "NAME")]
    pub(crate) database: Option<String>,
    /// Which of the dump's databases to load into that one, if it has several
    #[arg(long, value_name = "NAME")]
    pub(crate) source_database: Option<String>,
    #[command(flatten)]
    pub(crate) wait: Wait,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
