//! Store errors, with messages that an operator can act on.

use std::path::{Path, PathBuf};

use crate::postgres::{ErrorKind, PostgresError};
use crate::sql;

/// A store error. A failed call changes nothing, except that a write may have committed before
/// `StoreError::Unavailable`.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The file was written by a newer build and is left untouched.
    #[error(
        "the database {} has schema {found}, but this build supports up to {supported}; run muster \
         {written_by} or newer, or restore the pre-upgrade backup: {backup}",
        path.display()
    )]
    NewerSchema {
        path: PathBuf,
        /// Its schema version.
        found: u32,
        /// The newest schema of this build.
        supported: u32,
        /// The version that wrote the schema.
        written_by: String,
        /// Location of the pre-upgrade backup.
        backup: String,
    },
    /// The file is not a Muster database, or is damaged.
    #[error(
        "{} is not a usable Muster database: {reason}; use another --data-dir, or restore a backup",
        path.display()
    )]
    InvalidDatabase { path: PathBuf, reason: String },
    /// Another server has the database open.
    #[error("the database {} is in use by another muster server", path.display())]
    InUse { path: PathBuf },
    /// The disk is full. Writes succeed again once there is space.
    #[error("the database disk is full")]
    Full(#[source] rusqlite::Error),
    /// The database is not writable. Writes succeed again once it is.
    #[error("the database is read-only; check the permissions of its file and directory")]
    ReadOnly(#[source] rusqlite::Error),
    /// The process hit its open file limit. Calls succeed again once descriptors are free.
    #[error("cannot open the database: out of file descriptors; raise the open file limit (ulimit -n)")]
    NoDescriptor(#[source] rusqlite::Error),
    /// A file of the database cannot be opened.
    #[error("cannot open a database file; check that it exists, and the permissions of its directory")]
    CannotOpen(#[source] rusqlite::Error),
    /// The file is corrupt.
    #[error(
        "the database {} is corrupt; stop the server, move the file aside, and restore a backup \
         (pre-upgrade backups are in the backups directory next to it)",
        path.display()
    )]
    Damaged { path: PathBuf, source: rusqlite::Error },
    /// Another process held the lock past the busy timeout.
    #[error("the database is locked by another process")]
    Busy(#[source] rusqlite::Error),
    /// A file could not be read or written.
    #[error("cannot {action} {}", path.display())]
    File {
        /// The attempted operation.
        action: &'static str,
        path: PathBuf,
        source: std::io::Error,
    },
    /// A uniqueness conflict.
    #[error("{0} already exists")]
    Exists(&'static str),
    /// A required row does not exist.
    #[error("{0} does not exist")]
    Missing(&'static str),
    /// A version conflict.
    #[error("{0} was modified concurrently; reload it and retry")]
    Changed(&'static str),
    /// The change would leave no admin.
    #[error(
        "this is the last administrator who can sign in, or the last local one; create another one first"
    )]
    LastAdmin,
    /// A stored value cannot be decoded.
    #[error("cannot decode a stored {0}")]
    Corrupt(&'static str),
    /// The cursor is invalid, or belongs to another sort order.
    #[error("the cursor does not belong to this list")]
    Cursor,
    /// The store was closed.
    #[error("the database is closed")]
    Closed,
    /// Any other failure of the database.
    #[error("database error")]
    Database(#[source] rusqlite::Error),
    /// The database URL cannot be used.
    #[error("invalid database URL: {0}")]
    InvalidUrl(String),
    /// PostgreSQL is down, unreachable or overloaded. Later calls reconnect.
    #[error("PostgreSQL is unavailable")]
    Unavailable(#[source] PostgresError),
    /// The credentials, privileges, database name or TLS settings are wrong.
    #[error("cannot use PostgreSQL; check the database URL and the user's privileges")]
    Refused(#[source] PostgresError),
    /// Any other failure of PostgreSQL.
    #[error("database error")]
    Postgres(#[source] PostgresError),
    /// The PostgreSQL database cannot hold Muster's tables.
    #[error("cannot use the database {location}: {reason}")]
    Unusable {
        /// Its URL, without the password.
        location: String,
        reason: String,
    },
    /// An import's destination already has Muster's tables.
    #[error("the database {location} already contains Muster's tables; use an empty database")]
    NotEmpty {
        /// Its URL, without the password.
        location: String,
    },
    /// The schema cannot be upgraded while servers use it.
    #[error(
        "the database {location} needs a schema upgrade, but servers are using it; stop all servers first"
    )]
    ServersRunning {
        /// Its URL, without the password.
        location: String,
    },
    /// An imported table differs from its source.
    #[error("verification of table {table} failed; nothing was imported")]
    Mismatch { table: String },
    /// This server's epoch is no longer live. It must open the store again.
    #[error("this server was evicted from the cluster")]
    Evicted,
}

impl StoreError {
    /// Whether the same call can succeed later without a change to it.
    pub fn is_retryable(&self) -> bool {
        matches!(
            self,
            Self::Full(_)
                | Self::ReadOnly(_)
                | Self::Busy(_)
                | Self::NoDescriptor(_)
                | Self::InUse { .. }
                | Self::Unavailable(_)
                | Self::Evicted
        )
    }

    /// Adds the database path if the error lacks one.
    pub(crate) fn with_path(self, database: &Path) -> Self {
        match self {
            Self::Damaged { path, source } if path.as_os_str().is_empty() => {
                Self::Damaged { path: database.to_owned(), source }
            }
            other => other,
        }
    }
}

impl From<sql::Error> for StoreError {
    fn from(error: sql::Error) -> Self {
        match error {
            sql::Error::Sqlite(error) => error.into(),
            sql::Error::Postgres(error) => error.into(),
        }
    }
}

impl From<PostgresError> for StoreError {
    fn from(error: PostgresError) -> Self {
        match error.kind {
            ErrorKind::Disconnected | ErrorKind::Unavailable => Self::Unavailable(error),
            ErrorKind::Refused => Self::Refused(error),
            ErrorKind::Rewound => Self::Evicted,
            ErrorKind::Constraint | ErrorKind::Other => Self::Postgres(error),
        }
    }
}

impl From<rusqlite::Error> for StoreError {
    fn from(error: rusqlite::Error) -> Self {
        use rusqlite::ErrorCode as Code;
        match error.sqlite_error_code() {
            Some(Code::DiskFull) => Self::Full(error),
            Some(Code::ReadOnly | Code::PermissionDenied) => Self::ReadOnly(error),
            Some(Code::CannotOpen) if is_out_of_descriptors() => Self::NoDescriptor(error),
            Some(Code::CannotOpen) => Self::CannotOpen(error),
            Some(Code::DatabaseCorrupt | Code::NotADatabase) => {
                Self::Damaged { path: PathBuf::new(), source: error }
            }
            Some(Code::DatabaseBusy | Code::DatabaseLocked) => Self::Busy(error),
            _ => Self::Database(error),
        }
    }
}

/// SQLite does not report why an open failed, so this probes for descriptor exhaustion.
fn is_out_of_descriptors() -> bool {
    const EMFILE: i32 = 24;
    const ENFILE: i32 = 23;
    let opened = std::fs::File::open("/dev/null");
    opened.is_err_and(|error| matches!(error.raw_os_error(), Some(EMFILE | ENFILE)))
}
