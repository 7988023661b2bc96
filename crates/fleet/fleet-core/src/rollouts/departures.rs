//! Tracks agents that disconnect gracefully during a running or paused rollout, such as replaced pods. They do not
//! count as failures.

use std::collections::HashMap;

use fleet_model::AssignmentState;
use fleet_plan::Plan;
use model::RunningTime;
use opamp_proto::InstanceUid;
use server_base::{clock, lock};

use super::Rollouts;
use crate::configs::Configs;
use crate::configs::mirror::Departure;
use crate::opamp::LiveAgent;
use crate::peers::Uid;

/// The departures of one assignment.
#[derive(Debug, Clone, Default)]
pub(super) struct Departures {
    /// The released agents that have not come back, and when they left.
    pub(super) released: HashMap<InstanceUid, RunningTime>,
    /// Number of unreleased agents that have disconnected since `started`.
    pub(super) others: u64,
    started: RunningTime,
}

impl Configs {
    /// Records the graceful disconnect of a local agent.
    pub(crate) fn departed(&self, agent: &LiveAgent) {
        for assignment in self.plan().in_progress() {
            if matches!(assignment.state, AssignmentState::Rolling | AssignmentState::Paused)
                && self
                    .slot_status(agent, assignment.slot)
                    .is_some_and(|status| status.desired.assignment() == Some(assignment.id))
            {
                lock(&self.relay.departures).push((assignment.id, Uid(agent.instance_uid()), clock::now()));
            }
        }
    }
}

impl Rollouts {
    pub(super) fn record_departures(&mut self, plan: &Plan, new: Vec<Departure>) {
        self.departures.retain(|id, known| {
            let Some(assignment) = plan.assignment(*id).filter(|assignment| assignment.target.is_some())
            else {
                return false;
            };
            if known.started != assignment.rollout_started {
                known.started = assignment.rollout_started;
                known.others = 0;
            }
            true
        });
        for (id, Uid(uid), at) in new {
            let Some(started) = plan.assignment(id).map(|assignment| assignment.rollout_started) else {
                continue;
            };
            let known =
                self.departures.entry(id).or_insert_with(|| Departures { started, ..Default::default() });
            if plan.grant(id, uid).is_some()
                || self.running.get(&id).is_some_and(|machine| machine.rollout.has(uid))
            {
                known.released.insert(uid, at);
                self.configs.changes.mark(uid);
            } else {
                known.others += 1;
            }
        }
    }
}
