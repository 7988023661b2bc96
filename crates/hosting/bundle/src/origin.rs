//! File access for the user's machine, or confined to a Git checkout. Both refuse what Git has not fetched: the pointer
//! of a Git LFS file, and the empty directory of a submodule.

use std::collections::BTreeSet;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

/// Maximum number of symbolic links per path, as in Linux.
const MAX_LINKS: usize = 40;
/// A Git LFS pointer is smaller than this.
const LFS_POINTER_LIMIT: usize = 1024;
const LFS_VERSIONS: [&str; 2] =
    ["version https://git-lfs.github.com/spec/v1", "version https://hawser.github.com/spec/v1"];

/// Where files come from.
#[derive(Debug, Clone)]
pub enum Origin {
    /// Any file and environment variable of this process, with a function that shows warnings.
    Local(fn(&str)),
    /// Only the files below this canonical path, and no environment variables.
    Checkout(PathBuf, EmptyFiles),
}

/// The empty files that were opened in a checkout. They may be placeholders for files that Git has yet to fetch.
#[derive(Debug, Clone, Default)]
pub struct EmptyFiles(Arc<Mutex<BTreeSet<PathBuf>>>);

impl Origin {
    pub fn checkout(root: PathBuf) -> Self {
        Self::Checkout(root, EmptyFiles::default())
    }

    /// The empty files that were opened in a checkout, as paths from its root without links.
    pub fn opened_empty_files(&self) -> BTreeSet<PathBuf> {
        match self {
            Self::Checkout(_, empty) => empty.0.lock().unwrap_or_else(PoisonError::into_inner).clone(),
            Self::Local(_) => BTreeSet::new(),
        }
    }

    /// Rejects a path that escapes a checkout through `..` or a link. Accesses no file outside the checkout.
    pub fn check(&self, path: &Path) -> io::Result<()> {
        self.resolve(path).map(drop)
    }

    /// Follows the links of a path in a checkout.
    fn resolve(&self, path: &Path) -> io::Result<PathBuf> {
        let Self::Checkout(root, _) = self else { return Ok(path.to_owned()) };
        let outside = || io::Error::other("the path leads out of the repository");
        let mut rest = path.strip_prefix(root).map_err(|_| outside())?.to_owned();
        let (mut current, mut links) = (root.clone(), 0);
        loop {
            let mut parts = rest.components();
            let mut target = PathBuf::new();
            match parts.next() {
                None => return Ok(current),
                Some(Component::CurDir) => {}
                Some(Component::ParentDir) if current != *root => drop(current.pop()),
                Some(Component::Normal(name)) => match fs::read_link(current.join(name)) {
                    Ok(_) if links == MAX_LINKS => return Err(io::Error::other("too many symbolic links")),
                    Ok(link) => (target, links) = (link, links + 1),
                    Err(error) if is_not_link(&error) => current.push(name),
                    Err(error) => return Err(error),
                },
                Some(_) => return Err(outside()),
            }
            rest = target.join(parts.as_path());
        }
    }

    /// Like `check`, and rejects a path in a submodule that has no files here.
    pub(crate) fn check_fetched(&self, path: &Path) -> io::Result<()> {
        let path = self.resolve(path)?;
        // An empty directory has no children, so only the last part that exists can be one.
        let Some(directory) = path.ancestors().find(|it| it.exists()) else { return Ok(()) };
        if !fs::read_dir(directory).is_ok_and(|mut it| it.next().is_none()) {
            return Ok(());
        }
        let cause = match self {
            // Git has no empty directories.
            Self::Checkout(root, _) if directory != root => {
                "that a source does not fetch; commit its files instead"
            }
            Self::Local(_) if is_listed_submodule(directory) => {
                "that is not checked out; run git submodule update --init"
            }
            _ => return Ok(()),
        };
        Err(io::Error::other(format!("{} is a Git submodule {cause}", self.display_path(directory))))
    }

    pub fn open(&self, path: &Path) -> io::Result<fs::File> {
        self.check_fetched(path)?;
        self.open_listed(path)
    }

