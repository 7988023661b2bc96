//! File access for the user's machine, or confined to a Git checkout.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};

/// Maximum number of symbolic links per path, as in Linux.
const MAX_LINKS: usize = 40;

/// Where files come from.
#[derive(Debug, Clone)]
pub enum Origin {
    /// Any file and environment variable of this process, with a function that shows warnings.
    Local(fn(&str)),
    /// Only the files below this canonical path, and no environment variables.
    Checkout(PathBuf),
}

impl Origin {
    /// Rejects a path that escapes a checkout through `..` or a link. Accesses no file outside the checkout.
    pub fn check(&self, path: &Path) -> io::Result<()> {
        let Self::Checkout(root) = self else { return Ok(()) };
        let outside = || io::Error::other("the path leads out of the repository");
        let mut rest = path.strip_prefix(root).map_err(|_| outside())?.to_owned();
        let (mut current, mut links) = (root.clone(), 0);
        loop {
            let mut parts = rest.components();
            let mut target = PathBuf::new();
            match parts.next() {
                None => return Ok(()),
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

    pub fn open(&self, path: &Path) -> io::Result<fs::File> {
        self.check(path)?;
        fs::File::open(path)
    }

    /// A path that `check` rejects counts as present, so that reading it reports the error.
    pub(crate) fn exists(&self, path: &Path) -> bool {
        self.check(path).is_err() || path.exists()
    }

    /// Like `exists`, but false for a directory.
    pub(crate) fn has_file(&self, path: &Path) -> bool {
        self.check(path).is_err() || (path.exists() && !path.is_dir())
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
            Self::Checkout(root) => path.strip_prefix(root).unwrap_or(path).display().to_string(),
            Self::Local(_) => path.display().to_string(),
        }
    }

    /// The mode, user and group to archive. Git knows only whether a file is executable.
    pub(crate) fn permissions(&self, meta: &Metadata) -> (u32, u32, u32) {
        match self {
            Self::Local(_) => (meta.mode(), meta.uid(), meta.gid()),
            Self::Checkout(_) => (if meta.mode() & 0o100 == 0 { 0o644 } else { 0o755 }, 0, 0),
        }
    }

    pub(crate) fn warn(&self, text: &str) {
        if let Self::Local(show) = self {
            show(text);
        }
    }
}

/// Any other error, such as a path that is too long to examine, could hide a link.
fn is_not_link(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidInput, NotADirectory, NotFound};
    matches!(error.kind(), InvalidInput | NotADirectory | NotFound)
}
