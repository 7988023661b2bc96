//! Agents that wait for a stage or keep what they run, and which have been compared with the database since it lost
//! changes.

use fleet_model::ReasonKind;
use fleet_model::{ConfigPlacement, ConfigState};
use model::{AssignmentId, RunningTime};
use opamp_proto::InstanceUid;
use store::cluster::LiveEpochs;
use store::error::StoreError;
use store::writer::Durability;

use super::placements::placement_from_row;
use crate::Store;
use crate::value::{self, unsigned};

/// The placements with the cause `?1`. A layer is left out if the agent's base stands for it.
const KEPT_PLACEMENTS: &str = "(SELECT agent_id, assignment_id FROM agent_config WHERE cause = ?1
     UNION ALL SELECT agent_id, assignment_id FROM agent_slot s WHERE cause = ?1 AND NOT (slot LIKE 'layer/%'
         AND EXISTS (SELECT 1 FROM agent_config b WHERE b.agent_id = s.agent_id AND b.cause = ?1))) k
     JOIN agent a ON a.id = k.agent_id WHERE a.replaced_by IS NULL";

impl Store {
    /// The distinct placements of connected, responsive agents. Only [`ReasonKind::Kept`] is retained.
    pub async fn connected_placements(&self) -> Result<Vec<ConfigPlacement>, StoreError> {
        self.read(|reader| {
            let mut statement = reader.conn.prepare_cached(&format!(
                "SELECT DISTINCT c.state, c.assignment_id, c.revision_id,
                     '', CASE WHEN c.cause = ?1 THEN c.cause ELSE '' END
                 FROM (SELECT agent_id, state, assignment_id, revision_id, cause FROM agent_config
                       UNION ALL SELECT agent_id, state, assignment_id, revision_id, cause FROM agent_slot) c
                 JOIN agent a ON a.id = c.agent_id
                 WHERE c.state <> {} AND a.owner_epoch IN {} AND a.disconnected_at IS NULL AND a.silent_since IS NULL",
                ConfigState::NotConfigurable.number(),
                LiveEpochs::load(&reader.conn)?
            ))?;
            Ok(statement.query_map([ReasonKind::Kept.to_string()], |row| placement_from_row(row, 0))?.collect::<Result<_, _>>()?)
        })
        .await
    }

    /// Counts the agents that keep what they run, by assignment; `None` stands for pins.
    pub async fn kept_counts(&self) -> Result<Vec<(Option<AssignmentId>, u64)>, StoreError> {
        self.read(|reader| {
            let sql = format!("SELECT k.assignment_id, count(*) FROM {KEPT_PLACEMENTS} GROUP BY 1");
            let mut statement = reader.conn.prepare_cached(&sql)?;
            let rows = statement.query_map([ReasonKind::Kept.to_string()], |row| {
                Ok((row.get::<_, Option<i64>>(0)?.map(AssignmentId), unsigned(row.get(1)?)))
            })?;
            Ok(rows.collect::<Result<_, _>>()?)
        })
        .await
    }

    /// The agents of one such count, each with the configuration hash that it reports.
    pub async fn kept_agents(
        &self,
        assignment: Option<AssignmentId>,
    ) -> Result<Vec<(InstanceUid, Option<Vec<u8>>)>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(&format!(
                "SELECT a.uid, a.remote_config_hash FROM {KEPT_PLACEMENTS}
                 AND coalesce(k.assignment_id, 0) = ?2 ORDER BY a.id"
            ))?;
            let rows = statement
                .query_and_then((ReasonKind::Kept.to_string(), assignment.map_or(0, |id| id.0)), |row| {
                    Ok((value::uid(&row.get::<_, Vec<u8>>(0)?)?, row.get(1)?))
                })?;
            rows.collect()
        })
        .await
    }

    /// The parts of an agent that follow the database again after the loss at `lost_at`.
    pub async fn recovered_parts(
        &self,
        uid: InstanceUid,
        lost_at: RunningTime,
    ) -> Result<Vec<i64>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT r.part FROM agent a JOIN agent_recovery r ON r.agent_id = a.id
                 WHERE a.uid = ?1 AND r.lost_at = ?2",
            )?;
            Ok(statement
                .query_map((uid.as_bytes(), lost_at.0), |row| row.get(0))?
                .collect::<Result<_, _>>()?)
        })
        .await
    }

    /// Stores such parts, each with the time of its loss. Unknown agents are skipped. Write-behind.
    pub async fn put_recovered_parts(
        &self,
        parts: Vec<(InstanceUid, i64, RunningTime)>,
    ) -> Result<(), StoreError> {
        self.write(Durability::WriteBehind, parts.len(), move |db| {
            let mut upsert = db.conn.prepare_cached(
                "INSERT INTO agent_recovery (agent_id, part, lost_at) SELECT id, ?2, ?3 FROM agent WHERE uid = ?1
                 ON CONFLICT (agent_id, part) DO UPDATE SET lost_at = excluded.lost_at",
            )?;
            for (uid, part, lost_at) in &parts {
                upsert.submit((uid.as_bytes(), *part, lost_at.0))?;
            }
            Ok(())
        })
        .await
    }
}
