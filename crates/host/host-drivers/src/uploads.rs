//! Keeps uploaded files in volumes: downloads their blobs, then merges the archives with what containers wrote.

mod merge;
pub(crate) mod tree;

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use futures_util::future::BoxFuture;
use host_proto::DesiredState;
use host_proto::id::VolumeId;
pub use merge::cached_blob;
use reconcile::uploads::CompletedSync;
use reconcile::{StepError, StepErrorKind};

use crate::docker::Engine;

/// A source of blobs.
pub trait BlobSource: std::fmt::Debug + Send + Sync {
    /// The blob with this SHA-256. The caller verifies it.
    fn fetch<'a>(&'a self, sha256: &'a str) -> BoxFuture<'a, io::Result<Vec<u8>>>;
}

/// The uploads driver. Clones share state. The default instance has no blob source.
#[derive(Debug, Clone, Default)]
pub struct Uploads {
    source: Option<Arc<dyn BlobSource>>,
    synced: Arc<Mutex<BTreeMap<VolumeId, CompletedSync>>>,
}

impl Uploads {
    /// A driver that downloads from `source`.
    pub fn new(source: Arc<dyn BlobSource>) -> Self {
        Self { source: Some(source), synced: Arc::default() }
    }

    pub(crate) fn observe(&self, desired: &DesiredState) -> BTreeMap<VolumeId, CompletedSync> {
        let mut synced = self.synced.lock().unwrap_or_else(PoisonError::into_inner);
        synced.retain(|id, _| desired.volume(id).is_some());
        synced.clone()
    }

    pub(crate) async fn sync(
        &self,
        engine: &Engine,
        desired: &DesiredState,
        id: &VolumeId,
    ) -> Result<(), StepError> {
        let Some(volume) = desired.volume(id) else { return Ok(()) };
        // A sync that fails halfway invalidates the previous result.
        self.synced.lock().unwrap_or_else(PoisonError::into_inner).remove(id);
        let root = engine.mountpoint(&volume.name).await?;
        let (source, uploads, runtime) =
            (self.source.clone(), volume.uploads.clone(), tokio::runtime::Handle::current());
        let fetch = move |sha256: &str| match &source {
            Some(source) => runtime.block_on(source.fetch(sha256)),
            None => Err(io::ErrorKind::NotConnected.into()),
        };
        // An adopting host may run containers whose snapshots the state does not list.
        let gc_snapshots = !desired.adopt;
        let conflicts =
            tokio::task::spawn_blocking(move || merge::sync(&root, &uploads, &fetch, gc_snapshots)).await;
        let conflicts = conflicts.unwrap_or_else(|error| Err(error.into()));
        let conflicts = conflicts.map_err(|error| StepError {
            text: format!("sync uploaded files: {error}"),
            kind: StepErrorKind::Retry,
        })?;
        self.synced
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(id.clone(), CompletedSync::new(desired, volume, conflicts));
        Ok(())
    }
}

#[cfg(test)]
mod tests;
