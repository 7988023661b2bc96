//! An offline database file, such as a backup: read-only inspection, and marking it as restored.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use model::WallTime;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use rusqlite::{Connection, OpenFlags, OptionalExtension};

use crate::clock;
use crate::error::StoreError;
use crate::history::{LOSS, Loss};
use crate::{backup, migrate};

/// The setting that holds the time of the restore, in Unix milliseconds.
pub const RESTORED_AT: &str = "restored_at";
/// The setting that holds the creation time of the restored backup, in Unix milliseconds.
pub const RESTORED_FROM: &str = "restored_from";

/// Epoch increment on restore. The lost server may have restarted this many times since the backup, and its messages
/// must not look newer than the restored server's.
pub(crate) const RESTORE_EPOCH_JUMP: i64 = 1_000;

/// A database file that no server has open.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatabaseCopy {
    path: PathBuf,
    schema: u32,
}

/// Object counts of a database.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counts {
    pub agents: u64,
    pub configs: u64,
    pub hosts: u64,
    pub projects: u64,
    pub services: u64,
}

impl DatabaseCopy {
    /// Copies a database, which may be in use. The copy is consistent and appears under its name only when complete.
    /// Blocks.
    pub fn create(from: &Path, to: &Path) -> Result<Self, StoreError> {
        let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let copied = Connection::open_with_flags(from, flags).map_err(StoreError::from).and_then(|conn| {
            conn.busy_timeout(Duration::from_secs(10))?;
            migrate::check_application_id(&conn, from)?;
            backup::copy(&conn, to)
        });
        copied.map_err(|error| error.with_path(from))?;
        Self::open(to)
    }

    /// Opens a copy. A schema newer than this build's is rejected.
    pub fn open(path: &Path) -> Result<Self, StoreError> {
        let mut copy = Self { path: path.to_owned(), schema: 0 };
        let conn = copy.open_read_only()?;
        let schema =
            migrate::check_application_id(&conn, path).and_then(|()| migrate::schema_version(&conn, path));
        copy.schema = schema.map_err(|error| error.with_path(path))?;
        Ok(copy)
    }

    /// Moves the copy to the place of a database that no server has open. That database is saved as `kept`.
    pub fn replace(self, database: &Path, kept: &Path) -> Result<(), StoreError> {
        let _lock = crate::open::lock(database)?;
        if database.exists() {
            let conn = Connection::open(database)?;
            backup::copy(&conn, kept)?;
            // Its write-ahead log must not be applied to the copy.
            conn.execute_batch("PRAGMA journal_mode = DELETE")?;
        }
        std::fs::rename(&self.path, database).map_err(|source| StoreError::File {
            action: "replace",
            path: database.to_owned(),
            source,
        })
    }

    /// Returns the schema version.
    pub const fn schema(&self) -> u32 {
        self.schema
    }

    pub fn setting(&self, name: &str) -> Result<Option<String>, StoreError> {
        let conn = self.open_read_only()?;
        let value = conn.query_row("SELECT value FROM setting WHERE name = ?1", [name], |row| row.get(0));
        value.optional().map_err(|error| StoreError::from(error).with_path(&self.path))
    }

    /// Counts objects. Tables that an older schema lacks count as zero.
    pub fn counts(&self) -> Result<Counts, StoreError> {
        let conn = self.open_read_only()?;
        let count = |table: &str| -> Result<u64, StoreError> {
            let table_exists = "SELECT count(*) FROM sqlite_schema WHERE type = 'table' AND name = ?1";
            if conn.query_row(table_exists, [table], |row| row.get::<_, i64>(0))? == 0 {
                return Ok(0);
            }
            // Packages and connection profiles share the table of configurations.
            let filter = if table == "config" { "WHERE name NOT LIKE '%/%'" } else { "" };
            let count = format!("SELECT count(*) FROM {table} {filter}");
            Ok(u64::try_from(conn.query_row(&count, [], |row| row.get::<_, i64>(0))?).unwrap_or(0))
        };
        let count_all = || -> Result<Counts, StoreError> {
            Ok(Counts {
                agents: count("agent")?,
                configs: count("config")?,
                hosts: count("host")?,
                projects: count("project")?,
                services: count("service")?,
            })
        };
        count_all().map_err(|error| error.with_path(&self.path))
    }

    /// The SHA-256 of every file in the blob store that the database refers to.
    pub fn file_blobs(&self) -> Result<std::collections::BTreeSet<String>, StoreError> {
        let conn = crate::sql::Connection::Sqlite(self.open_read_only()?);
        file_blobs(&conn, self.schema()).map_err(|error| error.with_path(&self.path))
    }

