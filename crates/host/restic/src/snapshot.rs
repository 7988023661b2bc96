//! Reads the trees of a snapshot. A host has written them, so no name in them is trusted.

use std::collections::{BTreeSet, HashMap};
use std::ffi::OsString;
use std::io;
use std::num::NonZeroU32;
use std::path::{Component, Path};
use std::sync::Arc;

use rustic_core::repofile::{IndexFile, Node, NodeType};
use rustic_core::{IndexedFullStatus, PackedId, TreeId};

use crate::backend::Backend;
use crate::{Entry, Id, Key, Kind, MAX_DEPTH, Repository, TOP, node};

/// A snapshot with its repository's index. Paths are relative to the root of its source.
pub struct Snapshot {
    pub(crate) backend: Arc<Backend>,
    pub(crate) repository: rustic_core::Repository<IndexedFullStatus>,
    pub(crate) key: Key,
    pub(crate) root: Node,
    tree: TreeId,
}

/// What a snapshot holds and needs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Inventory {
    /// The number of entries other than directories.
    pub files: u64,
    /// The number of directories below the root.
    pub directories: u64,
    pub total_bytes: u64,
    /// The packs with its trees and data.
    pub packs: BTreeSet<Id>,
}

/// Whether a walk enters a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Descent {
    Enter,
    Skip,
}

impl Repository {
    /// Fails with [`io::ErrorKind::NotFound`] if there is no such snapshot.
    pub fn snapshot(&self, id: &Id) -> io::Result<Snapshot> {
        let backend = self.backend();
        let file = self.snapshot_file(&backend, id)?;
        let indexed = self.connect(&backend).and_then(|repository| repository.to_indexed());
        let mut snapshot = Snapshot {
            repository: indexed.map_err(|error| backend.explain(&error))?,
            backend,
            key: self.key.clone(),
            root: Node { subtree: Some(file.tree), ..node::synthetic("", NodeType::Dir) },
            tree: file.tree,
        };
        let top =
            snapshot.children(&snapshot.root)?.into_iter().find(|node| node.is_dir() && node.name == TOP);
        if let Some(top) = top {
            snapshot.root = top;
        }
        Ok(snapshot)
    }
}

impl Snapshot {
    /// The name of the file, if the source was a single file.
    pub fn single_file(&self) -> io::Result<Option<OsString>> {
        if self.root.name == TOP {
            return Ok(None);
        }
        Ok(self.children(&self.root)?.first().map(|node| node.name().into_owned()))
    }

    /// Fails with [`io::ErrorKind::NotFound`] if there is no such path, as do all methods that take one.
    pub fn entry(&self, path: &Path) -> io::Result<Entry> {
        self.entry_of(&self.find(path)?)
    }

    /// Visits what is below a directory, in the order of the paths.
    pub fn walk(&self, path: &Path, visit: &mut dyn FnMut(&Path, &Entry) -> Descent) -> io::Result<()> {
        self.walk_nodes(path, &self.find(path)?, &mut |path, node| Ok(visit(path, &self.entry_of(node)?)))
    }

    /// Reads all trees, and fails if the index lacks a blob. It reads no file data.
    pub fn inventory(&self) -> io::Result<Inventory> {
        let mut inventory = Inventory::default();
        for tree in self.root.subtree.iter().chain([&self.tree]) {
            inventory.packs.insert(self.locate(tree)?.pack);
        }
        self.walk_nodes(Path::new(""), &self.root, &mut |_, node| {
            if let Some(tree) = node.subtree.filter(|_| node.is_dir()) {
                inventory.directories += 1;
                inventory.packs.insert(self.locate(&tree)?.pack);
            } else {
                inventory.files += 1;
            }
            for blob in node::blobs(node) {
                let location = self.locate(blob)?;
                inventory.total_bytes += location.content_size;
                inventory.packs.insert(location.pack);
            }
            Ok(Descent::Enter)
        })?;
        Ok(inventory)
    }

