//! A directory as `detect` reads it. It remembers what was looked at, so that a later deployment can tell whether any of
//! that has changed. No link leads out of it.

use std::cell::RefCell;
use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use compose::app::Inputs;
use detect::{Entry, Tree};
use sha2::{Digest as _, Sha256};

use crate::Origin;

pub(crate) struct DirectoryTree<'a> {
    origin: &'a Origin,
    /// Canonical.
    root: PathBuf,
    seen: RefCell<Inputs>,
}

impl<'a> DirectoryTree<'a> {
    pub(crate) fn new(origin: &'a Origin, root: &Path) -> std::io::Result<Self> {
        Ok(Self { origin, root: root.canonicalize()?, seen: RefCell::default() })
    }

    /// The paths that were looked at since the last call.
    pub(crate) fn take_inputs(&self) -> Inputs {
        self.seen.take()
    }

    /// A hash of `options`, and of what these paths hold.
    pub(crate) fn fingerprint(&self, options: &[&str], inputs: &Inputs) -> String {
        let mut hash = Sha256::new();
        let mut add = |bytes: &[u8]| hash.update(Sha256::digest(bytes));
        for option in options {
            add(option.as_bytes());
        }
        for directory in &inputs.directories {
            for entry in self.entries(directory) {
                add(format!("{directory}/{}/{}", entry.name, entry.is_directory).as_bytes());
            }
        }
        for (path, limit) in &inputs.files {
            add(&self.content(path, *limit).unwrap_or_default());
        }
        hex::encode(hash.finalize())
    }

    /// Follows links, unless they leave the root.
    fn resolve(&self, path: &Path) -> Option<PathBuf> {
        let path = self.root.join(path);
        if let Origin::Checkout(..) = self.origin {
            self.origin.check(&path).ok()?;
        }
        path.canonicalize().ok().filter(|target| target.starts_with(&self.root))
    }

    /// Sorted, and without what is neither a file nor a directory: reading a pipe would never end.
    fn entries(&self, directory: &str) -> Vec<Entry> {
        let listing = self.resolve(Path::new(directory)).and_then(|path| fs::read_dir(path).ok());
        let mut entries = Vec::new();
        for found in listing.into_iter().flatten().flatten() {
            let (Ok(name), Ok(mut kind)) = (found.file_name().into_string(), found.file_type()) else {
                continue;
            };
            if kind.is_symlink() {
                let target = self.resolve(&Path::new(directory).join(&name));
                let Some(meta) = target.and_then(|target| target.metadata().ok()) else { continue };
                kind = meta.file_type();
            }
            if kind.is_dir() || kind.is_file() {
                entries.push(Entry { name, is_directory: kind.is_dir() });
            }
        }
        entries.sort();
        entries
    }

    fn content(&self, path: &str, limit: usize) -> Option<Vec<u8>> {
        let path = self.resolve(Path::new(path)).filter(|path| path.is_file())?;
        let mut bytes = Vec::new();
        self.origin.open_listed(&path).ok()?.take(limit as u64).read_to_end(&mut bytes).ok()?;
        Some(bytes)
    }
}

impl Tree for DirectoryTree<'_> {
    fn list(&self, directory: &str) -> Vec<Entry> {
        self.seen.borrow_mut().directories.insert(directory.to_owned());
        self.entries(directory)
    }

    fn read(&self, path: &str, limit: usize) -> Option<Vec<u8>> {
        let mut seen = self.seen.borrow_mut();
        let longest = seen.files.entry(path.to_owned()).or_default();
        *longest = limit.max(*longest);
        self.content(path, limit)
    }
}
