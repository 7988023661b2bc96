//! Queries for moves of services, whose records are documents like those of backups.

use host_proto::id::ProjectId;
use hosting_model::states::RestoreState;
use model::RunningTime;
use serde::Deserialize;
use store::audit::{self, AuditEntry};
use store::error::StoreError;
use store::sql::Row;
use store::version::Expected;
use store::writer::Durability;

use super::backups::{self, Record};
use super::json;
use super::steps::{self, ProjectWrite};
use crate::Store;

impl Store {
    /// The ID of the move in progress in a project, by its name.
    pub async fn active_move(&self, project: &str) -> Result<Option<String>, StoreError> {
        let project = project.to_owned();
        self.read(move |reader| {
            let sql = "SELECT id FROM service_move WHERE project = ?1 AND active";
            json::first(&mut reader.conn.prepare_cached(sql)?, [&project], |row| Ok(row.get::<_, String>(0)?))
        })
        .await
    }

    /// Whether a project has a restore in progress. One that only waits for its services does not count: a service that
    /// does not start on one backup must not keep the operator from trying another.
    pub async fn is_restoring(&self, project: &str) -> Result<bool, StoreError> {
        #[derive(Deserialize)]
        struct Progress {
            state: RestoreState,
        }
        let project = project.to_owned();
        self.read(move |reader| {
            let sql = "SELECT document FROM volume_restore WHERE project = ?1 AND active";
            let row = |row: &Row<'_>| json::read::<Progress>(row, 0, "volume_restore");
            let restores = json::rows(&mut reader.conn.prepare_cached(sql)?, [&project], row)?;
            Ok(restores.iter().any(|restore| restore.state != RestoreState::Starting))
        })
        .await
    }

    /// Stores a document and changes to a project in one transaction, unless the project's version changed. Durable.
    pub async fn put_record_with_steps<R: Record>(
        &self,
        record: R,
        project: ProjectId,
        expected: Expected,
        writes: Vec<ProjectWrite>,
        entry: Option<AuditEntry>,
        now: RunningTime,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, writes.len() + 1, move |db| {
            steps::apply_all(db, &project, &expected, &writes, now)?;
            backups::put(db.conn, &record)?;
            entry.iter().try_for_each(|entry| audit::record(db, entry))
        })
        .await
    }
}
