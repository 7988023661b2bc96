//! Agent inventory: stored rows overlaid with live session state (connection status, last message time). Reads never
//! load the whole fleet.

mod config;
pub mod detail;
pub(crate) mod expiry;
pub(crate) mod heartbeat;
pub(crate) mod monitor;
pub mod sessions;
pub(crate) mod silence;
mod summary;
mod timeline;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use agent_config::scrub;
use bytes::Bytes;
use fleet_api::agents::{AgentSummary, Drift, Offered};
use fleet_store::{AgentQuery, ForgetOutcome, Store};
use model::{RevisionId, RunningTime};
use opamp_proto::{InstanceUid, Part};
use opamp_server::Server;
use store::{AuditEntry, StoreError};

use crate::configs::Configs;
use crate::opamp::Endpoint;
use crate::peers::route;

/// Timeout for flushing session ends, since the database may not be accepting writes.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

/// Read access to the agent inventory.
#[derive(Debug, Clone)]
pub struct Fleet {
    store: Store,
    server: Server<Endpoint>,
    configs: Arc<Configs>,
}

impl Fleet {
    pub const fn new(store: Store, server: Server<Endpoint>, configs: Arc<Configs>) -> Self {
        Self { store, server, configs }
    }

    pub async fn list(&self, query: AgentQuery) -> Result<fleet_api::agents::AgentPage, StoreError> {
        let page = self.store.list_agents(query).await?;
        let uids: Vec<_> = page.items.iter().map(|row| row.uid).collect();
        let mut placements = self.store.agent_placements(uids.clone()).await?;
        let mut sessions = sessions::find(&self.server, uids).await;
        let plan = self.configs.plan();
        let summary = |mut row: fleet_model::AgentSummary| {
            summary::mask(&mut row, &plan);
            let (live, stored) = (sessions.remove(&row.uid), placements.remove(&row.uid));
            let config = config::current(&plan, row.uid, live.as_ref(), stored);
            AgentSummary { config, ..summary::summary(row, live.as_ref()) }
        };
        Ok(fleet_api::agents::AgentPage {
            items: page.items.into_iter().map(summary).collect(),
            next_cursor: page.next.map(|cursor| cursor.to_string()),
            total: page.total,
        })
    }

    /// Returns an agent's row with secrets masked. The row may have been written before one of its values became a
    /// secret.
    pub async fn agent(&self, uid: InstanceUid) -> Result<Option<fleet_model::AgentDetail>, StoreError> {
        let Some(mut row) = self.store.get_agent(uid).await? else { return Ok(None) };
        let plan = self.configs.plan();
        summary::mask(&mut row.summary, &plan);
        for part in Part::ALL {
            if let Some(scrubbed) =
                row.parts.get(part).and_then(|raw| scrub::scrub_part(&plan.secrets.scrubber, part, raw))
            {
                row.parts.set(part, Some(scrubbed));
            }
        }
        Ok(Some(row))
    }

    pub async fn detail(
        &self,
        uid: InstanceUid,
    ) -> Result<Option<fleet_api::agents::AgentDetail>, StoreError> {
        let Some(row) = self.agent(uid).await? else { return Ok(None) };
        let effective = row.parts.get(Part::EffectiveConfig).cloned();
        let stored = self.store.agent_placement(uid).await?;
        let (live, plan) = (self.live_session(uid).await, self.configs.plan());
        let placement = config::resolve_placement(live.as_ref(), stored);
        let (offered, drift) = match placement.revision {
            _ if plan.has_stacks() => self.rendered(uid, effective).await?,
            Some(id) => self.offered(id, effective).await?,
            None => (None, None),
        };
        let mut detail = detail::detail(row, live.as_ref());
        detail.summary.config = config::to_api(&plan, uid, placement);
        Ok(Some(fleet_api::agents::AgentDetail { offered, drift, ..detail }))
    }

