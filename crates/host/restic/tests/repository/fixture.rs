//! A volume, a repository whose storage can fail, and a description of a directory to compare.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use restic::{Control, Id, Key, Kind, MemoryStorage, Repository, Source, Storage, Summary};

pub(crate) const KEY: [u8; 64] = [7; 64];

/// Counts calls, and fails all of them from the `limit`th on, as after a kill.
pub(crate) struct Faulty {
    pub(crate) objects: MemoryStorage,
    pub(crate) calls: AtomicUsize,
    limit: usize,
}

impl Faulty {
    pub(crate) fn new(objects: &MemoryStorage, limit: usize) -> Arc<Self> {
        Arc::new(Self { objects: objects.clone(), calls: AtomicUsize::new(0), limit })
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.calls.load(Ordering::SeqCst) > self.limit
    }

    fn count(&self) -> io::Result<()> {
        if self.calls.fetch_add(1, Ordering::SeqCst) >= self.limit {
            return Err(io::Error::other("the storage is gone"));
        }
        Ok(())
    }
}

impl Storage for Faulty {
    fn list(&self, kind: Kind) -> io::Result<Vec<(Id, u64)>> {
        self.count().and_then(|()| self.objects.list(kind))
    }

    fn read(&self, kind: Kind, id: &Id) -> io::Result<Bytes> {
        self.count().and_then(|()| self.objects.read(kind, id))
    }

    fn read_range(&self, kind: Kind, id: &Id, offset: u64, length: u64) -> io::Result<Bytes> {
        self.count().and_then(|()| self.objects.read_range(kind, id, offset, length))
    }

    fn write(&self, kind: Kind, id: &Id, content: Bytes) -> io::Result<()> {
        self.count().and_then(|()| self.objects.write(kind, id, content))
    }

    fn remove(&self, kind: Kind, id: &Id) -> io::Result<()> {
        self.count().and_then(|()| self.objects.remove(kind, id))
    }
}

pub(crate) fn open(storage: Arc<dyn Storage>) -> io::Result<Repository> {
    Repository::open(storage, &Key::from_bytes(KEY), Control::default())
}

pub(crate) struct Fixture {
    _directory: tempfile::TempDir,
    pub(crate) volume: PathBuf,
    pub(crate) storage: Arc<MemoryStorage>,
}

impl Fixture {
    /// Runs `script` in a new volume.
    pub(crate) fn new(script: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let volume = directory.path().canonicalize().unwrap().join("volume");
        std::fs::create_dir(&volume).unwrap();
        sh(&volume, script);
        let storage = Arc::new(MemoryStorage::default());
        Repository::init(storage.clone(), &Key::from_bytes(KEY), "password").unwrap();
        Self { _directory: directory, volume, storage }
    }

    pub(crate) fn repository(&self) -> Repository {
        open(self.storage.clone()).unwrap()
    }

    pub(crate) fn write_random(&self, name: &str, size: usize, seed: u64) {
        let mut content = vec![0; size];
        fastrand::Rng::with_seed(seed).fill(&mut content);
        std::fs::write(self.volume.join(name), content).unwrap();
    }

    pub(crate) fn back_up(&self, parent: Option<Id>) -> Summary {
        self.repository().backup(Source::new(&self.volume), parent, "test").unwrap()
    }

    /// Also returns how many bytes of the files were read.
    pub(crate) fn try_back_up(&self, source: Source, parent: Option<Id>) -> io::Result<(Summary, u64)> {
        let control = Control::default();
        let repository = Repository::open(self.storage.clone(), &Key::from_bytes(KEY), control.clone())?;
        Ok((repository.backup(source, parent, "test")?, control.bytes()))
    }

    pub(crate) fn stored_bytes(&self) -> u64 {
        self.storage.list(Kind::Pack).unwrap().iter().map(|(_, size)| size).sum()
    }
}

pub(crate) fn restore(repository: &Repository, id: &Id) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    repository.snapshot(id).unwrap().restore(directory.path(), &[]).unwrap();
    directory
}

pub(crate) fn sh(directory: &Path, script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).current_dir(directory).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Names, kinds, modes, owners, link counts, targets, times and content.
pub(crate) fn describe(directory: &Path) -> String {
    sh(
        directory,
        r"find . -printf '%p %y %m %U:%G %n %l %T@\n' | sort; find . -type f -exec cksum {} + | sort",
    )
}
