//! Walks the files of a backup in the order of restic's trees. Sockets and devices are left out.
//! Containers may change the files meanwhile, so the walk goes through directory descriptors and follows no link.
//!
//! A file that has changed since the parent snapshot is opened at once, so that its node describes what is read.
//! Any other file is opened only if the library does not find it in the parent.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use nix::libc;
use rustic_core::jiff::Timestamp;
use rustic_core::repofile::{Metadata, Node, NodeType};
use rustic_core::{ReadSource, ReadSourceEntry, ReadSourceOpen, RusticError, RusticResult};

use crate::backend::{Backend, to_library};
use crate::{MAX_DEPTH, TOP, error_at, lock, node};

/// The suffixes of the files that belong to an SQLite database.
pub const SQLITE_JOURNALS: [&str; 3] = ["-wal", "-shm", "-journal"];
/// The resolution of file times. A write in the same tick as the previous one leaves them as they are.
const CLOCK_TICK: Duration = Duration::from_millis(10);
/// A socket in each empty directory, which no restore creates. The library confuses a tree and a file with the same
/// content, and loses one of them. Only an empty tree, `{"nodes":[]}`, is something that a file is likely to hold.
const PLACEHOLDER: &str = ".empty";

/// Makes a consistent copy of an SQLite database and its journals. Returns each file with its suffix, the database first.
pub type CopySqlite = Arc<dyn Fn(&Path) -> io::Result<Vec<(&'static str, File)>> + Send + Sync>;

/// What to back up.
#[derive(Clone)]
pub struct Source {
    /// A directory or a file. The path has no links. If it is missing, the snapshot is empty.
    pub root: PathBuf,
    /// Relative paths to leave out.
    pub except: Vec<PathBuf>,
    /// Set if databases may be in use.
    pub copy_sqlite: Option<CopySqlite>,
}

impl Source {
    pub fn new(root: impl Into<PathBuf>) -> Self {
        Self { root: root.into(), except: Vec::new(), copy_sqlite: None }
    }
}

/// Opens a file without following a link or waiting for a FIFO.
pub fn open_nofollow(path: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK).open(path)
}

pub fn is_sqlite(file: &File) -> bool {
    let mut header = [0; 16];
    file.read_exact_at(&mut header, 0).is_ok() && header == *b"SQLite format 3\0"
}

fn path_of(file: &File) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

fn with_suffix(name: &OsStr, suffix: &str) -> OsString {
    let mut name = name.to_owned();
    name.push(suffix);
    name
}

fn changed_at(stat: &fs::Metadata) -> SystemTime {
    let since_epoch =
        Duration::new(stat.ctime().try_into().unwrap_or(0), stat.ctime_nsec().try_into().unwrap_or(0));
    SystemTime::UNIX_EPOCH + since_epoch
}