    /// Returns the configuration offered to an agent and the drift of its effective configuration.
    async fn offered(
        &self,
        id: RevisionId,
        effective: Option<Bytes>,
    ) -> Result<(Option<Offered>, Option<Vec<Drift>>), StoreError> {
        let Some((config, row, files)) = self.store.revision_by_id(id).await? else {
            return Ok((None, None));
        };
        let plan = self.configs.plan();
        let compare = move || config::compare(&plan, config, row, files, effective);
        Ok(server_base::tasks::blocking(compare).await.unwrap_or_default())
    }

    /// Like `offered`, for an agent that may have layers or variables.
    async fn rendered(
        &self,
        uid: InstanceUid,
        effective: Option<Bytes>,
    ) -> Result<(Option<Offered>, Option<Vec<Drift>>), StoreError> {
        let (agent, plan) = (self.configs.stored_agent(uid).await?, self.configs.plan());
        let compare = move || Some(config::with_drift(&plan, agent?.offered(&plan)?, effective));
        Ok(server_base::tasks::blocking(compare).await.ok().flatten().unwrap_or_default())
    }

    /// Forgets a disconnected agent.
    pub async fn forget(&self, uid: InstanceUid, entry: AuditEntry) -> Result<ForgetOutcome, StoreError> {
        if self.live_session(uid).await.is_some() {
            return Ok(ForgetOutcome::Connected);
        }
        let mut outcome = self.store.forget_agent(uid, entry.clone()).await?;
        if outcome == ForgetOutcome::Connected && self.live_session(uid).await.is_none() && self.flush().await
        {
            outcome = self.store.forget_agent(uid, entry).await?;
        }
        if outcome == ForgetOutcome::Done {
            evict(self.server.handler(), &[uid]).await;
        }
        Ok(outcome)
    }

    /// Removes the given agents that disconnected before `before` and returns them. Without an audit entry, this is a
    /// dry run.
    pub async fn forget_all(
        &self,
        uids: &[InstanceUid],
        before: RunningTime,
        entry: Option<AuditEntry>,
    ) -> Result<Vec<InstanceUid>, StoreError> {
        self.flush().await;
        let mut all = Vec::new();
        for chunk in uids.chunks(expiry::BATCH_SIZE as usize) {
            let live = sessions::find(&self.server, chunk.to_vec()).await;
            let disconnected = chunk.iter().copied().filter(|uid| !live.contains_key(uid)).collect();
            let removed = self.store.forget_agents(disconnected, before, entry.clone()).await?;
            if entry.is_some() {
                evict(self.server.handler(), &removed).await;
            }
            all.extend(removed);
        }
        Ok(all)
    }

    /// For the connected ones of these agents, whether the store has an effective configuration from their present
    /// session. `None` if the reports cannot be stored in time.
    pub async fn store_effective_configs(
        &self,
        uids: Vec<InstanceUid>,
    ) -> Option<HashMap<InstanceUid, sessions::EffectiveConfig>> {
        let live = sessions::find(&self.server, uids).await;
        let states = live.into_iter().map(|(uid, session)| (uid, session.effective_config)).collect();
        self.flush().await.then_some(states)
    }

    /// Makes every server flush its write-behind buffer. Returns `false` on timeout.
    async fn flush(&self) -> bool {
        let flushed = async {
            self.server.handler().write_queue.flush().await;
            self.server.handler().peers.call_reachable::<()>(route::FLUSH, &()).await
        };
        tokio::time::timeout(FLUSH_TIMEOUT, flushed).await.is_ok()
    }

    async fn live_session(&self, uid: InstanceUid) -> Option<sessions::Session> {
        sessions::find(&self.server, vec![uid]).await.remove(&uid)
    }
}

/// Drops the in-memory state of agents whose rows were removed.
async fn evict(endpoint: &Endpoint, uids: &[InstanceUid]) {
    let Endpoint { quota, configs, hub, .. } = endpoint;
    quota.release(uids.len() as u64);
    for uid in uids {
        if configs.plan().pinned(*uid).is_some() {
            configs.forget_pin(*uid).await;
        }
    }
    configs.forget_labels(uids).await;
    hub.changed(uids.iter().copied());
}
