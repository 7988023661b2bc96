//! Releases a stage: selects its agents and records what a rollback would return each one to.

use std::collections::HashMap;
use std::sync::Arc;

use agent_config::{bridge, restore};
use fleet_model::assignment::delivery::Baseline;
use fleet_model::assignment::{ApplyStatus, ApprovalState, Desired, SlotContent};
use fleet_model::{Assignment, Grant, Slot};
use fleet_plan::Plan;
use fleet_plan::compose::is_baseless;
use fleet_store::AssignmentChange;
use model::{AssignmentId, RevisionId, RunningTime};
use opamp_proto::InstanceUid;
use opamp_server::Server;
use serde::{Deserialize, Serialize};
use store::StoreError;

use super::Rollouts;
use super::comparison::Comparisons;
use super::coverage::goal_effects;
use crate::configs::Configs;
use crate::configs::baselines::BaselineCandidate;
use crate::configs::offers::{attributes, installed_package};
use crate::opamp::{Endpoint, LiveAgent};
use crate::peers::{Uid, route, wrap};

/// Maximum number of distinct configuration hashes that one stage looks up.
const MAX_LOOKUPS: usize = 256;

/// An agent that can be released, and whether it is healthy.
type Candidate = (InstanceUid, bool);

/// Request for the rollback data of the listed agents that a server holds, sent before they are released.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Prepare {
    assignment: AssignmentId,
    agents: Vec<Uid>,
}

/// An agent, its rollback target and its delivery baseline.
pub(crate) type Prepared = (Uid, SlotContent, Option<Baseline>);

