//! Opens a database for the store's threads: locks it, migrates it, takes an epoch and creates the connections.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::{RunningTime, WallTime};
use rusqlite::OpenFlags;
use rusqlite::config::DbConfig;

use crate::clock::{self, Reading};
use crate::error::StoreError;
use crate::options::{OpenOptions, Purpose};
use crate::postgres::{Session, SessionRole, Target, schema};
use crate::sql::Connection;
use crate::value::{signed, unsigned};
use crate::{cluster, migrate, reader};

pub(crate) struct OpenedDatabase {
    pub(crate) epoch: u64,
    pub(crate) clock: Reading,
    pub(crate) writer: Connection,
    pub(crate) readers: Vec<Connection>,
    pub(crate) lock: Option<File>,
}

pub(crate) fn sqlite(options: &OpenOptions, now: WallTime) -> Result<OpenedDatabase, StoreError> {
    let lock = (options.purpose == Purpose::Serve).then(|| lock(&options.path)).transpose()?;
    let conn = open_writer(options)?;
    migrate::run(&conn, options, RunningTime(now.0))?;
    let writer = Connection::Sqlite(conn);
    let clock = clock::resume(&writer, now)?;
    let epoch = match options.purpose {
        Purpose::Serve => {
            writer.execute_batch("PRAGMA synchronous = FULL; BEGIN IMMEDIATE")?;
            let epoch = cluster::join(&writer, clock.now)?;
            writer.execute_batch("COMMIT; PRAGMA synchronous = NORMAL")?;
            epoch
        }
        Purpose::Administer => last_epoch(&writer)?,
    };
    let readers = (0..options.readers.max(1)).map(|_| reader::open(&options.path, options.busy_timeout));
    Ok(OpenedDatabase { epoch, clock, writer, readers: readers.collect::<Result<_, _>>()?, lock })
}

/// One transaction under the write lock, so that servers can start concurrently.
pub(crate) fn postgres(
    target: &Arc<Target>,
    options: &OpenOptions,
    now: WallTime,
) -> Result<OpenedDatabase, StoreError> {
    let conn = Session::connection(target, SessionRole::Maintenance)?;
    conn.begin_write()?;
    conn.execute_batch("SET LOCAL idle_in_transaction_session_timeout = '4s'")?;
    schema::upgrade(&conn, &target.location, &options.build, RunningTime(now.0))?;
    let clock = clock::resume(&conn, now)?;
    let (epoch, role) = match options.purpose {
        Purpose::Serve => cluster::join(&conn, clock.now).map(|epoch| (epoch, SessionRole::Write(epoch)))?,
        Purpose::Administer => (last_epoch(&conn)?, SessionRole::Write(0)),
    };
    conn.commit()?;
    if options.purpose == Purpose::Serve {
        target.commits.track(signed(epoch));
    }
    let readers = (0..options.readers.max(1)).map(|_| Session::connection(target, SessionRole::Read));
    let writer = Session::connection(target, role)?;
    Ok(OpenedDatabase { epoch, clock, writer, readers: readers.collect::<Result<_, _>>()?, lock: None })
}

fn last_epoch(conn: &Connection) -> Result<u64, StoreError> {
    Ok(unsigned(conn.query_row("SELECT coalesce(max(epoch), 0) FROM server_start", [], |row| row.get(0))?))
}

/// Uses a separate lock file, so as not to disturb SQLite's own locks on the database.
pub(crate) fn lock(path: &Path) -> Result<File, StoreError> {
    let mut name = path.as_os_str().to_owned();
    name.push(".lock");
    let lock_path = PathBuf::from(name);
    let lock_error = |source| StoreError::File { action: "lock", path: lock_path.clone(), source };
    let file =
        File::options().create(true).truncate(false).write(true).open(&lock_path).map_err(lock_error)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(std::fs::TryLockError::WouldBlock) => Err(StoreError::InUse { path: path.to_owned() }),
        Err(std::fs::TryLockError::Error(source)) => Err(lock_error(source)),
    }
}

/// Checkpoints the WAL every 12,000 pages (48 MB), so that a hot page is copied once for many changes. The WAL stays
/// below 64 MiB between bursts.
fn open_writer(options: &OpenOptions) -> Result<rusqlite::Connection, StoreError> {
    let flags =
        OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_CREATE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let conn = rusqlite::Connection::open_with_flags(&options.path, flags)?;
    conn.busy_timeout(options.busy_timeout)?;
    reuse_statements(&conn)?;
    migrate::check_application_id(&conn, &options.path)?;
    conn.execute_batch(
        "PRAGMA journal_mode = WAL;
         PRAGMA synchronous = NORMAL;
         PRAGMA foreign_keys = ON;
         PRAGMA cache_size = -4096;
         PRAGMA temp_store = MEMORY;
         PRAGMA wal_autocheckpoint = 12000;
         PRAGMA journal_size_limit = 67108864;",
    )?;
    if let Some(bytes) = options.max_size {
        let page = conn.query_row("PRAGMA page_size", [], |row| row.get::<_, u32>(0))?;
        let pages = (bytes / u64::from(page.max(1))).clamp(1, u64::from(u32::MAX >> 1));
        conn.query_row(&format!("PRAGMA max_page_count = {pages}"), [], |_| Ok(()))?;
    }
    Ok(conn)
}

/// Makes a connection compile each statement once.
pub(crate) fn reuse_statements(conn: &rusqlite::Connection) -> rusqlite::Result<()> {
    // Background tasks cycle through their statements, so a cache that lacks room for all of them keeps missing.
    conn.set_prepared_statement_cache_capacity(512);
    // Otherwise SQLite recompiles a statement whenever a bound value might affect its plan.
    conn.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true).map(drop)
}
