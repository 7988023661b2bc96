//! Backups: one file with the database, the CA certificate, the file blobs and a manifest of their checksums. It is a
//! compressed tar, encrypted with the master key, which it does not contain.

mod create;
mod encryption;
pub mod pre_upgrade;
mod restore;

pub use create::{BackupSummary, backup};
pub use encryption::decrypt;
pub(crate) use restore::STAGING;
pub use restore::{Restored, restore};
use serde::{Deserialize, Serialize};
use server_base::blobs::files;
pub use store::Counts;

/// The archive's first entry.
const MANIFEST: &str = "manifest.json";
/// Maximum manifest size, in bytes.
const MAX_MANIFEST_BYTES: u64 = 16 * 1024 * 1024;
/// The files of a backup other than blobs. Nothing else is ever extracted from an archive.
const FILES: [&str; 2] = [crate::config::DATABASE, crate::config::CA_FILE];
/// The archive format version.
const FORMAT: u32 = 1;

/// Describes an archive's contents.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Manifest {
    format: u32,
    /// Creation time, in Unix milliseconds.
    made_at: model::WallTime,
    /// The Muster version that created it.
    build: String,
    /// The database schema version.
    schema: u32,
    /// The id of the key that its secrets are sealed with.
    key_id: Option<String>,
    files: Vec<Entry>,
}

/// A file listed in the manifest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Entry {
    name: String,
    size: u64,
    /// SHA-256, hex.
    sha256: String,
}

impl Entry {
    /// Whether it is a file of the blob store, which is named after its content.
    fn is_blob(&self) -> bool {
        files::is_digest(&self.sha256) && self.name == format!("{}/{}", files::DIRECTORY, self.sha256)
    }
}

/// An error creating or restoring a backup. Neither leaves partial output behind.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// There is no database.
    #[error("--data-dir: no database at {}; pass the server's data directory", .0.display())]
    NoDatabase(std::path::PathBuf),
    /// The target file already exists.
    #[error("--to: {} already exists; a backup never overwrites a file", .0.display())]
    Exists(std::path::PathBuf),
    /// A pre-upgrade backup was given for another directory.
    #[error("{} holds only the database; stop the server, and pass its own directory as --data-dir", .0.display())]
    OnlyDatabase(std::path::PathBuf),
    /// The directory is not empty.
    #[error("--data-dir: {} is not empty; restore into a new directory, then start the server on that one", .0.display())]
    NotEmpty(std::path::PathBuf),
    /// The file is not a complete, valid backup.
    #[error("{} is not a valid backup: {reason}", path.display())]
    Corrupt { path: std::path::PathBuf, reason: String },
    /// The archive format is not supported by this build.
    #[error("{} has format {found}, this build reads format {FORMAT}: use muster {build} or newer", path.display())]
    Format {
        path: std::path::PathBuf,
        /// Its format.
        found: u32,
        /// The Muster version that created it.
        build: String,
    },
    /// The key file is missing or does not match.
    #[error(transparent)]
    Key(#[from] server_base::secrets::KeyError),
    /// The installation cannot be located from the flags.
    #[error(transparent)]
    Locate(#[from] crate::LocateError),
    /// The restored data cannot be copied to PostgreSQL or the blob store.
    #[error(transparent)]
    Migrate(#[from] crate::admin::MigrateError),
    /// The database cannot be copied or read.
    #[error(transparent)]
    Store(#[from] store::StoreError),
    /// A file cannot be read or written.
    #[error("cannot {action} {}", path.display())]
    File {
        /// The operation that failed.
        action: &'static str,
        path: std::path::PathBuf,
        source: std::io::Error,
    },
}

/// What the off-site backups record of a server, so that hosts and agents find its successor.
pub(crate) fn offsite_settings(config: &crate::Config) -> hosting_data::recovery::Server {
    let acme = config.acme.as_ref();
    let settings = [
        ("LISTEN", Some(config.listen.to_string())),
        ("OPAMP_LISTEN", Some(config.opamp_listen.to_string())),
        ("NETWORK_RANGE", Some(config.ranges.networks.to_string())),
        ("MESH_RANGE", Some(config.ranges.mesh.to_string())),
        ("INSECURE_HTTP", (config.tls == crate::config::TlsMode::Off).then(|| "true".to_owned())),
        ("ACME", acme.map(|_| "true".to_owned())),
        ("ACME_URL", acme.map(|it| it.url.clone())),
        ("ACME_LISTEN", acme.map(|it| it.listen.to_string())),
        ("ACME_DIRECTORY", acme.and_then(|it| it.directory.clone())),
        ("ACME_EMAIL", acme.and_then(|it| it.email.clone())),
    ];
    hosting_data::recovery::Server {
        data_dir: config.data_dir.clone(),
        key_file: config.key_file.clone(),
        settings: settings
            .into_iter()
            .filter_map(|(name, value)| Some((format!("MUSTER_{name}"), value?)))
            .collect(),
    }
}

/// The key file that was named, or else the one in the data directory.
fn key_path(key_file: Option<&std::path::Path>, data_dir: &std::path::Path) -> std::path::PathBuf {
    key_file.map_or_else(|| data_dir.join("master.key"), std::path::Path::to_owned)
}

/// Returns a function that wraps an I/O error with the action and path.
fn file_error<'p>(
    action: &'static str,
    path: &'p std::path::Path,
) -> impl Fn(std::io::Error) -> ArchiveError + 'p {
    move |source| ArchiveError::File { action, path: path.to_owned(), source }
}
