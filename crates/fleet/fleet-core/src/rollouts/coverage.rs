//! Gate coverage: how a revision affects a Collector's own metrics, and how many agents each gate would cover.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_config::{ConfigFiles, document, yaml};
use fleet_model::assignment::delivery::{Baseline, Expectations};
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

/// The longest buffering time or scrape interval that the gate waits for.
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
    /// Its longest scrape interval.
    #[serde(default)]
    scrape: Duration,
    /// Under any supervisor but Muster's, its readers replace the one that reports to the server.
    has_readers: bool,
    disables_metrics: bool,
}

impl Effects {
    fn of(files: Option<&ConfigFiles>) -> Self {
        let Some(root) = merged(files) else { return Self::default() };
        let longest = |(section, kind, path): (&str, &str, &[&str])| {
            let components = root.at(&[section])?.entries().iter().filter(|one| one.key.starts_with(kind));
            components
                .filter_map(|one| Some(model::duration::parse(one.value.at(path)?.text()?)?.min(MAX_HOLD)))
                .max()
        };
        let metrics = |key| root.at(&["service", "telemetry", "metrics", key]);
        Self {
            hold: BUFFER_SETTINGS.into_iter().filter_map(longest).sum(),
            scrape: root.at(&["receivers"]).and_then(longest_scrape).unwrap_or_default().min(MAX_HOLD),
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

fn merged(files: Option<&ConfigFiles>) -> Option<Arc<Node>> {
    let files = files.into_iter().flat_map(ConfigFiles::in_merge_order);
    document::merge(files.filter_map(|file| yaml::parse(file.body.as_bytes()).ok()?))
}

/// Whether an assignment's goal has the same exporters as its settled revision, and the same extensions, which
/// authenticate them.
fn keeps_exporters(plan: &Plan, assignment: &Assignment) -> bool {
    let roots = [assignment.settled, assignment.goal()].map(|id| merged(plan.revision(id?)?.files.as_ref()));
    let [Some(old), Some(new)] = roots else { return false };
    assignment.settled != assignment.goal()
        && ["exporters", "extensions"].into_iter().all(|section| match (old.get(section), new.get(section)) {
            (Some(old), Some(new)) => old.is_equivalent(new),
            (old, new) => old.is_none() && new.is_none(),
        })
}

/// The longest scrape interval that is set anywhere in a node. Prometheus sets it per job.
fn longest_scrape(node: &Node) -> Option<Duration> {
    let set =
        ["collection_interval", "scrape_interval"].map(|key| model::duration::parse(node.get(key)?.text()?));
    let children = node.entries().iter().map(|entry| &entry.value).chain(node.items());
    children.map(|child| longest_scrape(child)).chain(set).max().flatten()
}

/// What the gate expects of an assignment's revision. Those that its agents run alongside it may buffer data too.
pub(super) fn expectations(plan: &Plan, assignment: &Assignment) -> Expectations {
    let others = plan.assignments().iter().filter(|one| one.slot != assignment.slot);
    let others = others.map(|one| Effects::of_goal(plan, one).hold).max().unwrap_or_default();
    let own = Effects::of_goal(plan, assignment);
    Expectations {
        hold: (own.hold + others).min(MAX_HOLD),
        scrape: own.scrape,
        keeps_exporters: keeps_exporters(plan, assignment),
    }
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
        let (is_relayed, now) = (agent.data().relays_metrics.load(Ordering::Relaxed), clock::now());
        let is_replaced = effects.has_readers && !is_relayed;
        self.telemetry
            .baseline(agent.instance_uid(), now)
            .or_else(|| is_relayed.then(|| Baseline::blank(now)))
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
                        unjudged: 0,
                        validation: data.validates.load(Ordering::Relaxed).into(),
                    });
                }
            });
            Some(sum)
        };
        tokio::task::spawn_blocking(scan).await.ok().flatten().unwrap_or_default()
    }
}
