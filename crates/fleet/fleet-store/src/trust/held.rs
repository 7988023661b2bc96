//! The revisions that agents may hold, used to determine which secrets remain with a revoked agent.

use model::RevisionId;
use opamp_proto::InstanceUid;
use store::error::StoreError;

use crate::Store;

/// Returns SQL for the desired, granted, previous and reported revisions of the agents that match a condition on `a`.
fn held_revisions_sql(condition: &str) -> String {
    format!(
        "SELECT c.revision_id FROM agent a JOIN agent_config c ON c.agent_id = a.id WHERE {condition}
         UNION SELECT s.revision_id FROM agent a JOIN agent_slot s ON s.agent_id = a.id WHERE {condition}
         UNION SELECT o.revision_id FROM agent a JOIN agent_override o ON o.uid = a.uid WHERE {condition}
         UNION SELECT g.revision_id FROM agent a JOIN assignment_grant g ON g.uid = a.uid WHERE {condition}
         UNION SELECT g.previous_revision FROM agent a JOIN assignment_grant g ON g.uid = a.uid WHERE {condition}
         UNION SELECT r.id FROM agent a JOIN config_revision r ON r.hash = a.remote_config_hash WHERE {condition}"
    )
}

fn revision(row: &store::sql::Row<'_>) -> Result<Option<RevisionId>, StoreError> {
    Ok(row.get::<_, Option<i64>>(0)?.map(RevisionId))
}

impl Store {
    /// The revisions that an agent may hold.
    pub async fn revisions_held_by(&self, uid: InstanceUid) -> Result<Vec<RevisionId>, StoreError> {
        self.read(move |reader| {
            let mut select = reader.conn.prepare_cached(&held_revisions_sql("a.uid = ?1"))?;
            select.query_and_then([uid.as_bytes()], revision)?.filter_map(Result::transpose).collect()
        })
        .await
    }

    /// The revisions that the agents of an enrolment token may hold.
    pub async fn revisions_held_by_token(
        &self,
        token: model::CredentialId,
    ) -> Result<Vec<RevisionId>, StoreError> {
        self.read(move |reader| {
            let mut select = reader.conn.prepare_cached(&held_revisions_sql("a.credential_id = ?1"))?;
            select.query_and_then([token.0], revision)?.filter_map(Result::transpose).collect()
        })
        .await
    }
}
