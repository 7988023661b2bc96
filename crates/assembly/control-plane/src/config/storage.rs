//! Storage settings: the database URL and the blob store.

use std::fmt;
use std::path::PathBuf;

pub use server_base::blobs::location::BlobLocation;

use super::{ConfigError, DATABASE, invalid};

/// A PostgreSQL connection URL. It may hold a password, which `Debug` and `Display` hide.
#[derive(Clone, PartialEq, Eq)]
pub struct DatabaseUrl(String);

impl DatabaseUrl {
    /// The URL with its password, for connecting.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Checks the URL without connecting. `flag` names it in the error.
    pub fn check(&self, flag: &'static str) -> Result<(), ConfigError> {
        if !["postgres://", "postgresql://"].iter().any(|scheme| self.0.starts_with(scheme)) {
            return invalid(
                flag,
                "must begin with postgres://, such as postgres://muster@db.example.org/muster",
            );
        }
        store::check_url(&self.0).or_else(|error| invalid(flag, error.to_string()))
    }
}

impl From<String> for DatabaseUrl {
    fn from(url: String) -> Self {
        Self(url)
    }
}

impl fmt::Display for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&store::redact_url(&self.0))
    }
}

impl fmt::Debug for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DatabaseUrl").finish_non_exhaustive()
    }
}

/// Where an installation is stored, for commands that work without a server.
#[derive(Debug, Clone)]
pub struct Storage {
    pub(crate) data_dir: PathBuf,
    pub(crate) database_url: Option<DatabaseUrl>,
    pub(crate) blob_store: Option<BlobLocation>,
}

impl Storage {
    /// SQLite and blobs in a data directory.
    pub fn local(data_dir: impl Into<PathBuf>) -> Self {
        Self { data_dir: data_dir.into(), database_url: None, blob_store: None }
    }

    /// Checks `--data-dir`, `--database-url` and `--blob-store`. Empty values count as unset.
    pub fn new(
        data_dir: impl Into<PathBuf>,
        database_url: Option<DatabaseUrl>,
        blob_store: Option<&str>,
    ) -> Result<Self, ConfigError> {
        let database_url = database_url.filter(|url| !url.0.is_empty());
        if let Some(url) = &database_url {
            url.check("--database-url")?;
        }
        let blob_store = blob_store.filter(|text| !text.is_empty()).map(str::parse).transpose();
        let blob_store = blob_store.or_else(|reason: String| invalid("--blob-store", reason))?;
        Ok(Self { data_dir: data_dir.into(), database_url, blob_store })
    }

    /// The SQLite file.
    pub(crate) fn database(&self) -> PathBuf {
        self.data_dir.join(DATABASE)
    }
}
