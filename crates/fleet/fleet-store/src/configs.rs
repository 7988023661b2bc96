//! Configurations and their immutable revisions. The control plane validates file contents. Types are in `types`, and
//! row decoding in `read`.

mod read;
pub(crate) mod types;

use fleet_model::Slot;
use model::{ConfigId, RevisionId};
use read::{REVISION, config, history, page, revision, with_files};
use store::audit;
use store::audit::AuditEntry;
use store::error::StoreError;
use store::sql::{Connection, OptionalExtension};
use store::value::unsigned;
use store::version::Expected;
use store::writer::Durability;
pub use types::{
    AddRevisionOutcome, ChangeOutcome, ConfigPage, ConfigRow, HistoryRow, NewRevision, RevisionBase,
    RevisionRow, StoredFile,
};

use crate::Store;

impl Store {
    /// Lists configurations whose name or description contains `text`, sorted by name and starting after `after`.
    pub async fn configs(
        &self,
        text: Option<String>,
        after: Option<String>,
        limit: u32,
    ) -> Result<ConfigPage, StoreError> {
        self.configs_in(None, text, after, limit).await
    }

    /// Like `configs`, within a scope.
    pub async fn configs_in(
        &self,
        scope: Option<model::Scope>,
        text: Option<String>,
        after: Option<String>,
        limit: u32,
    ) -> Result<ConfigPage, StoreError> {
        self.read(move |reader| {
            page(&reader.conn, scope.as_ref(), text.as_deref(), after.as_deref(), limit.clamp(1, 500))
        })
        .await
    }

    /// Returns a configuration by name.
    pub async fn config(&self, name: impl Into<String>) -> Result<Option<ConfigRow>, StoreError> {
        let name = name.into();
        self.read(move |reader| config(&reader.conn, &name)).await
    }

    /// Creates a configuration with its first revision. Durable. Returns `StoreError::Exists` if the name is taken.
    pub async fn create_config(
        &self,
        name: impl Into<String>,
        description: impl Into<String>,
        first: NewRevision,
        entry: AuditEntry,
    ) -> Result<ConfigRow, StoreError> {
        self.create_resource((name.into(), Slot::Config), description.into(), first, entry).await
    }

    /// All connection profiles, by name.
    pub async fn connection_profiles(&self) -> Result<Vec<ConfigRow>, StoreError> {
        self.read(|reader| read::connection_profiles(&reader.conn)).await
    }

    /// Like [`Self::create_config`], for a configuration or a connection profile.
    pub async fn create_resource(
        &self,
        (name, slot): (String, Slot),
        description: String,
        first: NewRevision,
        entry: AuditEntry,
    ) -> Result<ConfigRow, StoreError> {
        self.write(Durability::Durable, 1 + first.files.len(), move |db| {
            let id = db
                .conn
                .query_row(
                    "INSERT INTO config (name, description, created_at, version, kind) VALUES (?1, ?2, ?3, 1, ?4)
                     ON CONFLICT DO NOTHING RETURNING id",
                    (&name, &description, first.created_at.0, slot.kind()),
                    |row| row.get::<_, i64>(0),
                )
                .optional()?
                .ok_or(StoreError::Exists("a configuration with this name"))?;
            insert_revision(db.conn, ConfigId(id), 1, &first)?;
            audit::record(db, &entry)?;
            config(db.conn, &name)?.ok_or(StoreError::Missing("the configuration"))
        })
        .await
    }

    /// Updates a configuration's description. Durable.
    pub async fn set_config_description(
        &self,
        name: impl Into<String>,
        description: impl Into<String>,
        versions: Expected,
        entry: AuditEntry,
    ) -> Result<ChangeOutcome<ConfigRow>, StoreError> {
        let (name, description) = (name.into(), description.into());
        self.write(Durability::Durable, 1, move |db| {
            let Some(found) = config(db.conn, &name)? else { return Ok(ChangeOutcome::Unknown) };
            if versions.check(found.version, "the configuration").is_err() {
                return Ok(ChangeOutcome::Conflict);
            }
            db.conn.execute(
                "UPDATE config SET description = ?2, version = version + 1 WHERE id = ?1",
                (found.id.0, &description),
            )?;
            audit::record(
                db,
                &entry.with(Some(found.description.into()), Some(description.as_str().into())),
            )?;
            let changed = config(db.conn, &name)?;
            Ok(changed.map_or(ChangeOutcome::Unknown, ChangeOutcome::Done))
        })
        .await
    }

