//! A directory of a [`Tree`], as the stacks read it: decoded, cached and within the limits. Paths are relative to that
//! directory, and none leads out of the tree.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use model::text;

use crate::tree::{Entry, MAX_FILE_BYTES, MAX_LISTINGS, MAX_READS, Tree};
use crate::{Options, Stop};

/// Directories with nothing that the running app is made of. Hidden ones are skipped too.
const NOT_SEARCHED: &[&str] = &[
    "node_modules",
    "vendor",
    "venv",
    "target",
    "__pycache__",
    "site-packages",
    "test",
    "tests",
    "__tests__",
    "e2e",
    "testdata",
    "coverage",
    "docs",
    "examples",
];

#[derive(Default)]
struct Cache {
    listings: RefCell<BTreeMap<String, Rc<[Entry]>>>,
    sources: RefCell<BTreeMap<String, Option<String>>>,
    searched: Cell<usize>,
}

#[derive(Clone)]
pub(crate) struct Repo<'a> {
    tree: &'a dyn Tree,
    cache: Rc<Cache>,
    pub(crate) options: &'a Options,
    /// From the tree's root, which is the empty path.
    pub(crate) directory: String,
}

/// Resolves `path` against `directory`. Returns `None` if it is absolute, leaves the root or has control characters.
pub(crate) fn join(directory: &str, path: &str) -> Option<String> {
    if path.starts_with('/') || path.contains(char::is_control) {
        return None;
    }
    let mut names = Vec::new();
    for name in directory.split('/').chain(path.split('/')) {
        match name {
            "" | "." => {}
            ".." => {
                names.pop()?;
            }
            _ => names.push(name),
        }
    }
    Some(names.join("/"))
}

/// Splits a path into its directory and its last name.
pub(crate) fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

impl<'a> Repo<'a> {
    /// The directory that the options name.
    pub(crate) fn open(tree: &'a dyn Tree, options: &'a Options) -> Result<Self, Stop> {
        let root = Self { tree, cache: Rc::default(), options, directory: String::new() };
        let Some(directory) = &options.directory else { return Ok(root) };
        root.at(directory).ok_or_else(|| Stop::NoDirectory { directory: directory.clone() })
    }

    /// Another directory, if it exists.
    pub(crate) fn at(&self, directory: &str) -> Option<Self> {
        let path = join(&self.directory, directory)?;
        (path.is_empty() || self.has_directory(directory)).then(|| Self { directory: path, ..self.clone() })
    }

    /// A directory by its path from the tree's root.
    pub(crate) fn at_root(&self, directory: &str) -> Self {
        Self { directory: directory.to_owned(), ..self.clone() }
    }

    /// The same directory, with other options.
    pub(crate) fn with_options<'b>(&'b self, options: &'b Options) -> Repo<'b> {
        Repo { options, ..self.clone() }
    }

    /// A file's path from the tree's root, for messages and reasons.
    pub(crate) fn path(&self, path: &str) -> String {
        join(&self.directory, path).unwrap_or_else(|| path.to_owned())
    }

    /// The entries of a directory, sorted by name.
    pub(crate) fn list(&self, directory: &str) -> Rc<[Entry]> {
        join(&self.directory, directory).map_or_else(Rc::default, |path| self.listing(&path))
    }

    fn listing(&self, path: &str) -> Rc<[Entry]> {
        let mut listings = self.cache.listings.borrow_mut();
        let listing = listings.entry(path.to_owned()).or_insert_with(|| {
            let mut entries = self.tree.list(path);
            entries.retain(|entry| join("", &entry.name).is_some_and(|name| !name.is_empty()));
            entries.sort();
            entries.into()
        });
        Rc::clone(listing)
    }

    fn has_entry(&self, path: &str, is_directory: bool) -> bool {
        let Some(path) = join(&self.directory, path) else { return false };
        let (parent, name) = split(&path);
        self.listing(parent).iter().any(|entry| entry.name == name && entry.is_directory == is_directory)
    }

    /// Whether the file exists.
    pub(crate) fn has(&self, path: &str) -> bool {
        self.has_entry(path, false)
    }

    pub(crate) fn has_directory(&self, path: &str) -> bool {
        self.has_entry(path, true)
    }

    /// The first of these files that exists.
    pub(crate) fn first<'p>(&self, paths: &[&'p str]) -> Option<&'p str> {
        paths.iter().copied().find(|path| self.has(path))
    }

    fn bytes(&self, path: &str, limit: usize) -> Option<Vec<u8>> {
        self.has(path).then(|| self.tree.read(&self.path(path), limit))?
    }

    /// A manifest, with LF line ends. One that exists must be readable.
    pub(crate) fn text(&self, path: &str) -> Result<Option<String>, Stop> {
        let Some(bytes) = self.bytes(path, MAX_FILE_BYTES + 1) else { return Ok(None) };
        if bytes.len() > MAX_FILE_BYTES {
            return Err(Stop::TooLarge { file: self.path(path) });
        }
        let decoded = text::decode(&bytes).map_err(|cause| Stop::NotText { file: self.path(path), cause })?;
        Ok(Some(text::unix_lines(&decoded).into_owned()))
    }

    pub(crate) fn json(&self, path: &str) -> Result<Option<serde_json::Value>, Stop> {
        let Some(text) = self.text(path)? else { return Ok(None) };
        serde_json::from_str(&text).map(Some).map_err(|error| self.invalid(path, error))
    }

    pub(crate) fn toml(&self, path: &str) -> Result<Option<serde_json::Value>, Stop> {
        let Some(text) = self.text(path)? else { return Ok(None) };
        basic_toml::from_str(&text).map(Some).map_err(|error| self.invalid(path, error))
    }

    pub(crate) fn invalid(&self, path: &str, problem: impl ToString) -> Stop {
        Stop::Invalid { file: self.path(path), problem: problem.to_string() }
    }

    /// The beginning of a file that is only searched for hints, with LF line ends. Invalid bytes are replaced.
    pub(crate) fn source(&self, path: &str) -> Option<String> {
        if !self.has(path) {
            return None;
        }
        let mut sources = self.cache.sources.borrow_mut();
        let key = self.path(path);
        if sources.len() >= MAX_READS && !sources.contains_key(&key) {
            return None;
        }
        let read = || {
            let bytes = self.bytes(path, MAX_FILE_BYTES)?;
            let decoded =
                text::decode(&bytes).unwrap_or_else(|_| String::from_utf8_lossy(&bytes).into_owned());
            Some(text::unix_lines(&decoded).into_owned())
        };
        sources.entry(key).or_insert_with(read).clone()
    }

    /// The paths of the files whose name matches, at most `depth` directories below `directory`, nearest first.
    pub(crate) fn find(&self, directory: &str, depth: usize, matches: impl Fn(&str) -> bool) -> Vec<String> {
        let mut found = Vec::new();
        let mut queue = VecDeque::from([(directory.to_owned(), depth)]);
        while let Some((directory, depth)) = queue.pop_front() {
            let is_new = !self.cache.listings.borrow().contains_key(&self.path(&directory));
            if is_new && self.cache.searched.replace(self.cache.searched.get() + 1) >= MAX_LISTINGS {
                break;
            }
            for entry in self.list(&directory).iter() {
                let Some(path) = join(&directory, &entry.name) else { continue };
                let is_skipped = entry.name.starts_with('.') || NOT_SEARCHED.contains(&entry.name.as_str());
                if !entry.is_directory && matches(&entry.name) {
                    found.push(path);
                } else if entry.is_directory && depth > 0 && !is_skipped {
                    queue.push_back((path, depth - 1));
                }
            }
        }
        found
    }
}
