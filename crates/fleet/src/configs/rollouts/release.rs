//! Releasing a stage: who is in it, and what a rollback would return each of them to.

use std::collections::HashMap;

use model::assignment::{ApprovalState, Desired, Fault, FaultKind, Given, Standing};
use model::{Assignment, AssignmentState, Grant, RevisionId, Selector, Slot, UnixMillis};
use opamp_proto::InstanceUid;
use store::{AssignmentChange, StoreError};

use super::super::Plan;
use super::super::offers::installed_package;
use super::super::placed::Placed;
use super::Rollouts;
use crate::opamp::LiveAgent;

/// How many different configuration hashes one stage looks up.
const MAX_LOOKUPS: usize = 256;

/// An agent that can be released, and whether it is healthy.
type Candidate = (InstanceUid, bool);

impl Rollouts {
    /// The change that releases the first `count` candidates, or the canaries if they are next.
    pub(super) async fn release(
        &self,
        plan: &Plan,
        (assignment, target): (&Assignment, RevisionId),
        mut candidates: Vec<Candidate>,
        count: u64,
        now: UnixMillis,
    ) -> Result<AssignmentChange, StoreError> {
        match canary(assignment) {
            Some(selector) => candidates.retain(|(uid, _)| {
                let agent = self.server.agents().get(*uid);
                agent.is_some_and(|agent| plan.matches(&selector, *uid, &attributes(&agent)))
            }),
            None => candidates.truncate(usize::try_from(count).unwrap_or(usize::MAX)),
        }
        if candidates.is_empty() {
            return Ok(no_canary(assignment, now));
        }
        let (batch, mut by_hash) = (assignment.batches + 1, HashMap::new());
        let mut grant = Vec::with_capacity(candidates.len());
        for (uid, was_healthy) in candidates {
            let previous = match self.server.agents().get(uid) {
                Some(agent) => self.previous(plan, assignment, &agent, &mut by_hash).await?,
                None => plan.grant(assignment.id, uid).map_or(Given::Unknown, Grant::given),
            };
            let baseline = self.configs.telemetry.baseline(uid, now);
            grant.push((uid, Grant { previous, baseline, ..Grant::new(target, batch, was_healthy, now) }));
        }
        let approval = ApprovalState::NotAsked;
        let assignment = Assignment { batches: batch, approval, updated_at: now, ..assignment.clone() };
        Ok(AssignmentChange { grant, ..AssignmentChange::of(assignment) })
    }

    /// The last revision that worked for an agent.
    async fn previous(
        &self,
        plan: &Plan,
        assignment: &Assignment,
        agent: &LiveAgent,
        by_hash: &mut HashMap<Vec<u8>, Given>,
    ) -> Result<Given, StoreError> {
        let (uid, slot) = (agent.instance_uid(), assignment.slot);
        let Some(tracked) = self.configs.tracked(agent, slot) else { return Ok(Given::Unknown) };
        if let Some(grant) = plan.grant(assignment.id, uid).filter(|grant| grant.previous != Given::Unknown) {
            let is_harmed = (grant.failure.is_some() && !grant.forgiven)
                || tracked.standing != Some(Standing::Applied)
                || (grant.was_healthy && agent.data().health() == Some(false));
            if is_harmed {
                return Ok(grant.previous);
            }
        }
        let shadowed = match tracked.desired {
            Desired::Revision(_, revision) => return Ok(Given::Revision(revision)),
            Desired::Clear(_) => return Ok(Given::Empty),
            Desired::Unmanaged | Desired::Waiting(_) => plan.shadowed(assignment, uid, &attributes(agent)),
        };
        // This is the assignment's first rollout, and the agent runs what it got elsewhere.
        let hash =
            agent.read(|session| session.config_hash().filter(|hash| !hash.is_empty()).map(<[u8]>::to_vec));
        Ok(match (shadowed, slot, hash) {
            (Some(revision), ..) => Given::Revision(revision),
            (None, Slot::Config, None) | (None, Slot::Telemetry, _) => Given::Empty,
            (None, Slot::Config, Some(hash)) if plan.is_empty_config(&hash) => Given::Empty,
            (None, Slot::Config, Some(hash)) => {
                if !by_hash.contains_key(&hash) && by_hash.len() < MAX_LOOKUPS {
                    let found = self.store.revision_with_hash(hash.clone()).await?;
                    by_hash.insert(hash.clone(), found.map_or(Given::Unknown, Given::Revision));
                }
                by_hash.get(&hash).copied().unwrap_or(Given::Unknown)
            }
            (None, Slot::Package(_), _) => installed_package(agent, plan, assignment.id),
            (None, Slot::Opamp | Slot::Other, _) => Given::Unknown,
        })
    }
}

fn attributes(agent: &LiveAgent) -> model::Attributes {
    let placed = agent.data().placed();
    agent.read(|session| placed.as_deref().unwrap_or(&Placed::new()).attributes(session))
}

/// The canary selector, if the next stage is the canary stage. A settled revision needs none.
pub(super) fn canary(assignment: &Assignment) -> Option<Selector> {
    let is_next = assignment.batches == 0 && assignment.settled != assignment.target;
    Selector::parse(assignment.rollout_strategy.canary().filter(|_| is_next)?).ok()
}

fn no_canary(assignment: &Assignment, now: UnixMillis) -> AssignmentChange {
    let selector = assignment.rollout_strategy.canary().unwrap_or_default();
    let text = format!(
        "no connected agent matches the canary selector {selector}; connect one or change it, then resume"
    );
    let pause = Some(Fault { kind: FaultKind::NoCanary, agent: None, text });
    AssignmentChange::of(Assignment {
        state: AssignmentState::Paused,
        pause,
        updated_at: now,
        ..assignment.clone()
    })
}
