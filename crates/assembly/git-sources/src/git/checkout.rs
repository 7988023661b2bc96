//! Writes the files of a commit from the source's cache, and fetches what the cache lacks.
//!
//! A Compose file can name any path in its repository, so only reading a commit tells which files it needs. A checkout
//! therefore has every directory and link, the files below the source's path, and an empty placeholder for each other
//! file. [`Checkout::read`] replaces the placeholders that were opened and reads again, until it has opened none.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use bundle::Origin;
use server_base::lock;
use server_base::tasks::blocking;
use tempfile::TempDir;

use super::cache::{Lease, Slot, remove_directory};
use super::{
    BASE, FETCH_TIMEOUT, FILES, Git, INDEX, MAX_BYTES, MAX_DEPTH, MERGE_DEPTH, QUERY_TIMEOUT, TIP, Tip,
    directory_of, too_large,
};
use crate::calls::temporary;
use crate::{SyncError, short_commit};

/// Each round of placeholders costs a request, so after this many a checkout gets all its files.
const MAX_ROUNDS: usize = 10;
/// Each fetch adds a pack. Above this many, they are combined.
const MAX_PACKS: usize = 50;
const NO_FILES: &str = "--filter=blob:none";
const LINK_MODE: &str = "120000";
const SUBMODULE_MODE: &str = "160000";

/// The files of a commit. They are deleted when it is dropped.
pub(crate) struct Checkout {
    _directory: TempDir,
    /// Canonical path of the working tree.
    pub(crate) root: PathBuf,
    pub(crate) commit: String,
    pub(crate) subject: String,
    slot: Slot,
    /// Where the commit came from.
    tip: Tip,
    progress: Mutex<Progress>,
}

/// Its paths are relative to the root.
#[derive(Default)]
struct Progress {
    placeholders: BTreeSet<PathBuf>,
    /// Placeholders that are to be replaced. After a failure they may be incomplete, so nothing is read before they are.
    wanted: BTreeSet<PathBuf>,
    bytes: u64,
}

/// What to write.
struct Order<'a> {
    tip: &'a Tip,
    /// Whether it must be `tip.commit`, even if the branch has another.
    is_exact: bool,
    root: &'a Path,
    selection: Selection<'a>,
    /// How many bytes the files may have.
    room: u64,
}

