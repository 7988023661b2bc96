//! Adapts a [`Storage`] to the library, for one operation.
//!
//! The library logs many errors and goes on, so the first failure is kept here and fails every later call. It also makes
//! one call for each blob and uploads one pack at a time, so reads are cached and uploads run in the background.
//! An index is written, and an object removed, only when every earlier pack is stored.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::thread::JoinHandle;

use bytes::Bytes;
use rustic_core::{BytesList, ErrorKind, FileType, ReadBackend, RusticError, RusticResult, WriteBackend};

use crate::storage::slice;
use crate::{Control, Id, Kind, Storage, lock};

const PARALLEL_UPLOADS: usize = 3;
/// Maximum bytes of cached packs with directory listings.
const TREE_CACHE: usize = 48 << 20;

/// Prefetched bytes of a pack. Reads are served from it until it is dropped.
pub(crate) struct Range {
    pack: Id,
    offset: u64,
    content: Bytes,
}

type Uploads = VecDeque<JoinHandle<io::Result<()>>>;

pub(crate) struct Backend {
    storage: Arc<dyn Storage>,
    pub(crate) control: Control,
    failure: OnceLock<String>,
    /// The config and the snapshots that the library has written. Only `commit` stores them.
    staged: Mutex<BTreeMap<(Kind, Id), Bytes>>,
    uploads: Mutex<Uploads>,
    written: AtomicU64,
    tree_packs: Mutex<VecDeque<(Id, Bytes)>>,
    ranges: Mutex<Vec<Weak<Range>>>,
}

impl Backend {
    pub(crate) fn new(storage: Arc<dyn Storage>, control: Control) -> Arc<Self> {
        Arc::new(Self {
            storage,
            control,
            failure: OnceLock::new(),
            staged: Mutex::default(),
            uploads: Mutex::default(),
            written: AtomicU64::new(0),
            tree_packs: Mutex::default(),
            ranges: Mutex::default(),
        })
    }

    /// Fails if the operation has failed or was cancelled.
    pub(crate) fn check(&self) -> io::Result<()> {
        if self.control.is_cancelled() {
            return Err(io::Error::other("it was cancelled"));
        }
        self.failure.get().map_or(Ok(()), |failure| Err(io::Error::other(failure.clone())))
    }

    pub(crate) fn fail(&self, error: &io::Error) {
        self.failure.get_or_init(|| error.to_string());
    }

    /// Returns the cause of an error of the library.
    pub(crate) fn explain(&self, error: &RusticError) -> io::Error {
        self.check().err().unwrap_or_else(|| io::Error::other(error.display_log()))
    }

    /// Ends the operation. The library's threads can outlive a failure, and must not write afterwards.
    pub(crate) fn close(&self) {
        self.fail(&io::Error::other("the operation has ended"));
        self.wait_for_uploads(&mut lock(&self.uploads), 0);
    }

    pub(crate) fn written_bytes(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    pub(crate) fn stage(&self, kind: Kind, id: Id, content: Bytes) {
        lock(&self.staged).insert((kind, id), content);
    }

    pub(crate) fn commit(&self, kind: Kind, id: Id) -> io::Result<()> {
        let staged = lock(&self.staged).remove(&(kind, id));
        self.write(kind, id, staged.ok_or_else(|| io::Error::other("the object was not written"))?)
    }

    pub(crate) fn objects(&self, kind: Kind) -> io::Result<Vec<(Id, u64)>> {
        self.call(|storage| storage.list(kind))
    }

    pub(crate) fn prefetch(&self, pack: Id, offset: u64, length: u64) -> io::Result<Arc<Range>> {
        let range = Arc::new(Range { pack, offset, content: self.read_range(pack, offset, length)? });
        let mut ranges = lock(&self.ranges);
        ranges.retain(|range| range.strong_count() > 0);
        ranges.push(Arc::downgrade(&range));
        Ok(range)
    }

    pub(crate) fn prefetched(&self, pack: Id, offset: u64, length: u64) -> Option<Bytes> {
        let ranges = lock(&self.ranges);
        let mut of_pack = ranges.iter().filter_map(Weak::upgrade).filter(|range| range.pack == pack);
        of_pack.find_map(|range| slice(&range.content, offset.checked_sub(range.offset)?, length))
    }

    pub(crate) fn sealed_blob(&self, pack: Id, offset: u64, length: u64) -> io::Result<Bytes> {
        match self.prefetched(pack, offset, length) {
            Some(content) => Ok(content),
            None => self.read_range(pack, offset, length),
        }
    }

    fn call<T>(&self, call: impl FnOnce(&dyn Storage) -> io::Result<T>) -> io::Result<T> {
        self.check()?;
        call(&*self.storage).inspect_err(|error| {
            // A backup goes on without a parent that is missing.
            if error.kind() != io::ErrorKind::NotFound {
                self.fail(error);
            }
        })
    }

    pub(crate) fn read(&self, kind: Kind, id: Id) -> io::Result<Bytes> {
        if let Some(staged) = lock(&self.staged).get(&(kind, id)) {
            return Ok(staged.clone());
        }
        self.call(|storage| storage.read(kind, &id)).map_err(|error| name_missing(error, kind, id))
    }

    fn read_range(&self, pack: Id, offset: u64, length: u64) -> io::Result<Bytes> {
        let read = self.call(|storage| storage.read_range(Kind::Pack, &pack, offset, length));
        let content = read.map_err(|error| name_missing(error, Kind::Pack, pack))?;
        if content.len() as u64 != length {
            return Err(truncated(pack));
        }
        Ok(content)
    }

    fn tree_pack(&self, id: Id) -> io::Result<Bytes> {
        let mut packs = lock(&self.tree_packs);
        let cached = packs.iter().position(|(own, _)| *own == id).and_then(|index| packs.remove(index));
        let content = match cached {
            Some((_, content)) => content,
            None => self.read(Kind::Pack, id)?,
        };
        while packs.iter().map(|(_, pack)| pack.len()).sum::<usize>() > TREE_CACHE {
            packs.pop_back();
        }
        packs.push_front((id, content.clone()));
        Ok(content)
    }

    fn wait_for_uploads(&self, uploads: &mut Uploads, at_most: usize) {
        for upload in uploads.drain(..uploads.len().saturating_sub(at_most)) {
            if let Err(error) = upload.join().unwrap_or_else(|_| Err(io::Error::other("an upload panicked")))
            {
                self.fail(&error);
            }
        }
    }

    fn upload(&self, id: Id, content: Bytes) -> io::Result<()> {
        let mut uploads = lock(&self.uploads);
        self.wait_for_uploads(&mut uploads, PARALLEL_UPLOADS - 1);
        self.check()?;
        self.written.fetch_add(content.len() as u64, Ordering::Relaxed);
        let storage = self.storage.clone();
        uploads
            .push_back(std::thread::Builder::new().spawn(move || storage.write(Kind::Pack, &id, content))?);
        Ok(())
    }

    fn write(&self, kind: Kind, id: Id, content: Bytes) -> io::Result<()> {
        // `close` takes this lock too, and so waits for the write.
        let mut uploads = lock(&self.uploads);
        self.wait_for_uploads(&mut uploads, 0);
        self.written.fetch_add(content.len() as u64, Ordering::Relaxed);
        self.call(|storage| storage.write(kind, &id, content))
    }
}

impl ReadBackend for Backend {
    fn location(&self) -> String {
        "muster".to_owned()
    }

