//! The files of a repository, as the caller provides them. Paths are relative to its root, with `/` between the names and
//! no `.` or `..`. The root is the empty path.

use std::collections::BTreeMap;

/// The largest manifest that is read. Of a source file or a lock file, only the beginning up to this size counts.
pub const MAX_FILE_BYTES: usize = 1 << 20;
/// The most source files that one detection reads. Manifests do not count.
pub const MAX_READS: usize = 1000;
/// The most directories that one detection searches.
pub const MAX_LISTINGS: usize = 2000;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    pub name: String,
    pub is_directory: bool,
}

/// Read-only files. An implementation must not follow a symbolic link out of the repository.
pub trait Tree {
    /// The entries of a directory in any order, or none if it does not exist.
    fn list(&self, directory: &str) -> Vec<Entry>;

    /// The first `limit` bytes of a file. Only files that `list` returned are asked for.
    fn read(&self, path: &str, limit: usize) -> Option<Vec<u8>>;
}

/// Files in memory, by path.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemoryTree(pub BTreeMap<String, Vec<u8>>);

impl MemoryTree {
    pub fn new(files: &[(&str, &str)]) -> Self {
        Self(files.iter().map(|(path, text)| ((*path).to_owned(), text.as_bytes().to_vec())).collect())
    }
}

impl Tree for MemoryTree {
    fn list(&self, directory: &str) -> Vec<Entry> {
        let prefix = if directory.is_empty() { String::new() } else { format!("{directory}/") };
        let below = self.0.range(prefix.clone()..).map_while(|(path, _)| path.strip_prefix(&prefix));
        let entry = |rest: &str| match rest.split_once('/') {
            Some((name, _)) => Entry { name: name.to_owned(), is_directory: true },
            None => Entry { name: rest.to_owned(), is_directory: false },
        };
        let mut entries: Vec<Entry> = below.map(entry).collect();
        entries.dedup();
        entries
    }

    fn read(&self, path: &str, limit: usize) -> Option<Vec<u8>> {
        self.0.get(path).map(|bytes| bytes[..bytes.len().min(limit)].to_vec())
    }
}
