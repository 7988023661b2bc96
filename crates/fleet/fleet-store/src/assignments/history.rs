//! The revisions that each assignment has run, from which a rollback takes its target. The IDs of a resource's
//! revisions grow with their numbers.

use std::collections::HashMap;

use model::{AssignmentId, ConfigId, RevisionId};
use store::error::StoreError;
use store::sql::Connection;

use super::AssignmentChange;
use crate::Store;

impl Store {
    /// For each assignment, the number of the last revision that it ran before its current one, if any is on record.
    pub async fn rollback_revisions(&self) -> Result<HashMap<AssignmentId, u32>, StoreError> {
        self.read(|reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT a.id, r.number FROM assignment a JOIN config_revision r ON r.id = (
                     SELECT max(h.revision_id) FROM assignment_history h
                     WHERE h.assignment_id = a.id AND h.revision_id < coalesce(a.target_revision, a.settled_revision))",
            )?;
            let rows = statement.query_map([], |row| Ok((AssignmentId(row.get(0)?), row.get::<_, u32>(1)?)))?;
            Ok(rows.collect::<Result<_, _>>()?)
        })
        .await
    }

    pub async fn has_run(&self, assignment: AssignmentId, revision: RevisionId) -> Result<bool, StoreError> {
        self.read(move |reader| {
            let sql = "SELECT count(*) FROM assignment_history WHERE assignment_id = ?1 AND revision_id = ?2";
            let mut statement = reader.conn.prepare_cached(sql)?;
            Ok(statement.query_row((assignment.0, revision.0), |row| row.get::<_, i64>(0))? > 0)
        })
        .await
    }

    /// The revision that `number` is compared with: the last earlier one that an assignment has run or has settled on,
    /// or else the last earlier one that is stored.
    pub async fn base_revision(&self, config: ConfigId, number: u32) -> Result<Option<u32>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT coalesce(max(CASE WHEN r.id IN (
                     SELECT revision_id FROM assignment_history
                     UNION SELECT settled_revision FROM assignment WHERE state = 'done') THEN r.number END), max(r.number))
                 FROM config_revision r WHERE r.config_id = ?1 AND r.number < ?2",
            )?;
            Ok(statement.query_row((config.0, i64::from(number)), |row| row.get::<_, Option<u32>>(0))?)
        })
        .await
    }
}

pub(super) fn write(conn: &Connection, change: &AssignmentChange) -> Result<(), StoreError> {
    let id = change.assignment.id;
    if let Some(revision) = change.ran {
        let sql = "INSERT INTO assignment_history (assignment_id, revision_id) VALUES (?1, ?2) ON CONFLICT DO NOTHING";
        conn.execute(sql, (id.0, revision.0))?;
    }
    // No later rollback may return to a revision that the assignment has gone back from.
    if let Some(goal) = change.assignment.goal() {
        let sql = "DELETE FROM assignment_history WHERE assignment_id = ?1 AND revision_id > ?2";
        conn.execute(sql, (id.0, goal.0))?;
    }
    Ok(())
}
