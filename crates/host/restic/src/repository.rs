//! Creates, opens and prunes a repository.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use bytesize::ByteSize;
use rustic_core::repofile::{SnapshotFile, SnapshotId};
use rustic_core::{
    ConfigOptions, KeyOptions, LimitOption, OpenStatus, PruneOptions, RepositoryBackends, RepositoryOptions,
    RusticResult,
};

use crate::backend::{Backend, to_library};
use crate::{Control, Id, Key, Kind, Storage, duplicates};

/// Several packs are in memory at once, also on a small host.
const PACK_SIZE: ByteSize = ByteSize::mib(8);
const MAX_PACK_SIZE: ByteSize = ByteSize::mib(16);
/// Packs with directory listings are read whole.
const TREE_PACK_SIZE: ByteSize = ByteSize::mib(2);
/// The library clears zstd's tables for each blob. At level 3 that takes longer than compressing a small file.
const COMPRESSION_LEVEL: i32 = 2;
/// A prune leaves this share of unused data in packs that are still needed.
const MAX_UNUSED_PERCENT: u64 = 5;
/// How much one prune may copy. It needs that much space before it frees any.
const MAX_REPACK: ByteSize = ByteSize::gib(1);

pub struct Repository {
    storage: Arc<dyn Storage>,
    pub(crate) key: Key,
    control: Control,
    config: Bytes,
}

impl Repository {
    /// Creates a repository unless it exists. `restic` opens it with `password`, which must be a random key.
    pub fn init(storage: Arc<dyn Storage>, key: &Key, password: &str) -> io::Result<()> {
        match storage.read(Kind::Config, &Id::default()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            found => return found.map(drop),
        }
        // The config comes last, so that a repository that has one is complete.
        let key_file = key.key_file(password)?;
        storage.write(Kind::Key, &Id::of(&key_file), key_file.into())?;
        let config = ConfigOptions::default()
            .set_compression(COMPRESSION_LEVEL)
            .set_datapack_size(PACK_SIZE)
            .set_datapack_size_limit(MAX_PACK_SIZE)
            .set_treepack_size(TREE_PACK_SIZE)
            .set_treepack_size_limit(TREE_PACK_SIZE)
            // It would decrypt and decompress each blob again right after packing it.
            .set_extra_verify(false);
        let backend = Backend::new(storage, Control::default());
        unopened(&backend)
            .and_then(|repository| repository.init(&key.credentials(), &KeyOptions::default(), &config))
            .map_err(|error| backend.explain(&error))?;
        backend.commit(Kind::Config, Id::default())
    }

    /// Fails if the repository is missing or has another key.
    pub fn open(storage: Arc<dyn Storage>, key: &Key, control: Control) -> io::Result<Self> {
        let config = storage
            .read(Kind::Config, &Id::default())
            .map_err(|error| io::Error::other(format!("cannot open the repository: {error}")))?;
        let repository = Self { storage, key: key.clone(), control, config };
        let opened = repository.connect(&repository.backend());
        opened.map_err(|_| io::Error::other("the repository has another key, or its config is corrupt"))?;
        Ok(repository)
    }

    pub fn snapshots(&self) -> io::Result<Vec<Id>> {
        Ok(self.storage.list(Kind::Snapshot)?.into_iter().map(|(id, _)| id).collect())
    }

    /// Removes snapshots. Their data stays until a prune.
    pub fn forget(&self, snapshots: &[Id]) -> io::Result<()> {
        let ids: Vec<SnapshotId> = snapshots.iter().map(|id| SnapshotId::from(id.0)).collect();
        self.run(|backend| self.connect(backend)?.delete_snapshots(&ids))
    }

    /// Frees the space that no snapshot needs. It writes new packs and indexes, and then removes old indexes and packs,
    /// so it can be interrupted at any point.
    pub fn prune(&self) -> io::Result<()> {
        let options = PruneOptions::default()
            .instant_delete(true)
            .fast_repack(true)
            .max_unused(LimitOption::Percentage(MAX_UNUSED_PERCENT))
            .max_repack(LimitOption::Size(MAX_REPACK));
        self.run(|backend| {
            let repository = self.connect(backend)?;
            duplicates::check(&repository, backend, &self.key).map_err(to_library)?;
            repository.prune(&options, repository.prune_plan(&options)?)
        })
    }

    pub(crate) fn backend(&self) -> Arc<Backend> {
        Backend::new(self.storage.clone(), self.control.clone())
    }

    pub(crate) fn connect(
        &self,
        backend: &Arc<Backend>,
    ) -> RusticResult<rustic_core::Repository<OpenStatus>> {
        backend.stage(Kind::Config, Id::default(), self.config.clone());
        unopened(backend)?.open(&self.key.credentials())
    }

    /// Reads a snapshot's own object, and stages it for the library.
    pub(crate) fn snapshot_file(&self, backend: &Arc<Backend>, id: &Id) -> io::Result<SnapshotFile> {
        let content = self
            .storage
            .read(Kind::Snapshot, id)
            .map_err(|error| io::Error::new(error.kind(), format!("cannot read snapshot {id}: {error}")))?;
        if Id::of(&content) != *id {
            return Err(io::Error::other(format!("snapshot {id} is corrupt")));
        }
        backend.stage(Kind::Snapshot, *id, content);
        self.connect(backend)
            .and_then(|repository| repository.get_file::<SnapshotFile>(&SnapshotId::from(id.0)))
            .map_err(|error| backend.explain(&error))
    }

    /// Runs an operation that writes. It fails with any failure of its backend, even one that the library ignored.
    pub(crate) fn run<T>(&self, operation: impl FnOnce(&Arc<Backend>) -> RusticResult<T>) -> io::Result<T> {
        let backend = self.backend();
        let result = match operation(&backend) {
            Ok(value) => backend.check().map(|()| value),
            Err(error) => Err(backend.explain(&error)),
        };
        backend.close();
        result
    }
}

fn unopened(backend: &Arc<Backend>) -> RusticResult<rustic_core::Repository<()>> {
    let options = RepositoryOptions::default().no_cache(true);
    rustic_core::Repository::new(&options, &RepositoryBackends::new(backend.clone(), None))
}
