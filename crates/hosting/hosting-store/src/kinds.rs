//! The kinds of projects, and their locks.

use host_proto::id::ProjectId;
use hosting_model::hosting::{Classification, Exemption, ProjectKind};
use model::RunningTime;
use store::audit::{self, AuditEntry};
use store::error::StoreError;
use store::sql::{Connection, Row};
use store::writer::Durability;

use crate::projects::{PROJECT, project};
use crate::{Store, json};

impl Store {
    /// The classification of the project with this name. One that does not exist would be production.
    pub async fn classification(&self, name: &str) -> Result<Classification, StoreError> {
        let name = name.to_owned();
        self.read(move |reader| {
            let mut select = reader.conn.prepare_cached(&format!("SELECT {PROJECT} WHERE name = ?1"))?;
            Ok(json::first(&mut select, [&name], project)?
                .map(|found| found.classification)
                .unwrap_or_default())
        })
        .await
    }

    /// Changes the classification of the project `name`, which is created as `id` if there is none. Returns the project's
    /// ID. Durable.
    pub async fn classify_project(
        &self,
        id: ProjectId,
        name: String,
        change: impl Fn(&mut Classification) + Send + 'static,
        entry: Option<AuditEntry>,
        now: RunningTime,
    ) -> Result<ProjectId, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            // The new version also voids a plan that was made for the old kind.
            db.conn.execute(
                "INSERT INTO project (id, name, networks, volumes, source, created_at, version)
                 VALUES (?1, ?2, '[]', '[]', '', ?3, 1) ON CONFLICT (name) DO UPDATE SET version = project.version + 1",
                (id.as_str(), &name, now.0),
            )?;
            let sql = format!("SELECT {PROJECT} WHERE name = ?1");
            let found = json::first(&mut db.conn.prepare_cached(&sql)?, [&name], project)?;
            let mut found = found.ok_or(StoreError::Missing("project"))?;
            change(&mut found.classification);
            put(db.conn, &found.id, &found.classification)?;
            entry.iter().try_for_each(|entry| audit::record(db, entry))?;
            Ok(found.id)
        })
        .await
    }
}

pub(crate) fn put(
    conn: &Connection,
    id: &ProjectId,
    classification: &Classification,
) -> Result<(), StoreError> {
    let Classification { stated, production, password_hash, exemption, has_unlocked_data } = classification;
    conn.execute(
        "INSERT INTO project_kind (project_id, kind, production, password_hash, exemption, has_unlocked_data)
         VALUES (?1, ?2, ?3, ?4, ?5, ?6) ON CONFLICT (project_id) DO UPDATE SET kind = excluded.kind,
         production = excluded.production, password_hash = excluded.password_hash, exemption = excluded.exemption,
         has_unlocked_data = excluded.has_unlocked_data",
        (
            id.as_str(),
            stated.map(ProjectKind::as_str),
            production.as_deref(),
            password_hash.as_deref(),
            exemption.map(Exemption::as_str),
            i64::from(*has_unlocked_data),
        ),
    )?;
    Ok(())
}

/// Reads the columns of `project_kind`, which begin at `first`.
pub(crate) fn read(row: &Row<'_>, first: usize) -> Result<Classification, StoreError> {
    let text = |offset: usize| row.get::<_, Option<String>>(first + offset);
    let corrupt = || StoreError::Corrupt("project kind");
    Ok(Classification {
        stated: text(0)?.map(|name| ProjectKind::of(&name).ok_or_else(corrupt)).transpose()?,
        production: text(1)?,
        password_hash: text(2)?,
        exemption: text(3)?.map(|name| Exemption::of(&name).ok_or_else(corrupt)).transpose()?,
        has_unlocked_data: row.get::<_, Option<i64>>(first + 4)? == Some(1),
    })
}
