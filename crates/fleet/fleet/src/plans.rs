//! Plans a change to what agents run: compares what each agent has with what it would get, by the rules that the guard
//! enforces. A route confirms the plan once it has made the change.

mod data;
mod local_files;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use agent_config::effects::{Backlog, Effect, effects, lost_queues};
use agent_config::outline::Outline;
pub(crate) use data::Replays;
use fleet_api::impact::{Impact, ImpactItem, ImpactList, LayerConflict, PlannedEffect};
use fleet_core::preview::change::{Change, Subject, Survey};
use fleet_core::preview::view::View;
use fleet_model::assignment::strategy::VolumeDrop;
use fleet_model::finding::Finding;
use fleet_model::states::EffectKind;
use fleet_plan::Plan;
use fleet_store::agents::affected::Affected;
use fleet_store::outlines::Confirmed;
pub(crate) use local_files::LocalEffects;
use model::{AssignmentId, RevisionId, Role};
use opamp_proto::InstanceUid;
use opamp_proto::wire::{AgentRemoteConfig, Message as _};
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;

use crate::context::Context;

/// Maximum number of agents in each list of a preview.
const MAX_LISTED: u32 = 100;
const NO_PIPELINES: &str = "the revision has no pipelines, so it stops unless its local files have some";
const CLEARED: &str =
    "it gets the empty configuration; only Muster's supervisor then keeps local pipelines running";
/// Number of agents named for each effect.
const MAX_EXAMPLES: usize = 3;

/// Agents whose offer would be withheld, with their connection state and the reason.
pub(crate) type Refused = HashMap<InstanceUid, (Affected, String)>;

/// What a change would do.
#[derive(Debug, Default)]
pub(crate) struct ChangePlan {
    pub(crate) impact: Impact,
    pub(crate) refused: Refused,
    /// Whether it changes an agent that rollouts can reach, unlike a pinned one.
    pub(crate) changes_unpinned: bool,
    /// The drop in volume that its data effects name, which a rollout's telemetry gate then expects.
    pub(crate) drop: VolumeDrop,
    pub(crate) findings: Vec<Finding>,
    /// The effects to confirm for each agent that changes.
    by_agent: Vec<(Confirmed, BTreeSet<Effect>)>,
    /// The effects to confirm for a rollout.
    all: BTreeSet<Effect>,
}

impl Context {
    /// Plans a change for the caller's agents. `limit` bounds the lists of agents.
    pub(crate) async fn plan_change(
        &self,
        caller: &Caller,
        change: Change<'_>,
        limit: u32,
    ) -> Result<ChangePlan, ApiError> {
        let Some(mut survey) = self.configs.survey(change, caller.scope()).await? else {
            return Ok(ChangePlan::default());
        };
        let groups = data::Groups::new(self.sampled_agents(caller).await?);
        let accumulate = move || {
            let agents = std::mem::take(&mut survey.agents);
            let (plan, found, cache, conflicts) = Default::default();
            let mut estimate = Estimate { survey, limit, plan, found, cache, conflicts, groups };
            for (agent, stored) in agents {
                let view = |plan: &Plan| View::new(plan, agent.uid, &stored);
                let Survey { before, after, finished, .. } = &estimate.survey;
                let now = (view(before), view(after));
                let later = finished.as_ref().map(|(before, after)| (view(before), view(after)));
                estimate.add(&agent, &now, later.as_ref().unwrap_or(&now));
            }
            estimate
        };
        let mut estimate =
            server_base::tasks::blocking(accumulate).await.map_err(|error| ApiError::internal(&error))?;
        let effective = self.configs.effective_outlines(estimate.with_local_files()).await?;
        let data = std::mem::take(&mut estimate.groups).compare(self).await?;
        let mut plan = ChangePlan { drop: data.drop, findings: data.findings, ..estimate.finish(&effective) };
        let mut data_effects = data.effects;
        // Some agents may lose from a local list what others lose from a revision's.
        data_effects.retain(|effect| plan.impact.effects.iter().all(|known| known.id != effect.id));
        plan.impact.effects.splice(..0, data_effects);
        plan.impact.data_notes = data.notes;
        Ok(plan)
    }

