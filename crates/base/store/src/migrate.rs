//! Schema migrations. An existing database is backed up first, and a newer schema is rejected. Every released schema
//! has a fixture in `store-tests/tests/fixtures` that later builds must open.

use std::path::Path;

use model::RunningTime;
use rusqlite::{Connection, OptionalExtension};

use crate::backup;
use crate::error::StoreError;
use crate::options::OpenOptions;

/// The migrations in order, starting at schema 1. Released ones are never edited.
pub(crate) const MIGRATIONS: &[&str] = &[
    include_str!("../migrations/0001_foundation.sql"),
    include_str!("../migrations/0002_configurations.sql"),
    include_str!("../migrations/0003_hosts.sql"),
    include_str!("../migrations/0004_names_of_services.sql"),
    include_str!("../migrations/0005_history_of_hosts.sql"),
    include_str!("../migrations/0006_changes_of_revisions.sql"),
    include_str!("../migrations/0007_config_secrets.sql"),
    include_str!("../migrations/0008_blobs.sql"),
    include_str!("../migrations/0009_offers.sql"),
    include_str!("../migrations/0010_certificates.sql"),
    include_str!("../migrations/0011_mesh.sql"),
    include_str!("../migrations/0012_ingress.sql"),
    include_str!("../migrations/0013_failover.sql"),
    include_str!("../migrations/0014_tasks.sql"),
    include_str!("../migrations/0015_registry_and_backups.sql"),
    include_str!("../migrations/0016_upgrades.sql"),
    include_str!("../migrations/0017_rollout_stages.sql"),
    include_str!("../migrations/0018_webhooks.sql"),
    include_str!("../migrations/0019_cluster.sql"),
    include_str!("../migrations/0020_agent_baselines.sql"),
    include_str!("../migrations/0021_access.sql"),
    include_str!("../migrations/0022_adoption.sql"),
    include_str!("../migrations/0023_token_defaults.sql"),
    include_str!("../migrations/0024_layers.sql"),
    include_str!("../migrations/0025_scopes.sql"),
    include_str!("../migrations/0026_sign_in.sql"),
    include_str!("../migrations/0027_alerts.sql"),
    include_str!("../migrations/0028_project_sources.sql"),
    include_str!("../migrations/0029_domain_rules.sql"),
    include_str!("../migrations/0030_health_history.sql"),
    include_str!("../migrations/0031_charts.sql"),
    include_str!("../migrations/0032_canaries_and_image_checks.sql"),
    include_str!("../migrations/0033_host_confirmations.sql"),
    include_str!("../migrations/0034_scope_limits.sql"),
    include_str!("../migrations/0035_agent_confirmations.sql"),
    include_str!("../migrations/0036_proven_revisions.sql"),
    include_str!("../migrations/0037_history.sql"),
    include_str!("../migrations/0038_owners.sql"),
    include_str!("../migrations/0039_agent_delivery.sql"),
    include_str!("../migrations/0040_maintenance_since.sql"),
    include_str!("../migrations/0041_deployment_watch.sql"),
    include_str!("../migrations/0042_channels.sql"),
    include_str!("../migrations/0043_declared_backups.sql"),
    include_str!("../migrations/0044_trash.sql"),
    include_str!("../migrations/0045_moves.sql"),
    include_str!("../migrations/0046_rehearsals.sql"),
    include_str!("../migrations/0047_samples.sql"),
    include_str!("../migrations/0048_chunks.sql"),
    include_str!("../migrations/0049_project_domains.sql"),
    include_str!("../migrations/0050_hosting_changes.sql"),
    include_str!("../migrations/0051_aborted_deployments.sql"),
    include_str!("../migrations/0052_project_records.sql"),
    include_str!("../migrations/0053_placement_causes.sql"),
    include_str!("../migrations/0054_assignment_history.sql"),
    include_str!("../migrations/0055_trash_period.sql"),
    include_str!("../migrations/0056_removed_services.sql"),
    include_str!("../migrations/0057_usage_history.sql"),
    include_str!("../migrations/0058_domain_baselines.sql"),
    include_str!("../migrations/0059_telemetry_usage.sql"),
    include_str!("../migrations/0060_commit_statuses.sql"),
    include_str!("../migrations/0061_project_kinds.sql"),
    include_str!("../migrations/0062_safe_defaults.sql"),
    include_str!("../migrations/0063_deployment_stages.sql"),
    include_str!("../migrations/0064_source_attempts.sql"),
    include_str!("../migrations/0065_deployment_plans.sql"),
    include_str!("../migrations/0066_command_status.sql"),
    include_str!("../migrations/0067_fleet_loss_and_upgrades.sql"),
];

/// "mstr": distinguishes Muster's databases from other applications'.
const APPLICATION_ID: i32 = 0x6d73_7472;

/// Selects the input of `check_supported`.
pub(crate) const SELECT_NEWEST: &str =
    "SELECT version, build, backup FROM migration ORDER BY version DESC LIMIT 1";

/// The newest schema of this build.
pub(crate) fn supported_version() -> u32 {
    u32::try_from(MIGRATIONS.len()).unwrap_or(u32::MAX)
}

