//! Large blobs: one immutable, unencrypted file per SHA-256. An upload is streamed to a temporary file, and stored once
//! it is complete. The database decides which files are in use. In a cluster, only the leader uploads and deletes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::http::header;
use futures_util::StreamExt;
use sha2::{Digest, Sha256};
use store::Store;
use tempfile::TempPath;
use tokio::fs;
use tokio::io::{AsyncWriteExt, BufWriter};
use tokio::sync::{RwLock, RwLockReadGuard};

use super::backend::{Backend, UPLOADS, remove_abandoned};
use crate::http::problem::ApiError;

/// Where the files are, relative to the blob store.
pub const DIRECTORY: &str = "blobs/sha256";
/// The setting with the last blob that garbage collection deleted.
const COLLECTED: &str = "blob_collected";
/// How long an upload may send nothing.
const STALL: Duration = Duration::from_secs(60);

/// Whether `text` is a SHA-256 in lowercase hexadecimal, and so a blob's file name.
pub fn is_digest(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// The file blobs of one installation. Clones share them.
#[derive(Debug, Clone)]
pub struct FileBlobs {
    backend: Backend,
    /// Held exclusively by garbage collection.
    collecting: Arc<RwLock<()>>,
}

/// A complete upload. Dropping it deletes the file.
#[derive(Debug)]
pub struct Upload {
    path: TempPath,
    /// SHA-256 of the content, in hexadecimal.
    pub sha256: String,
    /// Size in bytes.
    pub size: u64,
}

/// An upload in progress. It holds no file descriptor between requests. Dropping it deletes the file.
#[derive(Debug)]
pub struct PartialUpload {
    path: TempPath,
    digest: Sha256,
    size: u64,
}

impl PartialUpload {
    /// Bytes received.
    pub const fn size(&self) -> u64 {
        self.size
    }

    /// Appends a request body, up to a total of `limit` bytes.
    pub async fn append(mut self, request: Request, limit: u64) -> Result<Self, ApiError> {
        let too_large = || ApiError::too_large(usize::try_from(limit).unwrap_or(usize::MAX));
        let declared = request
            .headers()
            .get(header::CONTENT_LENGTH)
            .and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
        if declared.is_some_and(|length| length.saturating_add(self.size) > limit) {
            return Err(too_large());
        }
        let file = fs::File::options().append(true).open(&self.path).await.map_err(disk_error)?;
        let mut file = BufWriter::with_capacity(256 * 1024, file);
        let mut chunks = request.into_body().into_data_stream();
        let stalled = |_| ApiError::malformed("the upload stalled for 60 s; nothing was stored");
        while let Some(chunk) = tokio::time::timeout(STALL, chunks.next()).await.map_err(stalled)? {
            let chunk =
                chunk.map_err(|error| ApiError::malformed(format!("the upload was interrupted: {error}")))?;
            self.size += chunk.len() as u64;
            if self.size > limit {
                return Err(too_large());
            }
            self.digest.update(&chunk);
            file.write_all(&chunk).await.map_err(disk_error)?;
        }
        file.flush().await.map_err(disk_error)?;
        Ok(self)
    }

    /// Writes the file to disk.
    pub async fn finish(self) -> Result<Upload, ApiError> {
        fs::File::open(&self.path).await.map_err(disk_error)?.sync_all().await.map_err(disk_error)?;
        Ok(Upload { path: self.path, sha256: hex::encode(self.digest.finalize()), size: self.size })
    }
}

impl FileBlobs {
    /// Opens the store and discards uploads that a crash interrupted: all of them, unless other servers share the store.
    pub fn open(backend: Backend, is_shared: bool) -> Self {
        match is_shared {
            true => remove_abandoned(&backend.path(UPLOADS)),
            false => drop(std::fs::remove_dir_all(backend.path(UPLOADS))),
        }
        Self { backend, collecting: Arc::default() }
    }

    /// The directory or bucket.
    pub const fn backend(&self) -> &Backend {
        &self.backend
    }

    /// Streams a request body of at most `limit` bytes to disk.
    pub async fn receive(&self, request: Request, limit: u64) -> Result<Upload, ApiError> {
        self.begin().await?.append(request, limit).await?.finish().await
    }

    /// Starts an upload that can span several requests.
    pub async fn begin(&self) -> Result<PartialUpload, ApiError> {
        let path = self.backend.temporary().map_err(disk_error)?;
        Ok(PartialUpload { path, digest: Sha256::new(), size: 0 })
    }

    /// Moves an upload into the store, durably. Hold the guard until the database refers to the blob.
    pub async fn commit(&self, upload: Upload) -> Result<RwLockReadGuard<'_, ()>, ApiError> {
        let guard = self.collecting.read().await;
        let key = key(&upload.sha256);
        match self.backend.persist(upload.path, &key).await {
            Err(error) if self.backend.object(&key).is_some() => {
                tracing::error!(%error, "cannot write to the blob store {}", self.backend.location());
                return Err(ApiError::unavailable(
                    "cannot write to the blob store; see the server's log",
                    STALL,
                ));
            }
            other => other.map_err(disk_error)?,
        }
        Ok(guard)
    }

    /// Deletes the files that nothing refers to. A failure is logged, and the next call tries again.
    pub async fn collect_garbage(&self, store: &Store) {
        let _exclusive = self.collecting.write().await;
        remove_abandoned(&self.backend.path(UPLOADS));
        let collect = async {
            let stored = self.backend.list(DIRECTORY).await?;
            let used = store.file_blobs().await.map_err(io::Error::other)?;
            for name in stored.iter().filter(|name| is_digest(name) && !used.contains(*name)) {
                if store.is_shared() {
                    // This write fails after an eviction, when the next leader may be uploading the same blob.
                    store.put_setting(COLLECTED, name).await.map_err(io::Error::other)?;
                }
                self.backend.delete(&key(name)).await?;
            }
            io::Result::Ok(())
        };
        if let Err(error) = collect.await {
            tracing::warn!(%error, "cannot delete unused blobs");
        }
    }
}

/// A blob's key in the [`Backend`].
pub fn key(sha256: &str) -> String {
    format!("{DIRECTORY}/{sha256}")
}

/// The API's error for a failed write.
pub fn disk_error(error: io::Error) -> ApiError {
    match error.kind() {
        io::ErrorKind::StorageFull => {
            ApiError::unavailable("the server's disk is full; nothing was stored", STALL)
        }
        _ => ApiError::internal(&error),
    }
}
