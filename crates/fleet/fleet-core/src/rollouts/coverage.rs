//! Gate coverage: what the telemetry gate expects of a revision, and how many agents each gate would cover.

use std::sync::atomic::Ordering;

use agent_config::edit::Revisions;
use agent_config::gate::{Effects, MAX_HOLD, have_same_exporters};
use fleet_model::assignment::delivery::{Baseline, ChangedComponents, Expectations};
use fleet_model::assignment::rollout::Coverage;
use fleet_model::{Assignment, Slot};
use fleet_plan::{Plan, to_config_files};
use fleet_store::StoredFile;
use model::{RevisionId, Selector};
use opamp_server::Server;
use serde::{Deserialize, Serialize};
use server_base::clock;

use super::super::preview::{Proposal, preview_query};
use crate::configs::Configs;
use crate::configs::gate_metrics::MetricsRequest;
use crate::configs::offers::attributes;
use crate::opamp::{Endpoint, LiveAgent};
use crate::peers::route;

/// What an assignment's goal revision does to a Collector's own metrics.
pub(super) fn goal_effects(plan: &Plan, assignment: &Assignment) -> Effects {
    assignment.goal().and_then(|id| plan.revision(id)).map(|goal| goal.gate_effects()).unwrap_or_default()
}

/// What the gate expects of an assignment's revision. Those that its agents run alongside it may buffer data too.
pub(super) fn expectations(plan: &Plan, assignment: &Assignment) -> Expectations {
    let others = plan.assignments().iter().filter(|other| other.slot != assignment.slot);
    let others = others.map(|other| goal_effects(plan, other).hold).max().unwrap_or_default();
    let own = goal_effects(plan, assignment);
    let goal = assignment.goal();
    let [old, new] = [assignment.settled, goal].map(|id| plan.revision(id?)?.files.as_ref());
    let is_change = assignment.settled != goal;
    let revisions = if is_change && assignment.slot.is_config() { Revisions::of(old, new) } else { None };
    Expectations {
        hold: (own.hold + others).min(MAX_HOLD),
        scrape: own.scrape,
        keeps_exporters: is_change && have_same_exporters(old, new),
        edit: revisions.map_or_else(|| super::pairings::carried_edit(plan, assignment), |it| it.edit()),
        // A build can affect every signal, whatever its revision changes.
        reach: revisions_of(plan, assignment).map(|it| it.changed_components()).unwrap_or_default().reach(),
        has_pipelines: has_pipelines(plan, assignment),
    }
}

/// What an assignment's goal changes in its settled revision, or in the one configuration that moves with it.
pub(super) fn changed_components(plan: &Plan, assignment: &Assignment) -> ChangedComponents {
    let mut carried = super::pairings::carried_revisions(plan, assignment);
    let only_carried = carried.next().filter(|_| carried.next().is_none());
    revisions_of(plan, assignment).or(only_carried).map(|it| it.changed_components()).unwrap_or_default()
}

fn revisions_of(plan: &Plan, assignment: &Assignment) -> Option<Revisions> {
    let [old, new] = [assignment.settled, assignment.goal()].map(|id| plan.revision(id?)?.files.as_ref());
    if assignment.slot.is_layer() && assignment.settled.is_none() {
        Revisions::of_added(new)
    } else {
        Revisions::of(old, new).filter(|_| assignment.slot.is_config())
    }
}

/// Whether an assignment's agents run pipelines. A layer may only set values for those of a base.
fn has_pipelines(plan: &Plan, assignment: &Assignment) -> bool {
    let defines = |one: &Assignment| {
        let Some(goal) = one.goal().filter(|_| one.slot.is_config()) else { return false };
        // Each resource of a Bridge is a Collector.
        plan.contents(goal).is_some_and(|contents| !contents.resources.is_empty())
            || plan.outline(goal).is_some_and(|outline| outline.has_pipelines())
    };
    let mut bases = plan.assignments().iter().filter(|other| other.slot == Slot::Config);
    defines(assignment) || (assignment.slot.is_layer() && bases.any(defines))
}