    /// The agents whose samples may be replayed for the caller.
    async fn sampled_agents(&self, caller: &Caller) -> Result<Vec<InstanceUid>, ApiError> {
        Ok(if caller.role() < Role::Operator { Vec::new() } else { self.store.sampled_agents().await? })
    }

    pub(crate) async fn preview(&self, caller: &Caller, change: Change<'_>) -> Result<Impact, ApiError> {
        Ok(self.plan_change(caller, change, MAX_LISTED).await?.impact)
    }

    /// Plans a change that is about to be made. Agents are held for its effects until `confirm`.
    pub(crate) async fn plan(&self, caller: &Caller, change: Change<'_>) -> Result<ChangePlan, ApiError> {
        let known = self.configs.known_effects(change).await?;
        let mut plan = match known.is_some() && self.sampled_agents(caller).await?.is_empty() {
            true => ChangePlan::default(),
            false => self.plan_change(caller, change, 0).await?,
        };
        plan.all.extend(known.into_iter().flatten());
        Ok(plan)
    }

    /// Confirms the plan of a change that was made, for a `rollout` or else for each agent, and returns its effects.
    pub(crate) async fn confirm(
        &self,
        caller: &Caller,
        plan: ChangePlan,
        rollout: Option<(AssignmentId, RevisionId)>,
    ) -> Result<Vec<PlannedEffect>, ApiError> {
        let all = match rollout {
            Some((id, revision)) => vec![(Confirmed::Rollout(id, revision), plan.all)],
            None => plan.by_agent,
        };
        self.configs.confirm(&self.server, all, |effect| caller.confirms(effect)).await?;
        Ok(plan.impact.effects)
    }
}

/// The effects on one agent, before its local files are considered.
struct Found {
    agent: Affected,
    current: Arc<Outline>,
    effects: BTreeSet<Effect>,
    /// Earlier confirmations that still apply.
    confirmed: Vec<Effect>,
    /// The queues that it would wait for.
    awaited: Vec<Effect>,
    /// The layers that it would have.
    layers: Vec<String>,
}

/// Accumulates the impact of one change.
struct Estimate {
    survey: Survey,
    limit: u32,
    plan: ChangePlan,
    found: Vec<Found>,
    /// Effects by pair of digests.
    cache: HashMap<(u64, u64), Vec<Effect>>,
    /// By ID.
    conflicts: BTreeMap<String, LayerConflict>,
    groups: data::Groups,
}

fn display_name(agent: &Affected) -> String {
    agent.host.as_ref().or(agent.name.as_ref()).cloned().unwrap_or_else(|| agent.uid.to_string())
}

pub(crate) fn add(list: &mut ImpactList, agent: &Affected, detail: &str, limit: u32) {
    list.total += 1;
    if list.items.len() < limit as usize {
        let item = ImpactItem {
            instance_uid: agent.uid.to_string(),
            connected: agent.connected,
            name: agent.name.clone(),
            host: agent.host.clone(),
            detail: detail.to_owned(),
        };
        list.items.push(item);
    }
}

/// The outline of an offer with the agent's secrets and variables, which may be what redirects an exporter.
fn rendered(view: &View) -> Option<Outline> {
    let offer = AgentRemoteConfig::decode(view.offer.as_ref()?.encode()).ok()?;
    Some(Outline::of_wire(&offer.config.unwrap_or_default()))
}

impl Found {
    /// Waiting cannot save the queue of an exporter that the change redirects, so the plan gives that one up.
    fn add_queues(&mut self, backlogs: &[Backlog], old: &View, new: &View) {
        let rendered = rendered(old).zip(rendered(new));
        let outlines = rendered.as_ref().map(|(old, new)| (old, new));
        let outlines = outlines.or(new.outline.as_deref().map(|new| (&*self.current, new)));
        for effect in lost_queues(&self.current, new.outline.as_ref().unwrap_or(&self.current), backlogs) {
            match &effect {
                Effect::LostQueue(id) if outlines.is_some_and(|(old, new)| old.is_redirected_by(new, id)) => {
                    self.effects.insert(effect);
                }
                _ => self.awaited.push(effect),
            }
        }
    }
}

