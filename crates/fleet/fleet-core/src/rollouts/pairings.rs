//! What rollouts do about pairings: the gate expects what a carried revision ends, and a paired assignment's settled
//! revision follows its package. Its agents follow their builds whatever it shows, so settling changes no offer.

use agent_config::edit::Revisions;
use fleet_model::assignment::delivery::Edit;
use fleet_model::assignment::pairing::{GivenBuild, Pairing};
use fleet_model::assignment::{Desired, DesiredSource};
use fleet_model::{Assignment, AssignmentState};
use fleet_plan::Plan;
use fleet_store::AssignmentChange;
use model::RevisionId;
use server_base::clock;
use store::StoreError;

use super::Rollouts;
use crate::opamp::LiveAgent;

impl Rollouts {
    pub(super) async fn settle_pairings(&self) -> Result<(), StoreError> {
        if next_change(&self.configs.plan()).is_none() {
            return Ok(());
        }
        let _changing = self.configs.change_lock.lock().await;
        for _ in 0..self.configs.plan().assignments().len() {
            let plan = self.configs.plan();
            let Some(change) = next_change(&plan) else { break };
            self.commit_change(&plan, change).await?;
        }
        Ok(())
    }
}

fn next_change(plan: &Plan) -> Option<AssignmentChange> {
    plan.assignments().iter().find_map(|assignment| change(plan, assignment))
}

fn change(plan: &Plan, assignment: &Assignment) -> Option<AssignmentChange> {
    let pairing = assignment.pairing.as_ref()?;
    // Its own rollout comes first.
    if assignment.state != AssignmentState::Done || assignment.target.is_some() {
        return None;
    }
    if assignment.active_pairing().is_none() {
        let ended = Assignment { pairing: None, ..assignment.clone() };
        return Some(AssignmentChange { settle: true, ..AssignmentChange::of(ended) });
    }
    let settled = plan.revision_to_settle(pairing);
    if settled == pairing.settled {
        return None;
    }
    let updated = Assignment {
        settled: Some(settled),
        pairing: Some(Pairing { settled, ..pairing.clone() }),
        updated_at: clock::now(),
        ..assignment.clone()
    };
    let ran = (settled > pairing.settled).then_some(pairing.settled);
    Some(AssignmentChange { ran, settle: true, ..AssignmentChange::of(updated) })
}

/// The configurations' assignments that follow a package's rollout, each with the revision that goes with its build.
fn carried<'p>(
    plan: &'p Plan,
    package: &Assignment,
) -> impl Iterator<Item = (&'p Assignment, RevisionId)> + use<'p> {
    let given = package.target.map(|build| GivenBuild { assignment: package.id, build });
    plan.followers(package.slot).filter_map(move |(follower, pairing)| {
        let given = given?;
        Some((follower, pairing.revision_where(|pair| pair.covers(given))))
    })
}

/// Each settled revision that a package's rollout replaces, with its successor.
pub(super) fn carried_revisions<'p>(
    plan: &'p Plan,
    package: &Assignment,
) -> impl Iterator<Item = Revisions> + use<'p> {
    carried(plan, package).filter(|(follower, new)| follower.settled != Some(*new)).filter_map(
        |(follower, new)| {
            let [old, new] = [follower.settled, Some(new)].map(|id| plan.revision(id?)?.files.as_ref());
            Revisions::of(old, new)
        },
    )
}

/// Whether an agent gets another revision together with the build of a package's rollout.
pub(super) fn changes_config_of(plan: &Plan, package: &Assignment, agent: &LiveAgent) -> bool {
    let sources = agent.data().config_tracker().as_ref().map(|tracker| tracker.sources()).unwrap_or_default();
    carried(plan, package).any(|(follower, new)| {
        let is_replaced = |source: &Desired| {
            matches!(*source, Desired::Revision(DesiredSource::Assignment(id), old) if id == follower.id && old != new)
        };
        sources.iter().any(is_replaced)
    })
}

/// What the revisions that a package's rollout carries are known to end or reroute. The build may change anything else.
pub(super) fn carried_edit(plan: &Plan, package: &Assignment) -> Edit {
    let mut all = Edit::default();
    for edit in carried_revisions(plan, package).map(|revisions| revisions.edit()) {
        all.changes_scrapes |= edit.changes_scrapes;
        all.closes_listener |= edit.closes_listener;
        all.reroutes = std::array::from_fn(|signal| all.reroutes[signal] || edit.reroutes[signal]);
        let free = all.retired.iter_mut().filter(|slot| slot.is_none());
        for (slot, key) in free.zip(edit.retired.into_iter().flatten()) {
            *slot = Some(key);
        }
    }
    all
}
