//! Takes a snapshot. It is stored last, and only if every file was read or has vanished.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use rustic_core::repofile::{Chunker, SnapshotFile};
use rustic_core::{BackupOptions, ConfigOptions, OpenStatus, ParentOptions, RusticResult};

use crate::backend::{Backend, to_library};
use crate::source::{Pass, Walker};
use crate::{Id, Kind, Repository, Source};

/// A file of up to this size is one blob with either chunker.
const SMALL_FILE: u64 = 512 << 10;

/// What a backup has written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summary {
    pub id: Id,
    /// The number of entries other than directories.
    pub files: u64,
    /// The number of directories below the root.
    pub directories: u64,
    /// The size of all files.
    pub total_bytes: u64,
    /// By how much the repository grew.
    pub added_bytes: u64,
    pub has_xattrs: bool,
}

#[derive(Clone, Copy)]
struct Parent {
    id: Id,
    started: SystemTime,
}

impl Repository {
    /// When the backup that wrote a snapshot began, by its host's clock.
    pub fn started_at(&self, snapshot: &Id) -> io::Result<SystemTime> {
        Ok(self.snapshot_file(&self.backend(), snapshot)?.time.timestamp().into())
    }

    /// Backs up `source`. A file is not read if `parent` has it with the same size, times and inode.
    /// A parent that cannot be read, or is older than the source, counts as none.
    pub fn backup(&self, source: Source, parent: Option<Id>, tag: &str) -> io::Result<Summary> {
        self.run(|backend| {
            let found = parent.and_then(|id| {
                let file = self.snapshot_file(backend, &id).ok()?;
                Some(Parent { id, started: file.time.timestamp().into() })
            });
            let parent = match found.filter(|parent| !was_created_since(&source.root, parent.started)) {
                Some(parent) => parent,
                None => self.store_small_files(backend, &source)?,
            };
            let pass = Pass::new(source, backend.clone(), Some(parent.started), u64::MAX);
            let mut file = SnapshotFile { hostname: "muster".to_owned(), ..SnapshotFile::default() };
            file.tags.add(tag.to_owned());
            let file = archive(self.connect(backend)?, &pass, Some(parent.id), file)?;
            let id = Id(*file.id);
            backend.commit(Kind::Snapshot, id).map_err(to_library)?;
            let summary = file.summary.unwrap_or_default();
            let counts = pass.counts();
            Ok(Summary {
                id,
                files: summary.total_files_processed.saturating_sub(counts.placeholders),
                directories: counts.directories,
                total_bytes: summary.total_bytes_processed,
                added_bytes: backend.written_bytes(),
                has_xattrs: counts.has_xattrs,
            })
        })
    }

    /// Stores the small files of a first backup, and returns a staged snapshot of them as its parent. The library builds
    /// the tables of its content-defined chunker anew for each file, which takes longer than storing a small one.
    fn store_small_files(&self, backend: &Arc<Backend>, source: &Source) -> RusticResult<Parent> {
        let started = SystemTime::now();
        let mut repository = self.connect(backend)?;
        // The changed config is only staged.
        let config = ConfigOptions::default().set_chunker(Chunker::FixedSize);
        repository.apply_config(&config.set_extra_verify(repository.config().extra_verify))?;
        let pass = Pass::new(source.clone(), backend.clone(), None, SMALL_FILE);
        let file = archive(repository, &pass, None, SnapshotFile::default())?;
        Ok(Parent { id: Id(*file.id), started })
    }
}

/// A restored or moved volume has new inodes, so no earlier snapshot spares a read. A time in the future proves nothing.
fn was_created_since(root: &Path, since: SystemTime) -> bool {
    let created = root.metadata().and_then(|stat| stat.created());
    created.is_ok_and(|created| (since..SystemTime::now()).contains(&created))
}

/// Stores a pass's data, and stages its snapshot.
fn archive(
    repository: rustic_core::Repository<OpenStatus>,
    pass: &Arc<Pass>,
    parent: Option<Id>,
    file: SnapshotFile,
) -> RusticResult<SnapshotFile> {
    let parents: Vec<String> = parent.iter().map(Id::to_string).collect();
    let parent_options = ParentOptions::default().force(parents.is_empty()).parents(parents);
    let options = BackupOptions::default().no_scan(true).parent_opts(parent_options);
    let repository = repository.to_indexed_ids()?;
    let walker = Walker::new(pass).map_err(|error| pass.fail(error))?;
    let file = repository.archive(&options, &walker, file, &[PathBuf::from("/").join(walker.top())])?;
    pass.check().map_err(to_library)?;
    let skipped = file.summary.as_ref().map_or(0, |summary| summary.error_count);
    if skipped != pass.counts().vanished {
        return Err(pass.fail(io::Error::other("some files could not be stored")));
    }
    Ok(file)
}
