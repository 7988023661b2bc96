//! Previews what a change would delete, stop or withhold. `guard` enforces the same rules.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use agent_config::bridge::{self, Contents};
use fleet_api::impact::{Impact, ImpactItem, ImpactList, LayerConflict};
use fleet_model::{Assignment, Slot};
use fleet_store::agents::affected::{Affected, Scope};
use fleet_store::{Override, RevisionRow};
use model::{RevisionId, UnixMillis};
use opamp_proto::InstanceUid;
use store::StoreError;

use super::render::{StoredAgent, conflicts};
use super::{Configs, Plan, Proposal, preview_query};
use crate::plan::stack::{Outcome, Stack};

const NO_PIPELINES: &str = "the revision has no pipelines, so it stops unless its local files have some";
const CLEARED: &str =
    "it gets the empty configuration; only Muster's supervisor then keeps local pipelines running";

/// Agents whose offer would be withheld, with their connection state and the reason.
pub type Refused = HashMap<InstanceUid, (Affected, String)>;

/// Returns the set of agents that an assignment controls.
fn scope(plan: &Plan, proposal: Proposal<'_>) -> Scope {
    let query = preview_query(plan, proposal, RevisionId(0), 0);
    let stronger = query.stronger.into_iter().map(|(_, selector)| selector).collect();
    Scope::Assignment { selector: query.selector, stronger }
}

fn add(list: &mut ImpactList, agent: &Affected, detail: &str, limit: u32) {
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

fn contents(plan: &Plan, revision: Option<RevisionId>) -> Option<&Contents> {
    plan.revision(revision?)?.contents.as_ref()
}

/// The change being previewed.
#[derive(Debug, Clone, Copy)]
pub enum Planned<'a> {
    Assignment(Proposal<'a>),
    Pin(InstanceUid),
}

/// Accumulates the impact of one revision.
struct Estimate {
    before: Arc<Plan>,
    /// The plan after the change and all rollouts in progress.
    after: Plan,
    slot: Slot,
    revision: RevisionId,
    limit: u32,
    impact: Impact,
    refused: Refused,
    /// Number of agents affected by each conflict.
    conflicts: BTreeMap<String, u64>,
}

impl Estimate {
    /// `stored` is given if the agent may have layers or variables.
    fn add(&mut self, agent: Affected, stored: Option<&StoredAgent>) {
        let (impact, limit, unreadable) = (&mut self.impact, self.limit, Contents::default());
        let new = contents(&self.after, Some(self.revision)).unwrap_or(&unreadable);
        let stack = stored.map(|stored| stored.stack(&self.after));
        let stack_refusal = stack.as_ref().and_then(|stack| match &stack.outcome {
            Outcome::Withheld(reason) => Some(reason.clone()),
            _ => {
                stack.parts.iter().find(|part| part.slot == self.slot)?.refusal.as_deref().map(str::to_owned)
            }
        });
        if let Some(reason) = new.rejection_reason(agent.is_bridge).or(stack_refusal) {
            add(&mut impact.withheld, &agent, &reason, limit);
            self.refused.insert(agent.uid, (agent, reason));
            return;
        }
        for conflict in stack.iter().flat_map(|stack| conflicts(&self.after, stack, Some(self.slot))) {
            *self.conflicts.entry(conflict).or_default() += 1;
        }
        let has_pipelines = |stack: &Stack| Some(stack.rendering()?.composition.contents.has_pipelines);
        let had_pipelines = || {
            let composed = stored.and_then(|stored| has_pipelines(&stored.stack(&self.before)));
            composed.or(contents(&self.before, agent.revision).map(|old| old.has_pipelines)) == Some(true)
        };
        if agent.is_bridge {
            new.deletions.iter().for_each(|name| add(&mut impact.deleted_resources, &agent, name, u32::MAX));
        } else if !stack.as_ref().and_then(has_pipelines).unwrap_or(new.has_pipelines) && had_pipelines() {
            add(&mut impact.stopped_collectors, &agent, NO_PIPELINES, limit);
        }
    }
}

impl Configs {
    /// The impact of giving a configuration's revision to agents. `limit` bounds the lists of agents.
    pub async fn impact(
        &self,
        planned: Planned<'_>,
        row: &RevisionRow,
        limit: u32,
    ) -> Result<(Impact, Refused), StoreError> {
        let (before, revision) = (self.plan(), row.id);
        let mut after = before.finished();
        let (scope, slot) = match planned {
            Planned::Assignment(proposal) => {
                let settled = proposal.settled(row.config, revision);
                after.remove(settled.id);
                after.put(settled);
                (scope(&before, proposal), proposal.slot)
            }
            Planned::Pin(uid) => {
                let (created_by, created_at) = (String::new(), UnixMillis(0));
                after.pin(uid, Some(Override { uid, revision, created_by, created_at }));
                (Scope::Agent(uid), Slot::Config)
            }
        };
        after.load_revisions(&self.store).await?;
        let is_harmless = |new: &Contents| new.has_pipelines && new.rejection_reason(false).is_none();
        let concerns_all = after.has_stacks() || !contents(&after, Some(revision)).is_some_and(is_harmless);
        let agents = self.store.affected_agents(scope, bridge::selectors(), concerns_all).await?;
        let uids = agents.iter().map(|agent| agent.uid).filter(|_| after.has_stacks()).collect();
        let stored = self.stored_agents(uids).await?;
        let (impact, refused, conflicts) = Default::default();
        let mut estimate = Estimate { before, after, slot, revision, limit, impact, refused, conflicts };
        let accumulate = move || {
            for agent in agents {
                let stored = stored.get(&agent.uid);
                estimate.add(agent, stored);
            }
            let conflict = |(detail, agents)| LayerConflict { detail, agents };
            estimate.impact.conflicts = estimate.conflicts.into_iter().map(conflict).collect();
            (estimate.impact, estimate.refused)
        };
        tokio::task::spawn_blocking(accumulate).await.map_err(|_| StoreError::Missing("the preview"))
    }

    /// The impact of clearing an assignment.
    pub async fn clear_impact(&self, assignment: &Assignment, limit: u32) -> Result<Impact, StoreError> {
        let (plan, id, mut impact) = (self.plan(), assignment.id, Impact::default());
        if !assignment.slot.is_config() || plan.withdrawn.contains(&id) {
            return Ok(impact);
        }
        for agent in
            self.store.affected_agents(scope(&plan, assignment.into()), bridge::selectors(), true).await?
        {
            let is_accepted = |contents: &&Contents| contents.rejection_reason(agent.is_bridge).is_none();
            if agent.is_bridge {
                let delivered = plan
                    .delivered_revisions(id, agent.uid)
                    .filter_map(|id| contents(&plan, Some(id)))
                    .filter(is_accepted);
                let names: BTreeSet<_> = delivered.flat_map(|contents| &contents.resources).collect();
                names.iter().for_each(|name| add(&mut impact.deleted_resources, &agent, name, u32::MAX));
            } else if !assignment.slot.is_layer() {
                let delivered = contents(&plan, plan.desired(Slot::Config, agent.uid, Some(id)).revision());
                if delivered.filter(is_accepted).is_some_and(|contents| contents.is_collector) {
                    add(&mut impact.stopped_collectors, &agent, CLEARED, limit);
                }
            }
        }
        Ok(impact)
    }
}