impl Estimate {
    /// Adds an agent's offers before and after the change: `now`, and once the rollouts in progress have finished.
    fn add(&mut self, agent: &Affected, now: &(View, View), later: &(View, View)) {
        let (old, new) = later;
        if let Some(reason) = self.refusal(agent, old, new) {
            return self.refuse(agent, reason);
        }
        let changes = [now, later].iter().any(|(old, new)| new.offer.is_some() && old.offer != new.offer);
        self.plan.impact.changed_agents += u64::from(changes);
        self.plan.changes_unpinned |= changes && self.survey.before.pinned(agent.uid).is_none();
        let slot = if let Subject::Rollout { slot, .. } = self.survey.subject { Some(slot) } else { None };
        let known = if slot.is_some() { Vec::new() } else { old.conflicts(&self.survey.before, None) };
        for conflict in new
            .conflicts(&self.survey.after, slot)
            .into_iter()
            .filter(|new| known.iter().all(|it| it.id != new.id))
        {
            self.conflicts.entry(conflict.id.clone()).or_insert(conflict).agents += 1;
        }
        if agent.is_bridge {
            return self.add_deletions(agent, &now.0, new);
        }
        if changes {
            self.groups.add(agent, &now.0, new, &self.survey);
        }
        let current =
            self.survey.outlines.get(&agent.uid).or(now.0.outline.as_ref()).cloned().unwrap_or_default();
        let (effects, confirmed, awaited) = Default::default();
        let mut found =
            Found { agent: agent.clone(), current, effects, confirmed, awaited, layers: Vec::new() };
        // A change that leaves the outline alone does not confirm what is already held.
        let is_concerned = slot.is_some() || [now, later].iter().any(|(old, new)| old.outline != new.outline);
        if is_concerned {
            self.add_losses(&mut found, now, new);
        } else {
            found.confirmed = self.survey.confirmed.remove(&agent.uid).unwrap_or_default();
        }
        if let Some(backlogs) = self.survey.backlogs.get(&agent.uid).filter(|_| changes) {
            found.add_queues(backlogs, &now.0, new);
        }
        if is_concerned || !found.effects.is_empty() || !found.awaited.is_empty() {
            self.found.push(found);
        }
    }

    /// Why the agent would be offered nothing.
    fn refusal(&self, agent: &Affected, old: &View, new: &View) -> Option<String> {
        let Subject::Rollout { slot, revision, .. } = self.survey.subject else {
            return new.withheld().filter(|_| old.withheld().is_none());
        };
        let rejection =
            self.survey.after.contents(revision).and_then(|it| it.rejection_reason(agent.is_bridge));
        rejection.or_else(|| new.withheld()).or_else(|| new.refusal(slot))
    }

    fn refuse(&mut self, agent: &Affected, reason: String) {
        add(&mut self.plan.impact.withheld, agent, &reason, self.limit);
        self.plan.refused.insert(agent.uid, (agent.clone(), reason));
    }

    /// Adds the resources that a Bridge would delete.
    fn add_deletions(&mut self, agent: &Affected, old: &View, new: &View) {
        let names: BTreeSet<_> = match self.survey.subject {
            Subject::Rollout { revision, .. } => {
                self.survey.after.contents(revision).into_iter().flat_map(|it| &it.deletions).collect()
            }
            Subject::Clear(id) => {
                let delivered = self.survey.before.delivered_contents(id, agent.uid);
                delivered
                    .filter(|it| it.rejection_reason(true).is_none())
                    .flat_map(|it| &it.resources)
                    .collect()
            }
            Subject::Other => {
                let added = new.revisions().filter(|id| old.revisions().all(|known| known != *id));
                added.filter_map(|id| self.survey.after.contents(id)).flat_map(|it| &it.deletions).collect()
            }
        };
        names.iter().for_each(|name| add(&mut self.plan.impact.deleted_resources, agent, name, u32::MAX));
    }