    /// Opens a file that was found by listing a checked directory. Every file is opened here.
    pub(crate) fn open_listed(&self, path: &Path) -> io::Result<fs::File> {
        let file = fs::File::open(path)?;
        if let Self::Checkout(root, empty) = self
            && file.metadata()?.len() == 0
        {
            let real = path.canonicalize()?;
            let relative = real.strip_prefix(root).unwrap_or(&real).to_owned();
            empty.0.lock().unwrap_or_else(PoisonError::into_inner).insert(relative);
        }
        if !is_lfs_pointer(&file) {
            return Ok(file);
        }
        Err(io::Error::other(match self {
            Self::Checkout(..) => {
                "it is a Git LFS file, which a source does not fetch; commit it without LFS"
            }
            Self::Local(_) => "it is only a Git LFS pointer; run git lfs pull",
        }))
    }

    /// A path that a checkout rejects counts as present, so that reading it reports the error.
    pub(crate) fn exists(&self, path: &Path) -> bool {
        self.is_rejected(path) || path.exists()
    }

    fn is_rejected(&self, path: &Path) -> bool {
        matches!(self, Self::Checkout(..)) && self.check_fetched(path).is_err()
    }

    /// Like `exists`, but false for a directory.
    pub(crate) fn has_file(&self, path: &Path) -> bool {
        self.is_rejected(path) || (path.exists() && !path.is_dir())
    }

    pub(crate) fn variable(&self, name: &str) -> Option<String> {
        // `std::env::var` can panic on these names, and no variable can have them.
        let is_possible = !name.is_empty() && !name.contains(['=', '\0']);
        (is_possible && matches!(self, Self::Local(_))).then(|| std::env::var(name).ok()).flatten()
    }

    /// Resolves a path against a directory, or against the home directory after `~/`.
    pub(crate) fn locate(&self, directory: &Path, text: &str) -> PathBuf {
        match (text.strip_prefix("~/"), self, std::env::var_os("HOME")) {
            (Some(rest), Self::Local(_), Some(home)) => Path::new(&home).join(rest),
            _ => directory.join(text),
        }
    }

    /// Formats a path for messages and requests.
    pub(crate) fn display_path(&self, path: &Path) -> String {
        match self {
            Self::Checkout(root, _) => path.strip_prefix(root).unwrap_or(path).display().to_string(),
            Self::Local(_) => path.display().to_string(),
        }
    }

    /// The mode, user and group to archive. Git knows only whether a file is executable.
    pub(crate) fn permissions(&self, meta: &Metadata) -> (u32, u32, u32) {
        match self {
            Self::Local(_) => (meta.mode(), meta.uid(), meta.gid()),
            Self::Checkout(..) => (if meta.mode() & 0o100 == 0 { 0o644 } else { 0o755 }, 0, 0),
        }
    }

    pub(crate) fn warn(&self, text: &str) {
        if let Self::Local(show) = self {
            show(text);
        }
    }
}

/// Does not move the file's offset. A pipe has none, and is no pointer.
fn is_lfs_pointer(file: &fs::File) -> bool {
    let mut start = [0; LFS_POINTER_LIMIT];
    let length = file.read_at(&mut start, 0).ok().filter(|it| *it < LFS_POINTER_LIMIT);
    let mut lines = length.and_then(|it| str::from_utf8(&start[..it]).ok()).unwrap_or_default().lines();
    lines.next().is_some_and(|it| LFS_VERSIONS.contains(&it)) && lines.any(|it| it.starts_with("oid sha256:"))
}

/// Whether the `.gitmodules` of an enclosing repository lists a directory.
fn is_listed_submodule(directory: &Path) -> bool {
    let Ok(directory) = directory.canonicalize() else { return false };
    directory.ancestors().skip(1).any(|root| {
        let text = fs::read_to_string(root.join(".gitmodules")).unwrap_or_default();
        let mut settings = text.lines().filter_map(|it| it.split_once('='));
        settings
            .any(|(key, path)| key.trim() == "path" && root.join(path.trim().trim_matches('"')) == directory)
    })
}

/// Any other error, such as a path that is too long to examine, could hide a link.
fn is_not_link(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidInput, NotADirectory, NotFound};
    matches!(error.kind(), InvalidInput | NotADirectory | NotFound)
}
