//! The machines of rollouts: made when one begins or the server starts, let go of when it ends.

use std::collections::HashMap;

use model::assignment::{Desired, Rollout, Standing};
use model::{Assignment, AssignmentId, AssignmentState, ConfigState, Grant, RevisionId, UnixMillis};
use opamp_proto::InstanceUid;
use server_base::clock;
use store::StoreError;

use super::super::Plan;
use super::super::live::at_once;
use super::sequence::{is_handed_over, neighbours};
use super::{Rollouts, is_assumed};

impl Rollouts {
    /// Makes the machines of rollouts that began, and lets go of those that ended.
    pub(super) async fn meet_all(&mut self) -> Result<(), StoreError> {
        // In the middle of a change no agent has the new revision yet, and a rollout to all at once would end unwatched.
        let configs = self.configs.clone();
        let _changing = configs.changing.lock().await;
        let (plan, synced) = (self.configs.plan(), configs.sync().await);
        self.synced = synced.is_complete.then(|| plan.clone());
        if synced.members_changed {
            self.started = clock::now();
        }
        self.running.retain(|id, ((target, started), _)| {
            plan.assignment(*id).is_some_and(|one| {
                (one.state, one.target, one.rollout_started)
                    == (AssignmentState::Rolling, Some(*target), *started)
            })
        });
        self.validations.retain(|id, _| plan.assignment(*id).is_some_and(|one| one.target.is_some()));
        self.note_departures(&plan, synced.departures);
        let mut result = Ok(());
        for assignment in plan.assignments() {
            if let (AssignmentState::Rolling, Some(target)) = (assignment.state, assignment.target) {
                result = result.and(self.meet(&plan, assignment.id, target).await);
            }
        }
        for (uid, slot, news) in synced.news {
            self.hear(&plan, (uid, slot), &news);
        }
        result
    }

    /// Makes the machine of a rollout that was begun, perhaps by an earlier start of this server. Who had applied it
    /// then is not waited for; the others get their time anew, since nobody could answer while no server ran.
    async fn meet(&mut self, plan: &Plan, id: AssignmentId, target: RevisionId) -> Result<(), StoreError> {
        let Some(assignment) = plan.assignment(id) else { return Ok(()) };
        let known = self.running.contains_key(&id);
        let mut rollout = match self.running.remove(&id) {
            Some((_, rollout)) => rollout,
            None => Rollout::new(assignment.batch_size, self.absence),
        };
        if !known {
            rollout.set_hold(super::coverage::hold(plan, assignment));
        }
        let mut fresh = Vec::new();
        if !known && assignment.settled == Some(target) {
            self.configs.observe_all(&self.server, assignment, |uid, observed| {
                fresh.extend(at_once(observed, assignment, target).map(|grant| (uid, grant)));
            });
        }
        let neighbours = neighbours(plan, assignment);
        for (uid, grant) in plan.grants(id).filter(|(_, grant)| grant.is_for(target)) {
            let grant = &Grant {
                forgiven: grant.forgiven || is_handed_over(plan, &neighbours, uid, grant),
                ..*grant
            };
            match rollout.has(uid) {
                false if self.is_elsewhere(uid, assignment) => {}
                false => fresh.push((uid, *grant)),
                true if grant.forgiven => rollout.pardon(uid),
                true => {}
            }
        }
        let places = match known || assignment.settled == Some(target) {
            true => HashMap::new(),
            false => {
                self.store.slot_places(assignment.slot, fresh.iter().map(|(uid, _)| *uid).collect()).await?
            }
        };
        for (uid, grant) in fresh {
            rollout.release(uid, &Grant { at: UnixMillis(grant.at.0.max(self.started.0)), ..grant });
            let place = places.get(&uid).filter(|place| place.revision == Some(target));
            if place.is_some_and(|place| matches!(place.state, ConfigState::InSync | ConfigState::Drifted)) {
                rollout.hear(uid, Standing::Applied, None);
            }
            if let Some(observed) = self.configs.observe(&self.server, assignment, uid, false)
                && let Some(tracked) = observed.tracked
                && let Some(standing) = tracked.standing
            {
                rollout.hear(uid, standing, observed.healthy);
                rollout.assume(uid, is_assumed(standing, &tracked.place));
            }
        }
        rollout.configure(assignment);
        self.running.insert(id, ((target, assignment.rollout_started), rollout));
        Ok(())
    }

    /// Whether another assignment or an override has taken an agent since it was released.
    fn is_elsewhere(&self, uid: InstanceUid, assignment: &Assignment) -> bool {
        let tracked = self.configs.observe(&self.server, assignment, uid, false).and_then(|one| one.tracked);
        tracked.is_some_and(|one| {
            one.desired != Desired::Unmanaged && one.desired.assignment() != Some(assignment.id)
        })
    }
}
