//! Bare repositories that keep what sources have fetched, so that the next fetch brings only what is new. Nothing is
//! decided from them, and any may be deleted at any time.
//!
//! A repository belongs to one source, or to its previews, and is emptied when it is opened with another URL or other
//! credentials. It is also emptied after any failure, which repairs whatever a crash has left. The least recently used
//! ones are deleted when all together exceed the limit.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use server_base::lock;
use server_base::tasks::blocking;
use tokio::sync::OwnedMutexGuard;

const MAX_BYTES: u64 = 2 << 30;
/// In a slot's directory: the hash of what it was filled with. Its modification time is that of the last use.
const ACCESS_FILE: &str = "access";
/// In a slot's directory, if its server sends no single files.
const UNFILTERED_FILE: &str = "unfiltered";
const REPOSITORY: &str = "git";

type SlotLock = Arc<tokio::sync::Mutex<()>>;

#[derive(Debug)]
pub(crate) struct Cache {
    directory: PathBuf,
    max_bytes: u64,
    locks: Mutex<BTreeMap<String, SlotLock>>,
}

/// Who uses a repository. They are kept apart so that no preview delays production, and no merge a preview.
#[derive(Clone, Copy)]
pub(crate) enum Purpose {
    Source,
    Previews,
    Merges,
}

/// The place of one repository.
#[derive(Clone)]
pub(crate) struct Slot {
    cache: Arc<Cache>,
    name: String,
    access: String,
    is_filtered: bool,
}

/// Exclusive use of a slot.
#[derive(Clone)]
pub(super) struct Lease {
    directory: PathBuf,
    is_filtered: bool,
    /// Shared with blocking work, which outlives a cancelled task.
    _guard: Arc<OwnedMutexGuard<()>>,
}

impl Cache {
    pub(crate) fn new(directory: PathBuf) -> Self {
        Self { directory, max_bytes: MAX_BYTES, locks: Mutex::default() }
    }

    /// `access` identifies the URL and the credentials. A filtered repository gets a file only when it is needed.
    pub(crate) fn slot(
        self: &Arc<Self>,
        owner: &str,
        purpose: Purpose,
        access: &str,
        is_filtered: bool,
    ) -> Slot {
        // The name of a source has no dot.
        let name = match purpose {
            Purpose::Source => owner.to_owned(),
            Purpose::Previews => format!("{owner}.previews"),
            Purpose::Merges => format!("{owner}.merges"),
        };
        // A fetch without a filter relies on all files of the commits that the repository has.
        Slot { cache: self.clone(), name, access: format!("{access} {is_filtered}"), is_filtered }
    }

    /// The slots that belong to none of these sources.
    pub(crate) fn orphans(&self, owners: &BTreeSet<&str>) -> Vec<String> {
        let mut names = self.names();
        names.retain(|name| !owners.contains(name.split('.').next().unwrap_or_default()));
        names
    }

    /// Deletes a slot, once it is not in use.
    pub(crate) async fn remove(self: Arc<Self>, name: String) {
        let guard = self.lock_of(&name).lock_owned().await;
        let removal = blocking(move || {
            let _guard = guard;
            remove_directory(&self.directory.join(name))
        });
        if let Ok(Err(error)) = removal.await {
            tracing::warn!("cannot delete the cache of a removed Git source: {error}");
        }
    }

    fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.directory).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
    }

    fn lock_of(&self, name: &str) -> SlotLock {
        let mut locks = lock(&self.locks);
        locks.retain(|_, other| Arc::strong_count(other) > 1);
        locks.entry(name.to_owned()).or_default().clone()
    }

    fn trim(&self) {
        let (mut slots, mut total) = (Vec::new(), 0);
        for name in self.names() {
            let directory = self.directory.join(&name);
            let used_at = fs::metadata(directory.join(ACCESS_FILE)).and_then(|file| file.modified()).ok();
            let bytes = bytes_in(&directory);
            total += bytes;
            slots.push((used_at, name, bytes));
        }
        slots.sort();
        for (_, name, bytes) in slots {
            if total <= self.max_bytes {
                return;
            }
            // Whoever uses it trims afterwards.
            let Ok(_guard) = self.lock_of(&name).try_lock_owned() else { continue };
            if remove_directory(&self.directory.join(&name)).is_ok() {
                total -= bytes;
            }
        }
    }
}