/// Whether a file was deleted, or replaced by a link, since it was listed.
fn has_vanished(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound || error.raw_os_error() == Some(libc::ELOOP)
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Counts {
    pub(crate) directories: u64,
    pub(crate) placeholders: u64,
    /// Files that vanished after the library got their nodes. It counts them as errors.
    pub(crate) vanished: u64,
    pub(crate) has_xattrs: bool,
}

/// One walk over a source.
pub(crate) struct Pass {
    source: Source,
    backend: Arc<Backend>,
    parent_started: Option<SystemTime>,
    /// Larger files are left out.
    max_size: u64,
    counts: Mutex<Counts>,
}

impl Pass {
    pub(crate) fn new(
        source: Source,
        backend: Arc<Backend>,
        parent_started: Option<SystemTime>,
        max_size: u64,
    ) -> Arc<Self> {
        Arc::new(Self { source, backend, parent_started, max_size, counts: Mutex::default() })
    }

    pub(crate) fn counts(&self) -> Counts {
        *lock(&self.counts)
    }

    pub(crate) fn check(&self) -> io::Result<()> {
        self.backend.check()
    }

    /// Fails the backup.
    pub(crate) fn fail(&self, error: io::Error) -> Box<RusticError> {
        self.backend.fail(&error);
        to_library(error)
    }

    fn fail_at(&self, path: &Path, error: &io::Error) -> Box<RusticError> {
        self.fail(error_at(path.strip_prefix(TOP).unwrap_or(path), error))
    }

    /// Copies `file` if it is an SQLite database that may be in use.
    fn sqlite_copies(&self, file: &File, path: &Path) -> io::Result<Option<Vec<(&'static str, File)>>> {
        let Some(copy) = self.source.copy_sqlite.as_ref().filter(|_| is_sqlite(file)) else {
            return Ok(None);
        };
        // Without its kind, so that no failure of the copy passes for a vanished file.
        let copies = copy(path).map_err(|error| io::Error::other(error.to_string()))?;
        if copies.is_empty() {
            path.symlink_metadata()?;
            return Err(io::Error::other("cannot copy this SQLite database"));
        }
        Ok(Some(copies))
    }
}

enum Handle {
    Open(File),
    Copy(File),
    Unopened { directory: Arc<File>, name: OsString },
}

/// The content of a file, for when the library wants it.
pub(crate) struct Content {
    pass: Arc<Pass>,
    path: PathBuf,
    handle: Handle,
    /// The size in its node.
    size: u64,
}

/// Waits until any further write would change the file's times, so that the next backup sees it.
fn wait_for_next_tick(stat: &fs::Metadata) {
    if let Ok(age) = changed_at(stat).elapsed() {
        std::thread::sleep(CLOCK_TICK.saturating_sub(age));
    }
}

fn open_late(pass: &Pass, path: &Path) -> io::Result<io::Take<File>> {
    let file = open_nofollow(path)?;
    let stat = file.metadata()?;
    if !stat.is_file() {
        return Err(io::ErrorKind::NotFound.into());
    }
    wait_for_next_tick(&stat);
    let Some(copies) = pass.sqlite_copies(&file, path)? else { return Ok(file.take(stat.len())) };
    // It had no journal when its directory was listed, and the tree has no place for one any more.
    let [(_, copy)] = <[(&str, File); 1]>::try_from(copies)
        .map_err(|_| io::Error::other("this SQLite database was opened during the backup; try again"))?;
    Ok(copy.take(u64::MAX))
}

impl ReadSourceOpen for Content {
    type Reader = Reader;

    fn open(self) -> RusticResult<Reader> {
        let Self { pass, path, handle, size } = self;
        let opened = match handle {
            Handle::Open(file) => file.metadata().inspect(wait_for_next_tick).map(|_| file.take(size)),
            Handle::Copy(file) => Ok(file.take(size)),
            Handle::Unopened { directory, name } => open_late(&pass, &path_of(&directory).join(name)),
        };
        match opened {
            Ok(file) => Ok(Reader { pass, path, file }),
            Err(error) if has_vanished(&error) => {
                lock(&pass.counts).vanished += 1;
                Err(to_library(error))
            }
            Err(error) => Err(pass.fail_at(&path, &error)),
        }
    }
}

pub(crate) struct Reader {
    pass: Arc<Pass>,
    path: PathBuf,
    /// Limited, so that a file that keeps growing has an end.
    file: io::Take<File>,
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.pass.check()?;
        let read = self.file.read(buffer);
        match &read {
            Ok(size) => self.pass.backend.control.add(*size),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => drop(self.pass.fail_at(&self.path, error)),
        }
        read
    }
}

type Item = ReadSourceEntry<Content>;

enum Pending {
    Listed,
    /// The copy of a journal, which waits for its place in the order.
    Ready(Box<Item>),
}

/// A directory that is being walked.
struct Level {
    directory: Arc<File>,
    /// Its path in the snapshot.
    path: PathBuf,
    pending: BTreeMap<OsString, Pending>,
    is_empty: bool,
}

impl Level {
    fn list(directory: File, path: PathBuf, except: &[PathBuf]) -> io::Result<Self> {
        let relative = path.strip_prefix(TOP).unwrap_or(&path);
        let mut pending = BTreeMap::new();
        for entry in fs::read_dir(path_of(&directory))? {
            let name = entry?.file_name();
            if !except.contains(&relative.join(&name)) {
                pending.insert(name, Pending::Listed);
            }
        }
        Ok(Self { directory: Arc::new(directory), path, pending, is_empty: true })
    }

