//! Finds what a migration would change among the files of a volume: SQLite databases, and files that name a version.
//! SQLite only ever opens a private copy, so the app's own files are never written to.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use host_proto::task::schema::{MAX_FINGERPRINTS, UNREADABLE, is_migration_table};
use rusqlite::Connection;
use rusqlite::config::DbConfig;
use sha2::{Digest as _, Sha256};

use super::databases::{copy_sqlite, has_database_extension, is_sqlite, open_regular};

/// Apps keep these files near the top, above any number of uploads.
const MAX_DEPTH: usize = 4;
const MAX_ENTRIES: usize = 50_000;
const MAX_VERSION_FILE_BYTES: u64 = 64 << 10;
/// Words in names such as `version.php`, `PG_VERSION` and `mysql_upgrade_info`.
const VERSION_WORDS: [&str; 3] = ["version", "upgrade", "migrations"];
/// A larger database takes too long to copy.
const MAX_SQLITE_BYTES: u64 = 2 << 30;
const SQLITE_MIN_PAGE_BYTES: u64 = 512;
const MAX_MIGRATION_ROWS: usize = 100_000;

/// The fingerprints by path. `spool` is a directory for the copies.
pub(super) fn fingerprints(root: &Path, spool: &Path) -> io::Result<BTreeMap<String, String>> {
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

fn fingerprint(path: &Path, bytes: u64, spool: &Path) -> Option<String> {
    if bytes == 0 {
        return None;
    }
    if bytes.is_multiple_of(SQLITE_MIN_PAGE_BYTES) && is_sqlite(&open_regular(path)?) {
        let read = if bytes > MAX_SQLITE_BYTES { None } else { sqlite_fingerprint(path, spool) };
        return Some(read.unwrap_or_else(|| UNREADABLE.to_owned()));
    }
    let name = path.file_name()?.to_string_lossy().to_ascii_lowercase();
    if has_database_extension(path) {
        return Some(UNREADABLE.to_owned());
    }
    let words: Vec<&str> = name.split(|character: char| !character.is_ascii_alphabetic()).collect();
    let names_version = words.iter().any(|word| VERSION_WORDS.contains(word)) && !words.contains(&"log");
    if bytes > MAX_VERSION_FILE_BYTES || !names_version {
        return None;
    }
    let mut content = Vec::new();
    open_regular(path)?.take(MAX_VERSION_FILE_BYTES).read_to_end(&mut content).ok()?;
    Some(short(Sha256::new_with_prefix(content)))
}

fn sqlite_fingerprint(path: &Path, spool: &Path) -> Option<String> {
    let directory = tempfile::tempdir_in(spool).ok()?;
    copy_sqlite(path, |suffix| File::create(directory.path().join(format!("copy{suffix}")))).ok()?;
    hash_schema(&directory.path().join("copy")).ok()
}

fn hash_schema(copy: &Path) -> rusqlite::Result<String> {
    let database = Connection::open(copy)?;
    // A container wrote the file.
    database.set_db_config(DbConfig::SQLITE_DBCONFIG_DEFENSIVE, true)?;
    database.set_db_config(DbConfig::SQLITE_DBCONFIG_TRUSTED_SCHEMA, false)?;
    let version: i64 = database.query_row("PRAGMA user_version", [], |row| row.get(0))?;
    let mut hash = Sha256::new_with_prefix(version.to_be_bytes());
    // Views and virtual tables have no root page, and are never queried.
    let sql = "SELECT name, sql, type = 'table' AND rootpage > 0 FROM sqlite_master
               WHERE sql IS NOT NULL AND name NOT LIKE 'sqlite_%' ORDER BY name";
    let mut objects = database.prepare(sql)?;
    let mut objects = objects.query([])?;
    while let Some(object) = objects.next()? {
        let name: String = object.get(0)?;
        hash.update(object.get::<_, String>(1)?);
        if object.get(2)? && is_migration_table(&name) {
            hash_rows(&database, &name, &mut hash)?;
        }
    }
    Ok(short(hash))
}

fn hash_rows(database: &Connection, table: &str, hash: &mut Sha256) -> rusqlite::Result<()> {
    let quoted = table.replace('"', "\"\"");
    let mut select = database.prepare(&format!("SELECT * FROM \"{quoted}\" LIMIT {MAX_MIGRATION_ROWS}"))?;
    let columns = select.column_count();
    let mut rows = select.query([])?;
    while let Some(row) = rows.next()? {
        for column in 0..columns {
            hash.update(format!("{:?}", row.get_ref(column)?));
        }
    }
    Ok(())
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
            fingerprints(volume.path(), spool.path()).unwrap().remove("data/app.db").unwrap()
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
    fn version_files_count_and_other_databases_are_unreadable() {
        let volume = tempfile::tempdir().unwrap();
        let after = |name: &str, content: &str| {
            std::fs::write(volume.path().join(name), content).unwrap();
            fingerprints(volume.path(), volume.path()).unwrap()
        };
        let first = after("version.php", "30");
        assert_eq!(after("photo.jpg", "x"), first);
        assert_ne!(after("version.php", "31"), first);
        assert_eq!(after("metabase.mv.db", "H:2")["metabase.mv.db"], UNREADABLE);
        assert!(fingerprints(&volume.path().join("gone"), volume.path()).is_err());
    }
}
