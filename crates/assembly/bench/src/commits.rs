//! Counts a server's write transactions. Reads SQLite's own counter from the WAL index, so that every write is
//! included.

use std::{
    fs::File,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use anyhow::Context;

/// Offset of the counter (`iChange` of `WalIndexHdr`) in the index header. It is in native byte order.
const CHANGE_COUNTER_OFFSET: u64 = 8;

/// The WAL index of a running server's database.
#[derive(Debug)]
pub(super) struct Commits(PathBuf);

impl Commits {
    /// Finds the index in a data directory.
    pub(super) fn of(data: &Path) -> anyhow::Result<Self> {
        let mut indexes = std::fs::read_dir(data)?
            .filter_map(|entry| Some(entry.ok()?.path()))
            .filter(|path| path.to_string_lossy().ends_with(".db-shm"));
        let index = indexes.next().with_context(|| format!("no database is open in {}", data.display()))?;
        Ok(Self(index))
    }

    /// Number of write transactions so far.
    pub(super) fn count(&self) -> anyhow::Result<u32> {
        let mut bytes = [0; 4];
        File::open(&self.0)?.read_exact_at(&mut bytes, CHANGE_COUNTER_OFFSET)?;
        Ok(u32::from_ne_bytes(bytes))
    }
}
