//! Offers that agents reported as FAILED, at most one per agent.

use std::collections::HashMap;

use model::AssignmentId;
use opamp_proto::InstanceUid;
use store::error::StoreError;
use store::writer::Durability;

use crate::Store;
use crate::value;

/// An offer that an agent could not apply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rejection {
    /// The assignment that made the offer; `None` for an override.
    pub assignment: Option<AssignmentId>,
    /// The offer's `config_hash`.
    pub hash: Vec<u8>,
    /// The agent's error message, masked.
    pub error: String,
}

impl Store {
    /// All rejections.
    pub async fn rejections(&self) -> Result<HashMap<InstanceUid, Rejection>, StoreError> {
        self.read(|reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT a.uid, r.assignment_id, r.hash, r.error
                 FROM config_rejection r JOIN agent a ON a.id = r.agent_id",
            )?;
            let rows = statement.query_and_then([], |row| {
                let assignment = row.get::<_, Option<i64>>(1)?.map(AssignmentId);
                let rejection = Rejection { assignment, hash: row.get(2)?, error: row.get(3)? };
                Ok((value::uid(&row.get::<_, Vec<u8>>(0)?)?, rejection))
            })?;
            rows.collect()
        })
        .await
    }

    /// Sets or clears the rejection of each agent. Unknown agents are skipped.
    pub async fn put_rejections(
        &self,
        changes: Vec<(InstanceUid, Option<Rejection>)>,
    ) -> Result<(), StoreError> {
        self.write(Durability::WriteBehind, changes.len(), move |db| {
            let mut delete = db.conn.prepare_cached(
                "DELETE FROM config_rejection WHERE agent_id = (SELECT id FROM agent WHERE uid = ?1)",
            )?;
            let mut insert = db.conn.prepare_cached(
                "INSERT INTO config_rejection (agent_id, assignment_id, hash, error)
                 SELECT id, ?2, ?3, ?4 FROM agent WHERE uid = ?1",
            )?;
            for (uid, rejection) in &changes {
                delete.submit([uid.as_bytes()])?;
                if let Some(Rejection { assignment, hash, error }) = rejection {
                    insert.submit((uid.as_bytes(), assignment.map(|id| id.0), hash, error))?;
                }
            }
            Ok(())
        })
        .await
    }
}