enum Selection<'a> {
    /// A new checkout, with the files below this directory.
    Below(&'a Path),
    /// These files of an existing one.
    Files(&'a BTreeSet<PathBuf>),
    /// A new and complete checkout of this branch, with the commit merged into it.
    MergedInto(&'a str),
}

#[derive(Default)]
struct Written {
    commit: String,
    subject: String,
    placeholders: BTreeSet<PathBuf>,
    bytes: u64,
    has_conflicts: bool,
}

/// A file, link or submodule of a commit.
struct Entry<'a> {
    mode: &'a str,
    object: &'a str,
    path: &'a Path,
}

impl<'a> Entry<'a> {
    /// Parses a record of `git ls-tree -z`. `None` for a directory.
    fn parse(record: &'a [u8]) -> Option<Self> {
        let tab = record.iter().position(|byte| *byte == b'\t')?;
        let mut words = str::from_utf8(&record[..tab]).ok()?.split(' ');
        let (mode, kind, object) = (words.next()?, words.next()?, words.next()?);
        (kind != "tree").then_some(Self {
            mode,
            object,
            path: Path::new(OsStr::from_bytes(&record[tab + 1..])),
        })
    }

    /// Whether it decides how other files are found, converted or left out, so that no placeholder can stand for it.
    fn affects_others(&self) -> bool {
        let name = self.path.as_os_str().as_bytes();
        matches!(self.mode, LINK_MODE | SUBMODULE_MODE)
            || name.ends_with(b".gitattributes")
            || name.ends_with(b".dockerignore")
    }

    /// Its record for `git update-index -z --index-info`, with this content.
    fn record(&self, object: &str) -> Vec<u8> {
        let mut record = format!("{} {object}\t", self.mode).into_bytes();
        record.extend_from_slice(self.path.as_os_str().as_bytes());
        record.push(0);
        record
    }
}

impl Checkout {
    /// What its deployment and its revisions are described with.
    pub(crate) fn message(&self) -> String {
        format!("commit {}: {}", short_commit(&self.commit), self.subject)
    }

    /// Returns what `read` makes of the commit's files. It may be called several times, on a blocking thread.
    pub(crate) async fn read<T: Send + 'static>(
        self: Arc<Self>,
        mut git: Git<'_>,
        read: impl Fn(&Origin) -> T + Send + Sync + 'static,
    ) -> Result<T, SyncError> {
        let (read, mut rounds) = (Arc::new(read), 0);
        loop {
            Box::pin(self.write_wanted(&mut git)).await?;
            rounds += 1;
            let (checkout, read) = (self.clone(), read.clone());
            let complete = blocking(move || {
                let origin = Origin::checkout(checkout.root.clone());
                let result = (*read)(&origin);
                (!checkout.want(&origin.opened_empty_files(), rounds)).then_some(result)
            });
            if let Some(result) = complete.await.map_err(temporary)? {
                return Ok(result);
            }
        }
    }

    /// Notes the placeholders among these files. Returns whether there are any.
    fn want(&self, opened: &BTreeSet<PathBuf>, rounds: usize) -> bool {
        let mut progress = lock(&self.progress);
        let mut wanted: BTreeSet<PathBuf> = opened.intersection(&progress.placeholders).cloned().collect();
        if !wanted.is_empty() && rounds >= MAX_ROUNDS {
            wanted.clone_from(&progress.placeholders);
        }
        progress.wanted = wanted;
        !progress.wanted.is_empty()
    }

    async fn write_wanted(&self, git: &mut Git<'_>) -> Result<(), SyncError> {
        let wanted = lock(&self.progress).wanted.clone();
        if wanted.is_empty() {
            return Ok(());
        }
        let room = MAX_BYTES - lock(&self.progress).bytes;
        let selection = Selection::Files(&wanted);
        let order = Order { tip: &self.tip, is_exact: true, root: &self.root, selection, room };
        let written = git.write(&self.slot, &order).await?;
        let mut progress = lock(&self.progress);
        progress.placeholders.retain(|path| !wanted.contains(path));
        progress.wanted.clear();
        progress.bytes += written.bytes;
        Ok(())
    }
}

