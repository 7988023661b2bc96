//! Finds the agents of a selector or of an enrolment token.

use crate::value;
use crate::value::unsigned;
use model::{Attributes, CredentialId, Scope, Selector};
use opamp_proto::InstanceUid;
use store::error::StoreError;
use store::sql::OptionalExtension;

use super::select::Selected;
use crate::Store;

impl Store {
    /// The agents with this `service.name` that are bound to a token or to one that it was rotated from, and their
    /// attributes. Those that have disconnected come first, then the most recently connected.
    pub async fn agents_of_token(
        &self,
        token: CredentialId,
        name: String,
    ) -> Result<Vec<(InstanceUid, Attributes)>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT a.uid, r.description FROM agent a JOIN agent_report r ON r.agent_id = a.id
                 WHERE a.name = ?2 AND a.replaced_by IS NULL AND (a.credential_id = ?1
                     OR a.credential_id IN (SELECT old_id FROM token_rotation WHERE new_id = ?1))
                 ORDER BY a.disconnected_at IS NULL, a.connected_since DESC",
            )?;
            let rows = statement.query_and_then((token.0, &name), |row| {
                let attributes = super::attributes::decode(row.get::<_, Option<Vec<u8>>>(1)?.as_deref());
                Ok((value::uid(&row.get::<_, [u8; 16]>(0)?)?, attributes))
            })?;
            rows.collect()
        })
        .await
    }

    /// The agents that match within a scope, with or without those that were replaced.
    pub async fn target_agents(
        &self,
        selector: Selector,
        scope: Option<Scope>,
        include_replaced: bool,
    ) -> Result<Vec<InstanceUid>, StoreError> {
        self.read_snapshot(move |reader| {
            let selected = Selected::within(&reader.conn, &selector, scope.as_ref())?;
            let mut statement = reader
                .conn
                .prepare_cached("SELECT id, uid FROM agent WHERE ?1 OR replaced_by IS NULL ORDER BY id")?;
            let (mut rows, mut uids) = (statement.query([include_replaced])?, Vec::new());
            while let Some(row) = rows.next_row()? {
                if selected.contains(row.get(0)?) {
                    uids.push(value::uid(&row.get::<_, [u8; 16]>(1)?)?);
                }
            }
            Ok(uids)
        })
        .await
    }
}

impl Store {
    /// For each agent, the live epoch that it is connected to.
    pub async fn agent_owners(&self, uids: Vec<InstanceUid>) -> Result<Vec<Option<u64>>, StoreError> {
        self.read(move |reader| {
            let mut select = reader.conn.prepare_cached(
                "SELECT l.epoch FROM agent a JOIN server_lease l ON l.epoch = a.owner_epoch
                 WHERE a.uid = ?1 AND a.disconnected_at IS NULL",
            )?;
            select.prefetch(uids.iter().map(|uid| [uid.as_bytes()]))?;
            let owner = |uid: &InstanceUid| {
                select.query_row([uid.as_bytes()], |row| row.get(0).map(unsigned)).optional()
            };
            Ok(uids.iter().map(owner).collect::<Result<_, _>>()?)
        })
        .await
    }
}
