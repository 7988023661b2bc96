//! What the gates can see: what a revision does to a Collector's own metrics, and how many agents each gate would cover.

use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_config::{ConfigFiles, document, yaml};
use model::assignment::delivery::Baseline;
use model::assignment::rollout::Coverage;
use model::document::tree::Node;
use model::{Assignment, RevisionId, Selector, Slot};
use opamp_server::Server;
use serde::{Deserialize, Serialize};
use server_base::clock;
use store::StoreError;

use super::super::preview::{Proposal, preview_query};
use super::super::{Configs, Plan, checked};
use super::release::attributes;
use crate::opamp::{Endpoint, LiveAgent};
use crate::peers::route;

/// The longest hold that the samples in memory can span, together with the time that a symptom must last.
const MAX_HOLD: Duration = Duration::from_secs(480);

/// The settings with which components hold data back, by section and start of the component's ID.
const HOLDS: [(&str, &str, &[&str]); 6] = [
    ("exporters", "", &["sending_queue", "batch", "flush_timeout"]),
    ("processors", "batch", &["timeout"]),
    ("processors", "groupbytrace", &["wait_duration"]),
    ("processors", "interval", &["interval"]),
    ("processors", "logdedup", &["interval"]),
    ("processors", "tail_sampling", &["decision_wait"]),
];

/// What a revision means for the telemetry gate.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Effects {
    /// How long it may hold data back on purpose.
    hold: Duration,
    /// Under any supervisor but ours, its readers replace the one that reports to the server.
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
            hold: HOLDS.into_iter().filter_map(longest).sum(),
            has_readers: metrics("readers").is_some(),
            disables_metrics: metrics("level")
                .and_then(Node::text)
                .is_some_and(|it| it.eq_ignore_ascii_case("none")),
        }
    }

    /// Those of the revision that an assignment's agents are to come to.
    pub(super) fn of_goal(plan: &Plan, assignment: &Assignment) -> Self {
        Self::of(assignment.goal().and_then(|id| plan.revision(id)?.files.as_ref()))
    }
}

/// How long an assignment's agents may hold data back: for its revision, or for one that they run beside it.
pub(super) fn hold(plan: &Plan, assignment: &Assignment) -> Duration {
    let beside = plan.assignments().iter().filter(|one| one.slot != assignment.slot);
    let beside = beside.map(|one| Effects::of_goal(plan, one).hold).max().unwrap_or_default();
    (Effects::of_goal(plan, assignment).hold + beside).min(MAX_HOLD)
}

/// Asks a server about its connected agents that a rollout would reach.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Survey {
    slot: Slot,
    revision: RevisionId,
    selector: String,
    stronger: Vec<String>,
    effects: Effects,
}

impl Configs {
    /// How an agent delivers, if its metrics will still arrive after the update.
    pub(super) fn delivery(&self, agent: &LiveAgent, effects: Effects) -> Option<Baseline> {
        let is_replaced = effects.has_readers && !agent.data().relays_metrics.load(Ordering::Relaxed);
        self.telemetry
            .baseline(agent.instance_uid(), clock::now())
            .filter(|_| !is_replaced && !effects.disables_metrics)
    }

    /// How many of the connected agents that would get a revision each gate could cover.
    pub(crate) async fn coverage(
        &self,
        server: &Server<Endpoint>,
        proposal: Proposal<'_>,
        revision: RevisionId,
    ) -> Result<Coverage, StoreError> {
        let stored =
            self.store.revision_by_id(revision).await?.map(|(_, _, files)| files).unwrap_or_default();
        let stronger = preview_query(&self.plan(), proposal, revision, 0).stronger;
        let stronger = stronger.iter().map(|(_, selector)| selector.to_string()).collect();
        let effects = tokio::task::spawn_blocking(move || Effects::of(checked(&stored).ok().as_ref()));
        let (slot, selector, effects) =
            (proposal.slot, proposal.selector.to_string(), effects.await.unwrap_or_default());
        let survey = Survey { slot, revision, selector, stronger, effects };
        let remote = self.peers.ask::<Coverage>(route::COVERAGE, &survey).await;
        Ok(remote.into_iter().fold(Self::survey(server.clone(), survey).await, Coverage::plus))
    }

    /// This server's part of the answer.
    pub(crate) async fn survey(server: Server<Endpoint>, survey: Survey) -> Coverage {
        let walk = move || {
            let (configs, selector) = (&server.handler().configs, Selector::parse(&survey.selector).ok()?);
            let stronger: Vec<_> = survey.stronger.iter().filter_map(|it| Selector::parse(it).ok()).collect();
            let (plan, mut sum) = (configs.plan(), Coverage::default());
            server.agents().for_each(|agent| {
                let (uid, data, attributes) = (agent.instance_uid(), agent.data(), attributes(agent));
                let matches = |selector| plan.matches(selector, uid, &attributes);
                let has = configs.tracked(agent, survey.slot).and_then(|tracked| tracked.desired.revision());
                let is_pinned = plan.desired(survey.slot, uid, None).revision().is_some();
                let takes = data.is_approved() && survey.slot.accepted_by(agent.read(|it| it.capabilities()));
                if takes
                    && !is_pinned
                    && has != Some(survey.revision)
                    && matches(&selector)
                    && !stronger.iter().any(matches)
                {
                    let is_well = data.health() != Some(false);
                    sum = sum.plus(Coverage {
                        agents: 1,
                        health: (data.health() == Some(true)).into(),
                        components: (is_well && data.unhealthy_components().is_some()).into(),
                        telemetry: (is_well && configs.delivery(agent, survey.effects).is_some()).into(),
                        validation: data.validates.load(Ordering::Relaxed).into(),
                    });
                }
            });
            Some(sum)
        };
        tokio::task::spawn_blocking(walk).await.ok().flatten().unwrap_or_default()
    }
}
