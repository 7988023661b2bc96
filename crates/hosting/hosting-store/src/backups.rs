//! Volume backups, restores, schedules and targets. Each is a JSON document, with columns for what is searched.

use std::collections::BTreeSet;

use model::RunningTime;
use serde::Serialize;
use serde::de::DeserializeOwned;
use store::audit;
use store::audit::AuditEntry;
use store::error::StoreError;
use store::sql::Connection;
use store::writer::Durability;

use super::json;
use super::tasks::{self, TaskWrite};
use crate::Store;

/// The tables, which all have the same columns.
#[derive(Debug, Clone, Copy)]
pub enum Table {
    Backups,
    Restores,
    RestoreTests,
    Schedules,
    Targets,
    Moves,
    Copies,
}

impl Table {
    const fn name(self) -> &'static str {
        match self {
            Self::Backups => "volume_backup",
            Self::Restores => "volume_restore",
            Self::RestoreTests => "restore_test",
            Self::Schedules => "backup_schedule",
            Self::Targets => "backup_target",
            Self::Moves => "service_move",
            Self::Copies => "project_copy",
        }
    }
}

/// A JSON document stored in one of the tables.
pub trait Record: Serialize + DeserializeOwned + Clone + Send + 'static {
    const TABLE: Table;

    fn id(&self) -> String;

    /// Its project's name.
    fn project(&self) -> &str {
        ""
    }

    /// Whether the record has pending work.
    fn is_active(&self) -> bool {
        false
    }
}

/// Selects the documents to read.
#[derive(Debug, Clone)]
pub enum Filter {
    /// Documents of one project, or of all projects.
    Project(Option<String>),
    /// Documents with pending work.
    Active,
}

/// The fields of a stored schedule that say who has set it.
#[derive(serde::Deserialize)]
struct ScheduleOrigin {
    volume: String,
    declared_by: Option<String>,
    #[serde(default)]
    is_default: bool,
}

impl Store {
    /// Returns the matching documents, by descending key.
    pub async fn records<R: Record>(&self, filter: Filter) -> Result<Vec<R>, StoreError> {
        let (condition, value) = match filter {
            Filter::Project(Some(project)) => ("WHERE project = ?1", Some(project)),
            Filter::Project(None) => ("", None),
            Filter::Active => ("WHERE active", None),
        };
        self.read(move |reader| select(&reader.conn, condition, value.as_deref())).await
    }

    pub async fn record<R: Record>(&self, id: &str) -> Result<Option<R>, StoreError> {
        let id = id.to_owned();
        self.read(move |reader| Ok(select(&reader.conn, "WHERE id = ?1", Some(&id))?.pop())).await
    }

    /// The names of a project's volumes for which a file or a command has set a backup schedule.
    pub async fn scheduled_volumes(&self, project: &str) -> Result<BTreeSet<String>, StoreError> {
        self.volumes_with_schedule(project, |schedule| !schedule.is_default).await
    }

    /// The part of [`Self::scheduled_volumes`] that was set by command, not by `x-muster.backup`.
    pub async fn volumes_scheduled_by_command(&self, project: &str) -> Result<BTreeSet<String>, StoreError> {
        self.volumes_with_schedule(project, |schedule| schedule.declared_by.is_none()).await
    }

    async fn volumes_with_schedule(
        &self,
        project: &str,
        matches: fn(&ScheduleOrigin) -> bool,
    ) -> Result<BTreeSet<String>, StoreError> {
        let project = project.to_owned();
        self.read(move |reader| {
            let mut select =
                reader.conn.prepare_cached("SELECT document FROM backup_schedule WHERE project = ?1")?;
            let all = json::rows(&mut select, [&project], |row| json::read(row, 0, "backup_schedule"))?;
            Ok(all.into_iter().filter(matches).map(|schedule| schedule.volume).collect())
        })
        .await
    }

    /// The names of the backup targets, apart from the server's own.
    pub async fn backup_targets(&self) -> Result<BTreeSet<String>, StoreError> {
        self.read(|reader| {
            let mut select = reader.conn.prepare_cached("SELECT id FROM backup_target")?;
            Ok(json::rows(&mut select, [], |row| Ok(row.get::<_, String>(0)?))?.into_iter().collect())
        })
        .await
    }

    /// Adds or replaces a document, with changes to its tasks. Durable.
    pub async fn put_record<R: Record>(
        &self,
        record: R,
        writes: Vec<TaskWrite>,
        entry: Option<AuditEntry>,
        now: RunningTime,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            put(db.conn, &record)?;
            writes.iter().try_for_each(|write| tasks::apply(db, write, now))?;
            entry.iter().try_for_each(|entry| audit::record(db, entry))
        })
        .await
    }

    /// Changes a document atomically, if it exists and `change` returns true. Returns the changed document. Durable.
    pub async fn change_record<R: Record>(
        &self,
        id: &str,
        entry: Option<AuditEntry>,
        change: impl Fn(&mut R) -> bool + Send + 'static,
    ) -> Result<Option<R>, StoreError> {
        let id = id.to_owned();
        self.write(Durability::Durable, 1, move |db| {
            let record = select::<R>(db.conn, "WHERE id = ?1", Some(&id))?.pop();
            let Some(record) = record.and_then(|mut record| change(&mut record).then_some(record)) else {
                return Ok(None);
            };
            put(db.conn, &record)?;
            entry.iter().try_for_each(|entry| audit::record(db, entry)).map(|()| Some(record))
        })
        .await
    }

    /// Takes a document out of the trash and changes it. Fails if it is not there. Durable.
    pub async fn untrash_record<R: Record>(
        &self,
        id: String,
        entry: AuditEntry,
        change: fn(&mut R),
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            super::trash::take(db.conn, &id)?;
            for mut record in select::<R>(db.conn, "WHERE id = ?1", Some(&id))? {
                change(&mut record);
                put(db.conn, &record)?;
            }
            audit::record(db, &entry)
        })
        .await
    }

    /// Deletes a document, and returns whether it existed. Durable.
    pub async fn delete_record<R: Record>(
        &self,
        id: &str,
        entry: Option<AuditEntry>,
    ) -> Result<bool, StoreError> {
        let (id, sql) = (id.to_owned(), format!("DELETE FROM {} WHERE id = ?1", R::TABLE.name()));
        self.write(Durability::Durable, 1, move |db| {
            let existed = db.conn.execute(&sql, [&id])? > 0;
            entry.iter().filter(|_| existed).try_for_each(|entry| audit::record(db, entry)).map(|()| existed)
        })
        .await
    }
}

/// Backups in the trash are left out.
fn select<R: Record>(conn: &Connection, condition: &str, value: Option<&str>) -> Result<Vec<R>, StoreError> {
    let table = match R::TABLE {
        Table::Backups => "(SELECT * FROM volume_backup WHERE id NOT IN (SELECT id FROM trash)) kept",
        other => other.name(),
    };
    let sql = format!("SELECT document FROM {table} {condition} ORDER BY id DESC");
    json::rows(&mut conn.prepare_cached(&sql)?, store::sql::params_from_iter(value), |row| {
        json::read(row, 0, R::TABLE.name())
    })
}

pub(super) fn put<R: Record>(conn: &Connection, record: &R) -> Result<(), StoreError> {
    let table = R::TABLE.name();
    let sql = format!(
        "INSERT INTO {table} VALUES (?1, ?2, ?3, ?4) ON CONFLICT (id) DO UPDATE SET active = ?3, document = ?4"
    );
    conn.execute(&sql, (record.id(), record.project(), record.is_active(), json::encode(record, table)?))?;
    Ok(())
}