impl Git<'_> {
    /// Checks out the tip of a branch.
    pub(crate) async fn check_out(self, slot: Slot, tip: &Tip) -> Result<Checkout, SyncError> {
        self.check_out_path(slot, tip, false).await
    }

    /// Checks out a commit that need not be the tip of its branch.
    pub(crate) async fn check_out_exactly(self, slot: Slot, wanted: &Tip) -> Result<Checkout, SyncError> {
        self.check_out_path(slot, wanted, true).await
    }

    /// The files of the branch `base` with `tip` merged into it. `None` if Git cannot merge them by itself.
    pub(crate) async fn check_out_merged(
        mut self,
        slot: Slot,
        tip: &Tip,
        base: &str,
    ) -> Result<Option<Checkout>, SyncError> {
        let (root, selection) = (self.directory.path().join(FILES), Selection::MergedInto(base));
        let order = Order { tip, is_exact: false, root: &root, selection, room: MAX_BYTES };
        let written = Box::pin(self.write(&slot, &order)).await?;
        Ok(if written.has_conflicts { None } else { Some(self.into_checkout(slot, tip, written)) })
    }

    async fn check_out_path(mut self, slot: Slot, tip: &Tip, is_exact: bool) -> Result<Checkout, SyncError> {
        let (root, directory) = (self.directory.path().join(FILES), directory_of(self.settings));
        let order =
            Order { tip, is_exact, root: &root, selection: Selection::Below(&directory), room: MAX_BYTES };
        let written = Box::pin(self.write(&slot, &order)).await?;
        Ok(self.into_checkout(slot, tip, written))
    }

    fn into_checkout(self, slot: Slot, tip: &Tip, written: Written) -> Checkout {
        // The checkout can be kept for retries, and the key must not be.
        let _ = fs::remove_file(self.directory.path().join("key"));
        let Written { commit, subject, placeholders, bytes, .. } = written;
        let visible = subject.chars().filter(|character| !model::name::is_invisible(*character));
        Checkout {
            root: self.directory.path().join(FILES),
            subject: visible.take(100).collect(),
            slot,
            tip: Tip { commit: commit.clone(), ..tip.clone() },
            commit,
            progress: Mutex::new(Progress { placeholders, wanted: BTreeSet::new(), bytes }),
            _directory: self.directory,
        }
    }

    /// Carries out an order in the slot's repository. That may be damaged, so a failure is tried again without it.
    async fn write(&mut self, slot: &Slot, order: &Order<'_>) -> Result<Written, SyncError> {
        let lease = slot.lease().await.map_err(disk_error)?;
        self.repository = lease.repository();
        let mut was_used = self.repository.exists();
        let written = loop {
            let written = Box::pin(self.try_write(&lease, order)).await;
            if written.is_err() || self.combine_packs().await.is_err() {
                lease.clear().await.map_err(disk_error)?;
            }
            match written {
                Err(SyncError::Temporary(_)) if was_used => was_used = false,
                written => break written,
            }
        };
        slot.release(lease).await;
        written
    }

    async fn try_write(&self, lease: &Lease, order: &Order<'_>) -> Result<Written, SyncError> {
        self.reset(order).await?;
        if let Selection::MergedInto(base) = order.selection {
            return self.write_merged(order, base).await;
        }
        let (commit, subject) = self.fetch_commit(lease, order.tip, order.is_exact).await?;
        // With the directories, the limit of the output also bounds their number.
        let list = self.command(&["ls-tree", "-r", "-t", "-z", TIP]);
        let listing = self.execute(list, QUERY_TIMEOUT).await?;
        let (mut selected, mut others) = (Vec::new(), Vec::new());
        for entry in listing.split(|byte| *byte == 0).filter_map(Entry::parse) {
            match order.selection {
                Selection::Files(files) if !files.contains(entry.path) => {}
                Selection::Below(directory)
                    if !entry.path.starts_with(directory) && !entry.affects_others() =>
                {
                    others.push(entry);
                }
                _ => selected.push(entry),
            }
        }
        let objects = objects_of(&selected);
        if lease.is_filtered() {
            self.fetch_files(lease, &Tip { commit: commit.clone(), ..order.tip.clone() }, &objects).await?;
        }
        let mut measure = self.command(&["cat-file", "--buffer", "--batch-check=%(objectsize)"]);
        measure.stdin(self.input(objects.join("\n").as_bytes())?);
        let sizes = self.execute(measure, QUERY_TIMEOUT).await?;
        let bytes = sum(String::from_utf8_lossy(&sizes).lines());
        if bytes > order.room {
            return Err(too_large());
        }
        self.write_entries(order.root, &selected, &others).await?;
        let placeholders = others.iter().map(|entry| entry.path.to_owned()).collect();
        Ok(Written { commit, subject, placeholders, bytes, has_conflicts: false })
    }

    /// Deletes what an earlier order, or an earlier try of this one, has left.
    async fn reset(&self, order: &Order<'_>) -> Result<(), SyncError> {
        let _ = fs::remove_file(self.directory.path().join(INDEX));
        if matches!(order.selection, Selection::Files(_)) {
            return Ok(());
        }
        let root = order.root.to_owned();
        let emptied = blocking(move || remove_directory(&root).and_then(|()| fs::create_dir(&root)));
        emptied.await.map_err(temporary)?.map_err(disk_error)
    }

    /// Makes a commit `TIP`, unless it is that already. Returns its ID and subject.
    async fn fetch_commit(
        &self,
        lease: &Lease,
        tip: &Tip,
        is_exact: bool,
    ) -> Result<(String, String), SyncError> {
        if self.repository.exists() {
            let cached = self.describe_tip().await?;
            if cached.0 == tip.commit {
                return Ok(cached);
            }
        }
        let filter = if lease.is_filtered() { NO_FILES } else { "--no-filter" };
        let refspec = if is_exact { format!("+{}:{TIP}", tip.commit) } else { tip.refspec() };
        let fetched = self.download(tip, &["--depth=1", filter], &[&refspec]).await;
        match fetched {
            // A server with the first version of Git's protocol gives only what a reference names.
            Err(SyncError::Temporary(_)) if is_exact => {
                self.download(tip, &[&format!("--depth={MAX_DEPTH}"), filter], &[&tip.refspec()]).await?;
                if self.run(&["update-ref", TIP, &tip.commit], QUERY_TIMEOUT).await.is_err() {
                    let (commit, branch) = (short_commit(&tip.commit), &tip.branch);
                    let text =
                        format!("commit {commit} is not among the last {MAX_DEPTH} of the branch {branch}");
                    return Err(SyncError::Permanent(text));
                }
            }
            fetched => fetched?,
        }
        self.describe_tip().await
    }

    async fn describe_tip(&self) -> Result<(String, String), SyncError> {
        let line = self.run(&["log", "-1", "--format=%H %s", TIP, "--"], QUERY_TIMEOUT).await?;
        let (commit, subject) = line.split_once(' ').unwrap_or((&line, ""));
        Ok((commit.to_owned(), subject.to_owned()))
    }

    /// Fetches those of these files of `TIP` that the repository lacks, with one request.
    async fn fetch_files(&self, lease: &Lease, tip: &Tip, objects: &[&str]) -> Result<(), SyncError> {
        let list = ["rev-list", "--quiet", "--objects", "--no-walk", "--missing=print", TIP, "--"];
        let absent = self.run(&list, QUERY_TIMEOUT).await?;
        let mut missing: BTreeSet<&str> = BTreeSet::new();
        let wanted: BTreeSet<&str> = objects.iter().copied().collect();
        for line in absent.lines() {
            missing.extend(wanted.get(line.trim_start_matches('?')).copied());
        }
        if missing.is_empty() {
            return Ok(());
        }
        // Without negotiation, or the server would take the commit's presence for that of its files.
        let fetch = ["-c", "fetch.negotiationAlgorithm=noop", "fetch", "--quiet", "--no-tags", NO_FILES];
        let mut command = self.command(&fetch);
        command.args(["--stdin", "--", tip.url.as_str()]);
        command.stdin(self.input(Vec::from_iter(missing).join("\n").as_bytes())?);
        let reason = match self.transfer(command).await {
            Err(SyncError::Temporary(reason)) => reason,
            fetched => return fetched,
        };
        // With the first version of the protocol, a server can leave files out and then refuse to send them.
        lease.stop_filtering().await.map_err(disk_error)?;
        match self.fetch_commit(lease, tip, true).await {
            Ok(_) => Ok(()),
            // The whole commit can be too large, where the next try of its files succeeds.
            Err(_) => Err(SyncError::Temporary(reason)),
        }
    }

    /// Git writes the placeholders too, so that its checks of paths and links apply to them.
    async fn write_entries(
        &self,
        root: &Path,
        files: &[Entry<'_>],
        placeholders: &[Entry<'_>],
    ) -> Result<(), SyncError> {
        let mut empty = String::new();
        if !placeholders.is_empty() {
            empty = self.run(&["hash-object", "-w", "--stdin"], QUERY_TIMEOUT).await?;
        }
        let mut add = self.command(&["update-index", "-z", "--index-info"]);
        add.env("GIT_WORK_TREE", root).stdin(self.input(&index_info(files, placeholders, empty.trim()))?);
        self.execute(add, FETCH_TIMEOUT).await?;
        let mut write = self.command(&["checkout-index", "--all", "--force"]);
        write.env("GIT_WORK_TREE", root);
        self.execute(write, FETCH_TIMEOUT).await.map(drop)
    }

    async fn write_merged(&self, order: &Order<'_>, base: &str) -> Result<Written, SyncError> {
        let (depth, base) = (format!("--depth={MERGE_DEPTH}"), format!("+refs/heads/{base}:{BASE}"));
        self.download(order.tip, &[&depth], &[&order.tip.refspec(), &base]).await?;
        let listing = self.run(&["ls-tree", "-r", "-t", "-l", TIP], QUERY_TIMEOUT).await?;
        if sum(listing.lines().filter_map(|line| line.split_whitespace().nth(3))) > order.room {
            return Err(too_large());
        }
        let has_conflicts = !self.merge().await?;
        let (commit, subject) = self.describe_tip().await?;
        Ok(Written { commit, subject, has_conflicts, ..Written::default() })
    }

    /// Merges `TIP` into `BASE`. Returns false if the commits themselves prevent that.
    pub(super) async fn merge(&self) -> Result<bool, SyncError> {
        // The repository may still be in the middle of the last merge.
        let check_out = ["--work-tree=files", "checkout", "--quiet", "--force", "--detach", BASE];
        self.run(&check_out, FETCH_TIMEOUT).await?;
        let merge = ["--work-tree=files", "merge", "--quiet", "--no-commit", "--no-ff", TIP];
        let Err(error) = self.run(&merge, FETCH_TIMEOUT).await else { return Ok(true) };
        // A merge also fails for reasons that pass, such as a full disk.
        let has_conflicts = !self.run(&["ls-files", "--unmerged"], QUERY_TIMEOUT).await?.is_empty();
        if has_conflicts || !self.has_common_ancestor().await? { Ok(false) } else { Err(error) }
    }

    /// Whether the fetched histories of `BASE` and `TIP` meet.
    async fn has_common_ancestor(&self) -> Result<bool, SyncError> {
        let all = self.run(&["rev-list", "--count", TIP], QUERY_TIMEOUT).await?;
        let own = self.run(&["rev-list", "--count", TIP, "--not", BASE], QUERY_TIMEOUT).await?;
        Ok(all != own)
    }

    async fn combine_packs(&self) -> Result<(), SyncError> {
        if count_packs(&self.repository) <= MAX_PACKS {
            return Ok(());
        }
        // It searches for no new deltas, which would cost time and memory.
        let repack = ["repack", "-a", "-d", "-q", "-n", "--window=0", "--no-write-bitmap-index"];
        self.run(&repack, FETCH_TIMEOUT).await.map(drop)
    }
}

/// The contents of entries. That of a submodule is in another repository.
fn objects_of<'a>(entries: &[Entry<'a>]) -> Vec<&'a str> {
    entries.iter().filter(|entry| entry.mode != SUBMODULE_MODE).map(|entry| entry.object).collect()
}

/// `empty` is the ID of the empty file.
fn index_info(files: &[Entry<'_>], placeholders: &[Entry<'_>], empty: &str) -> Vec<u8> {
    let mut entries: Vec<(&OsStr, Vec<u8>)> = Vec::new();
    entries.extend(files.iter().map(|entry| (entry.path.as_os_str(), entry.record(entry.object))));
    entries.extend(placeholders.iter().map(|entry| (entry.path.as_os_str(), entry.record(empty))));
    // In any other order, Git moves the index's entries for each new one.
    entries.sort();
    entries.into_iter().flat_map(|(_, record)| record).collect()
}

fn count_packs(repository: &Path) -> usize {
    let files = fs::read_dir(repository.join("objects/pack")).into_iter().flatten().flatten();
    files.filter(|file| file.file_name().as_bytes().ends_with(b".pack")).count()
}

fn sum<'a>(sizes: impl Iterator<Item = &'a str>) -> u64 {
    sizes.filter_map(|size| size.parse::<u64>().ok()).fold(0, u64::saturating_add)
}

fn disk_error(error: io::Error) -> SyncError {
    temporary(format!("cannot write to the data directory: {error}"))
}
