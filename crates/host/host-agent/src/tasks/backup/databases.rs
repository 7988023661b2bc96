//! Databases among the files of a live backup. An SQLite database is copied under a reader's locks, which are part of
//! its file format. Other kinds are only recognised.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use host_proto::desired::Upload;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use restic::{SQLITE_JOURNALS, is_sqlite, open_nofollow};

/// The start and length of a database's shared lock. It excludes a commit with a rollback journal.
const SHARED_LOCK: (i64, i64) = (0x4000_0002, 510);
/// The first two read locks in `-shm`. One excludes a checkpoint, and the other a restart of the write-ahead log.
const READ_LOCKS: (i64, i64) = (123, 2);
/// A lock that is held for longer is taken to be permanent, as with `locking_mode = EXCLUSIVE`.
const LOCK_TIMEOUT: Duration = Duration::from_secs(15);
const ATTEMPTS: usize = 5;
pub(super) const SQLITE_MIN_PAGE_BYTES: u64 = 512;
/// Files of BadgerDB, Lucene and Prometheus.
const MARKERS: [&str; 3] = ["KEYREGISTRY", "write.lock", "chunks_head"];
/// Extensions of Bolt, H2, DuckDB, Firebird and LMDB.
const EXTENSIONS: [&str; 6] = ["bolt", "boltdb", "db", "duckdb", "fdb", "mdb"];

pub(super) fn open_regular(path: &Path) -> Option<File> {
    path.symlink_metadata().ok().filter(std::fs::Metadata::is_file).and_then(|_| open_nofollow(path).ok())
}

pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Takes a read lock, which lasts until the file is closed.
fn lock(file: &File, (l_start, l_len): (i64, i64)) -> io::Result<()> {
    let l_type = libc::F_RDLCK.try_into().map_err(io::Error::other)?;
    let (range, started) = (libc::flock { l_type, l_whence: 0, l_start, l_len, l_pid: 0 }, Instant::now());
    while fcntl(file, FcntlArg::F_OFD_SETLK(&range)).is_err() {
        if started.elapsed() > LOCK_TIMEOUT {
            return Err(io::Error::other("this SQLite database stays locked; use the stop mode"));
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}

/// Copies a database and its journals into unnamed files, each with its suffix. SQLite applies the journals when it
/// opens the copy. Writers without a write-ahead log wait only for this copy, not for the upload.
pub(super) fn sqlite_snapshot(path: &Path, spool: &Path) -> io::Result<Vec<(&'static str, File)>> {
    let disk = nix::sys::statvfs::statvfs(spool)?;
    let free = u128::from(disk.blocks_available()) * u128::from(disk.fragment_size());
    let sizes =
        ["", "-wal"].map(|suffix| with_suffix(path, suffix).symlink_metadata().map_or(0, |it| it.len()));
    // The database must be able to grow while its copy exists.
    if free < 2 * u128::from(sizes.iter().sum::<u64>()) {
        return Err(io::Error::other("the host's disk has no room for a copy of this SQLite database"));
    }
    copy_sqlite(path, |_| tempfile::tempfile_in(spool))
}

/// The same into the files that `create` returns for each suffix.
pub(super) fn copy_sqlite(
    path: &Path,
    create: impl Fn(&str) -> io::Result<File>,
) -> io::Result<Vec<(&'static str, File)>> {
    for _ in 0..ATTEMPTS {
        let Some(database) = open_regular(path) else { return Ok(Vec::new()) };
        lock(&database, SHARED_LOCK)?;
        let index = open_regular(&with_suffix(path, "-shm"));
        index.iter().try_for_each(|it| lock(it, READ_LOCKS))?;
        let mut copies = Vec::new();
        for suffix in ["", "-wal", "-journal"] {
            let Some(file) = open_regular(&with_suffix(path, suffix)) else { continue };
            let (mut copy, size) = (create(suffix)?, file.metadata()?.len());
            io::copy(&mut file.take(size), &mut copy)?;
            copy.rewind()?;
            copies.push((suffix, copy));
        }
        // A connection that has created the index meanwhile was not kept from a checkpoint.
        if index.is_some() || !with_suffix(path, "-shm").exists() {
            return Ok(copies);
        }
    }
    Err(io::Error::other("this SQLite database changed during each copy; use the stop mode"))
}

/// Finds a database that cannot be copied while it runs.
pub(super) fn needing_stop(root: &Path, except: &[PathBuf], since: Option<SystemTime>) -> Option<PathBuf> {
    if let Some(database) = open_database(root, &root.symlink_metadata().ok()?, since) {
        return Some(database);
    }
    let except: Vec<PathBuf> = except.iter().map(|it| root.join(it)).collect();
    let mut directories = vec![root.to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in directory.read_dir().into_iter().flatten().flatten() {
            let path = entry.path();
            if except.contains(&path) {
                continue;
            }
            let Ok(stat) = entry.metadata() else { continue };
            if let Some(database) = open_database(&path, &stat, since) {
                return Some(database);
            }
            if stat.is_dir() {
                directories.push(path);
            }
        }
    }
    None
}

/// The database that a file belongs to, if that needs a stop. It opens only files that may be one: those with a
/// database's extension or a journal, and those of an SQLite file's size that have changed `since`.
fn open_database(path: &Path, stat: &std::fs::Metadata, since: Option<SystemTime>) -> Option<PathBuf> {
    if path.file_name().is_some_and(|name| markers().any(|it| name == it)) {
        return Some(path.to_owned());
    }
    if let Some(database) = database_of_journal(path).filter(|it| needs_stop(it)) {
        return Some(database);
    }
    let may_be_sqlite = stat.len().is_multiple_of(SQLITE_MIN_PAGE_BYTES) && has_changed(stat, since);
    let may_be_in_use = stat.is_file() && (may_be_sqlite || has_database_extension(path));
    (may_be_in_use && needs_stop(path)).then(|| path.to_owned())
}

fn markers() -> impl Iterator<Item = &'static str> {
    Upload::DATABASE_MARKERS.into_iter().chain(MARKERS)
}

/// Whether a directory is that of a database with several files.
pub(super) fn has_marker(directory: &Path) -> bool {
    markers().any(|it| directory.join(it).symlink_metadata().is_ok())
}

pub(super) fn database_of_journal(path: &Path) -> Option<PathBuf> {
    let name = path.as_os_str().as_bytes();
    let database = SQLITE_JOURNALS.iter().find_map(|it| name.strip_suffix(it.as_bytes()))?;
    Some(std::ffi::OsStr::from_bytes(database).into())
}

fn has_changed(stat: &std::fs::Metadata, since: Option<SystemTime>) -> bool {
    let changed =
        Duration::new(stat.ctime().try_into().unwrap_or(0), stat.ctime_nsec().try_into().unwrap_or(0));
    since.is_none_or(|since| SystemTime::UNIX_EPOCH + changed >= since)
}

fn needs_stop(path: &Path) -> bool {
    let Some(file) = open_regular(path) else { return false };
    if is_sqlite(&file) {
        return lock(&file, SHARED_LOCK).is_err();
    }
    has_database_extension(path) && file.metadata().is_ok_and(|it| it.len() > 0)
}

pub(super) fn has_database_extension(path: &Path) -> bool {
    path.extension().is_some_and(|own| EXTENSIONS.iter().any(|it| own == *it)) && !path.ends_with("Thumbs.db")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_other_databases_need_a_stop() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        std::fs::create_dir(root.join("queue")).unwrap();
        for (name, content) in [
            ("app.db", &b"SQLite format 3\0"[..]),
            ("app.db-wal", b"log"),
            ("Thumbs.db", b"x"),
            ("new.db", b""),
        ] {
            std::fs::write(root.join(name), content).unwrap();
        }
        assert_eq!(needing_stop(root, &[], None), None);
        let mut page = b"SQLite format 3\0".to_vec();
        page.resize(1024, 0);
        let state = root.join("queue/state");
        std::fs::write(&state, page).unwrap();
        assert_eq!(needing_stop(root, &[], None), None);
        let writer = File::options().write(true).open(&state).unwrap();
        let (l_type, l_whence) = (libc::F_WRLCK.try_into().unwrap(), 0);
        fcntl(
            &writer,
            FcntlArg::F_OFD_SETLK(&libc::flock { l_type, l_whence, l_start: 0, l_len: 0, l_pid: 0 }),
        )
        .unwrap();
        assert_eq!(needing_stop(root, &[], None), Some(state.clone()));
        let bolt = root.join("state.bolt");
        std::fs::write(&bolt, "pages").unwrap();
        assert_eq!(needing_stop(&bolt, &[], None), Some(bolt.clone()));
        std::fs::remove_file(state).unwrap();
        std::fs::remove_file(bolt).unwrap();
        std::fs::write(root.join("queue/CURRENT"), "MANIFEST-000001").unwrap();
        assert_eq!(needing_stop(root, &[], None), Some(root.join("queue/CURRENT")));
        assert_eq!(needing_stop(root, &["queue".into()], None), None);
    }
}
