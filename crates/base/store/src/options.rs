//! Options for opening the database.

use std::path::PathBuf;
use std::time::Duration;

/// The database's location and settings.
#[derive(Clone)]
pub struct OpenOptions {
    /// A PostgreSQL database to use instead of the file.
    pub database_url: Option<String>,
    /// The database file, created if missing. Its directory must exist.
    pub path: PathBuf,
    /// Directory for pre-upgrade backups, created if missing.
    pub backup_dir: PathBuf,
    /// The version of this build, recorded with each migration that it applies.
    pub build: String,
    pub purpose: Purpose,
    /// Number of reader threads, at least 1. Each has a page cache of up to 1 MiB.
    pub readers: usize,
    /// Maximum size of the database file in bytes; `None` for no limit. Writes beyond it fail with `StoreError::Full`.
    pub max_size: Option<u64>,
    /// How long a write waits for another process that holds the database.
    pub busy_timeout: Duration,
    /// Whether calls block their thread until they complete. A paused clock would otherwise skip ahead while a
    /// task waits for the database.
    pub blocks_caller: bool,
}

/// What a database is opened for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Purpose {
    /// Serving agents. Allocates the next server epoch and, on SQLite, takes the exclusive server lock.
    Serve,
    /// To read or change a few rows while a server may be running.
    Administer,
}

impl std::fmt::Debug for OpenOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OpenOptions")
            .field("database_url", &self.database_url.as_deref().map(crate::redact_url))
            .field("path", &self.path)
            .field("purpose", &self.purpose)
            .finish_non_exhaustive()
    }
}

impl OpenOptions {
    /// Options for serving from this file, with three readers and a `backups` directory next to it.
    pub fn serve(path: impl Into<PathBuf>, build: impl Into<String>) -> Self {
        let path = path.into();
        Self {
            database_url: None,
            backup_dir: path.with_file_name("backups"),
            path,
            build: build.into(),
            purpose: Purpose::Serve,
            readers: 3,
            max_size: None,
            blocks_caller: false,
            busy_timeout: Duration::from_secs(5),
        }
    }

    /// Options for changing a few rows while a server may be running.
    pub fn administer(path: impl Into<PathBuf>, build: impl Into<String>) -> Self {
        Self { purpose: Purpose::Administer, readers: 1, ..Self::serve(path, build) }
    }
}
