//! Flags of the operations commands: backup, restore and doctor. Also flag groups of the server.

use std::path::PathBuf;

use clap::Args;
use cli_base::args::Output;
use cli_base::failure::Failure;
use control_plane::config::{DatabaseUrl, RawAcme, Storage};

use super::Connection;

/// `muster backup`.
#[derive(Debug, Clone, Args)]
pub(crate) struct BackupArgs {
    /// Server data directory; if the default does not exist, that of the installed server, which may be running
    #[arg(long, env = "MUSTER_DATA_DIR", default_value = "./muster-data")]
    pub(crate) data_dir: PathBuf,
    #[command(flatten)]
    pub(crate) storage: StorageArgs,
    /// Output file; must not exist
    #[arg(long, value_name = "FILE")]
    pub(crate) to: PathBuf,
    /// The server's key file, with which the backup is encrypted [default: master.key in the data directory]
    #[arg(long, env = "MUSTER_KEY_FILE", value_name = "FILE")]
    pub(crate) key_file: Option<PathBuf>,
}

/// `muster restore`.
#[derive(Debug, Clone, Args)]
pub(crate) struct RestoreArgs {
    /// Backup file
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    /// An empty or new directory; for a pre-upgrade backup, that of the stopped server
    #[arg(long, env = "MUSTER_DATA_DIR", value_name = "DIR")]
    pub(crate) data_dir: PathBuf,
    #[command(flatten)]
    pub(crate) storage: StorageArgs,
    /// The server's key file, which decrypts the backup [default: master.key in the data directory]
    #[arg(long, env = "MUSTER_KEY_FILE", value_name = "FILE")]
    pub(crate) key_file: Option<PathBuf>,
}

/// `muster doctor`.
#[derive(Debug, Clone, Args)]
pub(crate) struct DoctorArgs {
    /// Server data directory; must exist if specified [default: ./muster-data, or else the installed server's]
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

/// `--acme` and its settings.
#[derive(Debug, Clone, Args)]
pub(crate) struct AcmeArgs {
    /// Also serve the console with a certificate from Let's Encrypt, accepting its terms; port 80 must reach this machine
    #[arg(long, env = "MUSTER_ACME")]
    acme: bool,
    /// URL of the console with that certificate [default: the host of --public-url, port 5443]
    #[arg(long, env = "MUSTER_ACME_URL", value_name = "URL")]
    acme_url: Option<String>,
    /// Listen address for that URL [default: the address of --listen, the port of --acme-url]
    #[arg(long, env = "MUSTER_ACME_LISTEN", value_name = "ADDRESS")]
    acme_listen: Option<String>,
    /// ACME directory: letsencrypt, letsencrypt-staging or a URL [default: that of muster ingress]
    #[arg(long, env = "MUSTER_ACME_DIRECTORY", value_name = "URL")]
    acme_directory: Option<String>,
    /// Contact address of the ACME account [default: that of muster ingress]
    #[arg(long, env = "MUSTER_ACME_EMAIL", value_name = "ADDRESS")]
    acme_email: Option<String>,
    /// Root certificates (PEM) for the ACME directory's URL
    #[arg(long, env = "MUSTER_ACME_CA", value_name = "FILE")]
    acme_ca: Option<PathBuf>,
}

impl AcmeArgs {
    pub(crate) fn into_settings(self) -> Option<RawAcme> {
        self.acme.then_some(RawAcme {
            url: self.acme_url,
            listen: self.acme_listen,
            directory: self.acme_directory,
            email: self.acme_email,
            ca_file: self.acme_ca,
        })
    }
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
