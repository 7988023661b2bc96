//! Whom a rollout could release next, and when a clearing is through.

use std::time::Duration;

use model::assignment::{Desired, Standing};
use model::{Assignment, AssignmentId, ConfigState, RevisionId};
use opamp_proto::InstanceUid;
use server_base::clock;
use store::{AuditEntry, StoreError};

use super::super::observed::Observed;
use super::super::{Configs, Plan};
use super::Rollouts;

/// How long after a server start a rollout waits for agents to reconnect and fill its next batch.
const RECONNECT_GRACE: Duration = Duration::from_secs(10);
/// The same for a rollout that soaks, and for a rollback.
pub(super) const STAGED_RECONNECT_GRACE: Duration = Duration::from_secs(60);

impl Rollouts {
    /// Whether there are too few candidates only because the server has just restarted. Going on would release a short
    /// batch, or finish the rollout and give the revision to all remaining agents at once.
    pub(super) async fn awaits_reconnects(
        &self,
        assignment: &Assignment,
        candidates: u64,
    ) -> Result<bool, StoreError> {
        let soak = assignment.rollout_strategy.soaks(assignment.rollout_percent).0;
        let grace = if soak.is_zero() { RECONNECT_GRACE } else { STAGED_RECONNECT_GRACE };
        let just_restarted = assignment.created_at < self.started && clock::now().since(self.started) < grace;
        if !just_restarted || candidates >= assignment.batch_size || assignment.settled == assignment.target {
            return Ok(false);
        }
        let counts = self.store.assignment_counts().await?;
        let unreleased = counts.iter().filter(|count| {
            count.assignment == assignment.id
                && count.revision != assignment.target
                && count.state != ConfigState::NotConfigurable
        });
        Ok(unreleased.map(|count| count.agents).sum::<u64>() > candidates)
    }

    /// The connected agents that the rollout could release, in an order that spreads a batch over the fleet.
    pub(super) async fn candidates(
        &self,
        assignment: &Assignment,
        target: RevisionId,
    ) -> Vec<(InstanceUid, bool)> {
        let (server, configs, assignment) = (self.server.clone(), self.configs.clone(), assignment.clone());
        let look = move || {
            let (id, mut found) = (assignment.id, Vec::new());
            configs.observe_all(&server, &assignment, |uid, agent| {
                found.extend(is_candidate(agent, id, target).map(|is_well| (spread(uid, id), uid, is_well)));
            });
            found.sort_unstable();
            found.dedup_by_key(|(_, uid, _)| *uid);
            found.into_iter().map(|(_, uid, is_well)| (uid, is_well)).collect()
        };
        tokio::task::spawn_blocking(look).await.unwrap_or_default()
    }

    /// Ends the clearing of an assignment once everybody who had something from it gave it back.
    pub(super) async fn clear(&self, assignment: &Assignment) -> Result<(), StoreError> {
        let (id, mut open) = (assignment.id, false);
        self.configs.observe_all(&self.server, assignment, |_, agent| {
            let answered =
                matches!(agent.standing(), Some(Standing::Applied | Standing::Failed | Standing::Unanswered));
            open |= !answered && agent.tracked.as_ref().is_some_and(|it| it.desired == Desired::Clear(id));
        });
        let away = self.store.assignment_counts().await?;
        // Who never had anything from it has nothing to give back.
        let has_nothing = |state| matches!(state, ConfigState::Unmanaged | ConfigState::NotConfigurable);
        let is_open = |count: &store::AssignmentCount| {
            count.assignment == id
                && !count.connected
                && !has_nothing(count.state)
                && (count.revision.is_some() || count.state != ConfigState::InSync)
        };
        if open || away.iter().any(is_open) {
            return Ok(());
        }
        let configs = &self.configs;
        let _changing = configs.changing.lock().await;
        let entry = AuditEntry::of_system(clock::now(), "assignment.cleared", format!("assignment/{id}"));
        self.store.delete_assignment(id, entry).await?;
        let mut next = Plan::clone(&configs.plan());
        next.remove(id);
        next.learn(&self.store).await?;
        configs.set_plan(next);
        self.hub.assignments_changed([id]);
        Configs::decide_all(&self.server).await;
        Ok(())
    }
}

/// Whether a rollout could release an agent: it is this assignment's, takes configurations, is heard, and is to run
/// something else so far. The value: whether it is well.
fn is_candidate(agent: &Observed, id: AssignmentId, target: RevisionId) -> Option<bool> {
    let tracked = agent.tracked.as_ref()?;
    let desired = tracked.desired;
    let is_its = desired.assignment() == Some(id) && desired.revision() != Some(target);
    let takes = tracked.is_capable();
    (is_its && takes && !agent.silent).then_some(agent.healthy != Some(false))
}

/// A number that has nothing to do with where and when an agent was made.
fn spread(uid: InstanceUid, id: AssignmentId) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325u64 ^ id.0.cast_unsigned();
    for byte in uid.as_bytes() {
        hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
    }
    hash
}
