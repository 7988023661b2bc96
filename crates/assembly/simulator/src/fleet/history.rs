//! Checks what agents were offered and what they lost against what people confirmed.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::models::agent::{Event, ModelAgent, OBSERVATION_TIME, Style};
use crate::models::collector::{Backlog, Config, Destination, Flaw};
use serde_json::Value;
use tokio::time::Instant;

use super::configs::{self, BATCH_PERCENT};
use super::{Model, team_of, text};
use crate::api::TEAMS;
use crate::run::trace;
use crate::violation::Invariant;
use crate::world::World;

/// A release in a gated rollout.
#[derive(Debug, Default)]
pub(super) struct Staged {
    /// The agents that were offered it. A gate can judge each of them.
    pub(super) recipients: BTreeSet<&'static str>,
    /// Machines that were replaced just before it. The server still counts them as connected when it sizes the stages.
    pub(super) replaced: usize,
}

impl Model {
    /// A person lets the releases whose names start with `prefix` pass their gates.
    pub(super) fn overrule_gates(&mut self, prefix: &str) {
        self.staged.retain(|release, _| !release.starts_with(prefix));
    }

    /// Something happens to these agents that may take them out of their stage, so that the next stage starts.
    pub(super) fn disturb(&mut self, is_affected: impl Fn(&str) -> bool) {
        self.may_fail_gates = true;
        self.staged.retain(|_, staged| !staged.recipients.iter().any(|name| is_affected(name)));
    }

    fn is_confirmed(&self, name: &str, effect: &str) -> bool {
        self.confirmed
            .iter()
            .any(|(target, confirmed)| name.starts_with(target) && confirmed.contains(effect))
    }

    /// Whether the change takes back a release that was shown as rolled back.
    fn is_rollback(&self, before: &Config, after: &Config) -> bool {
        let mut replaced =
            before.releases.iter().filter(|(config, it)| after.releases.get(*config) != Some(it));
        replaced.any(|(_, release)| self.rolled_back.contains(release))
    }
}

/// Checks the events since the last call, and returns the assignments of configurations, highest priority first.
pub(super) async fn check(world: &mut World) -> Vec<Value> {
    let agents = world.fleet.agents.iter();
    let events: Vec<_> =
        agents.flat_map(|(name, it)| it.take_events().into_iter().map(|event| (*name, event))).collect();
    let mut assignments = world.api.items("/assignments").await;
    assignments.retain(|it| it["kind"] == "config");
    for assignment in
        assignments.iter().filter(|it| matches!(text(&it["state"]), "rolling back" | "rolled back"))
    {
        let release = configs::release_of(world, assignment).await;
        world.fleet.rolled_back.insert(release);
    }
    for (name, event) in events {
        match event {
            Event::Offered { at, running, offered, observed_for } => {
                trace(format_args!(
                    "agent {name} was offered {:?} {:?} ago",
                    offered.releases.values(),
                    at.elapsed()
                ));
                check_effects(world, name, &running, &offered);
                check_restore(world, name, at, &running, &offered).await;
                world.fleet.count_recipient(name, &running, &offered, observed_for);
            }
            Event::Deferred => world.fleet.staged.retain(|_, staged| !staged.recipients.contains(name)),
            Event::Replaced { before, after, lost, backlog_seen_at, at }
                if !world.fleet.is_rollback(&before, &after) =>
            {
                // A change that a person made without current metrics could not wait for the queue.
                let is_seen = backlog_seen_at.is_some_and(|seen_at| {
                    let is_current = at - seen_at <= OBSERVATION_TIME / 3 && seen_at >= world.faults.up_since;
                    is_current
                        || (world.fleet.decided_at < Some(seen_at) && world.faults.rewound_at < Some(seen_at))
                });
                lost.iter().for_each(|backlog| check_loss(world, name, backlog, is_seen));
            }
            Event::Replaced { .. } => {}
        }
    }
    check_stages(world);
    assignments
}

/// Whether two exporters have the same settings. A new value of the secret that both refer to is a change of its own.
fn is_same(one: &Destination, other: &Destination) -> bool {
    let is_secret = |it: &Destination| it.key.contains(configs::SECRET_MARK);
    one.endpoint == other.endpoint && (one.key == other.key || (is_secret(one) && is_secret(other)))
}

/// What an agent loses, in the words of a plan.
fn effects(before: &Config, after: &Config) -> Vec<String> {
    if after.flaw == Some(Flaw::Undefined) {
        return vec!["invalid merge".to_owned()];
    }
    let mut effects = Vec::new();
    for (name, old) in &before.pipelines {
        let Some(new) = after.pipelines.get(name) else {
            effects.push(format!("the pipeline {name} stops"));
            continue;
        };
        let is_lost = |(id, destination): &(&String, &Destination)| {
            !new.exporters.contains_key(*id) && !new.exporters.values().any(|it| is_same(it, destination))
        };
        let lost = old.exporters.iter().filter(is_lost);
        effects.extend(lost.map(|(id, _)| format!("the pipeline {name} stops sending to {id}")));
    }
    effects
}

