//! File backups in restic's repository format. This is the only crate that uses `rustic_core`.
//!
//! Every call blocks. A [`Repository`] works on a [`Storage`], which a host implements over HTTPS and the server over its
//! disk or a bucket. There are no locks: the caller must not prune a repository that is being read or written.
//!
//! A snapshot has a directory's files below `/data`, or a single file under its own name. The library chunks, packs and
//! prunes. The walker (`source`) and the restorer (`restore`) are ours, because the library's skip what they cannot do.

mod backend;
mod backup;
mod content;
mod control;
mod duplicates;
mod key;
mod node;
mod repository;
mod restore;
mod snapshot;
mod source;
mod storage;
mod tarball;
pub mod xattrs;

pub use backup::Summary;
pub use control::Control;
pub use key::Key;
pub use node::{Entry, EntryKind};
pub use repository::Repository;
pub use snapshot::{Descent, Inventory, Snapshot};
pub use source::{CopySqlite, SQLITE_JOURNALS, Source, is_sqlite, open_nofollow};
pub use storage::{Hasher, Id, Kind, MAX_OBJECT, MemoryStorage, Storage};

use std::io;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The directory of a snapshot that holds a volume's files. The root of a snapshot cannot have an owner or a mode.
const TOP: &str = "data";
/// Bounds the stack and the open descriptors.
const MAX_DEPTH: usize = 256;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn error_at(path: &Path, error: &io::Error) -> io::Error {
    io::Error::other(format!("{}: {error}", path.display()))
}
