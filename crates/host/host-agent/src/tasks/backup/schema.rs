//! Finds what a migration would change among the files of a volume: SQLite databases, and files that name a version.
//! SQLite only ever opens a private copy, so the app's own files are never written to.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use host_proto::task::schema::{self, MAX_FINGERPRINTS, UNREADABLE, is_busy_column, is_migration_table};
use restic::is_sqlite;
use rusqlite::Connection;
use rusqlite::config::DbConfig;
use rusqlite::types::ValueRef;
use sha2::{Digest as _, Sha256};

use super::databases::{SQLITE_MIN_PAGE_BYTES, copy_sqlite, has_database_extension, open_regular};

/// Apps keep these files near the top, above any number of uploads.
const MAX_DEPTH: usize = 4;
const MAX_ENTRIES: usize = 50_000;
const MAX_VERSION_FILE_BYTES: u64 = 64 << 10;
/// Words in names such as `version.php`, `PG_VERSION` and `mysql_upgrade_info`.
const VERSION_WORDS: [&str; 3] = ["version", "upgrade", "migrations"];
/// Words in the names of files that change without a migration.
const BUSY_WORDS: [&str; 4] = ["log", "lock", "pid", "check"];
/// A larger database takes too long to copy.
const MAX_SQLITE_BYTES: u64 = 2 << 30;
const MAX_MIGRATION_ROWS: usize = 100_000;

/// The fingerprint of a file, and those of its tables.
struct Fingerprint {
    whole: String,
    tables: BTreeMap<String, String>,
}

impl Fingerprint {
    const fn without_tables(whole: String) -> Self {
        Self { whole, tables: BTreeMap::new() }
    }
}

/// The lines of a job's log. `spool` is a directory for the copies.
pub(super) fn lines(root: &Path, spool: &Path) -> io::Result<Vec<String>> {
    let mut lines = Vec::new();
    for (path, found) in fingerprints(root, spool)? {
        lines.push(schema::line(&path, &found.whole));
        lines.extend(found.tables.iter().map(|(table, fingerprint)| schema::table_line(table, fingerprint)));
    }
    Ok(lines)
}

fn fingerprints(root: &Path, spool: &Path) -> io::Result<BTreeMap<String, Fingerprint>> {
    let mut found = BTreeMap::new();
    let mut pending = VecDeque::from([(root.to_owned(), 0)]);
    let mut remaining = MAX_ENTRIES;
    // A volume that cannot be read must not look like one without databases.
    root.symlink_metadata()?;
    while let Some((path, depth)) = pending.pop_front().filter(|_| found.len() < MAX_FINGERPRINTS) {
        let Ok(metadata) = path.symlink_metadata() else { continue };
        if metadata.is_dir() && depth < MAX_DEPTH {
            for entry in path.read_dir().into_iter().flatten().flatten().take(remaining) {
                remaining -= 1;
                pending.push_back((entry.path(), depth + 1));
            }
        }
        if metadata.is_file()
            && let Some(fingerprint) = fingerprint(&path, metadata.len(), spool)
        {
            // A bind mount can be a single file.
            let top = if depth == 0 { root.parent().unwrap_or(root) } else { root };
            found.insert(path.strip_prefix(top).unwrap_or(&path).display().to_string(), fingerprint);
        }
    }
    Ok(found)
}

fn fingerprint(path: &Path, bytes: u64, spool: &Path) -> Option<Fingerprint> {
    if bytes == 0 {
        return None;
    }
    if bytes.is_multiple_of(SQLITE_MIN_PAGE_BYTES) && is_sqlite(&open_regular(path)?) {
        let read = if bytes > MAX_SQLITE_BYTES { None } else { sqlite_fingerprint(path, spool) };
        return Some(read.unwrap_or_else(|| Fingerprint::without_tables(UNREADABLE.to_owned())));
    }
    let name = path.file_name()?.to_string_lossy().to_ascii_lowercase();
    if has_database_extension(path) {
        return Some(Fingerprint::without_tables(UNREADABLE.to_owned()));
    }
    let words: Vec<&str> = name.split(|character: char| !character.is_ascii_alphabetic()).collect();
    let names_version = words.iter().any(|word| VERSION_WORDS.contains(word))
        && !words.iter().any(|word| BUSY_WORDS.contains(word));
    if bytes > MAX_VERSION_FILE_BYTES || !names_version {
        return None;
    }
    let mut content = Vec::new();
    open_regular(path)?.take(MAX_VERSION_FILE_BYTES).read_to_end(&mut content).ok()?;
    Some(Fingerprint::without_tables(short(Sha256::new_with_prefix(content))))
}

fn sqlite_fingerprint(path: &Path, spool: &Path) -> Option<Fingerprint> {
    let directory = tempfile::tempdir_in(spool).ok()?;
    copy_sqlite(path, |suffix| File::create(directory.path().join(format!("copy{suffix}")))).ok()?;
    hash_schema(&directory.path().join("copy")).ok()
}

