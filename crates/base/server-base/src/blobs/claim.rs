//! Binds a blob store to one database with a marker file, whose name is recorded in a database setting. This detects
//! servers of a cluster that use different stores, and installations that share a store and would garbage-collect each
//! other's files.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use store::{Store, StoreError};

use super::backend::Backend;
use super::files::DIRECTORY;
use crate::random;

/// The directory of markers, which are named `INSTALLATION-CLAIM`.
const MARKERS: &str = "blobs/owner";
/// The setting that identifies an installation.
pub const INSTALLATION_SETTING: &str = "installation_id";
/// The setting with the name of the current marker.
pub const MARKER_SETTING: &str = "blob_store_marker";
/// A member with an older lease has probably crashed.
const MAX_LEASE_AGE: Duration = Duration::from_secs(8);

/// Why a server cannot use a blob store.
#[derive(Debug, thiserror::Error)]
pub enum ClaimError {
    /// Running servers use another store.
    #[error(
        "--blob-store: the other servers of this cluster do not use {0}; give every server the same shared \
         directory or S3 bucket with --blob-store"
    )]
    NotShared(String),
    /// It belongs to another database.
    #[error(
        "--blob-store: {0} belongs to another installation; use another directory or prefix, or delete its \
         {MARKERS} directory if that installation is gone"
    )]
    Foreign(String),
    /// The store differs from the previous one and lacks files.
    #[error(
        "--blob-store: {location} lacks {count} of the files that the database refers to; pass the previous \
         store, or copy its blobs and volume-backups directories here; if it is lost, create the empty file \
         {marker} here"
    )]
    Incomplete {
        /// The store.
        location: String,
        /// How many files are missing.
        count: usize,
        /// The key of the marker.
        marker: String,
    },
    /// It cannot be read or written.
    #[error("--blob-store: cannot use {0}")]
    Io(String, #[source] io::Error),
    /// The database failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Checks that `backend` is this database's store, and claims it if no server or file depends on another store. The
/// caller must already be a cluster member, so that servers that start concurrently see each other.
pub async fn claim(backend: &Backend, store: &Store) -> Result<(), ClaimError> {
    let location = backend.location().to_string();
    let failed = |source| ClaimError::Io(location.clone(), source);
    let new_id = || random::bytes::<8>().map(hex::encode).map_err(failed);
    store.swap_setting(INSTALLATION_SETTING, None, new_id()?, None).await?;
    let installation = store.setting(INSTALLATION_SETTING).await?.unwrap_or_default();
    loop {
        let current = store.setting(MARKER_SETTING).await?;
        if let Some(name) = &current
            && has_marker(backend, name).await.map_err(failed)?
        {
            return Ok(());
        }
        require_not_foreign(backend, Some(&installation)).await?;
        if current.is_some() && has_peers(store).await? {
            return Err(ClaimError::NotShared(location));
        }
        let name = format!("{installation}-{}", new_id()?);
        let count = count_missing(backend, store.file_blobs().await?).await.map_err(failed)?;
        if count > 0 {
            // Without a recorded marker, the one that the message names would not be recognised.
            store.swap_setting(MARKER_SETTING, None, name, None).await?;
            let marker = format!("{MARKERS}/{}", store.setting(MARKER_SETTING).await?.unwrap_or_default());
            return Err(ClaimError::Incomplete { location, count, marker });
        }
        let key = format!("{MARKERS}/{name}");
        backend.persist(backend.temporary().map_err(failed)?, &key).await.map_err(failed)?;
        if store.swap_setting(MARKER_SETTING, current, name, None).await? {
            tracing::info!("using {location} as the blob store");
            return Ok(());
        }
        backend.delete(&key).await.map_err(failed)?;
    }
}

/// Rejects a store that has another installation's marker.
pub async fn require_not_foreign(backend: &Backend, installation: Option<&str>) -> Result<(), ClaimError> {
    let location = backend.location().to_string();
    let markers = backend.list(MARKERS).await.map_err(|error| ClaimError::Io(location.clone(), error))?;
    let is_ours = |name: &String| installation.is_some_and(|id| name.starts_with(id));
    markers.iter().all(is_ours).then_some(()).ok_or(ClaimError::Foreign(location))
}

/// Returns the number of these blobs that are missing from the store.
pub async fn count_missing(backend: &Backend, mut blobs: BTreeSet<String>) -> io::Result<usize> {
    for name in backend.list(DIRECTORY).await? {
        blobs.remove(&name);
    }
    Ok(blobs.len())
}

/// Whether the store has the marker with this name.
pub async fn has_marker(backend: &Backend, marker: &str) -> io::Result<bool> {
    Ok(backend.list(MARKERS).await?.iter().any(|name| name == marker))
}

async fn has_peers(store: &Store) -> Result<bool, StoreError> {
    let epoch = store.server_epoch().0;
    Ok(store.is_shared()
        && store.members().await?.iter().any(|it| it.epoch != epoch && it.lease_age < MAX_LEASE_AGE))
}
