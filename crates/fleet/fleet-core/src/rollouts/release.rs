//! Releases a stage: selects its agents and records what a rollback would return each one to.

use std::collections::HashMap;
use std::sync::Arc;

use agent_config::{bridge, restore};
use fleet_model::assignment::delivery::Baseline;
use fleet_model::assignment::{ApplyStatus, ApprovalState, Desired, Rollout, SlotContent};
use fleet_model::{Assignment, Grant, Slot};
use fleet_plan::Plan;
use fleet_plan::compose::is_baseless;
use fleet_store::AssignmentChange;
use model::{AssignmentId, RevisionId, RunningTime};
use opamp_proto::Part;
use opamp_server::Server;
use serde::{Deserialize, Serialize};
use store::StoreError;

use super::comparison::Comparisons;
use super::coverage::goal_effects;
use super::{Candidate, Rollouts};
use crate::configs::baselines::BaselineCandidate;
use crate::configs::offers::{attributes, installed_package};
use crate::configs::{Configs, late_statuses};
use crate::opamp::{Endpoint, LiveAgent};
use crate::peers::{Uid, route, wrap};

/// Maximum number of distinct configuration hashes that one stage looks up.
const MAX_LOOKUPS: usize = 256;

/// Request for the rollback data of the listed agents that a server holds, sent before they are released.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Prepare {
    assignment: AssignmentId,
    agents: Vec<Uid>,
    /// The sources that earlier stages compared.
    #[serde(default)]
    known_sources: Vec<u32>,
}

/// An agent, its rollback target and its delivery baseline.
pub(crate) type Prepared = (Uid, SlotContent, Option<Baseline>);

impl Rollouts {
    /// The change that releases the first `count` candidates, or the canaries if they are next. `None` if another
    /// server did not respond, or another layer's rollout is testing one of them.
    pub(super) async fn release(
        &self,
        plan: &Plan,
        assignment: &Assignment,
        target: RevisionId,
        mut candidates: Vec<Candidate>,
        count: u64,
        now: RunningTime,
    ) -> Result<Option<AssignmentChange>, StoreError> {
        let is_canary = assignment.next_canary().is_some();
        if !is_canary {
            candidates.truncate(usize::try_from(count).unwrap_or(usize::MAX));
        }
        let is_busy = self.busy_predicate(plan, assignment, now);
        if !is_canary && candidates.iter().any(|candidate| is_busy(candidate.uid)) {
            return Ok(None);
        }
        let request = Prepare {
            assignment: assignment.id,
            agents: wrap(candidates.iter().map(|candidate| candidate.uid)),
            known_sources: self.rollout(assignment.id).map(Rollout::known_sources).unwrap_or_default(),
        };
        let Ok(remote) = self.configs.peers.call_all::<Vec<Prepared>>(route::PREPARE, &request).await else {
            return Ok(None);
        };
        let all = remote.into_iter().flatten().chain(self.configs.prepare(&self.server, &request).await?);
        let prepared: HashMap<_, _> =
            all.map(|(uid, previous, baseline)| (uid.0, (previous, baseline))).collect();
        if is_canary {
            // Only an agent's own server can match it against the canary selector.
            candidates.retain(|candidate| prepared.contains_key(&candidate.uid));
        }
        if candidates.is_empty() {
            return Ok(Some(AssignmentChange::of(assignment.paused_for_canary(now))));
        }
        if candidates.iter().any(|candidate| is_busy(candidate.uid)) {
            return Ok(None);
        }
        let batch = assignment.batches + 1;
        let grant = |Candidate { uid, is_healthy }| {
            let (previous, baseline) = prepared.get(&uid).copied().unwrap_or_else(|| {
                let previous = plan.grant(assignment.id, uid).map_or(SlotContent::Unknown, Grant::content);
                (previous, self.configs.telemetry.baseline(uid, now))
            });
            let at = self.carried_at(plan, assignment, uid).unwrap_or(now);
            (uid, Grant { previous, baseline, ..Grant::new(target, batch, is_healthy, at) })
        };
        let grant = candidates.into_iter().map(grant).collect();
        let approval = ApprovalState::NotRequested;
        let assignment = Assignment { batches: batch, approval, updated_at: now, ..assignment.clone() };
        Ok(Some(AssignmentChange { grant, ..AssignmentChange::of(assignment) }))
    }
}

impl Configs {
    /// Prepares the requested agents that are on this server, or only the canaries if they are next.
    pub(crate) async fn prepare(
        &self,
        server: &Server<Endpoint>,
        request: &Prepare,
    ) -> Result<Vec<Prepared>, StoreError> {
        let plan = self.plan();
        let assignment = plan.assignment(request.assignment).ok_or(StoreError::Missing("the assignment"))?;
        let selector = assignment.next_canary();
        let mut by_hash = HashMap::new();
        let mut prepared = Vec::new();
        let mut baseline_candidates = Vec::new();
        let local_only = restore::local_only().map(|files| files.hash());
        let effects = goal_effects(&plan, assignment);
        let mut comparisons = Comparisons::new(&plan, assignment, request.known_sources.clone());
        for &Uid(uid) in &request.agents {
            let Some(agent) = server.agents().get(uid) else { continue };
            if selector.as_ref().is_none_or(|selector| plan.matches(selector, uid, &attributes(&agent))) {
                let unhealthy = agent.data().unhealthy_components().unwrap_or(0);
                let delivery = self
                    .delivery(&agent, assignment.slot, effects)
                    .map(|baseline| comparisons.enlist(&agent, baseline));
                let baseline = Baseline::with_components(delivery, unhealthy);
                let previous = self.previous(&plan, assignment, &agent, &mut by_hash).await?;
                let previous = previous.unwrap_or_else(|| {
                    let (fallback, candidate) = rollback_fallback(self, agent, local_only.as_deref());
                    baseline_candidates.extend(candidate);
                    fallback
                });
                prepared.push((Uid(uid), previous, baseline));
            }
        }
        let saved = self.save_baselines(&plan, assignment.id, baseline_candidates).await?;
        for (Uid(uid), previous, _) in &mut prepared {
            if saved.contains(uid) {
                *previous = SlotContent::Empty;
            }
        }
        Ok(prepared)
    }