impl Rollouts {
    /// The change that releases the first `count` candidates, or the canaries if they are next. `None` if another
    /// server did not respond, or another layer's rollout is testing one of them.
    pub(super) async fn release(
        &self,
        plan: &Plan,
        (assignment, target): (&Assignment, RevisionId),
        mut candidates: Vec<Candidate>,
        count: u64,
        now: RunningTime,
    ) -> Result<Option<AssignmentChange>, StoreError> {
        let is_canary = assignment.next_canary().is_some();
        if !is_canary {
            candidates.truncate(usize::try_from(count).unwrap_or(usize::MAX));
        }
        let is_busy = self.busy_predicate(plan, assignment, now);
        if !is_canary && candidates.iter().any(|(uid, _)| is_busy(*uid)) {
            return Ok(None);
        }
        let request =
            Prepare { assignment: assignment.id, agents: wrap(candidates.iter().map(|(uid, _)| *uid)) };
        let Ok(remote) = self.configs.peers.call_all::<Vec<Prepared>>(route::PREPARE, &request).await else {
            return Ok(None);
        };
        let all = remote.into_iter().flatten().chain(self.configs.prepare(&self.server, &request).await?);
        let prepared: HashMap<_, _> =
            all.map(|(uid, previous, baseline)| (uid.0, (previous, baseline))).collect();
        candidates.retain(|(uid, _)| !is_canary || prepared.contains_key(uid));
        if candidates.is_empty() {
            return Ok(Some(AssignmentChange::of(assignment.paused_for_canary(now))));
        }
        if candidates.iter().any(|(uid, _)| is_busy(*uid)) {
            return Ok(None);
        }
        let batch = assignment.batches + 1;
        let grant = |(uid, was_healthy)| {
            let (previous, baseline) = prepared.get(&uid).copied().unwrap_or_else(|| {
                let previous = plan.grant(assignment.id, uid).map_or(SlotContent::Unknown, Grant::content);
                (previous, self.configs.telemetry.baseline(uid, now))
            });
            let at = self.carried_at(plan, assignment, uid).unwrap_or(now);
            (uid, Grant { previous, baseline, ..Grant::new(target, batch, was_healthy, at) })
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
        let (selector, mut by_hash, mut prepared) = (assignment.next_canary(), HashMap::new(), Vec::new());
        let (mut baseline_candidates, local_only) =
            (Vec::new(), restore::local_only().map(|files| files.hash()));
        let effects = goal_effects(&plan, assignment);
        let mut comparisons = Comparisons::new(&plan, assignment);
        for &Uid(uid) in &request.agents {
            let Some(agent) = server.agents().get(uid) else { continue };
            if selector.as_ref().is_none_or(|selector| plan.matches(selector, uid, &attributes(&agent))) {
                let unhealthy = agent.data().unhealthy_components().unwrap_or(0);
                let delivery = self.delivery(&agent, effects).map(|it| comparisons.enlist(&agent, it));
                let baseline = Baseline::with_components(delivery, unhealthy);
                let previous = self.previous(&plan, assignment, &agent, &mut by_hash).await?;
                let previous = previous.unwrap_or_else(|| {
                    let (fallback, candidate) = rollback_fallback(agent, local_only.as_deref());
                    baseline_candidates.extend(candidate);
                    fallback
                });
                prepared.push((Uid(uid), previous, baseline));
            }
        }
        let saved = self.save_baselines(&plan, assignment.id, baseline_candidates).await?;
        prepared
            .iter_mut()
            .filter(|(uid, ..)| saved.contains(&uid.0))
            .for_each(|one| one.1 = SlotContent::Empty);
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
        let (uid, slot) = (agent.instance_uid(), assignment.slot);
        // After a restore, it may run a revision of the layer that the database has lost.
        let is_held = || {
            let base = self.recovery().lost_at.and_then(|_| self.slot_status(agent, Slot::Config));
            base.is_some_and(|it| it.apply_status == Some(ApplyStatus::Held))
                && self.ledger.lock().queues(uid).is_empty()
        };
        let is_known = !(slot.is_layer() && (agent.data().keeps_config() || is_held()));
        let Some(slot_status) = self.slot_status(agent, slot).filter(|_| is_known) else {
            return Ok(Some(SlotContent::Unknown));
        };
        if let Some(grant) =
            plan.grant(assignment.id, uid).filter(|grant| grant.previous != SlotContent::Unknown)
        {
            let has_failed = (grant.failure.is_some() && !grant.forgiven)
                || slot_status.apply_status != Some(ApplyStatus::Applied)
                || (grant.was_healthy && agent.data().health() == Some(false));
            if has_failed {
                return Ok(Some(grant.previous));
            }
        }
        let shadowed = match slot_status.desired {
            Desired::Revision(_, revision) => return Ok(Some(SlotContent::Revision(revision))),
            Desired::Clear(_) => return Ok(Some(SlotContent::Empty)),
            Desired::Unmanaged | Desired::Waiting(_) => plan.shadowed(assignment, uid, &attributes(agent)),
        };
        // This is the assignment's first rollout, and the agent runs what it got elsewhere.
        let hash =
            agent.read(|session| session.config_hash().filter(|hash| !hash.is_empty()).map(<[u8]>::to_vec));
        Ok(Some(match (shadowed, slot, hash) {
            (Some(revision), ..) => SlotContent::Revision(revision),
            (None, Slot::Config, None) => return Ok(None),
            (None, Slot::Telemetry | Slot::Layer(_), _) => SlotContent::Empty,
            (None, Slot::Config, Some(hash)) if plan.is_empty_config(&hash) || is_baseless(&hash) => {
                SlotContent::Empty
            }
            (None, Slot::Config, Some(hash)) => {
                if !by_hash.contains_key(&hash) && by_hash.len() < MAX_LOOKUPS {
                    by_hash.insert(hash.clone(), self.store.revision_with_hash(hash.clone()).await?);
                }
                return Ok(by_hash.get(&hash).copied().flatten().map(SlotContent::Revision));
            }
            (None, Slot::Package(_), _) => installed_package(agent, plan, assignment.id),
            (None, Slot::Opamp | Slot::Other, _) => SlotContent::Unknown,
        }))
    }
}

/// Returns the rollback target of an agent that runs no revision, used unless a baseline can be saved for it.
fn rollback_fallback(
    agent: Arc<LiveAgent>,
    local_only: Option<&[u8]>,
) -> (SlotContent, Option<BaselineCandidate>) {
    let attributes = attributes(&agent);
    if bridge::is_bridge(&attributes) {
        // The guard saves its resources with each offer.
        return (SlotContent::Empty, None);
    }
    let is_remote = agent.read(|session| {
        session.config_hash().is_some_and(|hash| !hash.is_empty() && Some(hash) != local_only)
    });
    let name = attributes.text("service.name").unwrap_or_default();
    let is_collector = name.contains("otelcol") || name.contains("collector");
    (
        if is_remote { SlotContent::Unknown } else { SlotContent::Empty },
        Some(BaselineCandidate { agent, is_remote, is_collector }),
    )
}
