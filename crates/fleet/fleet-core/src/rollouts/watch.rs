//! Feeds the gates that reports do not trigger: connections, restarts, components and delivery. Polling them here
//! keeps the cost off heartbeats and status reports.

use fleet_model::Assignment;
use fleet_model::assignment::delivery::{ControlGroup, Sample};
use fleet_model::assignment::slot_status::SlotStatus;
use model::UnixMillis;
use opamp_proto::InstanceUid;
use server_base::clock;
use tokio::time::Instant;

use super::Rollouts;

impl Rollouts {
    /// Updates each state machine with its agents' connection state, poll intervals and delivery samples.
    pub(super) fn poll_agents(&mut self) {
        self.last_presence_check = Instant::now();
        let (now, plan, telemetry) = (clock::now(), self.configs.plan(), &self.configs.telemetry);
        telemetry.prune(now);
        let latest = if self.running.is_empty() { Vec::new() } else { telemetry.latest() };
        for assignment in
            plan.assignments().iter().filter(|one| self.running.contains_key(&one.id)).collect::<Vec<_>>()
        {
            let mut others = ControlGroup::default();
            self.split_samples(assignment, &latest)[1].iter().for_each(|sample| others.add(sample, now));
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
                if let Some(collects) = agent.collects.filter(|_| measured) {
                    rollout.measure(uid, collects.then_some(&agent.samples[..]), &others, now);
                }
            }
        }
    }

    /// The latest samples of an assignment's released agents, and of its other connected agents.
    fn split_samples(&self, assignment: &Assignment, latest: &[(InstanceUid, Sample)]) -> [Vec<Sample>; 2] {
        let (plan, mut groups) = (self.configs.plan(), [Vec::new(), Vec::new()]);
        let mut add = |uid, slot_status: Option<&SlotStatus>, sample| {
            if let Some(desired) =
                slot_status.map(|it| it.desired).filter(|it| it.assignment() == Some(assignment.id))
            {
                let granted = plan.grant(assignment.id, uid).map(|grant| grant.revision);
                let is_released = [granted, desired.revision()].contains(&assignment.goal());
                groups[usize::from(!is_released)].push(sample);
            }
        };
        for (uid, sample) in latest {
            let agent = self.server.agents().get(*uid);
            add(
                *uid,
                agent.and_then(|agent| self.configs.slot_status(&agent, assignment.slot)).as_ref(),
                *sample,
            );
        }
        self.configs.mirror.for_each(assignment.id, |uid, agent| {
            agent.latest.into_iter().for_each(|sample| add(uid, agent.slot_status.as_ref(), sample));
        });
        groups
    }

    /// Returns the mean items sent per second per agent, for released and for unreleased agents.
    pub(super) fn rates(&self, assignment: &Assignment, now: UnixMillis) -> [Option<f64>; 2] {
        self.split_samples(assignment, &self.configs.telemetry.latest()).map(|mut samples| {
            samples.retain(|sample| now.since(sample.to).as_secs() <= 180);
            let sum: f64 = samples.iter().map(Sample::sent_per_second).sum();
            (!samples.is_empty()).then(|| sum / samples.len() as f64)
        })
    }
}