fn check_effects(world: &World, name: &str, before: &Config, after: &Config) {
    let is_rollback = world.fleet.is_rollback(before, after) && after.flaw != Some(Flaw::Undefined);
    // An agent loses nothing that it cannot run.
    let is_running = before.startup_error().is_none();
    for effect in effects(before, after).iter().filter(|_| is_running && !is_rollback) {
        let is_confirmed = |(target, line): &(&str, String)| {
            name.starts_with(target) && line.split([':', ',']).any(|part| part.trim() == effect)
        };
        if !world.fleet.confirmed.iter().any(is_confirmed) {
            let evidence = format!("{name}, from {:?} to {:?}: {effect}", before.releases, after.releases);
            world.violations.report(
                Invariant::TruePlan,
                "an agent gets an effect that nobody confirmed",
                evidence,
            );
        }
    }
}

/// Muster's supervisor sees its own queues. For other agents, the server must have seen the backlog.
fn check_loss(world: &World, name: &str, backlog: &Backlog, is_seen: bool) {
    trace(format_args!("agent {name} lost {backlog:?}"));
    let is_known = world.fleet.agents[name].truth().installation.style == Style::Muster
        || (is_seen && backlog.stalled_for >= OBSERVATION_TIME);
    if is_known && !world.fleet.is_confirmed(name, &format!("loses the data queued for {}", backlog.exporter))
    {
        let evidence = format!("{name}: {backlog:?}");
        world.violations.report(Invariant::NoLoss, "a restart loses queued records", evidence);
    }
}

/// After a restore, agents keep what they run until a person decides.
async fn check_restore(world: &World, name: &str, at: Instant, running: &Config, offered: &Config) {
    let is_undecided = world.faults.rewinds > world.fleet.decided_after && at >= world.faults.up_since;
    let is_change = !running.pipelines.is_empty()
        && (running.releases != offered.releases || running.pipelines != offered.pipelines);
    if is_undecided && is_change && has_hold(world, "history").await {
        let evidence = format!("{name}, from {:?} to {:?}", running.releases, offered.releases);
        world.violations.report(Invariant::TruePlan, "a restore changes what an agent runs", evidence);
    }
}

/// A confirmation ends once its change has reached every agent, so that it cannot excuse a later loss.
pub(super) async fn expire_confirmations(world: &mut World, assignments: &[Value]) {
    let is_recent = world.fleet.decided_at.is_some_and(|at| at.elapsed() < OBSERVATION_TIME);
    if is_recent || world.fleet.confirmed.is_empty() || !world.api.items("/holds").await.is_empty() {
        return;
    }
    for team in TEAMS {
        let mut own = assignments.iter().filter(|it| team_of(configs::config_of(it)) == team);
        let is_idle = |agent: &ModelAgent| agent.truth().is_online && !agent.truth().is_applying();
        if own.all(super::status::has_succeeded) && world.fleet.team_agents(team).all(|(_, it)| is_idle(it)) {
            world.fleet.confirmed.retain(|(target, _)| team_of(target) != team);
        }
    }
}

async fn has_hold(world: &World, kind: &str) -> bool {
    world.api.items("/holds").await.iter().any(|hold| hold["kind"] == kind)
}

impl Model {
    /// A stage may pass a bad release if its agent was broken before, or had no baseline.
    fn count_recipient(
        &mut self,
        name: &'static str,
        running: &Config,
        offered: &Config,
        observed_for: Duration,
    ) {
        for release in offered.releases.values().filter(|release| configs::is_bad(release)) {
            let Some(staged) = self.staged.get_mut(release) else { continue };
            let has_baseline = running.is_sound() && observed_for >= OBSERVATION_TIME;
            let is_detectable = match offered.flaw {
                Some(Flaw::OutOfMemory) => running.flaw.is_none(),
                Some(_) => true,
                None => has_baseline && !offered.is_sound(),
            };
            if staged.recipients.insert(name) && !is_detectable {
                self.staged.remove(release);
            }
        }
    }
}

fn check_stages(world: &World) {
    let is_too_wide = |(release, staged): &(&String, &Staged)| {
        let agents = world.fleet.team_agents(team_of(release)).count() + staged.replaced;
        let stage = (agents * BATCH_PERCENT).div_ceil(100);
        staged.recipients.len() > stage
    };
    if let Some((release, staged)) = world.fleet.staged.iter().find(is_too_wide) {
        let evidence = format!("{release} reached {:?}", staged.recipients);
        world.violations.report(Invariant::OneStage, "a bad revision reaches a second stage", evidence);
    }
}
