//! Locates an installation's database, and detects commands that point at the wrong one. A data directory that is used
//! with PostgreSQL contains a marker file; without it, a forgotten `--database-url` would silently start an empty
//! server, or back up the SQLite file that a migration left behind.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use atomic_write_file::AtomicWriteFile;
use server_base::blobs::backend::Backend;
use server_base::clock;
use store::{OpenOptions, Store, StoreError};

use crate::config::{DatabaseUrl, Storage};

/// The marker file, which holds the database URL without its password.
pub(crate) const POSTGRES_MARKER: &str = "uses-postgresql";

/// An error locating an installation from the flags.
#[derive(Debug, thiserror::Error)]
pub enum LocateError {
    /// The data directory belongs to a PostgreSQL installation.
    #[error(
        "--database-url: {} is used with PostgreSQL at {location}; pass --database-url, or delete {} to use SQLite",
        data_dir.display(), data_dir.join(POSTGRES_MARKER).display()
    )]
    UsesPostgres {
        /// The data directory.
        data_dir: PathBuf,
        /// The database, without its password.
        location: String,
    },
    /// The installation is still in SQLite.
    #[error(
        "--database-url: {location} is empty, but {0} holds a SQLite installation; copy it with `muster admin \
         migrate-database --data-dir {0} --to URL`, or use another --data-dir to start empty",
        data_dir.display()
    )]
    NotMigrated {
        /// The data directory.
        data_dir: PathBuf,
        /// The database, without its password.
        location: String,
    },
    /// No server has used the PostgreSQL database.
    #[error("--database-url: {0} holds no Muster installation; check the URL, or start muster server once")]
    Empty(String),
    /// The PostgreSQL database has an older schema.
    #[error(
        "--database-url: {0} has an older schema; use the servers' version of muster, or upgrade them first"
    )]
    Outdated(String),
    /// The blob store cannot be used.
    #[error("--blob-store: cannot use {0}")]
    Blobs(String, #[source] io::Error),
    /// The database failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl Storage {
    /// Fails if no database URL is set but the data directory is used with PostgreSQL.
    pub(crate) fn check_marker(&self) -> Result<(), LocateError> {
        match fs::read_to_string(self.data_dir.join(POSTGRES_MARKER)) {
            Ok(location) if self.database_url.is_none() => Err(LocateError::UsesPostgres {
                data_dir: self.data_dir.clone(),
                location: location.trim().to_owned(),
            }),
            _ => Ok(()),
        }
    }

    /// Opens an existing database for an admin command. Servers may be running. Blocks.
    pub(crate) fn open_for_admin(&self, version: &str) -> Result<Store, LocateError> {
        self.check_marker()?;
        // Opening would create or migrate the schema, which only a server may do.
        if let Some(url) = &self.database_url {
            match store::inspect(url.expose())? {
                health if health.schema == 0 => return Err(LocateError::Empty(url.to_string())),
                health if health.is_outdated() => return Err(LocateError::Outdated(url.to_string())),
                _ => {}
            }
        }
        Ok(Store::open(self.options(OpenOptions::administer(self.database(), version)), clock::wall())?)
    }

    /// Adds the database URL to `options`.
    pub(crate) fn options(&self, options: OpenOptions) -> OpenOptions {
        OpenOptions { database_url: self.database_url.as_ref().map(|url| url.expose().to_owned()), ..options }
    }

    pub(crate) fn blobs(&self) -> Result<Backend, LocateError> {
        let location = self.blob_store.as_ref();
        Backend::new(&self.data_dir, location)
            .map_err(|error| LocateError::Blobs(location.map(ToString::to_string).unwrap_or_default(), error))
    }
}

/// Whether a PostgreSQL database has no Muster schema. Blocks.
pub(crate) fn is_empty(url: &DatabaseUrl) -> Result<bool, StoreError> {
    Ok(store::inspect(url.expose())?.schema == 0)
}

/// Records that a data directory is used with PostgreSQL.
pub(crate) fn write_marker(data_dir: &Path, url: &DatabaseUrl) -> io::Result<()> {
    write_atomically(&data_dir.join(POSTGRES_MARKER), format!("{url}\n").as_bytes(), 0o644)
}

/// Replaces a file atomically.
pub(crate) fn write_atomically(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let mut file = AtomicWriteFile::open(path)?;
    file.write_all(content)?;
    file.as_file().set_permissions(fs::Permissions::from_mode(mode))?;
    file.commit()
}