    /// Runs SQLite's `quick_check` over every page and returns the problem found, if any.
    pub fn check(&self) -> Result<Option<String>, StoreError> {
        let found =
            self.open_read_only()?.query_row("PRAGMA quick_check(1)", [], |row| row.get::<_, String>(0));
        let found = found.map_err(|error| StoreError::from(error).with_path(&self.path))?;
        Ok((found != "ok").then_some(found))
    }

    /// Checks that the database is writable. Returns `StoreError::Busy` if another process holds it.
    pub fn try_write(&self) -> Result<(), StoreError> {
        let attempt = || -> Result<(), StoreError> {
            let conn = Connection::open_with_flags(&self.path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
            conn.busy_timeout(Duration::from_secs(1))?;
            Ok(conn.execute_batch("BEGIN IMMEDIATE; ROLLBACK")?)
        };
        attempt().map_err(|error| error.with_path(&self.path))
    }

    /// Durably marks the database as restored, which freezes unattended work, and raises the epoch of the next server.
    pub fn mark_restored(&self, wall: WallTime, backup_time: WallTime) -> Result<(), StoreError> {
        let mark = || -> Result<(), StoreError> {
            let conn = crate::sql::Connection::Sqlite(Connection::open(&self.path)?);
            conn.execute_batch("PRAGMA synchronous = FULL; BEGIN IMMEDIATE")?;
            let clock::Reading { now, calendar } = clock::resume(&conn, wall)?;
            clock::put(&conn, now, Some(&calendar))?;
            conn.execute(
                "INSERT INTO server_start (epoch, started_at, alive_at)
                 SELECT coalesce(max(epoch), 0) + ?1, ?2, ?2 FROM server_start",
                (RESTORE_EPOCH_JUMP, now.0),
            )?;
            let evidence = "the data was restored from a backup".to_owned();
            let loss = serde_json::json!(Loss { at: now, evidence, is_released: false });
            for (name, value) in [
                (RESTORED_AT, wall.0.to_string()),
                (RESTORED_FROM, backup_time.0.to_string()),
                (LOSS, loss.to_string()),
            ] {
                conn.execute(
                    "INSERT INTO setting (name, value) VALUES (?1, ?2)
                     ON CONFLICT (name) DO UPDATE SET value = excluded.value",
                    (name, value),
                )?;
            }
            conn.execute_batch("COMMIT; PRAGMA wal_checkpoint(TRUNCATE)")?;
            Ok(())
        };
        mark().map_err(|error| error.with_path(&self.path))
    }

    /// Stores a setting as JSON.
    pub fn put_setting(&self, name: &'static str, value: &impl serde::Serialize) -> Result<(), StoreError> {
        let conn = crate::sql::Connection::Sqlite(Connection::open(&self.path)?);
        crate::history::save(&conn, name, value).map_err(|error| error.with_path(&self.path))
    }

    /// Opens a read-only connection. Without a WAL file, it creates no files and takes no lock.
    pub(crate) fn open_read_only(&self) -> Result<Connection, StoreError> {
        let mut wal_path = self.path.as_os_str().to_owned();
        wal_path.push("-wal");
        let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        if Path::new(&wal_path).exists() {
            let conn = Connection::open_with_flags(&self.path, flags)?;
            conn.busy_timeout(Duration::from_secs(5))?;
            return Ok(conn);
        }
        const URI_SYNTAX: &AsciiSet = &CONTROLS.add(b'%').add(b'?').add(b'#');
        let path = self.path.to_string_lossy();
        let uri = format!("file:{}?immutable=1", utf8_percent_encode(&path, URI_SYNTAX));
        Ok(Connection::open_with_flags(uri, flags | OpenFlags::SQLITE_OPEN_URI)?)
    }
}

/// Backups and garbage collection both rely on this query, so it must cover every table that refers to file blobs. Each
/// source has its first schema version, because a backup may read an older database.
pub fn file_blobs(conn: &crate::sql::Connection, schema: u32) -> Result<BTreeSet<String>, StoreError> {
    const SOURCES: &[(u32, &str)] = &[
        (9, "SELECT sha256 FROM package_file"),
        (16, "SELECT sha256 FROM agent_binary"),
        (15, "SELECT substr(digest, 8) FROM registry_blob"),
    ];
    let mut all = BTreeSet::new();
    for (_, sql) in SOURCES.iter().filter(|(first, _)| schema >= *first) {
        for sha256 in conn.prepare_cached(sql)?.query_map([], |row| row.get(0))? {
            all.insert(sha256?);
        }
    }
    Ok(all)
}
