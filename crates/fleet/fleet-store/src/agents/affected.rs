//! Finds the agents affected by a configuration change, so that its preview can show what it would remove.

use std::collections::HashMap;

use crate::value;
use crate::value::unsigned;
use bytes::Bytes;
use model::{RevisionId, Selector};
use opamp_proto::InstanceUid;
use opamp_proto::wire::AgentCapabilities;
use store::cluster::LiveEpochs;
use store::error::StoreError;
use store::sql::{OptionalExtension, Row};

use super::preview::UNAPPROVED;
use super::report::remote_config_status;
use super::select::Selected;
use crate::Store;

/// The target of a change.
#[derive(Debug, Clone)]
pub enum Scope {
    /// The agents of an assignment, unless they are pinned.
    Assignment {
        selector: Selector,
        /// Selectors of the assignments that take precedence.
        higher_priority: Vec<Selector>,
    },
    /// One agent.
    Agent(InstanceUid),
    /// Every agent, pinned or not.
    All,
}

/// An approved agent that accepts what the change offers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Affected {
    pub uid: InstanceUid,
    /// `service.name`.
    pub name: Option<String>,
    /// `host.name`.
    pub host: Option<String>,
    /// Whether it is connected.
    pub connected: bool,
    /// Whether it is a Kubernetes OpAMP Bridge.
    pub is_bridge: bool,
    /// The revision that it is assigned.
    pub revision: Option<RevisionId>,
}

/// What an agent last reported about itself.
#[derive(Debug, Clone)]
pub struct Described {
    /// Its AgentDescription, encoded; empty if it reported none.
    pub description: Bytes,
    /// The same for its RemoteConfigStatus.
    pub status: Bytes,
    pub capabilities: opamp_proto::AgentCapabilities,
}

impl Store {
    pub async fn descriptions(
        &self,
        uids: Vec<InstanceUid>,
    ) -> Result<HashMap<InstanceUid, Described>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT r.description, r.remote_config_status, a.remote_config_status, a.remote_config_hash,
                     a.remote_config_error, a.capabilities
                 FROM agent a JOIN agent_report r ON r.agent_id = a.id WHERE a.uid = ?1",
            )?;
            statement.prefetch(uids.iter().map(|uid| [uid.as_bytes()]))?;
            let part = |bytes: Option<Vec<u8>>| Bytes::from(bytes.unwrap_or_default());
            let parts = |row: &Row<'_>| {
                // A status that fits in the agent's row is not in its report.
                let status = match (row.get(1)?, row.get::<_, Option<i32>>(2)?) {
                    (None, Some(status)) => {
                        remote_config_status(status, part(row.get(3)?).into(), row.get(4)?)
                    }
                    (whole, _) => part(whole),
                };
                let capabilities = opamp_proto::AgentCapabilities::from_bits(unsigned(row.get(5)?));
                Ok(Described { description: part(row.get(0)?), status, capabilities })
            };
            let mut found = HashMap::with_capacity(uids.len());
            for uid in uids {
                found.extend(statement.query_row([uid.as_bytes()], parts).optional()?.map(|it| (uid, it)));
            }
            Ok(found)
        })
        .await
    }

    /// The agents in a scope, connected ones first. Those that match none of the `bridges` are listed only with `all`.
    pub async fn affected_agents(
        &self,
        scope: Scope,
        bridges: Vec<Selector>,
        all: bool,
    ) -> Result<Vec<Affected>, StoreError> {
        self.agents_with(AgentCapabilities::AcceptsRemoteConfig, scope, bridges, all).await
    }

    /// The agents in a scope that accept packages, connected ones first. A pin does not concern their packages.
    pub async fn package_agents(&self, scope: Scope) -> Result<Vec<Affected>, StoreError> {
        self.agents_with(AgentCapabilities::AcceptsPackages, scope, Vec::new(), true).await
    }

    async fn agents_with(
        &self,
        capability: AgentCapabilities,
        scope: Scope,
        bridges: Vec<Selector>,
        all: bool,
    ) -> Result<Vec<Affected>, StoreError> {
        self.read_snapshot(move |reader| {
            let conn = &reader.conn;
            let select = |selectors: &[Selector]| -> Result<Vec<_>, StoreError> {
                selectors.iter().map(|selector| Selected::of(conn, selector)).collect()
            };
            let (selected, higher_priority, condition, uid) = match &scope {
                Scope::Assignment { selector, higher_priority } => {
                    let condition = match capability {
                        AgentCapabilities::AcceptsPackages => "a.uid <> ?2",
                        _ => "a.uid <> ?2 AND a.uid NOT IN (SELECT uid FROM agent_override)",
                    };
                    (Some(Selected::of(conn, selector)?), select(higher_priority)?, condition, &[0; 16])
                }
                Scope::Agent(uid) => (None, Vec::new(), "a.uid = ?2", uid.as_bytes()),
                Scope::All => (None, Vec::new(), "a.uid <> ?2", &[0; 16]),
            };
            let (live, bridges) = (LiveEpochs::load(conn)?, select(&bridges)?);
            let mut statement = conn.prepare_cached(&format!(
                "SELECT a.id, a.uid, nullif(a.name, ''), nullif(a.host, ''), a.owner_epoch, a.disconnected_at IS NULL,
                     c.revision_id
                 FROM agent a LEFT JOIN agent_config c ON c.agent_id = a.id
                 WHERE a.replaced_by IS NULL AND (a.capabilities & ?1) <> 0 AND NOT {UNAPPROVED} AND {condition}"
            ))?;
            let mut rows = statement.query((capability as i64, uid))?;
            let mut found = Vec::new();
            while let Some(row) = rows.next_row()? {
                let id = row.get(0)?;
                let has = |set: &Selected| set.contains(id);
                let is_bridge = bridges.iter().any(has);
                if (all || is_bridge) && selected.iter().all(has) && !higher_priority.iter().any(has) {
                    found.push(Affected {
                        uid: value::uid(&row.get::<_, [u8; 16]>(1)?)?,
                        name: row.get(2)?,
                        host: row.get(3)?,
                        connected: live.contains(unsigned(row.get(4)?)) && row.get(5)?,
                        is_bridge,
                        revision: row.get::<_, Option<i64>>(6)?.map(RevisionId),
                    });
                }
            }
            found.sort_by_key(|agent| !agent.connected);
            Ok(found)
        })
        .await
    }
}
