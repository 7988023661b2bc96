//! Feeds the gates that reports do not trigger: connections, restarts and delivery. Polling them here keeps the cost
//! off heartbeats and status reports.

use std::time::Instant;

use model::assignment::delivery::{Others, Sample};
use model::assignment::rollout::Incarnation;
use model::{Assignment, UnixMillis};
use opamp_proto::{InstanceUid, Part};
use server_base::clock;

use super::Rollouts;

impl Rollouts {
    /// Tells each machine which of its agents are connected, how seldom they poll, and what they deliver.
    pub(super) fn look_around(&mut self) {
        self.looked = Instant::now();
        let (now, plan, telemetry) = (clock::now(), self.configs.plan(), &self.configs.telemetry);
        telemetry.prune(now);
        let latest = if self.running.is_empty() { Vec::new() } else { telemetry.latest() };
        for assignment in
            plan.assignments().iter().filter(|one| self.running.contains_key(&one.id)).collect::<Vec<_>>()
        {
            let mut others = Others::default();
            self.split(assignment, &latest)[1].iter().for_each(|sample| others.add(sample, now));
            let Some((_, rollout)) = self.running.get_mut(&assignment.id) else { continue };
            for uid in rollout.watched() {
                let agent = self.server.agents().get(uid);
                let gap = agent.as_ref().and_then(|agent| agent.data().rhythm().gap.usual());
                let agent = agent.filter(|agent| !agent.data().is_silent());
                rollout.look(uid, agent.is_some(), gap, now);
                let Some(agent) = agent else { continue };
                let (started, session) = (agent.data().started(), agent.data().session());
                rollout.observe(uid, Incarnation { started, session }, now);
                // Until a reconnected agent has described itself, it has no assignments.
                if rollout.is_measured(uid) && agent.read(|session| session.part(Part::Description).is_some())
                {
                    let samples = telemetry.read(uid, |window| window.samples().to_vec()).unwrap_or_default();
                    let samples = self.configs.collects_metrics_of(&agent).then_some(&samples[..]);
                    rollout.measure(uid, samples, &others, now);
                }
            }
        }
    }

    /// The latest samples of an assignment's released agents, and of its other connected agents.
    fn split(&self, assignment: &Assignment, latest: &[(InstanceUid, Sample)]) -> [Vec<Sample>; 2] {
        let (plan, mut groups) = (self.configs.plan(), [Vec::new(), Vec::new()]);
        for (uid, sample) in latest {
            let tracked = self
                .server
                .agents()
                .get(*uid)
                .and_then(|agent| self.configs.tracked(&agent, assignment.slot));
            let Some(desired) = tracked.map(|tracked| tracked.desired) else { continue };
            if desired.assignment() == Some(assignment.id) {
                let granted = plan.grant(assignment.id, *uid).map(|grant| grant.revision);
                let is_released = [granted, desired.revision()].contains(&assignment.goal());
                groups[usize::from(!is_released)].push(*sample);
            }
        }
        groups
    }

    /// The mean items sent per second by a released agent, and by one of the others.
    pub(super) fn rates(&self, assignment: &Assignment, now: UnixMillis) -> [Option<f64>; 2] {
        let mut latest = self.configs.telemetry.latest();
        latest.retain(|(_, sample)| now.since(sample.to).as_secs() <= 180);
        self.split(assignment, &latest).map(|samples| {
            let sum: f64 = samples.iter().map(Sample::sent_per_second).sum();
            (!samples.is_empty()).then(|| sum / samples.len() as f64)
        })
    }
}
