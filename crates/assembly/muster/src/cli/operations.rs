//! Flags of the operations commands: backup, restore and doctor.

use std::path::PathBuf;

use clap::Args;
use cli_base::args::Output;
use cli_base::failure::Failure;
use control_plane::config::{DatabaseUrl, Storage};

use super::Connection;

/// `muster backup`.
#[derive(Debug, Clone, Args)]
pub(crate) struct BackupArgs {
    /// Server data directory; the server may be running
    #[arg(long, env = "MUSTER_DATA_DIR", default_value = "./muster-data")]
    pub(crate) data_dir: PathBuf,
    #[command(flatten)]
    pub(crate) storage: StorageArgs,
    /// Output file; must not exist
    #[arg(long, value_name = "FILE")]
    pub(crate) to: PathBuf,
}

/// `muster restore`.
#[derive(Debug, Clone, Args)]
pub(crate) struct RestoreArgs {
    /// Backup file
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    /// Target directory; must be empty or not exist
    #[arg(long, env = "MUSTER_DATA_DIR", value_name = "DIR")]
    pub(crate) data_dir: PathBuf,
    #[command(flatten)]
    pub(crate) storage: StorageArgs,
    /// Verify that the backup's secrets are encrypted with this key
    #[arg(long, env = "MUSTER_KEY_FILE", value_name = "FILE")]
    pub(crate) key_file: Option<PathBuf>,
}

/// `muster doctor`.
#[derive(Debug, Clone, Args)]
pub(crate) struct DoctorArgs {
    /// Server data directory; must exist if specified [default: ./muster-data]
    #[arg(long, env = "MUSTER_DATA_DIR", value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) storage: StorageArgs,
    /// Encryption key file, as passed to the server
    #[arg(long, env = "MUSTER_KEY_FILE", value_name = "FILE")]
    pub(crate) key_file: Option<PathBuf>,
    /// Listen address for OpAMP agents, as passed to the server
    #[arg(long, env = "MUSTER_OPAMP_LISTEN", default_value = "0.0.0.0:4320", value_name = "ADDRESS")]
    pub(crate) opamp_listen: String,
    /// Listen address for the console and API, as passed to the server
    #[arg(long, env = "MUSTER_LISTEN", default_value = "0.0.0.0:5050", value_name = "ADDRESS")]
    pub(crate) listen: String,
    /// External console URL, as passed to the server
    #[arg(long, env = "MUSTER_PUBLIC_URL", value_name = "URL")]
    pub(crate) public_url: Option<String>,
    /// TLS certificate, as passed to the server [default: the server-generated certificate]
    #[arg(long, env = "MUSTER_TLS_CERT", value_name = "FILE")]
    pub(crate) tls_cert: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster admin migrate-database`.
#[derive(Debug, Clone, Args)]
pub(crate) struct MigrateDatabase {
    /// Data directory with the SQLite database; its server must be stopped
    #[arg(long, env = "MUSTER_DATA_DIR", default_value = "./muster-data")]
    pub(crate) data_dir: PathBuf,
    /// URL of an empty PostgreSQL database
    #[arg(long, env = "MUSTER_DATABASE_URL", value_name = "URL", hide_env_values = true)]
    pub(crate) to: DatabaseUrl,
    #[command(flatten)]
    pub(crate) blobs: BlobStoreArg,
    #[command(flatten)]
    pub(crate) output: Output,
}

/// `--database-url`.
#[derive(Debug, Clone, Args)]
pub(crate) struct DatabaseArg {
    /// PostgreSQL URL, such as postgres://muster@db.example.org/muster [default: SQLite in the data directory]
    #[arg(long, env = "MUSTER_DATABASE_URL", value_name = "URL", hide_env_values = true)]
    pub(crate) database_url: Option<DatabaseUrl>,
}

/// `--blob-store`.
#[derive(Debug, Clone, Args)]
pub(crate) struct BlobStoreArg {
    /// Shared directory or s3://BUCKET/PREFIX for packages, images and volume backups [default: the data directory]
    #[arg(long, env = "MUSTER_BLOB_STORE", value_name = "LOCATION")]
    pub(crate) blob_store: Option<String>,
}

/// Flags that select an external database and blob store.
#[derive(Debug, Clone, Args)]
pub(crate) struct StorageArgs {
    #[command(flatten)]
    pub(crate) database: DatabaseArg,
    #[command(flatten)]
    pub(crate) blobs: BlobStoreArg,
}

impl StorageArgs {
    /// Validates the flags.
    pub(crate) fn check(&self, data_dir: impl Into<PathBuf>) -> Result<Storage, Failure> {
        Storage::new(data_dir, self.database.database_url.clone(), self.blobs.blob_store.as_deref())
            .map_err(Failure::usage)
    }
}
