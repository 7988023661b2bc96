//! Where the objects of a repository are. A new one always lands on the server's disk. For a bucket it is pending there
//! until it is uploaded, and a cache keeps the index and the trees, so that a backup works while the bucket is down.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};
use restic::{Hasher, Id, Kind};
use server_base::blobs::s3::{Chunks, Object};
use tempfile::NamedTempFile;
use tokio::io::{AsyncReadExt, AsyncSeekExt};
use tokio_util::io::ReaderStream;

use super::registry::RepositoryRecord;
use crate::volumes::transfer::INCOMING;

/// The directory with each repository's inventory, cache and pending objects. Scans and migrations skip hidden ones.
const STATE: &str = ".repositories";
const CHUNK_SIZE: usize = 256 << 10;

/// What a listing shows of an object. A rewritten object has another stamp.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Stamp {
    pub(super) size: u64,
    pub(super) version: String,
}

/// Objects by their path in restic's layout.
pub(super) type Listing = BTreeMap<String, Stamp>;

/// The kind and the ID in such a path.
pub(super) fn parse(path: &str) -> Option<(Kind, Id)> {
    let kind = Kind::parse(path.split('/').next()?)?;
    let id = if kind == Kind::Config { Id::default() } else { path.rsplit('/').next()?.parse().ok()? };
    (kind.path(&id) == path).then_some((kind, id))
}

#[derive(Clone)]
pub(super) struct Objects {
    /// The repository, unless it is on the server's disk.
    pub(super) bucket: Option<Object>,
    /// The repository on the server's disk, or the pending objects of one in a bucket.
    pub(super) arrivals: PathBuf,
    pub(super) state: PathBuf,
    /// The server's backup directory.
    root: PathBuf,
}

impl Objects {
    /// `target` is the root of the bucket.
    pub(super) fn new(root: &Path, record: &RepositoryRecord, target: Option<Object>) -> Self {
        let state = state_directory(root, record);
        // What a former leader has left pending may refer to data that was pruned since, so it must never be sent.
        let pending = state.join("pending").join(record.generation.to_string());
        Self {
            arrivals: if target.is_some() { pending } else { root.join(&record.path) },
            bucket: target.map(|target| target.child(&record.path)),
            state,
            root: root.to_owned(),
        }
    }

    pub(super) fn cache(&self) -> PathBuf {
        self.state.join("cache")
    }

    /// Blocks.
    pub(super) fn new_file(&self) -> io::Result<NamedTempFile> {
        let directory = self.root.join(INCOMING);
        create_directory(&directory)?;
        NamedTempFile::new_in(directory)
    }

    /// Adds an object durably. One that exists stays as it is. Blocks.
    pub(super) fn add(&self, path: &str, file: NamedTempFile) -> io::Result<()> {
        self.keep(file, &self.arrivals.join(path))
    }

    pub(super) fn add_bytes(&self, path: &str, content: &[u8]) -> io::Result<()> {
        self.keep_bytes(content, &self.arrivals.join(path))
    }

    pub(super) fn keep_bytes(&self, content: &[u8], destination: &Path) -> io::Result<()> {
        let mut file = self.new_file()?;
        file.write_all(content)?;
        self.keep(file, destination)
    }

    fn keep(&self, file: NamedTempFile, destination: &Path) -> io::Result<()> {
        file.as_file().sync_all()?;
        create_directory(destination.parent().unwrap_or(destination))?;
        match file.persist_noclobber(destination) {
            Err(refused) if refused.error.kind() != io::ErrorKind::AlreadyExists => return Err(refused.error),
            _ => {}
        }
        let mut directories = destination.ancestors().skip(1).take_while(|it| it.starts_with(&self.root));
        directories.try_for_each(|directory| File::open(directory)?.sync_all())
    }

    /// Reads an object or a non-empty range of it, from the server's disk if it is there.
    pub(super) async fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Chunks> {
        if self.bucket.is_some() {
            for directory in [self.arrivals.clone(), self.cache()] {
                match read_file(&directory.join(path), range.clone()).await {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    found => return found,
                }
            }
        }
        self.read_at_target(path, range).await
    }

