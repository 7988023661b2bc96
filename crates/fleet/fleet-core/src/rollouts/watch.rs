//! Feeds the gates that reports do not trigger: connections, restarts, components and delivery. Polling them here
//! keeps the cost off heartbeats and status reports.

use fleet_model::Assignment;
use fleet_model::assignment::delivery::Reading;
use fleet_model::assignment::slot_status::SlotStatus;
use model::UnixMillis;
use opamp_server::Server;
use server_base::clock;
use tokio::time::Instant;

use super::Rollouts;
use crate::configs::Configs;
use crate::opamp::Endpoint;

impl Rollouts {
    /// Updates each state machine with its agents' connection state, poll intervals and own metrics.
    pub(super) fn poll_agents(&mut self) {
        self.last_presence_check = Instant::now();
        let (now, plan) = (clock::now(), self.configs.plan());
        self.configs.telemetry.prune(now);
        for assignment in plan.assignments() {
            let Some((_, rollout)) = self.running.get_mut(&assignment.id) else { continue };
            let departures = self.departures.entry(assignment.id).or_default();
            rollout.set_others_departed(departures.others);
            for uid in rollout.watched() {
                let measured = rollout.is_measured(uid);
                let agent = self.configs.observe(&self.server, assignment, uid, measured);
                let gap = agent.as_ref().and_then(|agent| agent.gap);
                let agent = agent.filter(|agent| !agent.silent);
                rollout.update_presence(uid, agent.is_some(), gap, now);
                rollout.set_departed(uid, agent.is_none() && departures.released.contains_key(&uid));
                let Some(agent) = agent else { continue };
                if departures.released.get(&uid).is_some_and(|left| *left <= agent.since) {
                    departures.released.remove(&uid);
                }
                rollout.check_components(uid, agent.components, now);
                rollout.observe(uid, agent.incarnation(), now);
                if let Some(is_collected) = agent.is_collected.filter(|_| measured) {
                    rollout.measure(uid, is_collected, agent.reading.as_ref(), now);
                }
            }
            let unchanged = || {
                let [_, unchanged] = readings(&self.configs, &self.server, assignment);
                unchanged
            };
            rollout.judge_delivery(unchanged, now);
        }
    }

    /// Returns the mean items sent per second per agent, for released and for unreleased agents.
    pub(super) fn rates(&self, assignment: &Assignment, now: UnixMillis) -> [Option<f64>; 2] {
        readings(&self.configs, &self.server, assignment).map(|mut readings| {
            readings.retain(|reading| now.since(reading.at()).as_secs() <= 180);
            let sum: f64 = readings.iter().map(Reading::sent_per_second).sum();
            (!readings.is_empty()).then(|| sum / readings.len() as f64)
        })
    }
}

/// The latest own metrics of an assignment's released agents, and of its other connected agents.
fn readings(configs: &Configs, server: &Server<Endpoint>, assignment: &Assignment) -> [Vec<Reading>; 2] {
    let (plan, mut groups) = (configs.plan(), [Vec::new(), Vec::new()]);
    let mut add = |uid, slot_status: Option<&SlotStatus>, reading| {
        if let Some(desired) =
            slot_status.map(|it| it.desired).filter(|it| it.assignment() == Some(assignment.id))
        {
            let granted = plan.grant(assignment.id, uid).map(|grant| grant.revision);
            let is_released = [granted, desired.revision()].contains(&assignment.goal());
            groups[usize::from(!is_released)].push(reading);
        }
    };
    for (uid, reading) in configs.telemetry.readings() {
        let agent = server.agents().get(uid);
        add(uid, agent.and_then(|agent| configs.slot_status(&agent, assignment.slot)).as_ref(), reading);
    }
    configs.mirror.for_each(assignment.id, |uid, agent| {
        agent.reading.iter().for_each(|reading| add(uid, agent.slot_status.as_ref(), reading.clone()));
    });
    groups
}
