//! What agents ran before a rollout, if that was not a known revision.

use model::{AssignmentId, RevisionId};
use opamp_proto::InstanceUid;
use store::error::StoreError;
use store::writer::Durability;

use crate::Store;
use crate::value;

/// Files that a rollback returns an agent to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentBaseline {
    /// The assignment whose rollout replaced them.
    pub assignment: AssignmentId,
    pub uid: InstanceUid,
    /// For an OpAMP Bridge, the revision that replaced these resources. `None`: they are a whole configuration.
    pub revision: Option<RevisionId>,
    /// The `config_hash` of that revision, or without one the hash to offer the files with.
    pub hash: Vec<u8>,
    /// An encoded AgentConfigMap, sealed.
    pub sealed: Vec<u8>,
}

impl Store {
    /// Saves baselines. Within one rollout the first files are kept. Unknown agents and assignments are skipped.
    pub async fn put_baselines(&self, baselines: Vec<AgentBaseline>) -> Result<(), StoreError> {
        self.write(Durability::Durable, baselines.len(), move |db| {
            let mut insert = db.conn.prepare_cached(
                "INSERT INTO agent_baseline (assignment_id, agent_id, revision_id, hash, rollout_started_at, sealed)
                 SELECT s.id, a.id, ?3, ?4, s.rollout_started_at, ?5 FROM assignment s, agent a
                 WHERE s.id = ?1 AND a.uid = ?2
                 ON CONFLICT (assignment_id, agent_id, revision_id) DO UPDATE
                 SET hash = excluded.hash, rollout_started_at = excluded.rollout_started_at,
                     sealed = CASE WHEN agent_baseline.rollout_started_at = excluded.rollout_started_at
                              THEN agent_baseline.sealed ELSE excluded.sealed END",
            )?;
            for AgentBaseline { assignment, uid, revision, hash, sealed } in &baselines {
                insert.submit((assignment.0, uid.as_bytes(), revision.map_or(0, |id| id.0), hash, sealed))?;
            }
            Ok(())
        })
        .await
    }

    /// The baselines of rollouts that were rolled back, automatically or to an older revision. Oldest revision first.
    pub async fn rolled_back_baselines(&self) -> Result<Vec<AgentBaseline>, StoreError> {
        self.read(|reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT s.id, a.uid, nullif(b.revision_id, 0), b.hash, b.sealed FROM agent_baseline b
                 JOIN assignment s ON s.id = b.assignment_id JOIN agent a ON a.id = b.agent_id
                 WHERE b.revision_id > coalesce(s.target_revision, s.settled_revision)
                 OR ((b.revision_id = 0 OR b.revision_id > coalesce(s.settled_revision, 0)) AND EXISTS
                     (SELECT 1 FROM assignment_grant g WHERE g.assignment_id = s.id AND g.uid = a.uid AND g.reverted))
                 ORDER BY b.revision_id",
            )?;
            let rows = statement.query_and_then([], |row| {
                Ok(AgentBaseline {
                    assignment: AssignmentId(row.get(0)?),
                    uid: value::uid(&row.get::<_, Vec<u8>>(1)?)?,
                    revision: row.get::<_, Option<i64>>(2)?.map(RevisionId),
                    hash: row.get(3)?,
                    sealed: row.get(4)?,
                })
            })?;
            rows.collect()
        })
        .await
    }
}