    pub(super) async fn read_at_target(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Chunks> {
        match &self.bucket {
            Some(bucket) => bucket.child(path).read(range).await,
            None => read_file(&self.arrivals.join(path), range).await,
        }
    }

    /// Lists one kind of objects, or all.
    pub(super) async fn at_target(&self, kind: Option<Kind>) -> io::Result<Listing> {
        let Some(bucket) = &self.bucket else { return list_directory(&self.arrivals, kind).await };
        let prefix = kind.map(|kind| format!("{}/", kind.as_str())).unwrap_or_default();
        let mut listing = Listing::new();
        for (key, size, version) in bucket.child(&prefix).list_with_versions().await? {
            listing.insert(format!("{prefix}{key}"), Stamp { size, version });
        }
        listing.retain(|path, _| parse(path).is_some());
        Ok(listing)
    }

    /// The objects that wait for their upload.
    pub(super) async fn pending(&self, kind: Option<Kind>) -> io::Result<Listing> {
        if self.bucket.is_none() {
            return Ok(Listing::new());
        }
        list_directory(&self.arrivals, kind).await
    }

    /// Uploads an object, and reads it back.
    pub(super) async fn upload(&self, path: &str, content: Bytes) -> io::Result<()> {
        let Some(bucket) = &self.bucket else { return Ok(()) };
        let object = bucket.child(path);
        object.put_bytes(content.clone()).await?;
        let differs = || io::Error::new(io::ErrorKind::InvalidData, format!("checksum mismatch in {path}"));
        let mut stored = object.read(None).await?;
        let mut expected = &content[..];
        while let Some(chunk) = stored.try_next().await? {
            expected = expected.strip_prefix(&chunk[..]).ok_or_else(differs)?;
        }
        if expected.is_empty() { Ok(()) } else { Err(differs()) }
    }

    /// Whether the target has an object with the content that its name promises.
    pub(super) async fn is_intact(&self, path: &str) -> io::Result<bool> {
        let Some((kind, id)) = parse(path) else { return Ok(false) };
        let found = match self.read_at_target(path, None).await {
            Ok(chunks) => sha256(chunks).await?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            Err(error) => return Err(error),
        };
        // It is not named by its hash. Opening the repository authenticates it, but reads a cached copy if there is one.
        if kind == Kind::Config {
            return Ok(found == sha256(self.read(path, None).await?).await?);
        }
        Ok(found == id)
    }

    /// Deletes an object at the target, if it exists.
    pub(super) async fn remove(&self, path: &str) -> io::Result<()> {
        if let Some(bucket) = &self.bucket {
            return bucket.child(path).delete().await;
        }
        let file = self.arrivals.join(path);
        // An index must not return after a power cut without the packs that were deleted after it.
        let removed = blocking(move || {
            fs::remove_file(&file)?;
            File::open(file.parent().unwrap_or(&file))?.sync_all()
        });
        unless_absent(removed.await)
    }
}

pub(super) fn state_directory(root: &Path, record: &RepositoryRecord) -> PathBuf {
    root.join(STATE).join(&record.target).join(record.path.rsplit('/').next().unwrap_or_default())
}

pub(super) fn create_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// For the deletion of what may be gone already.
pub(super) fn unless_absent(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    server_base::tasks::blocking(work).await.map_err(io::Error::other)?
}

async fn sha256(mut chunks: Chunks) -> io::Result<Id> {
    let mut digest = Hasher::default();
    while let Some(chunk) = chunks.try_next().await? {
        digest.update(&chunk);
    }
    Ok(digest.finish())
}

async fn read_file(path: &Path, range: Option<Range<u64>>) -> io::Result<Chunks> {
    let mut file = tokio::fs::File::open(path).await?;
    let range = range.unwrap_or(0..u64::MAX);
    if range.start > 0 {
        file.seek(SeekFrom::Start(range.start)).await?;
    }
    let length = range.end - range.start;
    let capacity = usize::try_from(length).unwrap_or(CHUNK_SIZE).min(CHUNK_SIZE);
    Ok(ReaderStream::with_capacity(file.take(length), capacity).boxed())
}

pub(super) async fn list_directory(root: &Path, kind: Option<Kind>) -> io::Result<Listing> {
    let root = root.to_owned();
    blocking(move || {
        let mut listing = Listing::new();
        for listed in Kind::ALL.into_iter().filter(|listed| kind.is_none_or(|kind| kind == *listed)) {
            collect(&root, listed.as_str(), &mut listing)?;
        }
        Ok(listing)
    })
    .await
}

fn collect(root: &Path, path: &str, listing: &mut Listing) -> io::Result<()> {
    let metadata = match root.join(path).metadata() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        metadata => metadata?,
    };
    if metadata.is_file() && parse(path).is_some() {
        let version = format!("{}.{}", metadata.ctime(), metadata.ctime_nsec());
        listing.insert(path.to_owned(), Stamp { size: metadata.len(), version });
    } else if metadata.is_dir() && path.matches('/').count() < 2 {
        for entry in root.join(path).read_dir()? {
            collect(root, &format!("{path}/{}", entry?.file_name().to_string_lossy()), listing)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_paths_of_restics_layout_are_objects() {
        let id = Id::of(b"content");
        for kind in [Kind::Key, Kind::Snapshot, Kind::Index, Kind::Pack] {
            assert!(parse(&kind.path(&id)) == Some((kind, id)));
        }
        assert!(parse("config") == Some((Kind::Config, Id::default())));
        for path in
            [format!("locks/{id}"), format!("data/{id}"), format!("index/../{id}"), "config/x".to_owned()]
        {
            assert!(parse(&path).is_none(), "{path}");
        }
    }

    #[test]
    fn an_object_that_exists_is_never_overwritten() {
        let root = tempfile::tempdir().unwrap();
        let record =
            RepositoryRecord { path: "muster.restic/a/b/c".to_owned(), ..RepositoryRecord::default() };
        let objects = Objects::new(root.path(), &record, None);
        objects.add_bytes("config", b"first").unwrap();
        objects.add_bytes("config", b"second").unwrap();
        assert_eq!(fs::read(objects.arrivals.join("config")).unwrap(), b"first");
    }
}