    /// Returns the last revision that worked for an agent, or `None` if its configuration is not a revision.
    async fn previous(
        &self,
        plan: &Plan,
        assignment: &Assignment,
        agent: &LiveAgent,
        by_hash: &mut HashMap<Vec<u8>, Option<RevisionId>>,
    ) -> Result<Option<SlotContent>, StoreError> {
        let uid = agent.instance_uid();
        let slot = assignment.slot;
        if slot.is_layer() && self.may_run_lost_layer(agent) {
            return Ok(Some(SlotContent::Unknown));
        }
        let Some(slot_status) = self.slot_status(agent, slot) else { return Ok(Some(SlotContent::Unknown)) };
        if let Some(grant) =
            plan.grant(assignment.id, uid).filter(|grant| grant.previous != SlotContent::Unknown)
        {
            let has_failed = grant.has_open_failure()
                || slot_status.apply_status != Some(ApplyStatus::Applied)
                || (grant.was_healthy && agent.data().health() == Some(false));
            if has_failed {
                return Ok(Some(grant.previous));
            }
        }
        match slot_status.desired {
            Desired::Revision(_, revision) => return Ok(Some(SlotContent::Revision(revision))),
            Desired::Clear(_) => return Ok(Some(SlotContent::Empty)),
            Desired::Unmanaged | Desired::Waiting(_) => {}
        }
        // This is the assignment's first rollout, and the agent runs what it got elsewhere.
        if let Some(revision) = plan.shadowed(assignment, uid, &attributes(agent)) {
            return Ok(Some(SlotContent::Revision(revision)));
        }
        Ok(match slot {
            Slot::Config => self.reported_config(plan, agent, by_hash).await?,
            Slot::Telemetry | Slot::Layer(_) => Some(SlotContent::Empty),
            Slot::Package(_) => Some(installed_package(agent, plan, assignment.id)),
            Slot::Opamp | Slot::Other => Some(SlotContent::Unknown),
        })
    }

    /// After a restore, an agent may run a revision of a layer that the database has lost.
    fn may_run_lost_layer(&self, agent: &LiveAgent) -> bool {
        if agent.data().keeps_config() {
            return true;
        }
        if self.recovery().lost_at.is_none() {
            return false;
        }
        let base = self.slot_status(agent, Slot::Config);
        let is_held = base.is_some_and(|status| status.apply_status == Some(ApplyStatus::Held));
        is_held && self.ledger.lock().queues(agent.instance_uid()).is_empty()
    }

    /// Identifies an agent's configuration by the hash that it reports.
    async fn reported_config(
        &self,
        plan: &Plan,
        agent: &LiveAgent,
        by_hash: &mut HashMap<Vec<u8>, Option<RevisionId>>,
    ) -> Result<Option<SlotContent>, StoreError> {
        let hash = agent.read(|session| session.config_hash().unwrap_or_default().to_vec());
        if hash.is_empty() {
            return Ok(None);
        }
        if plan.is_empty_config(&hash) || is_baseless(&hash) {
            return Ok(Some(SlotContent::Empty));
        }
        if !by_hash.contains_key(&hash) && by_hash.len() < MAX_LOOKUPS {
            by_hash.insert(hash.clone(), self.store.revision_with_hash(hash.clone()).await?);
        }
        Ok(by_hash.get(&hash).copied().flatten().map(SlotContent::Revision))
    }
}

/// Returns the rollback target of an agent that runs no revision, used unless a baseline can be saved for it.
fn rollback_fallback(
    configs: &Configs,
    agent: Arc<LiveAgent>,
    local_only: Option<&[u8]>,
) -> (SlotContent, Option<BaselineCandidate>) {
    let attributes = attributes(&agent);
    if bridge::is_bridge(&attributes) {
        // The guard saves its resources with each offer.
        return (SlotContent::Empty, None);
    }
    let is_remote = if late_statuses::may_follow(&agent, Part::RemoteConfigStatus) {
        // Only the ledger knows yet whether it has applied an offer.
        configs.ledger.lock().outline(agent.instance_uid()).is_some()
    } else {
        agent.read(|session| {
            session.config_hash().is_some_and(|hash| !hash.is_empty() && Some(hash) != local_only)
        })
    };
    let name = attributes.text("service.name").unwrap_or_default();
    let is_collector = name.contains("otelcol") || name.contains("collector");
    (
        if is_remote { SlotContent::Unknown } else { SlotContent::Empty },
        Some(BaselineCandidate { agent, is_remote, is_collector }),
    )
}