/// Rejects a file that is not a Muster database, before anything is written to it.
pub(crate) fn check_application_id(conn: &Connection, path: &Path) -> Result<(), StoreError> {
    let invalid = |reason: String| StoreError::InvalidDatabase { path: path.to_owned(), reason };
    let id =
        conn.query_row("PRAGMA application_id", [], |row| row.get::<_, i32>(0)).map_err(
            |error| match error.sqlite_error_code() {
                Some(rusqlite::ErrorCode::NotADatabase | rusqlite::ErrorCode::DatabaseCorrupt) => {
                    invalid(error.to_string())
                }
                _ => StoreError::from(error),
            },
        )?;
    let tables = conn.query_row("SELECT count(*) FROM sqlite_master", [], |row| row.get::<_, i64>(0))?;
    if id == APPLICATION_ID || (id == 0 && tables == 0) {
        return Ok(());
    }
    Err(invalid("it belongs to another application".to_owned()))
}

pub(crate) fn run(conn: &Connection, options: &OpenOptions, now: RunningTime) -> Result<(), StoreError> {
    let found = schema_version(conn, &options.path)?;
    if found == supported_version() {
        return Ok(());
    }
    let backup = match found {
        0 => String::new(),
        found => backup::before_upgrade(conn, options, found, now)?.display().to_string(),
    };
    conn.execute_batch("PRAGMA synchronous = FULL; BEGIN IMMEDIATE")?;
    let outcome = upgrade(conn, &options.path, &options.build, now, &backup);
    match &outcome {
        Ok(()) => conn.execute_batch("COMMIT; PRAGMA synchronous = NORMAL")?,
        Err(_) => {
            conn.execute_batch("ROLLBACK; PRAGMA synchronous = NORMAL")?;
            // The database is unchanged, and the next start takes another copy.
            let _ = std::fs::remove_file(&backup);
        }
    }
    outcome
}

/// Returns the file's schema version; 0 if it has none, and an error if it is newer than this build.
pub(crate) fn schema_version(conn: &Connection, path: &Path) -> Result<u32, StoreError> {
    let exists = conn
        .query_row("SELECT 1 FROM sqlite_master WHERE type = 'table' AND name = 'migration'", [], |_| Ok(()))
        .optional()?;
    if exists.is_none() {
        return Ok(0);
    }
    let newest = conn.query_row(SELECT_NEWEST, [], |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?)));
    check_supported(newest.optional()?, path)
}

pub(crate) fn check_supported(newest: Option<(u32, String, String)>, path: &Path) -> Result<u32, StoreError> {
    match newest {
        None => {
            Err(StoreError::InvalidDatabase { path: path.to_owned(), reason: "it has no schema".to_owned() })
        }
        Some((found, written_by, backup)) if found > supported_version() => Err(StoreError::NewerSchema {
            path: path.to_owned(),
            found,
            supported: supported_version(),
            written_by,
            backup: if backup.is_empty() { "none available".to_owned() } else { backup },
        }),
        Some((found, ..)) => Ok(found),
    }
}

pub(crate) fn upgrade(
    conn: &Connection,
    path: &Path,
    build: &str,
    now: RunningTime,
    backup: &str,
) -> Result<(), StoreError> {
    // Read again inside the transaction: another process may have migrated it.
    let found = schema_version(conn, path)?;
    for (version, sql) in (1u32..).zip(MIGRATIONS).skip(found as usize) {
        conn.execute_batch(sql)?;
        conn.execute(
            "INSERT INTO migration (version, build, applied_at, backup) VALUES (?1, ?2, ?3, ?4)",
            (version, build, now.0, backup),
        )?;
    }
    conn.execute_batch(&format!("PRAGMA application_id = {APPLICATION_ID}"))?;
    Ok(())
}

/// Creates the empty tables of a schema version, without recording the migrations.
pub(crate) fn create(conn: &Connection, version: u32) -> Result<(), StoreError> {
    MIGRATIONS.iter().take(version as usize).try_for_each(|sql| conn.execute_batch(sql))?;
    Ok(conn.execute_batch(&format!("PRAGMA application_id = {APPLICATION_ID}"))?)
}

pub(crate) struct TableSchema {
    pub(crate) name: String,
    pub(crate) columns: Vec<String>,
    /// The auto-generated key column.
    pub(crate) generated_key: Option<String>,
    pub(crate) never_reuses_keys: bool,
}

/// The tables of a schema version, each after those that it references.
pub(crate) fn tables(version: u32) -> Result<Vec<TableSchema>, StoreError> {
    let conn = Connection::open_in_memory()?;
    create(&conn, version)?;
    let mut select = conn.prepare(
        "SELECT t.name, (SELECT group_concat(name) FROM pragma_table_info(t.name)),
             (SELECT name FROM pragma_table_info(t.name) WHERE pk = 1 AND t.sql LIKE '%INTEGER PRIMARY KEY%'),
             t.sql LIKE '%AUTOINCREMENT%'
         FROM sqlite_schema t WHERE t.type = 'table' AND t.name <> 'sqlite_sequence' ORDER BY t.rowid",
    )?;
    let tables = select.query_map([], |row| {
        Ok(TableSchema {
            name: row.get(0)?,
            columns: row.get::<_, String>(1)?.split(',').map(str::to_owned).collect(),
            generated_key: row.get(2)?,
            never_reuses_keys: row.get(3)?,
        })
    })?;
    Ok(tables.collect::<Result<_, _>>()?)
}