    fn list_with_size(&self, file_type: FileType) -> RusticResult<Vec<(rustic_core::Id, u32)>> {
        if file_type == FileType::Config {
            let exists = lock(&self.staged).contains_key(&(Kind::Config, Id::default()));
            return Ok(exists.then_some((rustic_core::Id::default(), 0)).into_iter().collect());
        }
        let objects = self.objects(kind_of(file_type)).map_err(to_library)?;
        Ok(objects.into_iter().map(|(id, size)| (id.0, u32::try_from(size).unwrap_or(u32::MAX))).collect())
    }

    fn read_full(&self, file_type: FileType, id: &rustic_core::Id) -> RusticResult<Bytes> {
        self.read(kind_of(file_type), Id(*id)).map_err(to_library)
    }

    /// Only packs are read in part, and those with trees are `cacheable`.
    fn read_partial(
        &self,
        _: FileType,
        id: &rustic_core::Id,
        cacheable: bool,
        offset: u32,
        length: u32,
    ) -> RusticResult<Bytes> {
        let pack = Id(*id);
        let read = if cacheable {
            let content = self.tree_pack(pack).map_err(to_library)?;
            slice(&content, offset.into(), length.into()).ok_or_else(|| truncated(pack))
        } else {
            self.sealed_blob(pack, offset.into(), length.into())
        };
        read.map_err(to_library)
    }

    fn warmup_path(&self, file_type: FileType, id: &rustic_core::Id) -> String {
        kind_of(file_type).path(&Id(*id))
    }
}

impl WriteBackend for Backend {
    fn write_bytes(
        &self,
        file_type: FileType,
        id: &rustic_core::Id,
        _: bool,
        parts: BytesList,
    ) -> RusticResult<()> {
        let joined: Vec<u8> = parts.slice().concat();
        drop(parts);
        let content = Bytes::from(joined);
        match kind_of(file_type) {
            Kind::Config => self.stage(Kind::Config, Id::default(), content),
            Kind::Snapshot => self.stage(Kind::Snapshot, Id(*id), content),
            Kind::Pack => self.upload(Id(*id), content).map_err(to_library)?,
            kind => self.write(kind, Id(*id), content).map_err(to_library)?,
        }
        Ok(())
    }

    fn remove(&self, file_type: FileType, id: &rustic_core::Id, _: bool) -> RusticResult<()> {
        self.wait_for_uploads(&mut lock(&self.uploads), 0);
        match self.call(|storage| storage.remove(kind_of(file_type), &Id(*id))) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(to_library),
        }
    }
}

fn kind_of(file_type: FileType) -> Kind {
    match file_type {
        FileType::Config => Kind::Config,
        FileType::Key => Kind::Key,
        FileType::Snapshot => Kind::Snapshot,
        FileType::Index => Kind::Index,
        FileType::Pack => Kind::Pack,
    }
}

pub(crate) fn to_library(error: io::Error) -> Box<RusticError> {
    RusticError::with_source(ErrorKind::InputOutput, "I/O error", error)
}

fn name_missing(error: io::Error, kind: Kind, id: Id) -> io::Error {
    if error.kind() != io::ErrorKind::NotFound {
        return error;
    }
    io::Error::other(format!("{} is missing from the repository: {error}", kind.path(&id)))
}

fn truncated(pack: Id) -> io::Error {
    io::Error::other(format!("{} is truncated", Kind::Pack.path(&pack)))
}