    /// Adds what a Collector would lose, now or by the `last` offer. It may be about to apply its present offer.
    fn add_losses(&mut self, found: &mut Found, (old, new): &(View, View), last: &View) {
        let (current, Some(end)) = (found.current.clone(), last.outline.as_ref()) else { return };
        found.layers = end.layers().cloned().collect();
        for from in [&current].into_iter().chain(&old.outline) {
            for to in [end].into_iter().chain(&new.outline) {
                let all = self.cache.entry((from.digest(), to.digest())).or_insert_with(|| effects(from, to));
                // A stage takes along the other revisions that it needs, so only the end has to be valid.
                let counts =
                    |it: &&Effect| !matches!(it, Effect::InvalidMerge(_)) || (*from == current && to == end);
                found.effects.extend(all.iter().filter(counts).cloned());
            }
        }
        let running = old.outline.as_ref().unwrap_or(&current);
        if last.is_cleared && running.is_collector() {
            add(&mut self.plan.impact.stopped_collectors, &found.agent, CLEARED, self.limit);
        } else if running.has_pipelines() && !end.has_pipelines() {
            add(&mut self.plan.impact.stopped_collectors, &found.agent, NO_PIPELINES, self.limit);
        }
    }

    /// The agents whose local files may prevent an effect.
    fn with_local_files(&self) -> Vec<InstanceUid> {
        let matters = |found: &&Found| {
            found.effects.iter().chain(&found.awaited).any(|it| it.depends_on_local_files(&found.current))
        };
        self.found.iter().filter(matters).map(|found| found.agent.uid).collect()
    }

    fn finish(mut self, effective: &HashMap<InstanceUid, Arc<Outline>>) -> ChangePlan {
        let mut lines = BTreeMap::new();
        if let (true, Subject::Rollout { revision, previous: Some(previous), .. }) =
            (self.found.is_empty(), self.survey.subject)
            && let Some((from, to)) =
                self.survey.before.outline(previous).zip(self.survey.after.outline(revision))
        {
            // Agents that arrive during the rollout get the previous revision first.
            self.plan.all.extend(effects(&from, &to));
            lines.extend(self.plan.all.iter().map(|it| ((false, it.clone()), line(it, false))));
        }
        for Found { agent, current, mut effects, confirmed, mut awaited, layers } in
            std::mem::take(&mut self.found)
        {
            let happens =
                |it: &Effect| !effective.get(&agent.uid).is_some_and(|own| it.is_prevented(&current, own));
            effects.retain(happens);
            awaited.retain(happens);
            awaited.dedup();
            for (waits, effect) in
                effects.iter().map(|it| (false, it)).chain(awaited.iter().map(|it| (true, it)))
            {
                let line = lines.entry((waits, effect.clone())).or_insert_with(|| line(effect, waits));
                line.agents += 1;
                if line.examples.len() < MAX_EXAMPLES {
                    line.examples.push(display_name(&agent));
                }
            }
            if let Some(invalid) = effects.first().filter(|it| matches!(it, Effect::InvalidMerge(_))) {
                self.plan.impact.changed_agents = self.plan.impact.changed_agents.saturating_sub(1);
                let named = if layers.is_empty() {
                    String::new()
                } else {
                    format!(" (layers: {})", layers.join(", "))
                };
                self.refuse(&agent, format!("{invalid}{named}"));
            }
            effects.retain(|it| !matches!(it, Effect::InvalidMerge(_)));
            self.plan.all.extend(effects.iter().cloned());
            effects.extend(confirmed);
            self.plan.by_agent.push((Confirmed::Agent(agent.uid), effects));
        }
        self.plan.impact.summary = match self.plan.impact.changed_agents {
            0 => "No agent gets another configuration.".to_owned(),
            1 => "1 agent gets another configuration.".to_owned(),
            count => format!("{count} agents get another configuration."),
        };
        self.plan.impact.effects = lines.into_values().collect();

        self.plan.impact.conflicts = self.conflicts.into_values().collect();
        self.plan
    }
}

fn line(effect: &Effect, waits: bool) -> PlannedEffect {
    let (kind, detail) = match effect {
        Effect::LostQueue(id) if waits => {
            (EffectKind::WaitsForQueue, format!("the change waits until the queue of {id} drains"))
        }
        _ => (effect.kind(), effect.to_string()),
    };
    PlannedEffect { kind: kind.into(), id: effect.id(), detail, agents: 0, examples: Vec::new() }
}