    /// Checks that every pack that the snapshot needs is stored with its full size. It reads no file data.
    pub fn check(&self) -> io::Result<()> {
        let needed = self.inventory()?.packs;
        let stored: HashMap<Id, u64> = self.backend.objects(Kind::Pack)?.into_iter().collect();
        for index in
            self.repository.stream_files::<IndexFile>().map_err(|error| self.backend.explain(&error))?
        {
            let (_, index) = index.map_err(|error| self.backend.explain(&error))?;
            for pack in index.packs {
                let id = Id(*pack.id);
                if needed.contains(&id) && stored.get(&id) != Some(&u64::from(pack.pack_size())) {
                    return Err(io::Error::other(format!(
                        "{} is missing or truncated",
                        Kind::Pack.path(&id)
                    )));
                }
            }
        }
        Ok(())
    }

    /// The size in a node is wrong if its file changed while it was read.
    pub(crate) fn entry_of(&self, node: &Node) -> io::Result<Entry> {
        Ok(Entry::new(node, self.size_of(node::blobs(node))?))
    }

    pub(crate) fn locate<T: PackedId>(&self, blob: &T) -> io::Result<Location> {
        let missing = |_| io::Error::other("the repository's index lacks data of this snapshot");
        let entry = self.repository.get_index_entry(blob).map_err(missing)?;
        Ok(Location {
            pack: Id(*entry.pack),
            offset: entry.location.offset.into(),
            length: entry.location.length.into(),
            content_size: entry.data_length().into(),
            uncompressed_length: entry.location.uncompressed_length,
        })
    }

    pub(crate) fn find(&self, path: &Path) -> io::Result<Node> {
        let missing =
            || io::Error::new(io::ErrorKind::NotFound, format!("{} is not in the backup", path.display()));
        let mut node = self.root.clone();
        for part in path.components().filter(|part| *part != Component::CurDir) {
            if !node.is_dir() {
                return Err(missing());
            }
            let child = self.children(&node)?.into_iter().find(|child| *child.name() == *part.as_os_str());
            node = child.ok_or_else(missing)?;
        }
        Ok(node)
    }

    /// Visits the nodes below `directory`, parents first.
    pub(crate) fn walk_nodes(
        &self,
        path: &Path,
        directory: &Node,
        visit: &mut dyn FnMut(&Path, &Node) -> io::Result<Descent>,
    ) -> io::Result<()> {
        let mut stack = vec![(path.to_owned(), self.children(directory)?.into_iter())];
        while let Some((parent, nodes)) = stack.last_mut() {
            self.backend.check()?;
            let Some(node) = nodes.next() else {
                stack.pop();
                continue;
            };
            let path = parent.join(node.name());
            if visit(&path, &node)? == Descent::Enter && node.is_dir() {
                stack.push((path, self.children(&node)?.into_iter()));
            }
            if stack.len() > MAX_DEPTH {
                return Err(io::Error::other(format!("directories are nested more than {MAX_DEPTH} deep")));
            }
        }
        Ok(())
    }

    /// The restorable nodes of a directory, sorted. Each has a name of its own, which is one component of a path.
    fn children(&self, directory: &Node) -> io::Result<Vec<Node>> {
        let tree = directory.subtree.filter(|_| directory.is_dir());
        let tree =
            tree.ok_or_else(|| io::Error::new(io::ErrorKind::NotADirectory, "it is not a directory"))?;
        let mut nodes = self.repository.get_tree(&tree).map_err(|error| self.backend.explain(&error))?.nodes;
        nodes.retain(|node| node::kind(node).is_some());
        nodes.sort_by(|a, b| a.name().cmp(&b.name()));
        let repeated = nodes.windows(2).find(|pair| pair[0].name() == pair[1].name()).map(|pair| &pair[0]);
        if let Some(node) = repeated.or_else(|| nodes.iter().find(|node| !has_plain_name(node))) {
            return Err(io::Error::other(format!(
                "the snapshot has an invalid or repeated name: {:?}",
                node.name
            )));
        }
        Ok(nodes)
    }
}

/// Where a blob is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Location {
    pub(crate) pack: Id,
    pub(crate) offset: u64,
    pub(crate) length: u64,
    pub(crate) content_size: u64,
    /// Set if it is compressed.
    pub(crate) uncompressed_length: Option<NonZeroU32>,
}

fn has_plain_name(node: &Node) -> bool {
    let name = node.name();
    let bytes = name.as_encoded_bytes();
    !matches!(bytes, b"" | b"." | b"..") && !bytes.contains(&b'/') && !bytes.contains(&0)
}