impl Slot {
    pub(super) async fn lease(&self) -> io::Result<Lease> {
        let guard = Arc::new(self.cache.lock_of(&self.name).lock_owned().await);
        let slot = self.clone();
        let opened = blocking(move || -> io::Result<Lease> {
            let directory = std::path::absolute(slot.cache.directory.join(&slot.name))?;
            let access_file = directory.join(ACCESS_FILE);
            if !fs::read_to_string(&access_file).is_ok_and(|access| access == slot.access) {
                remove_directory(&directory)?;
            }
            fs::DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
            fs::write(access_file, &slot.access)?;
            Ok(Lease { directory, is_filtered: slot.is_filtered, _guard: guard })
        });
        opened.await?
    }

    /// Ends a lease, and brings the cache back within its limit.
    pub(super) async fn release(&self, lease: Lease) {
        drop(lease);
        let cache = self.cache.clone();
        let _ = blocking(move || cache.trim()).await;
    }
}

impl Lease {
    /// It does not exist while the slot is empty.
    pub(super) fn repository(&self) -> PathBuf {
        self.directory.join(REPOSITORY)
    }

    pub(super) fn is_filtered(&self) -> bool {
        self.is_filtered && !self.directory.join(UNFILTERED_FILE).exists()
    }

    pub(super) async fn clear(&self) -> io::Result<()> {
        let lease = self.clone();
        let cleared = blocking(move || -> io::Result<()> {
            remove_directory(&lease.repository())?;
            let _ = fs::remove_file(lease.directory.join(UNFILTERED_FILE));
            Ok(())
        });
        cleared.await?
    }

    /// Empties the repository, which from then on gets whole commits.
    pub(super) async fn stop_filtering(&self) -> io::Result<()> {
        self.clear().await?;
        fs::write(self.directory.join(UNFILTERED_FILE), "")
    }
}

/// The size of the files below a directory.
pub(super) fn bytes_in(directory: &Path) -> u64 {
    let mut bytes = 0;
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let Ok(meta) = entry.metadata() else { continue };
        bytes += if meta.is_dir() { bytes_in(&entry.path()) } else { meta.len() };
    }
    bytes
}

pub(super) fn remove_directory(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    /// Puts 1,000 bytes into a slot.
    async fn fill(slot: &Slot) -> Lease {
        let lease = slot.lease().await.unwrap();
        fs::create_dir_all(lease.repository()).unwrap();
        fs::write(lease.repository().join("pack"), [0; 1000]).unwrap();
        lease
    }

    async fn is_filled(slot: &Slot) -> bool {
        slot.lease().await.unwrap().repository().exists()
    }

    #[tokio::test]
    async fn a_repository_serves_only_its_source_and_the_credentials_that_filled_it() {
        let directory = tempfile::tempdir().unwrap();
        let cache = Arc::new(Cache::new(directory.path().to_owned()));
        let own = cache.slot("shop", Purpose::Source, "first", false);
        for other in [
            cache.slot("blog", Purpose::Source, "first", false),
            cache.slot("shop", Purpose::Previews, "first", false),
            cache.slot("shop", Purpose::Source, "second", false),
            cache.slot("shop", Purpose::Source, "first", true),
        ] {
            fill(&own).await;
            assert!(is_filled(&own).await);
            assert!(!is_filled(&other).await, "{} {}", other.name, other.access);
        }
        assert_eq!(cache.orphans(&BTreeSet::from(["shop"])), ["blog"]);
    }

    #[tokio::test]
    async fn the_least_recently_used_repository_that_is_not_in_use_makes_room() {
        let directory = tempfile::tempdir().unwrap();
        let cache = Arc::new(Cache { max_bytes: 3500, ..Cache::new(directory.path().to_owned()) });
        let slot = |name: &str| cache.slot(name, Purpose::Source, "", false);
        let _in_use = fill(&slot("busy")).await;
        fill(&slot("older")).await;
        fill(&slot("newer")).await;
        for (seconds, name) in [(1, "busy"), (2, "older"), (3, "newer")] {
            let file = fs::File::open(directory.path().join(name).join(ACCESS_FILE)).unwrap();
            file.set_modified(UNIX_EPOCH + Duration::from_secs(seconds)).unwrap();
        }
        let last = slot("last");
        last.release(fill(&last).await).await;
        let mut names = cache.names();
        names.sort();
        assert_eq!(names, ["busy", "last", "newer"]);
    }
}
