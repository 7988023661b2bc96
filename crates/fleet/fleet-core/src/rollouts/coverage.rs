//! Gate coverage: how a revision affects a Collector's own metrics, and how many agents each gate would cover.

use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_config::{ConfigFiles, document, yaml};
use fleet_model::assignment::delivery::Baseline;
use fleet_model::assignment::rollout::Coverage;
use fleet_model::{Assignment, Slot};
use model::document::tree::Node;
use model::{RevisionId, Selector};
use opamp_server::Server;
use serde::{Deserialize, Serialize};
use server_base::clock;
use store::StoreError;

use super::super::preview::{Proposal, preview_query};
use super::release::attributes;
use crate::configs::Configs;
use crate::opamp::{Endpoint, LiveAgent};
use crate::peers::route;
use crate::plan::{Plan, to_config_files};

/// Maximum buffering time. Together with the time that a symptom must last, it must fit in the samples kept in memory.
const MAX_HOLD: Duration = Duration::from_secs(480);

/// Settings that make components buffer data, by section and component ID prefix.
const BUFFER_SETTINGS: [(&str, &str, &[&str]); 6] = [
    ("exporters", "", &["sending_queue", "batch", "flush_timeout"]),
    ("processors", "batch", &["timeout"]),
    ("processors", "groupbytrace", &["wait_duration"]),
    ("processors", "interval", &["interval"]),
    ("processors", "logdedup", &["interval"]),
    ("processors", "tail_sampling", &["decision_wait"]),
];

/// A revision's effects on the telemetry gate.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Effects {
    /// How long it may buffer data by design.
    hold: Duration,
    /// Under any supervisor but Muster's, its readers replace the one that reports to the server.
    has_readers: bool,
    disables_metrics: bool,
}

impl Effects {
    fn of(files: Option<&ConfigFiles>) -> Self {
        let trees = files.into_iter().flat_map(ConfigFiles::in_merge_order);
        let trees = trees.filter_map(|file| yaml::parse(file.body.as_bytes()).ok()?);
        let Some(root) = document::merge(trees) else { return Self::default() };
        let longest = |(section, kind, path): (&str, &str, &[&str])| {
            let components = root.at(&[section])?.entries().iter().filter(|one| one.key.starts_with(kind));
            components
                .filter_map(|one| Some(model::duration::parse(one.value.at(path)?.text()?)?.min(MAX_HOLD)))
                .max()
        };
        let metrics = |key| root.at(&["service", "telemetry", "metrics", key]);
        Self {
            hold: BUFFER_SETTINGS.into_iter().filter_map(longest).sum(),
            has_readers: metrics("readers").is_some(),
            disables_metrics: metrics("level")
                .and_then(Node::text)
                .is_some_and(|it| it.eq_ignore_ascii_case("none")),
        }
    }

    /// Returns the effects of an assignment's goal revision.
    pub(super) fn of_goal(plan: &Plan, assignment: &Assignment) -> Self {
        Self::of(assignment.goal().and_then(|id| plan.revision(id)?.files.as_ref()))
    }
}

/// Returns how long an assignment's agents may buffer data, under its revision and any that they run alongside it.
pub(super) fn hold(plan: &Plan, assignment: &Assignment) -> Duration {
    let others = plan.assignments().iter().filter(|one| one.slot != assignment.slot);
    let others = others.map(|one| Effects::of_goal(plan, one).hold).max().unwrap_or_default();
    (Effects::of_goal(plan, assignment).hold + others).min(MAX_HOLD)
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
    /// Returns an agent's delivery baseline, if its metrics will still arrive after the update.
    pub(super) fn delivery(&self, agent: &LiveAgent, effects: Effects) -> Option<Baseline> {
        let is_replaced = effects.has_readers && !agent.data().relays_metrics.load(Ordering::Relaxed);
        self.telemetry
            .baseline(agent.instance_uid(), clock::now())
            .filter(|_| !is_replaced && !effects.disables_metrics)
    }

    /// How many of the connected agents that would get a revision each gate could cover.
    pub async fn coverage(
        &self,
        server: &Server<Endpoint>,
        proposal: Proposal<'_>,
        revision: RevisionId,
    ) -> Result<Coverage, StoreError> {
        let stored =
            self.store.revision_by_id(revision).await?.map(|(_, _, files)| files).unwrap_or_default();
        let higher_priority = preview_query(&self.plan(), proposal, revision, 0).higher_priority;
        let higher_priority = higher_priority.iter().map(|(_, selector)| selector.to_string()).collect();
        let effects =
            tokio::task::spawn_blocking(move || Effects::of(to_config_files(&stored).ok().as_ref()));
        let (slot, selector, effects) =
            (proposal.slot, proposal.selector.to_string(), effects.await.unwrap_or_default());
        let request = CoverageRequest { slot, revision, selector, higher_priority, effects };
        let remote = self.peers.call_reachable::<Coverage>(route::COVERAGE, &request).await;
        Ok(remote.into_iter().fold(Self::local_coverage(server.clone(), request).await, Coverage::plus))
    }

    /// Computes the coverage of this server's agents.
    pub(crate) async fn local_coverage(server: Server<Endpoint>, survey: CoverageRequest) -> Coverage {
        let scan = move || {
            let (configs, selector) = (&server.handler().configs, Selector::parse(&survey.selector).ok()?);
            let higher_priority: Vec<_> =
                survey.higher_priority.iter().filter_map(|it| Selector::parse(it).ok()).collect();
            let (plan, mut sum) = (configs.plan(), Coverage::default());
            server.agents().for_each(|agent| {
                let (uid, data, attributes) = (agent.instance_uid(), agent.data(), attributes(agent));
                let matches = |selector| plan.matches(selector, uid, &attributes);
                let current = configs
                    .slot_status(agent, survey.slot)
                    .and_then(|slot_status| slot_status.desired.revision());
                let is_pinned = plan.desired(survey.slot, uid, None).revision().is_some();
                let accepts =
                    data.is_approved() && survey.slot.accepted_by(agent.read(|it| it.capabilities()));
                if accepts
                    && !is_pinned
                    && current != Some(survey.revision)
                    && matches(&selector)
                    && !higher_priority.iter().any(matches)
                {
                    let is_healthy = data.health() != Some(false);
                    sum = sum.plus(Coverage {
                        agents: 1,
                        health: (data.health() == Some(true)).into(),
                        components: (is_healthy && data.unhealthy_components().is_some()).into(),
                        telemetry: (is_healthy && configs.delivery(agent, survey.effects).is_some()).into(),
                        validation: data.validates.load(Ordering::Relaxed).into(),
                    });
                }
            });
            Some(sum)
        };
        tokio::task::spawn_blocking(scan).await.ok().flatten().unwrap_or_default()
    }
}
