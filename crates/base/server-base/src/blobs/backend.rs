//! Files by key, in a directory or an S3 bucket. Keys are paths relative to the blob store, and have the same layout
//! as a data directory, so a store can be moved with `cp` or any S3 client.

use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt};
use sha2::{Digest, Sha256};
use tempfile::{NamedTempFile, TempPath};
use tokio::fs;
use tokio_util::io::ReaderStream;

use super::location::BlobLocation;
use super::s3::{Bucket, Chunks, Object};

/// Staging directory for files that are not yet stored under their key.
pub(super) const UPLOADS: &str = "blobs/uploads";
/// A temporary file that was not written for this long is abandoned. Upload sessions may idle for an hour.
const ABANDONED_AFTER: Duration = Duration::from_hours(3);

/// The storage behind a blob store.
#[derive(Debug, Clone)]
pub struct Backend {
    location: BlobLocation,
    /// The store's directory or, with a bucket, the data directory, where uploads are staged.
    directory: PathBuf,
    bucket: Option<Bucket>,
}

impl Backend {
    /// Creates a store in a directory.
    pub fn directory(path: &Path) -> Self {
        Self { location: BlobLocation::Directory(path.to_owned()), directory: path.to_owned(), bucket: None }
    }

    /// The store at `location`, by default in the data directory. Nothing is read or created yet.
    pub fn new(data_dir: &Path, location: Option<&BlobLocation>) -> io::Result<Self> {
        Ok(match location {
            None => Self::directory(data_dir),
            Some(BlobLocation::Directory(path)) => Self::directory(path),
            Some(location @ BlobLocation::S3 { bucket, prefix }) => Self {
                location: location.clone(),
                directory: data_dir.to_owned(),
                bucket: Some(Bucket::from_env(bucket, prefix)?),
            },
        })
    }

    pub const fn location(&self) -> &BlobLocation {
        &self.location
    }

    /// The local path of a key: its permanent location in a directory store, or its staging location with a bucket.
    pub fn path(&self, key: &str) -> PathBuf {
        self.directory.join(key)
    }

    /// The object of a key, if the store is a bucket.
    pub fn object(&self, key: &str) -> Option<Object> {
        self.bucket.as_ref().map(|bucket| bucket.object(key))
    }

    /// An empty temporary file for [`Self::persist`].
    pub fn temporary(&self) -> io::Result<TempPath> {
        create_directory(&self.path(UPLOADS))?;
        Ok(NamedTempFile::new_in(self.path(UPLOADS))?.into_temp_path())
    }

    /// Stores a synced temporary file under `key`, atomically and durably.
    pub async fn persist(&self, file: TempPath, key: &str) -> io::Result<()> {
        if let Some(object) = self.object(key) {
            return object.write(&file).await;
        }
        let path = self.path(key);
        create_directory(path.parent().unwrap_or(&self.directory))?;
        file.persist(&path)?;
        for parent in path.ancestors().skip(1).take(key.split('/').count()) {
            fs::File::open(parent).await?.sync_all().await?;
        }
        Ok(())
    }

    /// Stores a copy of a local file.
    pub async fn copy_from(&self, file: &Path, key: &str) -> io::Result<()> {
        if let Some(object) = self.object(key) {
            return object.write(file).await;
        }
        let temporary = self.temporary()?;
        fs::copy(file, &temporary).await?;
        fs::File::open(&temporary).await?.sync_all().await?;
        self.persist(temporary, key).await
    }

    /// A file's size in bytes.
    pub async fn size(&self, key: &str) -> io::Result<u64> {
        match self.object(key) {
            Some(object) => object.size().await,
            None => Ok(fs::metadata(self.path(key)).await?.len()),
        }
    }

    /// A file's content.
    pub async fn read(&self, key: &str) -> io::Result<Chunks> {
        match self.object(key) {
            Some(object) => object.read(None).await,
            None => Ok(ReaderStream::with_capacity(fs::File::open(self.path(key)).await?, 256 << 10).boxed()),
        }
    }

    /// Reads a file and returns its SHA-256 in hexadecimal, or `None` if it does not exist.
    pub async fn sha256(&self, key: &str) -> io::Result<Option<String>> {
        let chunks = match self.read(key).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            other => other?,
        };
        let digest =
            chunks.try_fold(Sha256::new(), |digest, chunk| async move { Ok(digest.chain_update(chunk)) });
        Ok(Some(hex::encode(digest.await?.finalize())))
    }

    /// The names in a directory of the store; none if it does not exist.
    pub async fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        if let Some(bucket) = &self.bucket {
            return bucket.list(directory).await;
        }
        let mut entries = match fs::read_dir(self.path(directory)).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            other => other?,
        };
        let mut names = Vec::new();
        while let Some(entry) = entries.next_entry().await? {
            names.extend(entry.file_name().into_string());
        }
        Ok(names)
    }

    /// Deletes a file, if it exists.
    pub async fn delete(&self, key: &str) -> io::Result<()> {
        match self.object(key) {
            Some(object) => object.delete().await,
            None => match fs::remove_file(self.path(key)).await {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                other => other,
            },
        }
    }
}

fn create_directory(path: &Path) -> io::Result<()> {
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Deletes the temporary files in a directory that no server is writing any more.
pub fn remove_abandoned(directory: &Path) {
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        let age = entry.metadata().and_then(|file| file.modified()).ok().and_then(|at| at.elapsed().ok());
        if age.is_some_and(|age| age > ABANDONED_AFTER) {
            let _ = std::fs::remove_file(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn cleanup_spares_the_uploads_of_other_servers() {
        let directory = tempfile::tempdir().unwrap();
        let backend = Backend::directory(directory.path());
        let (active, abandoned) = (backend.temporary().unwrap(), backend.temporary().unwrap());
        std::fs::File::open(&abandoned)
            .unwrap()
            .set_modified(SystemTime::now() - 2 * ABANDONED_AFTER)
            .unwrap();
        remove_abandoned(&backend.path(UPLOADS));
        assert!(active.exists() && !abandoned.exists());
    }
}
