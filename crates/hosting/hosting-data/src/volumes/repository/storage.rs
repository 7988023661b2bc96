//! A repository as the `restic` crate sees it, from blocking threads. It tells a target that fails from one that lacks data.

use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::TryStreamExt;
use restic::{Id, Kind, Storage};
use server_base::http::problem::ApiError;
use server_base::lock;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::Repository;
use super::inventory::Sizes;
use super::objects::{self, blocking};

pub(super) enum Purpose {
    Read,
    /// Reads only the index and trees, which it keeps in the cache.
    Check,
    /// Until the token is cancelled. It alone may write.
    Prune(CancellationToken),
}

/// Why work on a repository has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Fault {
    /// It says nothing about the repository.
    #[error("{}", .0.detail())]
    Unavailable(ApiError),
    /// An object is missing or corrupt.
    #[error("{0}")]
    Damaged(String),
}

impl From<ApiError> for Fault {
    fn from(error: ApiError) -> Self {
        Self::Unavailable(error)
    }
}

impl From<store::StoreError> for Fault {
    fn from(error: store::StoreError) -> Self {
        Self::Unavailable(error.into())
    }
}

pub(super) struct View {
    repository: Repository,
    /// No other object exists for it, whatever the cache has.
    objects: Mutex<Sizes>,
    purpose: Purpose,
    runtime: Handle,
    /// The first error of the disk or the bucket.
    outage: Mutex<Option<String>>,
}

impl View {
    pub(super) fn new(repository: Repository, objects: Sizes, purpose: Purpose) -> Arc<Self> {
        let runtime = Handle::current();
        Arc::new(Self {
            repository,
            objects: Mutex::new(objects),
            purpose,
            runtime,
            outage: Mutex::new(None),
        })
    }

    /// Opens the repository on a blocking thread, and works with it there.
    pub(super) async fn run(
        self: Arc<Self>,
        key: restic::Key,
        work: impl FnOnce(restic::Repository) -> io::Result<()> + Send + 'static,
    ) -> Result<(), Fault> {
        let storage = self.clone();
        let done = tokio::task::spawn_blocking(move || {
            work(restic::Repository::open(storage, &key, restic::Control::default())?)
        });
        let Err(error) = done.await.map_err(|error| ApiError::internal(&error))? else { return Ok(()) };
        let outage = lock(&self.outage).clone();
        Err(match outage {
            Some(outage) => Fault::Unavailable(ApiError::conflict(outage)),
            None => Fault::Damaged(server_base::blobs::s3::describe(error)),
        })
    }

    fn wait<T>(&self, request: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let result = self.runtime.block_on(async {
            let Purpose::Prune(token) = &self.purpose else { return request.await };
            tokio::select! {
                biased;
                () = token.cancelled() => Err(io::Error::other("the repository is needed")),
                result = request => result,
            }
        });
        if let Err(error) = &result
            && error.kind() != io::ErrorKind::NotFound
        {
            lock(&self.outage).get_or_insert_with(|| error.to_string());
        }
        result
    }

    async fn fetch(&self, path: String, range: Option<Range<u64>>) -> io::Result<Bytes> {
        if !lock(&self.objects).contains_key(&path) {
            return Err(io::Error::new(io::ErrorKind::NotFound, format!("{path} is missing or corrupt")));
        }
        if range.as_ref().is_some_and(Range::is_empty) {
            return Ok(Bytes::new());
        }
        if matches!(self.purpose, Purpose::Check) {
            self.cache(&path).await?;
        }
        let chunks: Vec<Bytes> = self.repository.objects.read(&path, range).await?.try_collect().await?;
        Ok(chunks.concat().into())
    }

    async fn cache(&self, path: &str) -> io::Result<()> {
        let objects = self.repository.objects.clone();
        let cached = objects.cache().join(path);
        if objects.bucket.is_none() || cached.exists() {
            return Ok(());
        }
        objects::create_directory(cached.parent().unwrap_or(&cached))?;
        if std::fs::hard_link(objects.arrivals.join(path), &cached).is_ok() {
            return Ok(());
        }
        let chunks: Vec<Bytes> = objects.read(path, None).await?.try_collect().await?;
        blocking(move || objects.keep_bytes(&chunks.concat(), &cached)).await
    }

    fn require_prune(&self) -> io::Result<()> {
        match self.purpose {
            Purpose::Prune(_) => Ok(()),
            _ => Err(io::Error::new(io::ErrorKind::PermissionDenied, "only a prune changes a repository")),
        }
    }
}

impl Storage for View {
    fn list(&self, kind: Kind) -> io::Result<Vec<(Id, u64)>> {
        let mut listed = Vec::new();
        for (path, size) in lock(&self.objects).iter() {
            if let Some((found, id)) = objects::parse(path)
                && found == kind
            {
                listed.push((id, *size));
            }
        }
        Ok(listed)
    }

    fn read(&self, kind: Kind, id: &Id) -> io::Result<Bytes> {
        self.wait(self.fetch(kind.path(id), None))
    }

    fn read_range(&self, kind: Kind, id: &Id, offset: u64, length: u64) -> io::Result<Bytes> {
        self.wait(self.fetch(kind.path(id), Some(offset..offset.saturating_add(length))))
    }

    fn write(&self, kind: Kind, id: &Id, content: Bytes) -> io::Result<()> {
        self.require_prune()?;
        let path = kind.path(id);
        let size = content.len() as u64;
        let objects = &self.repository.objects;
        self.wait(async {
            match objects.bucket {
                Some(_) => objects.upload(&path, content).await,
                None => objects.add_bytes(&path, &content),
            }
        })?;
        lock(&self.objects).insert(path, size);
        Ok(())
    }

    fn remove(&self, kind: Kind, id: &Id) -> io::Result<()> {
        self.require_prune()?;
        let path = kind.path(id);
        self.wait(self.repository.objects.remove(&path))?;
        lock(&self.objects).remove(&path);
        Ok(())
    }
}