fn hash_schema(copy: &Path) -> rusqlite::Result<Fingerprint> {
    let database = Connection::open(copy)?;
    // A container wrote the file.
    database.set_db_config(DbConfig::SQLITE_DBCONFIG_DEFENSIVE, true)?;
    database.set_db_config(DbConfig::SQLITE_DBCONFIG_TRUSTED_SCHEMA, false)?;
    let version: i64 = database.query_row("PRAGMA user_version", [], |row| row.get(0))?;
    // Views and virtual tables have no root page, and are never queried.
    let sql = "SELECT tbl_name, sql, type = 'table' AND rootpage > 0 FROM sqlite_master
               WHERE sql IS NOT NULL AND name NOT LIKE 'sqlite_%' ORDER BY name";
    let mut objects = database.prepare(sql)?;
    let mut objects = objects.query([])?;
    let mut hashes: BTreeMap<String, Sha256> = BTreeMap::new();
    while let Some(object) = objects.next()? {
        let table: String = object.get(0)?;
        let hash = hashes.entry(table.clone()).or_default();
        hash.update(object.get::<_, String>(1)?);
        if object.get(2)? && is_migration_table(&table) {
            hash.update(applied_migrations(&database, &table)?.join("\n"));
        }
    }
    let tables: BTreeMap<String, String> =
        hashes.into_iter().map(|(table, hash)| (table, short(hash))).collect();
    let mut whole = Sha256::new_with_prefix(version.to_be_bytes());
    tables.values().for_each(|fingerprint| whole.update(fingerprint));
    Ok(Fingerprint { whole: short(whole), tables })
}

/// The sorted rows of a migration table, without the values that change by themselves.
fn applied_migrations(database: &Connection, table: &str) -> rusqlite::Result<Vec<String>> {
    let sql = "SELECT name FROM pragma_table_info(?1) WHERE type LIKE '%date%' OR type LIKE '%time%'";
    let times: Vec<String> =
        database.prepare(sql)?.query_map([table], |row| row.get(0))?.collect::<Result<_, _>>()?;
    let quoted = table.replace('"', "\"\"");
    let mut select = database.prepare(&format!("SELECT * FROM \"{quoted}\" LIMIT {MAX_MIGRATION_ROWS}"))?;
    let mut columns: Vec<String> = select.column_names().map(str::to_owned).collect();
    columns.retain(|name| !is_busy_column(name) && !times.contains(name));
    let mut applied = Vec::new();
    let mut rows = select.query([])?;
    while let Some(row) = rows.next()? {
        let mut values = Vec::new();
        for column in &columns {
            values.push(Some(row.get_ref(column.as_str())?).filter(|value| !is_time(*value)));
        }
        applied.push(format!("{values:?}"));
    }
    applied.sort();
    Ok(applied)
}

/// Whether a value begins with a date and a time of day.
fn is_time(value: ValueRef<'_>) -> bool {
    const SHAPE: &[u8] = b"0000-00-00 00:00";
    let ValueRef::Text(text) = value else { return false };
    let shape = text.iter().take(SHAPE.len()).map(|&byte| match byte {
        b'0'..=b'9' => b'0',
        b'T' => b' ',
        other => other,
    });
    shape.eq(SHAPE.iter().copied())
}

fn short(hash: Sha256) -> String {
    hex::encode(&hash.finalize()[..8])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_migration_changes_the_fingerprint_of_an_open_database() {
        let volume = tempfile::tempdir().unwrap();
        let spool = tempfile::tempdir().unwrap();
        std::fs::create_dir(volume.path().join("data")).unwrap();
        let app = Connection::open(volume.path().join("data/app.db")).unwrap();
        let after = |sql: &str| {
            app.execute_batch(sql).unwrap();
            fingerprints(volume.path(), spool.path()).unwrap().remove("data/app.db").unwrap().whole
        };
        let mut last = after(
            "PRAGMA journal_mode = WAL; CREATE TABLE notes (text); CREATE TABLE knex_migrations (name);
             CREATE TABLE knex_migrations_lock (is_locked)",
        );
        assert_ne!(last, UNREADABLE);
        assert_eq!(
            after("INSERT INTO notes VALUES (1); INSERT INTO knex_migrations_lock VALUES (1); ANALYZE"),
            last
        );
        for migration in [
            "ALTER TABLE notes ADD title",
            "INSERT INTO knex_migrations VALUES ('a')",
            "PRAGMA user_version = 2",
        ] {
            let next = after(migration);
            assert_ne!(next, last, "{migration}");
            last = next;
        }
    }

    #[test]
    fn a_heartbeat_is_no_migration_and_a_migration_names_its_table() {
        let volume = tempfile::tempdir().unwrap();
        let spool = tempfile::tempdir().unwrap();
        let app = Connection::open(volume.path().join("app.db")).unwrap();
        let after = |sql: &str| {
            app.execute_batch(sql).unwrap();
            schema::parse(&lines(volume.path(), spool.path()).unwrap().join("\n"))
        };
        let first = after(
            "CREATE TABLE notes (text); CREATE TABLE version (version, cron_on, tick TIMESTAMP, is_locked, note);
             INSERT INTO version VALUES (20, 1, 1, 0, '2027-01-01T10:00:00Z')",
        );
        assert_eq!(
            after("UPDATE version SET cron_on = 2, tick = 2, is_locked = 1, note = '2027-01-01T10:01:00Z'"),
            first
        );
        let second = after("UPDATE version SET version = 21");
        assert_ne!(second["app.db"], first["app.db"]);
        assert_eq!(schema::changed_tables("app.db", &first, &second), ["version"]);
        assert_eq!(
            schema::changed_tables("app.db", &second, &after("ALTER TABLE notes ADD title")),
            ["notes"]
        );
    }

    #[test]
    fn version_files_count_and_other_databases_are_unreadable() {
        let volume = tempfile::tempdir().unwrap();
        let after = |name: &str, content: &str| {
            std::fs::write(volume.path().join(name), content).unwrap();
            schema::parse(&lines(volume.path(), volume.path()).unwrap().join("\n"))
        };
        let first = after("version.php", "30");
        assert_eq!(after("photo.jpg", "x"), first);
        assert_eq!(after("upgrade.lock", "4711"), first);
        assert_ne!(after("version.php", "31"), first);
        assert_eq!(after("metabase.mv.db", "H:2")["metabase.mv.db"], UNREADABLE);
        assert!(fingerprints(&volume.path().join("gone"), volume.path()).is_err());
    }
}