    /// Removes a configuration with all revisions, unless something uses it. Durable.
    pub async fn delete_config(
        &self,
        name: impl Into<String>,
        versions: Expected,
        entry: AuditEntry,
    ) -> Result<ChangeOutcome<ConfigRow>, StoreError> {
        let name = name.into();
        self.write(Durability::Durable, 1, move |db| {
            let Some(found) = config(db.conn, &name)? else { return Ok(ChangeOutcome::Unknown) };
            if versions.check(found.version, "the configuration").is_err() {
                return Ok(ChangeOutcome::Conflict);
            }
            let pinned = db.conn.query_row(
                "SELECT count(*) FROM (SELECT revision_id FROM agent_override
                     UNION ALL SELECT previous_revision FROM assignment_grant) o
                 JOIN config_revision r ON r.id = o.revision_id WHERE r.config_id = ?1",
                [found.id.0],
                |row| row.get::<_, i64>(0),
            )?;
            match found.assignments + unsigned(pinned) {
                0 => {
                    db.conn.execute("DELETE FROM config WHERE id = ?1", [found.id.0])?;
                    audit::record(db, &entry)?;
                    Ok(ChangeOutcome::Done(found))
                }
                uses => Ok(ChangeOutcome::InUse(uses)),
            }
        })
        .await
    }

    /// Adds a revision; `None` if the configuration does not exist. `base` holds the revision number and configuration
    /// versions that the author expects. Durable.
    pub async fn add_revision(
        &self,
        name: impl Into<String>,
        base: RevisionBase,
        new: NewRevision,
        entry: AuditEntry,
    ) -> Result<Option<AddRevisionOutcome>, StoreError> {
        let name = name.into();
        self.write(Durability::Durable, 1 + new.files.len(), move |db| {
            let Some(found) = config(db.conn, &name)? else { return Ok(None) };
            let latest = found.latest;
            base.versions.check(found.version, "the configuration")?;
            if latest.hash == new.hash {
                return Ok(Some(AddRevisionOutcome::Unchanged(latest)));
            }
            if base.revision.is_some_and(|number| number != latest.number) {
                return Ok(Some(AddRevisionOutcome::Outdated(latest)));
            }
            db.conn.execute("UPDATE config SET version = version + 1 WHERE id = ?1", [found.id.0])?;
            let row = insert_revision(db.conn, found.id, latest.number + 1, &new)?;
            audit::record(db, &entry.with(Some(audit_state(&latest)), Some(audit_state(&row))))?;
            Ok(Some(AddRevisionOutcome::Revision(row)))
        })
        .await
    }

    /// The revisions of a configuration before a number, the newest first.
    pub async fn revisions(
        &self,
        config: ConfigId,
        before: Option<u32>,
        limit: u32,
    ) -> Result<Vec<HistoryRow>, StoreError> {
        self.read(move |reader| history(&reader.conn, config, before, limit.clamp(1, 501))).await
    }

    /// A revision of a configuration by its number, with its files.
    pub async fn revision(
        &self,
        config: ConfigId,
        number: u32,
    ) -> Result<Option<(RevisionRow, Vec<StoredFile>)>, StoreError> {
        self.read(move |reader| {
            let sql = format!("SELECT {REVISION} FROM config_revision WHERE config_id = ?1 AND number = ?2");
            let mut statement = reader.conn.prepare_cached(&sql)?;
            let found = statement.query_row((config.0, number), |row| revision(row, 0)).optional()?;
            found.map(|row| with_files(&reader.conn, row)).transpose()
        })
        .await
    }

    /// A revision with its files and the name of its configuration.
    pub async fn revision_by_id(
        &self,
        id: RevisionId,
    ) -> Result<Option<(String, RevisionRow, Vec<StoredFile>)>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT c.name, r.id, r.config_id, r.number, r.author, r.message, r.created_at, r.hash
                 FROM config_revision r JOIN config c ON c.id = r.config_id WHERE r.id = ?1",
            )?;
            let found = statement
                .query_row([id.0], |row| Ok((row.get::<_, String>(0)?, revision(row, 1)?)))
                .optional()?;
            let Some((name, row)) = found else { return Ok(None) };
            let (row, files) = with_files(&reader.conn, row)?;
            Ok(Some((name, row, files)))
        })
        .await
    }
}

/// Returns a revision's state for the audit log: its number, hash and message, never its content.
fn audit_state(row: &RevisionRow) -> serde_json::Value {
    serde_json::json!({ "revision": row.number, "hash": hex::encode(&row.hash), "message": row.message })
}

fn insert_revision(
    conn: &Connection,
    config: ConfigId,
    number: u32,
    new: &NewRevision,
) -> Result<RevisionRow, StoreError> {
    let sql = format!(
        "INSERT INTO config_revision (config_id, number, author, message, created_at, hash)
         VALUES (?1, ?2, ?3, ?4, ?5, ?6) RETURNING {REVISION}"
    );
    let values = (config.0, number, &new.author, &new.message, new.created_at.0, &new.hash);
    let row = conn.query_row(&sql, values, |row| revision(row, 0))?;
    let mut insert = conn.prepare_cached(
        "INSERT INTO config_file (revision_id, name, content_type, body) VALUES (?1, ?2, ?3, ?4)",
    )?;
    for file in &new.files {
        insert.execute((row.id.0, &file.name, &file.content_type, &file.body))?;
    }
    Ok(row)
}
