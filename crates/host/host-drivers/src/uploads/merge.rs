//! A three-way merge of uploads into a volume. A manifest records what was last installed. A file that still matches it
//! is replaced or deleted as the upload says; any other file was written by a container, and stays.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read, Seek, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown, symlink};
use std::path::{Path, PathBuf};

use host_proto::desired::{Upload, is_sha256};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tar::EntryType;

use super::tree::{Dir, invalid, open_file};

/// Holds the manifest and the downloaded blobs, beside the directories that containers mount.
const STATE_DIR: &str = ".muster";
const MANIFEST: &str = "manifest.json";
/// Name of the temporary file for the entry being written.
const STAGED: &str = "staged";
/// Suffixes of SQLite's side files, which are only valid with their own database file.
const JOURNALS: [&str; 3] = ["-wal", "-shm", "-journal"];

/// Downloads a blob.
pub(super) type Fetch<'a> = &'a dyn Fn(&str) -> io::Result<Vec<u8>>;

#[derive(Debug, Default, Serialize, Deserialize)]
struct Manifest {
    files: BTreeMap<PathBuf, FileVersion>,
    /// Uploads that were completely installed at least once. Containers start only after that.
    seeded: BTreeSet<PathBuf>,
    directories: BTreeMap<PathBuf, FileVersion>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct FileVersion {
    /// SHA-256 of a file, or `-> target` for a link.
    content: String,
    mode: u32,
    uid: u32,
    gid: u32,
}

struct Merge {
    root: Dir,
    state: Dir,
    manifest: Manifest,
    conflicts: BTreeSet<PathBuf>,
    changed: bool,
}

/// Merges the uploads into the volume at `root`. Returns the paths where the host's version was kept. If `gc_snapshots`
/// is set, snapshots that are not among the uploads are removed.
pub(super) fn sync(
    root: &Path,
    uploads: &[Upload],
    fetch: Fetch<'_>,
    gc_snapshots: bool,
) -> io::Result<Vec<String>> {
    let root = Dir::open(root)?;
    let state = root.descend(Path::new(STATE_DIR), true)?;
    let manifest = match open_file(&state.entry(MANIFEST), false) {
        Err(error) if error.kind() == ErrorKind::NotFound => Manifest::default(),
        file => serde_json::from_reader(io::BufReader::new(file?))?,
    };
    let mut merge = Merge { root, state, manifest, conflicts: BTreeSet::new(), changed: false };
    let blobs: BTreeSet<&str> = uploads.iter().flat_map(|it| &it.chunks).map(String::as_str).collect();
    blobs.iter().try_for_each(|blob| merge.download(blob, fetch))?;
    let applied = uploads.iter().try_for_each(|upload| {
        merge.apply(upload).map_err(|error| io::Error::other(format!("{}: {error}", upload.path)))
    });
    applied.and(merge.save())?;
    if gc_snapshots {
        merge.remove_snapshots(uploads)?;
    }
    for entry in fs::read_dir(merge.state.entry("."))?.flatten() {
        if entry.file_name().to_str().is_some_and(|name| is_sha256(name) && !blobs.contains(name)) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(merge.conflicts.iter().map(|it| it.display().to_string()).collect())
}

/// A blob that a sync has downloaded into the volume at `root`, if it is still there and intact. Blocks.
pub fn cached_blob(root: &Path, sha256: &str) -> Option<Vec<u8>> {
    if !is_sha256(sha256) {
        return None;
    }
    let state = Dir::open(root).ok()?.descend(Path::new(STATE_DIR), false).ok()?;
    let file = open_file(&state.entry(sha256), false).ok()?;
    let mut content = Vec::new();
    let hash = copy_hashed(file.take(host_proto::limits::MAX_BLOB as u64), &mut content).ok()?;
    (hash == sha256).then_some(content)
}

impl Merge {
    fn download(&self, blob: &str, fetch: Fetch<'_>) -> io::Result<()> {
        if !is_sha256(blob) {
            return Err(invalid(Path::new(blob)));
        }
        if content_id(&self.state.entry(blob))?.as_deref() == Some(blob) {
            return Ok(());
        }
        if copy_hashed(fetch(blob)?.as_slice(), self.stage()?)? != blob {
            return Err(io::Error::other(format!("checksum mismatch in blob {blob}")));
        }
        fs::rename(self.state.entry(STAGED), self.state.entry(blob))
    }

    fn stage(&self) -> io::Result<File> {
        // If the removal fails, `create_new` reports the error.
        let _ = fs::remove_file(self.state.entry(STAGED));
        File::create_new(self.state.entry(STAGED))
    }

    fn save(&self) -> io::Result<()> {
        if self.changed {
            self.stage()?.write_all(&serde_json::to_vec(&self.manifest)?)?;
            nix::unistd::syncfs(&self.root.0)?;
            fs::rename(self.state.entry(STAGED), self.state.entry(MANIFEST))?;
            self.state.0.sync_all()?;
        }
        Ok(())
    }

    fn remove_snapshots(&mut self, uploads: &[Upload]) -> io::Result<()> {
        let unwanted = |path: &PathBuf| {
            path.starts_with(Upload::SNAPSHOTS) && !uploads.iter().any(|it| path.starts_with(&it.path))
        };
        let stale: Vec<PathBuf> = self.manifest.seeded.extract_if(.., unwanted).collect();
        self.manifest.files.retain(|path, _| !unwanted(path));
        self.manifest.directories.retain(|path, _| !unwanted(path));
        self.changed = !stale.is_empty();
        // Saved first, so that a snapshot that is half removed never counts as installed.
        self.save()?;
        stale.iter().try_for_each(|path| {
            let (_parent, entry) = self.root.locate(path, false)?;
            fs::remove_file(&entry).or_else(|_| fs::remove_dir_all(&entry))
        })
    }

    fn apply(&mut self, upload: &Upload) -> io::Result<()> {
        let base = Path::new(&upload.path);
        if base.starts_with(Upload::SNAPSHOTS) && self.manifest.seeded.contains(base) {
            return Ok(());
        }
        let mut stream: Box<dyn Read> = Box::new(io::empty());
        for blob in &upload.chunks {
            stream = Box::new(stream.chain(open_file(&self.state.entry(blob), false)?));
        }
        let in_use = self.manifest.seeded.iter().any(|it| it.starts_with(base) || base.starts_with(it));
        let (mut present, mut databases) = (BTreeSet::new(), Vec::new());
        for entry in tar::Archive::new(io::BufReader::new(stream)).entries()? {
            let mut entry = entry?;
            let name = entry.path()?.into_owned();
            let inner = name
                .strip_prefix("root")
                .ok()
                .filter(|it| it.to_str().is_some())
                .ok_or_else(|| invalid(&name))?;
            let path: PathBuf = base.join(inner).components().collect();
            if entry.header().entry_type().is_fifo() {
                let installed = self.manifest.files.keys().chain(self.manifest.directories.keys());
                present.extend(installed.filter(|it| it.starts_with(&path)).cloned());
                continue;
            }
            if in_use && entry.header().entry_type().is_dir() && self.is_database(&path) {
                databases.push(path.clone());
            }
            let database = databases.iter().find(|it| path.starts_with(it));
            let mounted = upload.writable && path == base;
            match self.install(&path, &mut entry, mounted, database) {
                Err(error) if error.kind() == ErrorKind::NotADirectory => {
                    self.conflicts.insert(path.clone());
                }
                other => other?,
            }
            present.insert(path);
        }
        // A missing or empty directory only declares storage. It does not delete earlier uploads.
        if present.len() > 1 {
            // Another mount can be an empty directory inside this one.
            present.extend(
                self.manifest.seeded.iter().filter(|it| self.manifest.directories.contains_key(*it)).cloned(),
            );
            self.prune(base, &present)?;
        }
        let (_parent, entry) = self.root.locate(base, true)?;
        if entry.symlink_metadata().is_err() {
            self.root.descend(base, true)?;
        }
        self.changed |= self.manifest.seeded.insert(base.to_owned());
        Ok(())
    }

    fn is_database(&self, path: &Path) -> bool {
        let has_marker =
            |dir: Dir| Upload::DATABASE_MARKERS.iter().any(|it| dir.entry(it).symlink_metadata().is_ok());
        self.root.descend(path, false).is_ok_and(has_marker)
    }

    /// Installs one entry. `mounted`: a running container may have this very file mounted for writing.
    fn install(
        &mut self,
        path: &Path,
        entry: &mut tar::Entry<'_, impl Read>,
        mounted: bool,
        database: Option<&PathBuf>,
    ) -> io::Result<()> {
        let (header, mut staged) = (entry.header().clone(), self.stage()?);
        let id = |number: u64| u32::try_from(number).map_err(io::Error::other);
        let mut new = FileVersion {
            content: String::new(),
            mode: header.mode()? & 0o1777,
            uid: id(header.uid()?)?,
            gid: id(header.gid()?)?,
        };
        match (header.entry_type(), entry.link_name()?) {
            (EntryType::Directory, _) if database.is_some() => return Ok(()),
            (EntryType::Directory, _) => return self.install_directory(path, &new),
            (EntryType::Symlink, Some(target)) => {
                fs::remove_file(self.state.entry(STAGED))?;
                symlink(&target, self.state.entry(STAGED))?;
                new.content = format!("-> {}", target.display());
            }
            (EntryType::Regular, _) => new.content = copy_hashed(entry, &staged)?,
            _ => return Err(io::Error::other(format!("unsupported file type at {path:?}"))),
        }
        let old = self.manifest.files.get(path);
        if old == Some(&new) && !mounted {
            return Ok(());
        }
        if database.is_some() || self.is_live_journal(path)? {
            self.conflicts.insert(database.map_or(path, PathBuf::as_path).to_owned());
            return Ok(());
        }
        let (_parent, target) = self.root.locate(path, true)?;
        // An empty directory is left from a release in which this file was missing.
        let _ = fs::remove_dir(&target);
        let actual = content_id(&target)?;
        if old == Some(&new) && actual.is_some() {
            return Ok(());
        }
        let modified_by_container =
            actual.is_some_and(|it| it != new.content && Some(&it) != old.map(|old| &old.content));
        if modified_by_container || has_live_journal(&target) {
            self.conflicts.insert(path.to_owned());
            return Ok(());
        }
        // Write in place, because a rename would leave the container writing to a deleted file. Executables are still
        // renamed, so that a running program is not modified.
        let in_place = mounted && header.entry_type().is_file() && new.mode & 0o111 == 0;
        if let Some(mut file) = in_place.then(|| open_file(&target, true).ok()).flatten() {
            staged.rewind()?;
            let length = io::copy(&mut staged, &mut file)?;
            file.set_len(length)?;
            set_owner_and_mode(&file, &new)?;
        } else {
            set_owner_and_mode(&staged, &new)?;
            fs::rename(self.state.entry(STAGED), &target)?;
        }
        self.manifest.files.insert(path.to_owned(), new);
        self.changed = true;
        Ok(())
    }

    /// Whether a path is a side file of an SQLite database that a container has written.
    fn is_live_journal(&self, path: &Path) -> io::Result<bool> {
        let Some(database) = JOURNALS.iter().find_map(|it| path.to_str()?.strip_suffix(it)).map(Path::new)
        else {
            return Ok(false);
        };
        let Ok((_parent, entry)) = self.root.locate(database, false) else { return Ok(false) };
        let installed = self.manifest.files.get(database).map(|it| &it.content);
        Ok(self.conflicts.contains(database)
            || content_id(&entry)?.is_some_and(|it| is_sha256(&it) && Some(&it) != installed))
    }

    /// Containers often set the owner and mode of a directory. Those are kept.
    fn install_directory(&mut self, path: &Path, version: &FileVersion) -> io::Result<()> {
        self.remove_if_unchanged(path)?;
        let existed = self.root.descend(path, false).is_ok();
        let directory = self.root.descend(path, true)?;
        let meta = directory.0.metadata()?;
        let old = self.manifest.directories.insert(path.to_owned(), version.clone());
        self.changed |= old.as_ref() != Some(version);
        let installed = old.map_or((0o755, 0, 0), |it| (it.mode, it.uid, it.gid));
        if !existed || (meta.mode() & 0o1777, meta.uid(), meta.gid()) == installed {
            set_owner_and_mode(&directory.0, version)?;
        }
        Ok(())
    }

    /// Removes what an earlier upload installed below `base` and this one lacks.
    fn prune(&mut self, base: &Path, present: &BTreeSet<PathBuf>) -> io::Result<()> {
        let removed = self.manifest.files.keys().filter(|it| it.starts_with(base) && !present.contains(*it));
        for path in removed.cloned().collect::<Vec<_>>() {
            if !path.ancestors().any(|it| self.is_database(it)) {
                self.remove_if_unchanged(&path)?;
            }
        }
        let removed: Vec<_> = self
            .manifest
            .directories
            .extract_if(.., |it, _| it.starts_with(base) && !present.contains(it))
            .collect();
        for (path, _) in
            removed.iter().rev().filter(|(path, _)| !path.ancestors().any(|it| self.is_database(it)))
        {
            // Removes only empty directories.
            let _ = self.root.locate(path, false).and_then(|(_parent, entry)| fs::remove_dir(entry));
        }
        Ok(())
    }

    fn remove_if_unchanged(&mut self, path: &Path) -> io::Result<()> {
        let Some(old) = self.manifest.files.remove(path) else { return Ok(()) };
        self.changed = true;
        match self.root.locate(path, false) {
            Ok((_parent, entry))
                if content_id(&entry)?.as_ref() == Some(&old.content) && !has_live_journal(&entry) =>
            {
                fs::remove_file(&entry)
            }
            _ => Ok(()),
        }
    }
}

/// Whether a file is an SQLite database whose latest writes are in its write-ahead log.
fn has_live_journal(entry: &Path) -> bool {
    let mut log = entry.as_os_str().to_owned();
    log.push("-wal");
    fs::symlink_metadata(log).is_ok_and(|it| it.len() > 0)
}

/// Returns the content id of a path, in the format of `FileVersion::content`. It is empty for other file types, and
/// `None` if the path is missing.
fn content_id(entry: &Path) -> io::Result<Option<String>> {
    Ok(Some(match entry.symlink_metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
        Ok(meta) if meta.is_symlink() => format!("-> {}", fs::read_link(entry)?.display()),
        Ok(meta) if meta.is_file() => {
            copy_hashed(open_file(entry, false)?.take(host_proto::limits::MAX_UPLOAD as u64), io::sink())?
        }
        Ok(_) => String::new(),
    }))
}

fn copy_hashed(mut reader: impl Read, mut writer: impl Write) -> io::Result<String> {
    let (mut hasher, mut buffer) = (Sha256::new(), vec![0; 64 << 10]);
    while let length @ 1.. = reader.read(&mut buffer)? {
        hasher.update(&buffer[..length]);
        writer.write_all(&buffer[..length])?;
    }
    Ok(hex::encode(hasher.finalize()))
}

fn set_owner_and_mode(file: &File, version: &FileVersion) -> io::Result<()> {
    fchown(file, Some(version.uid), Some(version.gid))?;
    file.set_permissions(Permissions::from_mode(version.mode))
}
