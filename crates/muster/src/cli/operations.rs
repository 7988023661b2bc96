//! Flags of the commands that keep a server alive: back-up, restore, doctor.

use std::path::PathBuf;

use clap::Args;

use super::{Connection, Output};

/// `muster backup`.
#[derive(Debug, Clone, Args)]
pub(crate) struct BackupArgs {
    /// Server data directory; the server may be running
    #[arg(long, env = "MUSTER_DATA_DIR", default_value = "./muster-data")]
    pub(crate) data_dir: PathBuf,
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
