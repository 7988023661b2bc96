//! The placements of offline agents whose assignment has moved to another revision. Such an agent keeps its revision,
//! which tells what it runs. So its row is written once, however many rollouts it misses.

use fleet_model::{ConfigState, ReasonKind};
use model::{AssignmentId, RevisionId};
use opamp_proto::InstanceUid;
use store::cluster::LiveEpochs;
use store::error::StoreError;
use store::sql::Connection;
use store::writer::Durability;

use crate::Store;
use crate::value;

/// The agents that one page covers, connected or not.
const PAGE: i64 = 10_000;
const REASON: &str = "it was offline during a rollout";

/// The placement of an offline agent that was in sync at its last report.
#[derive(Debug, Clone, Copy)]
pub struct OfflinePlacement {
    table: &'static str,
    agent: i64,
    pub uid: InstanceUid,
    pub assignment: AssignmentId,
    pub revision: RevisionId,
    /// Whether it is stored as having missed a rollout.
    pub is_missed: bool,
}

impl Store {
    /// Returns the page after a cursor, which starts at 0, and the next cursor if more may follow.
    pub async fn offline_placements(
        &self,
        after: i64,
    ) -> Result<(Vec<OfflinePlacement>, Option<i64>), StoreError> {
        self.read(move |reader| load_page(&reader.conn, after)).await
    }

    /// Marks those that are in sync as having missed a rollout, and the others as in sync again. Skips any that has
    /// changed since it was read.
    pub async fn toggle_missed(&self, placements: Vec<OfflinePlacement>) -> Result<(), StoreError> {
        self.write(Durability::WriteBehind, placements.len(), move |db| {
            let in_sync = (ConfigState::InSync.number(), String::new(), "");
            let missed = (ConfigState::Offered.number(), ReasonKind::Missed.to_string(), REASON);
            for of_table in placements.chunk_by(|one, next| one.table == next.table) {
                let table = of_table[0].table;
                let mut update = db.conn.prepare_cached(&format!(
                    "UPDATE {table} SET state = ?1, cause = ?2, reason = ?3
                     WHERE agent_id = ?4 AND +assignment_id = ?5 AND revision_id = ?6 AND +state = ?7 AND cause = ?8"
                ))?;
                for it in of_table {
                    let (old, new) = if it.is_missed { (&missed, &in_sync) } else { (&in_sync, &missed) };
                    update.submit((new.0, &new.1, new.2, it.agent, it.assignment.0, it.revision.0, old.0, &old.1))?;
                }
            }
            Ok(())
        })
        .await
    }
}

fn load_page(conn: &Connection, after: i64) -> Result<(Vec<OfflinePlacement>, Option<i64>), StoreError> {
    let bounds = format!(
        "SELECT count(*), coalesce(max(id), 0) FROM (SELECT id FROM agent WHERE id > ?1 ORDER BY id LIMIT {PAGE}) page"
    );
    let (agents, last) =
        conn.query_row(&bounds, [after], |row| Ok((row.get::<_, i64>(0)?, row.get::<_, i64>(1)?)))?;
    let (live, in_sync, missed) = (LiveEpochs::load(conn)?, ConfigState::InSync.number(), ReasonKind::Missed);
    let mut found = Vec::new();
    for table in ["agent_config", "agent_slot"] {
        // The unary `+` keeps SQLite from scanning the index of states instead of the page.
        let mut statement = conn.prepare_cached(&format!(
            "SELECT a.id, a.uid, c.assignment_id, c.revision_id, c.state
             FROM agent a JOIN {table} c ON c.agent_id = a.id
             WHERE a.id > ?1 AND a.id <= ?2 AND a.replaced_by IS NULL
                 AND (a.disconnected_at IS NOT NULL OR NOT (a.owner_epoch IN {live}))
                 AND +c.assignment_id IS NOT NULL AND c.revision_id IS NOT NULL
                 AND ((+c.state = {in_sync} AND c.cause = '') OR c.cause = '{missed}')"
        ))?;
        let mut rows = statement.query([after, last])?;
        while let Some(row) = rows.next_row()? {
            found.push(OfflinePlacement {
                table,
                agent: row.get(0)?,
                uid: value::uid(&row.get::<_, [u8; 16]>(1)?)?,
                assignment: AssignmentId(row.get(2)?),
                revision: RevisionId(row.get(3)?),
                is_missed: row.get::<_, u8>(4)? != in_sync,
            });
        }
    }
    Ok((found, (agents == PAGE).then_some(last)))
}
