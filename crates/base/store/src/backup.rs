//! Online database backups. The output is a SQLite file for both backends.

use std::path::{Path, PathBuf};
use std::time::Duration;

use model::RunningTime;
use rusqlite::{Connection, OpenFlags, backup::Backup};

use crate::error::StoreError;
use crate::options::OpenOptions;
use crate::store::Store;

/// Pages per step: about 4 MB.
const STEP_PAGES: std::ffi::c_int = 1024;

impl Store {
    /// Writes a consistent copy to a new file, which appears under its name only when complete. Reads and writes
    /// continue meanwhile.
    pub async fn backup(&self, destination: impl Into<PathBuf>) -> Result<(), StoreError> {
        let (from, destination, busy_timeout) =
            (self.path().to_owned(), destination.into(), self.busy_timeout());
        let target = self.target().cloned();
        let copied = tokio::task::spawn_blocking(move || {
            if let Some(target) = target {
                return write_new(&destination, |temp_path| {
                    crate::postgres::transfer::export(&target, temp_path)
                });
            }
            let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
            let conn = Connection::open_with_flags(&from, flags)?;
            conn.busy_timeout(busy_timeout)?;
            copy(&conn, &destination)
        });
        copied.await.unwrap_or(Err(StoreError::Closed))
    }
}

/// Takes the backup that precedes a schema upgrade.
pub(crate) fn before_upgrade(
    conn: &Connection,
    options: &OpenOptions,
    schema: u32,
    now: RunningTime,
) -> Result<PathBuf, StoreError> {
    let directory = &options.backup_dir;
    std::fs::create_dir_all(directory).map_err(|source| StoreError::File {
        action: "create the directory",
        path: directory.clone(),
        source,
    })?;
    let to = directory.join(format!("muster-schema-{schema}-{}.db", now.0));
    copy(conn, &to)?;
    Ok(to)
}

/// Copies within one read transaction; otherwise each write by another connection would restart the copy.
pub(crate) fn copy(from: &Connection, to: &Path) -> Result<(), StoreError> {
    write_new(to, |temp_path| copy_pages(from, temp_path))
}

fn write_new(to: &Path, write: impl FnOnce(&Path) -> Result<(), StoreError>) -> Result<(), StoreError> {
    let io_error = |action| move |source| StoreError::File { action, path: to.to_owned(), source };
    if to.exists() {
        return Err(StoreError::Exists("the backup file"));
    }
    let mut name = to.as_os_str().to_owned();
    name.push(".part");
    let temp_path = PathBuf::from(name);
    // Create it with restrictive permissions first, because it will hold the whole database.
    make_private(&temp_path).map_err(io_error("write"))?;
    let outcome = write(&temp_path);
    if outcome.is_err() {
        // Best-effort cleanup; the original error is the one to report.
        let _ = std::fs::remove_file(&temp_path);
    }
    outcome?;
    std::fs::File::open(&temp_path).and_then(|file| file.sync_all()).map_err(io_error("write"))?;
    std::fs::rename(&temp_path, to).map_err(io_error("write"))
}

fn copy_pages(from: &Connection, temp_path: &Path) -> Result<(), StoreError> {
    let mut target = Connection::open(temp_path)?;
    target.execute_batch("PRAGMA synchronous = OFF")?;
    from.execute_batch("BEGIN")?;
    from.query_row("SELECT count(*) FROM migration", [], |_| Ok(()))?;
    let copied = Backup::new(from, &mut target)
        .and_then(|backup| backup.run_to_completion(STEP_PAGES, Duration::ZERO, None));
    from.execute_batch("COMMIT")?;
    copied?;
    Ok(())
}

fn make_private(path: &Path) -> std::io::Result<()> {
    let mut options = std::fs::File::options();
    options.write(true).create(true).truncate(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.open(path).map(drop)
}
