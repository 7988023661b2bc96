//! Files and secrets for containers. They are written atomically with the desired mode and owner, and verified against
//! their hash. Secrets are stored only in memory. Unmanaged files in these directories are left alone.

pub(crate) mod start_gate;
mod tmpfs;

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use host_proto::DesiredState;
use host_proto::desired::File;
use host_proto::id::FileId;
use reconcile::{FileStatus, Observed, StepError, StepErrorKind};
use sha2::{Digest as _, Sha256};
pub use tmpfs::unmount_tmpfs;

use crate::docker::FileDirs;

/// Prefix of temporary files. No file id starts with it.
const TEMP_PREFIX: &str = ".muster-";

impl FileDirs {
    /// Returns the path of a file.
    pub fn path_of(&self, file: &File) -> PathBuf {
        if file.secret { self.secrets.join(file.id.as_str()) } else { self.files.join(file.id.as_str()) }
    }
}

/// Manages the file and secret directories. Clones share their state.
#[derive(Debug, Clone)]
pub struct Files {
    dirs: FileDirs,
    /// Cached hashes, keyed by metadata that changes on every write.
    hash_cache: Arc<Mutex<HashMap<FileId, CachedHash>>>,
    /// Writers hold this shared, so that cleanup does not remove their temporary files.
    write_lock: Arc<RwLock<()>>,
}

/// A file's inode and ctime, and its hash at that time.
#[derive(Debug, Clone, PartialEq, Eq)]
struct CachedHash {
    inode: u64,
    ctime: (i64, i64),
    sha256: String,
}

impl Files {
    /// Does not create the directories.
    pub fn new(dirs: FileDirs) -> Self {
        Self { dirs, hash_cache: Arc::default(), write_lock: Arc::default() }
    }

    /// Creates the directories and removes the temporary files of interrupted writes.
    pub fn prepare(&self) -> Result<(), StepError> {
        self.create_dirs()?;
        let _exclusive = self.write_lock.write().unwrap_or_else(PoisonError::into_inner);
        for dir in [&self.dirs.files, &self.dirs.secrets] {
            remove_temp_files(dir).map_err(|error| io_error("prepare", dir, &error))?;
        }
        Ok(())
    }

    fn create_dirs(&self) -> Result<(), StepError> {
        for dir in [&self.dirs.files, &self.dirs.secrets] {
            let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(dir);
            created.map_err(|error| io_error("prepare", dir, &error))?;
        }
        Ok(())
    }

    /// Compares the files on disk with a state. A file is hashed again only if it changed.
    pub fn observe(&self, desired: &DesiredState) -> Observed<BTreeMap<FileId, FileStatus>> {
        let mut statuses = BTreeMap::new();
        for dir in [&self.dirs.files, &self.dirs.secrets] {
            let listed = match fs::read_dir(dir) {
                Ok(listed) => listed,
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => return Observed::Unknown(io_error("list", dir, &error).text),
            };
            for entry in listed.flatten() {
                let Some(id) = entry.file_name().to_str().and_then(|name| name.parse().ok()) else {
                    continue;
                };
                let state = match desired.file(&id) {
                    // A copy in the other directory, from before its `secret` flag changed.
                    Some(file) if self.dirs.path_of(file) != entry.path() => continue,
                    Some(file) => self.compare(file, &entry.path()),
                    None => FileStatus::UpToDate,
                };
                statuses.insert(id, state);
            }
        }
        Observed::Known(statuses)
    }

    fn compare(&self, file: &File, path: &Path) -> FileStatus {
        let Ok(meta) = fs::symlink_metadata(path) else { return FileStatus::Outdated };
        let metadata_matches = meta.is_file()
            && meta.permissions().mode() & 0o7777 == file.mode & 0o7777
            && (meta.uid(), meta.gid()) == (file.uid, file.gid)
            && meta.len() == file.size_bytes;
        if metadata_matches
            && self.hash(file, path, &meta).is_some_and(|hash| hash.eq_ignore_ascii_case(&file.sha256))
        {
            FileStatus::UpToDate
        } else {
            FileStatus::Outdated
        }
    }

    fn hash(&self, file: &File, path: &Path, meta: &fs::Metadata) -> Option<String> {
        let (inode, ctime) = (meta.ino(), (meta.ctime(), meta.ctime_nsec()));
        let mut hash_cache = self.hash_cache.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) =
            hash_cache.get(&file.id).filter(|known| known.inode == inode && known.ctime == ctime)
        {
            return Some(known.sha256.clone());
        }
        let sha256 = hex::encode(Sha256::digest(fs::read(path).ok()?));
        hash_cache.insert(file.id.clone(), CachedHash { inode, ctime, sha256: sha256.clone() });
        Some(sha256)
    }

    /// Writes a file of a state.
    ///
    /// # Errors
    /// `Refused` if the content does not match its hash, or if a secret cannot be stored in memory.
    pub fn write(&self, file: &File) -> Result<(), StepError> {
        let content = file
            .inline_b64
            .as_ref()
            .ok_or_else(|| refused("its content is missing from the desired state"))?;
        let bytes = STANDARD.decode(content.expose()).map_err(|_| refused("its content is not base64"))?;
        if !hex::encode(Sha256::digest(&bytes)).eq_ignore_ascii_case(&file.sha256) {
            return Err(refused("its content does not match its hash"));
        }
        self.create_dirs()?;
        let _shared = self.write_lock.read().unwrap_or_else(PoisonError::into_inner);
        if file.secret {
            tmpfs::ensure(&self.dirs.secrets)?;
        }
        let path = self.dirs.path_of(file);
        write_atomically(file, &path, &bytes).map_err(|error| io_error("write", &path, &error))
    }

    /// Removes a file from either directory.
    pub fn remove(&self, id: &FileId) -> Result<(), StepError> {
        for dir in [&self.dirs.files, &self.dirs.secrets] {
            let path = dir.join(id.as_str());
            match fs::remove_file(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(io_error("remove", &path, &error));
                }
                _ => {}
            }
        }
        self.hash_cache.lock().unwrap_or_else(PoisonError::into_inner).remove(id);
        Ok(())
    }
}

/// Writes to a temporary file and renames it, so that a container never sees a partial file, even after a power loss.
fn write_atomically(file: &File, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let dir = path.parent().unwrap_or(Path::new("/"));
    let mut temp_file = tempfile::Builder::new().prefix(TEMP_PREFIX).tempfile_in(dir)?;
    temp_file.write_all(bytes)?;
    chown(temp_file.path(), Some(file.uid), Some(file.gid))?;
    // After `chown`, which clears some mode bits.
    temp_file.as_file().set_permissions(fs::Permissions::from_mode(file.mode & 0o7777))?;
    temp_file.as_file().sync_all()?;
    temp_file.persist(path).map_err(|error| error.error)?;
    fs::File::open(dir)?.sync_all()
}

fn remove_temp_files(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)?.flatten() {
        if entry.file_name().to_str().is_some_and(|name| name.starts_with(TEMP_PREFIX)) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

fn refused(text: &str) -> StepError {
    StepError { text: text.to_owned(), kind: StepErrorKind::Refused }
}

fn io_error(operation: &str, path: &Path, error: &io::Error) -> StepError {
    StepError { text: format!("{operation} {}: {error}", path.display()), kind: StepErrorKind::Retry }
}

#[cfg(test)]
mod tests;
