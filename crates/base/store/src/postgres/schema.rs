//! Creates and upgrades the schema on PostgreSQL, from the migrations that SQLite uses.

use std::path::Path;

use model::RunningTime;

use super::{NOW, dialect};
use crate::error::StoreError;
use crate::migrate::{self, MIGRATIONS};
use crate::sql::{Connection, OptionalExtension};

/// Statements that only PostgreSQL needs, each after the migration with its number.
const ADDITIONS: &[(u32, &str)] = &[(19, include_str!("../../migrations/postgres.sql"))];

/// A server whose lease is younger than this, in milliseconds, counts as running.
const MAX_LEASE_AGE_MS: i64 = 15_000;

/// Brings the schema up to date. The caller holds the write lock.
pub(crate) fn upgrade(
    conn: &Connection,
    location: &str,
    build: &str,
    now: RunningTime,
) -> Result<(), StoreError> {
    let found = version(conn, location)?;
    if found == migrate::supported_version() {
        return Ok(());
    }
    if found > 0 && running_servers(conn)? > 0 {
        return Err(StoreError::ServersRunning { location: location.to_owned() });
    }
    apply(conn, found)?;
    for version in found + 1..=migrate::supported_version() {
        conn.execute(
            "INSERT INTO migration (version, build, applied_at, backup) VALUES (?1, ?2, ?3, '')",
            (version, build, now.0),
        )?;
    }
    Ok(())
}

/// Runs the migrations after `found`, without recording them.
pub(super) fn apply(conn: &Connection, found: u32) -> Result<(), StoreError> {
    for (version, sql) in (1..).zip(MIGRATIONS).skip(found as usize) {
        conn.execute_batch(&dialect::migration(sql))?;
        for (_, sql) in ADDITIONS.iter().filter(|(after, _)| *after == version) {
            conn.execute_batch(sql)?;
        }
    }
    Ok(())
}

pub(super) fn running_servers(conn: &Connection) -> Result<u32, StoreError> {
    let sql = format!("SELECT count(*) FROM server_lease WHERE renewed_at > {NOW} - {MAX_LEASE_AGE_MS}");
    Ok(conn.query_row(&sql, [], |row| row.get(0))?)
}

/// Returns the schema version, or 0 if the schema can be created in this database.
pub(super) fn version(conn: &Connection, location: &str) -> Result<u32, StoreError> {
    let unusable = |reason: String| Err(StoreError::Unusable { location: location.to_owned(), reason });
    let (release, encoding, has_schema, is_muster): (u32, String, bool, bool) = conn.query_row(
        "SELECT CAST(current_setting('server_version_num') AS BIGINT), current_setting('server_encoding'),
             current_schema() IS NOT NULL,
             (SELECT count(*) = 2 FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid
              JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname = current_schema()
                  AND (c.relname, a.attname) IN (('migration', 'backup'), ('server_start', 'alive_at')))",
        [],
        |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?, row.get(3)?)),
    )?;
    if release < 130_000 {
        return unusable("PostgreSQL 13 or newer is required".to_owned());
    }
    if !matches!(encoding.as_str(), "UTF8" | "SQL_ASCII") {
        return unusable(format!("its encoding is {encoding}; create it with ENCODING 'UTF8'"));
    }
    if !has_schema {
        return unusable("no schema in its search_path exists; create one".to_owned());
    }
    if is_muster {
        let newest =
            conn.query_row(migrate::SELECT_NEWEST, [], |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?)));
        return migrate::check_supported(newest.optional()?, Path::new(location));
    }
    let mut select = conn.prepare_cached(
        "SELECT CAST(tablename AS TEXT) FROM pg_tables WHERE schemaname = current_schema()",
    )?;
    let present = select.query_map([], |row| row.get(0))?.collect::<Result<Vec<String>, _>>()?;
    if !present.is_empty()
        && let Some(table) =
            migrate::tables(migrate::supported_version())?.iter().find(|it| present.contains(&it.name))
    {
        return unusable(format!(
            "its table \"{}\" belongs to another application; use an empty database",
            table.name
        ));
    }
    Ok(0)
}