    /// Returns an entry, with its own level if it is a directory.
    fn read(&mut self, pass: &Arc<Pass>, name: &OsStr) -> io::Result<Option<(Item, Option<Self>)>> {
        let at = path_of(&self.directory).join(name);
        let path = self.path.join(name);
        let listed = at.symlink_metadata()?;
        if listed.is_symlink() || listed.file_type().is_fifo() {
            let node_type =
                if listed.is_symlink() { NodeType::from_link(&at.read_link()?) } else { NodeType::Fifo };
            let node = node::read(name, node_type, &at, &listed)?;
            return Ok(Some((Item { path, node, open: None }, None)));
        }
        let is_wanted = listed.is_dir() || (listed.is_file() && listed.len() <= pass.max_size);
        if !is_wanted {
            return Ok(None);
        }
        if listed.is_file() && !self.may_have_changed(pass, name, &listed) {
            let node = node::read(name, NodeType::File, &at, &listed)?;
            let handle = Handle::Unopened { directory: self.directory.clone(), name: name.to_owned() };
            return Ok(Some((file_item(pass, path, node, handle), None)));
        }
        let file = open_nofollow(&at)?;
        let stat = file.metadata()?;
        if stat.is_dir() {
            let node = node::read(name, NodeType::Dir, &at, &stat)?;
            let level = Self::list(file, path.clone(), &pass.source.except)?;
            return Ok(Some((Item { path, node, open: None }, Some(level))));
        }
        if !stat.is_file() {
            return Ok(None);
        }
        let node = node::read(name, NodeType::File, &at, &stat)?;
        let Some(copies) = pass.sqlite_copies(&file, &at)? else {
            return Ok(Some((file_item(pass, path, node, Handle::Open(file)), None)));
        };
        self.replace_with_copies(pass, name, &node, copies)?;
        Ok(None)
    }

    fn may_have_changed(&self, pass: &Pass, name: &OsStr, stat: &fs::Metadata) -> bool {
        if pass.parent_started.is_none_or(|started| changed_at(stat) >= started) {
            return true;
        }
        // A database's own times miss the writes to its log.
        SQLITE_JOURNALS.iter().any(|suffix| self.pending.contains_key(&with_suffix(name, suffix)))
    }