/// Request for a server's gate coverage over the connected agents that a rollout would reach.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CoverageRequest {
    slot: Slot,
    revision: RevisionId,
    selector: String,
    higher_priority: Vec<String>,
    effects: Effects,
}

impl Configs {
    /// Returns an agent's delivery baseline, if its metrics will arrive after the update.
    pub(super) fn delivery(&self, agent: &LiveAgent, slot: Slot, effects: Effects) -> Option<Baseline> {
        let is_relayed = agent.data().relays_metrics.load(Ordering::Relaxed);
        let now = clock::now();
        let is_replaced = effects.has_readers && !is_relayed;
        if is_replaced || effects.disables_metrics {
            return None;
        }
        let baseline = self.telemetry.baseline(agent.instance_uid(), now);
        if is_relayed {
            return baseline.or(Some(Baseline::blank(now)));
        }
        if !self.collects_metrics_of(agent) {
            return baseline;
        }
        match self.metrics_request(agent, slot, effects) {
            Some(MetricsRequest::Send) => baseline.or(Some(Baseline::awaited(now))),
            Some(MetricsRequest::Stop) if self.may_ask_for_metrics(agent) => None,
            _ => baseline,
        }
    }

    /// How many of the connected agents that would get a revision each gate could cover, and how it affects them.
    pub async fn coverage(
        &self,
        server: &Server<Endpoint>,
        proposal: Proposal<'_>,
        revision: RevisionId,
        stored: Vec<StoredFile>,
    ) -> (Coverage, Effects) {
        let higher_priority = preview_query(&self.plan(), proposal, revision, 0).higher_priority;
        let higher_priority = higher_priority.iter().map(|(_, selector)| selector.to_string()).collect();
        let effects =
            server_base::tasks::blocking(move || Effects::of(to_config_files(&stored).ok().as_ref()));
        let slot = proposal.slot;
        let selector = proposal.selector.to_string();
        let effects = effects.await.unwrap_or_default();
        let request = CoverageRequest { slot, revision, selector, higher_priority, effects };
        let remote = self.peers.call_reachable::<Coverage>(route::COVERAGE, &request).await;
        let local = Self::local_coverage(server.clone(), request).await;
        (remote.into_iter().fold(local, Coverage::plus), effects)
    }

    /// Computes the coverage of this server's agents.
    pub(crate) async fn local_coverage(server: Server<Endpoint>, request: CoverageRequest) -> Coverage {
        let scan = move || {
            let configs = &server.handler().configs;
            let selector = Selector::parse(&request.selector).ok()?;
            let higher_priority: Vec<_> =
                request.higher_priority.iter().filter_map(|text| Selector::parse(text).ok()).collect();
            let plan = configs.plan();
            let mut sum = Coverage::default();
            server.agents().for_each(|agent| {
                let uid = agent.instance_uid();
                let data = agent.data();
                let attributes = attributes(agent);
                let matches = |selector| plan.matches(selector, uid, &attributes);
                let current = configs
                    .slot_status(agent, request.slot)
                    .and_then(|slot_status| slot_status.desired.revision());
                let is_pinned = plan.desired(request.slot, uid, None).revision().is_some();
                let accepts = data.is_approved()
                    && request.slot.accepted_by(agent.read(|session| session.capabilities()));
                if !accepts || is_pinned || current == Some(request.revision) {
                    return;
                }
                if matches(&selector) && !higher_priority.iter().any(matches) {
                    let is_healthy = data.health() != Some(false);
                    sum = sum.plus(Coverage {
                        agents: 1,
                        health: (data.health() == Some(true)).into(),
                        components: (is_healthy && data.unhealthy_components().is_some()).into(),
                        telemetry: (is_healthy
                            && configs.delivery(agent, request.slot, request.effects).is_some())
                        .into(),
                        unjudged: 0,
                        unseen: 0,
                        validation: data.validates.load(Ordering::Relaxed).into(),
                    });
                }
            });
            Some(sum)
        };
        server_base::tasks::blocking(scan).await.ok().flatten().unwrap_or_default()
    }
}
