//! Restores a snapshot into an empty directory that nothing else writes to. Any failure fails the restore.
//!
//! Every name is one component and is created exclusively, so each path leads only through directories of this restore.
//! One thread walks the trees, and workers fetch and write the content in batches.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use bytes::Bytes;
use rustic_core::DataId;
use rustic_core::repofile::Node;

use crate::content::{BATCH_BYTES, BATCH_ENTRIES};
use crate::node::{self, LinkKey};
use crate::snapshot::Descent;
use crate::{EntryKind, Snapshot, error_at, lock};

const WORKERS: usize = 4;
/// A block of zeros becomes a hole.
static ZEROS: [u8; 4096] = [0; 4096];

/// Content for a worker to write.
struct Part {
    path: PathBuf,
    blobs: Vec<DataId>,
    target: Target,
}

enum Target {
    /// The worker creates the file and gives it this node's metadata.
    NewFile(Box<Node>),
    /// An offset in a large file that exists.
    Offset(u64),
}

struct Planner<'a> {
    snapshot: &'a Snapshot,
    root: &'a Path,
    workers: SyncSender<Vec<Part>>,
    batch: Vec<Part>,
    batch_bytes: u64,
    first_names: HashMap<LinkKey, PathBuf>,
    rest: Rest,
}

/// What waits until all content is written.
#[derive(Default)]
struct Rest {
    /// Existing and new names.
    links: Vec<(PathBuf, PathBuf)>,
    /// Directories and large files, parents first. Content would change their times, and inherit a default ACL.
    metadata: Vec<(PathBuf, Node)>,
}

impl Snapshot {
    /// Restores into `root`, which gets the metadata of the source's root. If `only` is not empty, it restores those of
    /// its paths that exist, with their parents. The caller syncs the file system.
    pub fn restore(&self, root: &Path, only: &[PathBuf]) -> io::Result<()> {
        let (workers, batches) = sync_channel(1);
        let batches = Mutex::new(batches);
        let rest = std::thread::scope(|scope| {
            for _ in 0..WORKERS {
                scope.spawn(|| self.work(root, &batches));
            }
            let planner = Planner {
                snapshot: self,
                root,
                workers,
                batch: Vec::new(),
                batch_bytes: 0,
                first_names: HashMap::new(),
                rest: Rest::default(),
            };
            planner.plan(only).inspect_err(|error| self.backend.fail(error))
        })?;
        self.backend.check()?;
        for (existing, new) in &rest.links {
            fs::hard_link(root.join(existing), root.join(new)).map_err(|error| error_at(new, &error))?;
        }
        for (path, node) in rest.metadata.iter().rev() {
            node::apply(node, &root.join(path)).map_err(|error| error_at(path, &error))?;
        }
        node::apply(&self.root, root).map_err(|error| error_at(Path::new("."), &error))
    }

    /// After a failure it goes on taking batches, which fail at once, so that the planner never waits in vain.
    fn work(&self, root: &Path, batches: &Mutex<Receiver<Vec<Part>>>) {
        loop {
            let next = lock(batches).recv();
            let Ok(batch) = next else { return };
            if let Err(error) = self.write_batch(root, &batch) {
                self.backend.fail(&error);
            }
        }
    }

    fn write_batch(&self, root: &Path, batch: &[Part]) -> io::Result<()> {
        self.backend.check()?;
        let blobs: Vec<DataId> = batch.iter().flat_map(|part| &part.blobs).copied().collect();
        let _ranges = self.prefetch(&blobs)?;
        for part in batch {
            self.write_part(&root.join(&part.path), part).map_err(|error| error_at(&part.path, &error))?;
        }
        Ok(())
    }

    fn write_part(&self, path: &Path, part: &Part) -> io::Result<()> {
        match &part.target {
            Target::Offset(offset) => {
                self.write_blobs(&File::options().write(true).open(path)?, *offset, &part.blobs).map(drop)
            }
            Target::NewFile(node) => {
                let file = create(path)?;
                file.set_len(self.write_blobs(&file, 0, &part.blobs)?)?;
                node::apply(node, path)
            }
        }
    }