    fn replace_with_copies(
        &mut self,
        pass: &Arc<Pass>,
        name: &OsStr,
        database: &Node,
        copies: Vec<(&'static str, File)>,
    ) -> io::Result<()> {
        for suffix in SQLITE_JOURNALS {
            self.pending.remove(&with_suffix(name, suffix));
        }
        for (suffix, copy) in copies {
            let name = with_suffix(name, suffix);
            // No parent has this ctime, so a copy is always read.
            let ctime = Some(Timestamp::now());
            let metadata =
                Metadata { size: copy.metadata()?.len(), ctime, links: 0, ..database.meta.clone() };
            let node = Node::new_node(&name, NodeType::File, metadata);
            let item = file_item(pass, self.path.join(&name), node, Handle::Copy(copy));
            self.pending.insert(name, Pending::Ready(Box::new(item)));
        }
        Ok(())
    }
}

fn file_item(pass: &Arc<Pass>, path: PathBuf, node: Node, handle: Handle) -> Item {
    let content = Content { pass: pass.clone(), path: path.clone(), handle, size: node.meta.size };
    Item { path, node, open: Some(content) }
}

fn placeholder(pass: &Pass, directory: &Path) -> Item {
    lock(&pass.counts).placeholders += 1;
    Item {
        path: directory.join(PLACEHOLDER),
        node: node::synthetic(PLACEHOLDER, NodeType::Socket),
        open: None,
    }
}

pub(crate) struct Walk {
    pass: Arc<Pass>,
    stack: Vec<Level>,
}

impl Walk {
    fn step(&mut self) -> RusticResult<Option<Item>> {
        loop {
            self.pass.check().map_err(to_library)?;
            let Some(level) = self.stack.last_mut() else { return Ok(None) };
            let Some((name, pending)) = level.pending.pop_first() else {
                match self.stack.pop().filter(|done| done.is_empty) {
                    Some(done) => return Ok(Some(placeholder(&self.pass, &done.path))),
                    None => continue,
                }
            };
            let read = match pending {
                Pending::Listed => level.read(&self.pass, &name),
                Pending::Ready(item) => Ok(Some((*item, None))),
            };
            let (item, below) = match read {
                Ok(Some(found)) => found,
                Ok(None) => continue,
                Err(error) if has_vanished(&error) => continue,
                Err(error) => return Err(self.pass.fail_at(&level.path.join(name), &error)),
            };
            level.is_empty = false;
            if let Some(below) = below {
                lock(&self.pass.counts).directories += 1;
                self.stack.push(below);
            }
            if self.stack.len() > MAX_DEPTH {
                let error = io::Error::other(format!("directories are nested more than {MAX_DEPTH} deep"));
                return Err(self.pass.fail(error));
            }
            return Ok(Some(item));
        }
    }
}

/// Hands one walk to the library.
pub(crate) struct Walker {
    pass: Arc<Pass>,
    top: String,
    /// The entries that come before those of the stack, and the stack.
    start: Mutex<(Vec<Item>, Vec<Level>)>,
}

impl Walker {
    pub(crate) fn new(pass: &Arc<Pass>) -> io::Result<Self> {
        let root = &pass.source.root;
        let top = PathBuf::from(TOP);
        // `is_dir` hides errors. A source that cannot be read must not count as empty.
        if !root.try_exists()? {
            let empty = placeholder(pass, &top);
            let first = Item { path: top, node: node::synthetic(TOP, NodeType::Dir), open: None };
            return Ok(Self::starting(pass, TOP, vec![first, empty], Vec::new()));
        }
        if let Some((parent, name)) = root.parent().zip(root.file_name()).filter(|_| !root.is_dir()) {
            let level = Level {
                directory: Arc::new(open_root(parent)?),
                path: PathBuf::new(),
                pending: BTreeMap::from([(name.to_owned(), Pending::Listed)]),
                is_empty: true,
            };
            return Ok(Self::starting(pass, &name.to_string_lossy(), Vec::new(), vec![level]));
        }
        let directory = open_root(root)?;
        let at = path_of(&directory).join(".");
        let node = node::read(OsStr::new(TOP), NodeType::Dir, &at, &directory.metadata()?)?;
        let level = Level::list(directory, top.clone(), &pass.source.except)?;
        Ok(Self::starting(pass, TOP, vec![Item { path: top, node, open: None }], vec![level]))
    }

    fn starting(pass: &Arc<Pass>, top: &str, first: Vec<Item>, stack: Vec<Level>) -> Self {
        Self { pass: pass.clone(), top: top.to_owned(), start: Mutex::new((first, stack)) }
    }

    /// The name of the snapshot's only top-level entry.
    pub(crate) fn top(&self) -> &str {
        &self.top
    }
}

fn open_root(path: &Path) -> io::Result<File> {
    let directory = open_nofollow(path)?;
    if path_of(&directory).read_link()? != path {
        return Err(io::Error::other("it was moved meanwhile; try again"));
    }
    Ok(directory)
}

impl ReadSource for Walker {
    type Open = Content;
    type Iter = Box<dyn Iterator<Item = RusticResult<Item>> + Send>;

    fn size(&self) -> RusticResult<Option<u64>> {
        Ok(None)
    }

    fn entries(&self) -> Self::Iter {
        let (first, stack) = std::mem::take(&mut *lock(&self.start));
        let mut walk = Walk { pass: self.pass.clone(), stack };
        // An error ends the walk. The pass has recorded it.
        let rest = std::iter::from_fn(move || walk.step().ok().flatten()).fuse();
        let pass = self.pass.clone();
        Box::new(first.into_iter().chain(rest).map(move |item| {
            lock(&pass.counts).has_xattrs |= !item.node.meta.extended_attributes.is_empty();
            Ok(item)
        }))
    }
}
