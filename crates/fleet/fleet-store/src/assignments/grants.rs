//! Rollout grants to individual agents.

use fleet_model::assignment::{FaultKind, SlotContent};
use fleet_model::{Assignment, Grant};
use model::{AssignmentId, RevisionId};
use opamp_proto::InstanceUid;
use store::error::StoreError;
use store::sql::{Connection, OptionalExtension, Row};
use store::writer::Durability;

use super::{AssignmentChange, fault_kind, from_json, to_json};
use crate::Store;
use crate::value;

const COLUMNS: &str = "assignment_id, uid, revision_id, batch, was_healthy, forgiven, granted_at,
    previous_revision, previous_empty, reverted, failure, baseline";

impl Store {
    /// Returns all grants.
    pub async fn grants(&self) -> Result<Vec<(AssignmentId, InstanceUid, Grant)>, StoreError> {
        self.read(|reader| {
            let mut statement =
                reader.conn.prepare_cached(&format!("SELECT {COLUMNS} FROM assignment_grant"))?;
            statement.query_and_then([], grant)?.collect()
        })
        .await
    }

    /// The grants of an assignment's last stage, and of its agents that have failed.
    pub async fn stage_grants(&self, id: AssignmentId) -> Result<Vec<(InstanceUid, Grant)>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(&format!(
                "SELECT {COLUMNS} FROM assignment_grant WHERE assignment_id = ?1
                 AND (failure IS NOT NULL OR batch = (SELECT batches FROM assignment WHERE id = ?1))"
            ))?;
            statement.query_and_then([id.0], |row| grant(row).map(|(_, uid, grant)| (uid, grant)))?.collect()
        })
        .await
    }

    /// Writes only the grants of a change, so that the assignment keeps its version. Durable.
    pub async fn put_grants(&self, change: AssignmentChange) -> Result<(), StoreError> {
        let weight = change.grant.len();
        self.write(Durability::Durable, weight, move |db| write(db.conn, &change, &change.assignment)).await
    }

    /// The newest revision of any configuration that has this `config_hash`.
    pub async fn revision_with_hash(&self, hash: Vec<u8>) -> Result<Option<RevisionId>, StoreError> {
        self.read(move |reader| {
            let sql = "SELECT r.id FROM config_revision r JOIN config c ON c.id = r.config_id
                       WHERE r.hash = ?1 AND c.kind = 'config' ORDER BY r.id DESC LIMIT 1";
            Ok(reader.conn.query_row(sql, [hash], |row| row.get(0)).optional()?.map(RevisionId))
        })
        .await
    }
}

fn grant(row: &Row<'_>) -> Result<(AssignmentId, InstanceUid, Grant), StoreError> {
    let grant = Grant {
        revision: RevisionId(row.get(2)?),
        batch: row.get(3)?,
        was_healthy: row.get(4)?,
        forgiven: row.get(5)?,
        at: value::millis(row, 6)?,
        previous: match (row.get(7)?, row.get(8)?) {
            (Some(id), _) => SlotContent::Revision(RevisionId(id)),
            (None, true) => SlotContent::Empty,
            (None, false) => SlotContent::Unknown,
        },
        reverted: row.get(9)?,
        failure: row.get::<_, Option<String>>(10)?.as_deref().map(fault_kind).transpose()?,
        baseline: row.get::<_, Option<String>>(11)?.as_deref().map(from_json).transpose()?,
    };
    Ok((AssignmentId(row.get(0)?), value::uid(&row.get::<_, Vec<u8>>(1)?)?, grant))
}

/// Applies a change to the grants. `changed` is the updated assignment.
pub(super) fn write(
    conn: &Connection,
    change: &AssignmentChange,
    changed: &Assignment,
) -> Result<(), StoreError> {
    let id = changed.id.0;
    if change.settle {
        conn.execute("DELETE FROM assignment_grant WHERE assignment_id = ?1", [id])?;
        conn.execute("DELETE FROM agent_baseline WHERE assignment_id = ?1 AND revision_id = 0", [id])?;
    }
    let mut delete =
        conn.prepare_cached("DELETE FROM assignment_grant WHERE assignment_id = ?1 AND uid = ?2")?;
    for uid in change.revoke.iter().chain(change.grant.iter().map(|(uid, _)| uid)) {
        delete.submit((id, uid.as_bytes()))?;
    }
    let mut insert = conn.prepare_cached(&format!(
        "INSERT INTO assignment_grant ({COLUMNS}) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12)"
    ))?;
    for (uid, grant) in &change.grant {
        insert.submit_batched((
            id,
            uid.as_bytes(),
            grant.revision.0,
            grant.batch,
            grant.was_healthy,
            grant.forgiven,
            grant.at.0,
            grant.previous.revision().map(|id| id.0),
            grant.previous == SlotContent::Empty,
            grant.reverted,
            grant.failure.map(FaultKind::as_str),
            grant.baseline.as_ref().map(to_json).transpose()?,
        ))?;
    }
    let Some(target) = changed.target else { return Ok(()) };
    // An immediate rollout has no grants, except those created here for failed or ignored agents.
    let mut mark = conn.prepare_cached(
        "INSERT INTO assignment_grant (assignment_id, uid, revision_id, batch, was_healthy, forgiven, granted_at, failure)
         VALUES (?1, ?2, ?3, 1, 1, ?4, ?5, ?6)
         ON CONFLICT (assignment_id, uid) DO UPDATE
         SET forgiven = excluded.forgiven, failure = coalesce(excluded.failure, assignment_grant.failure)",
    )?;
    let failed = change.failed.iter().map(|(uid, kind)| (uid, Some(kind.as_str())));
    for (uid, failure) in failed.chain(change.ignore_failures.iter().map(|uid| (uid, None))) {
        mark.submit((id, uid.as_bytes(), target.0, failure.is_none(), changed.updated_at.0, failure))?;
    }
    if change.revert {
        let sql = "UPDATE assignment_grant SET reverted = TRUE WHERE assignment_id = ?1 AND revision_id = ?2";
        conn.execute(sql, [id, target.0])?;
    }
    Ok(())
}