    /// Returns the offset after the last blob.
    fn write_blobs(&self, file: &File, mut offset: u64, blobs: &[DataId]) -> io::Result<u64> {
        // A hole is a run of the same blob.
        for run in blobs.chunk_by(|a, b| a == b) {
            let content = self.blob(&run[0])?;
            let extents = extents(&content);
            for _ in run {
                for (start, data) in &extents {
                    file.write_all_at(data, offset + start)?;
                }
                offset += content.len() as u64;
                self.backend.control.add(content.len());
            }
        }
        Ok(offset)
    }
}

/// The parts of a blob between its blocks of zeros, with their offsets.
fn extents(content: &Bytes) -> Vec<(u64, Bytes)> {
    let mut extents = Vec::new();
    let mut start = 0;
    for (index, block) in content.chunks(ZEROS.len()).enumerate() {
        if *block == ZEROS[..block.len()] {
            let position = index * ZEROS.len();
            extents.push((start as u64, content.slice(start..position)));
            start = position + block.len();
        }
    }
    extents.push((start as u64, content.slice(start..)));
    extents.retain(|(_, data)| !data.is_empty());
    extents
}

fn create(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(0o600).open(path)
}

impl Planner<'_> {
    fn plan(mut self, only: &[PathBuf]) -> io::Result<Rest> {
        let snapshot = self.snapshot;
        snapshot.walk_nodes(Path::new(""), &snapshot.root, &mut |path, node| {
            let is_related =
                |wanted: &PathBuf| path.starts_with(wanted) || (node.is_dir() && wanted.starts_with(path));
            if !only.is_empty() && !only.iter().any(is_related) {
                return Ok(Descent::Skip);
            }
            self.add(path, node).map_err(|error| error_at(path, &error))?;
            Ok(Descent::Enter)
        })?;
        self.send()?;
        Ok(self.rest)
    }

    fn add(&mut self, path: &Path, node: &Node) -> io::Result<()> {
        let target = self.root.join(path);
        match node::kind(node) {
            Some(EntryKind::File) => self.add_file(path, node),
            Some(EntryKind::Directory) => {
                self.rest.metadata.push((path.to_owned(), node.clone()));
                fs::DirBuilder::new().mode(0o700).create(target)
            }
            Some(EntryKind::Symlink) => {
                std::os::unix::fs::symlink(node.node_type.to_link(), &target)?;
                node::apply(node, &target)
            }
            Some(EntryKind::Fifo) => {
                nix::unistd::mkfifo(&target, nix::sys::stat::Mode::S_IRWXU)?;
                node::apply(node, &target)
            }
            None => Ok(()),
        }
    }

    fn add_file(&mut self, path: &Path, node: &Node) -> io::Result<()> {
        if let Some(key) = node::link_key(node) {
            let first = self.first_names.entry(key).or_insert_with(|| path.to_owned());
            if first.as_path() != path {
                self.rest.links.push((first.clone(), path.to_owned()));
                return Ok(());
            }
        }
        let mut blobs = node::blobs(node);
        let size = self.snapshot.size_of(blobs)?;
        if size <= BATCH_BYTES {
            let target = Target::NewFile(Box::new(node.clone()));
            return self.queue(Part { path: path.to_owned(), blobs: blobs.to_vec(), target }, size);
        }
        create(&self.root.join(path))?.set_len(size)?;
        self.rest.metadata.push((path.to_owned(), node.clone()));
        let mut offset = 0;
        while !blobs.is_empty() {
            let first = self.snapshot.first_batch(blobs)?;
            let size = self.snapshot.size_of(first)?;
            self.queue(
                Part { path: path.to_owned(), blobs: first.to_vec(), target: Target::Offset(offset) },
                size,
            )?;
            offset += size;
            blobs = &blobs[first.len()..];
        }
        Ok(())
    }

    fn queue(&mut self, part: Part, size: u64) -> io::Result<()> {
        self.batch.push(part);
        self.batch_bytes += size;
        if self.batch_bytes >= BATCH_BYTES || self.batch.len() >= BATCH_ENTRIES {
            self.send()?;
        }
        Ok(())
    }

    fn send(&mut self) -> io::Result<()> {
        self.batch_bytes = 0;
        self.workers
            .send(std::mem::take(&mut self.batch))
            .map_err(|_| io::Error::other("the workers have ended"))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rustic_core::repofile::{NodeType, SnapshotFile};
    use rustic_core::{BackupOptions, ReadSource, ReadSourceEntry, RusticResult};

    use super::*;
    use crate::{Control, Id, Key, Kind, MemoryStorage, Repository};

    /// Paths and nodes that need not agree, as another program could write them.
    struct Forged(Vec<(&'static str, Node)>);

    impl ReadSource for Forged {
        type Open = io::Empty;
        type Iter = std::vec::IntoIter<RusticResult<ReadSourceEntry<io::Empty>>>;

        fn size(&self) -> RusticResult<Option<u64>> {
            Ok(None)
        }

        fn entries(&self) -> Self::Iter {
            let mut entries = Vec::new();
            for (path, node) in &self.0 {
                entries.push(Ok(ReadSourceEntry {
                    path: PathBuf::from(path),
                    node: node.clone(),
                    open: Some(io::empty()),
                }));
            }
            entries.into_iter()
        }
    }

    fn restore(nodes: Vec<(&'static str, Node)>, root: &Path) -> io::Result<()> {
        let storage = Arc::new(MemoryStorage::default());
        let key = Key::from_bytes([1; 64]);
        Repository::init(storage.clone(), &key, "password").unwrap();
        let repository = Repository::open(storage, &key, Control::default()).unwrap();
        let backend = repository.backend();
        let indexed = repository.connect(&backend).unwrap().to_indexed_ids().unwrap();
        let file = indexed.archive(
            &BackupOptions::default(),
            &Forged(nodes),
            SnapshotFile::default(),
            &["data".into()],
        );
        let id = Id(*file.unwrap().id);
        backend.commit(Kind::Snapshot, id).unwrap();
        repository.snapshot(&id)?.restore(root, &[])
    }

    #[test]
    fn no_snapshot_writes_outside_the_root() {
        let directory = tempfile::tempdir().unwrap();
        let outside = directory.path().join("outside");
        fs::create_dir(&outside).unwrap();
        let file = |name: &str| node::synthetic(name, NodeType::File);
        let link = node::synthetic("a", NodeType::from_link(&outside));
        let cases = [
            vec![("data/x", file("../outside/file"))],
            vec![("data/x", file(outside.join("file").to_str().unwrap()))],
            vec![("data/a", link.clone()), ("data/x", file("a/file"))],
            vec![
                ("data/a", link),
                ("data/a", node::synthetic("a", NodeType::Dir)),
                ("data/a/file", file("file")),
            ],
            vec![("data/x", node::synthetic("..", NodeType::Dir)), ("data/x/file", file("file"))],
        ];
        for (index, nodes) in cases.into_iter().enumerate() {
            let root = tempfile::tempdir_in(directory.path()).unwrap();
            let error = restore(nodes, root.path()).unwrap_err().to_string();
            assert!(error.contains("invalid or repeated name"), "{index}: {error}");
            assert_eq!(outside.read_dir().unwrap().count(), 0);
        }
    }

    #[test]
    fn an_attribute_that_cannot_be_set_fails_the_restore() {
        let mut file = node::synthetic("a", NodeType::File);
        let invalid_acl = r#"[{"name":"system.posix_acl_access","value":"AQ=="}]"#;
        file.meta.extended_attributes = serde_json::from_str(invalid_acl).unwrap();
        let root = tempfile::tempdir().unwrap();
        let error = restore(vec![("data/a", file)], root.path()).unwrap_err().to_string();
        assert!(error.contains("a: cannot set system.posix_acl_access"), "{error}");
    }
}
