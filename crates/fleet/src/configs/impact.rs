//! The part of a preview that says what a change would delete, stop or withhold. `guard` enforces the same rules.

use std::collections::{BTreeSet, HashMap};

use agent_config::bridge::{self, Contents};
use api::impact::{Impact, ImpactItem, ImpactList};
use model::{Assignment, RevisionId, Slot};
use opamp_proto::InstanceUid;
use store::StoreError;
use store::agents::affected::{Affected, Scope};

use super::preview::{Proposal, preview_query};
use super::{Configs, Plan, checked};

const NO_PIPELINES: &str = "the revision has no pipelines, so it stops unless its local files have some";
const CLEARED: &str =
    "it gets the empty configuration; only Muster's supervisor then keeps local pipelines running";

/// The agents that would be offered nothing: whether each is connected, and why.
pub(super) type Refused = HashMap<InstanceUid, (Affected, String)>;

/// The agents that an assignment decides about.
pub(super) fn scope(plan: &Plan, proposal: Proposal<'_>) -> Scope {
    let query = preview_query(plan, proposal, RevisionId(0), 0);
    let stronger = query.stronger.into_iter().map(|(_, selector)| selector).collect();
    Scope::Assignment { selector: query.selector, stronger }
}

fn add(list: &mut ImpactList, agent: &Affected, detail: &str, limit: u32) {
    list.total += 1;
    if list.items.len() < limit as usize {
        let mut item = ImpactItem::default();
        (item.instance_uid, item.connected) = (agent.uid.to_string(), agent.connected);
        (item.name, item.host, item.detail) = (agent.name.clone(), agent.host.clone(), detail.to_owned());
        list.items.push(item);
    }
}

fn contents(plan: &Plan, revision: Option<RevisionId>) -> Option<&Contents> {
    plan.revision(revision?)?.contents.as_ref()
}

impl Configs {
    /// The impact of giving a configuration's revision to these agents. `limit` bounds the lists of agents.
    pub(super) async fn impact(
        &self,
        scope: Scope,
        revision: RevisionId,
        limit: u32,
    ) -> Result<(Impact, Refused), StoreError> {
        let stored =
            self.store.revision_by_id(revision).await?.map(|(_, _, files)| files).unwrap_or_default();
        let parse = move || checked(&stored).map(|files| Contents::of(&files)).unwrap_or_default();
        let new = tokio::task::spawn_blocking(parse).await.unwrap_or_default();
        let (plan, mut impact, mut refused) = (self.plan(), Impact::default(), Refused::new());
        let concerns_others = !new.has_pipelines || new.refusal(false).is_some();
        for agent in self.store.affected_agents(scope, bridge::selectors(), concerns_others).await? {
            if let Some(reason) = new.refusal(agent.is_bridge) {
                add(&mut impact.withheld, &agent, &reason, limit);
                refused.insert(agent.uid, (agent, reason));
            } else if agent.is_bridge {
                new.deletions
                    .iter()
                    .for_each(|name| add(&mut impact.deleted_resources, &agent, name, u32::MAX));
            } else if contents(&plan, agent.revision).is_some_and(|old| old.has_pipelines) {
                add(&mut impact.stopped_collectors, &agent, NO_PIPELINES, limit);
            }
        }
        Ok((impact, refused))
    }

    /// The impact of clearing an assignment.
    pub(super) async fn clear_impact(
        &self,
        assignment: &Assignment,
        limit: u32,
    ) -> Result<Impact, StoreError> {
        let (plan, id, mut impact) = (self.plan(), assignment.id, Impact::default());
        if assignment.slot != Slot::Config || plan.withdrawn.contains(&id) {
            return Ok(impact);
        }
        for agent in
            self.store.affected_agents(scope(&plan, assignment.into()), bridge::selectors(), true).await?
        {
            let suits = |contents: &&Contents| contents.refusal(agent.is_bridge).is_none();
            if agent.is_bridge {
                let given =
                    plan.given(id, agent.uid).filter_map(|id| contents(&plan, Some(id))).filter(suits);
                let names: BTreeSet<_> = given.flat_map(|contents| &contents.resources).collect();
                names.iter().for_each(|name| add(&mut impact.deleted_resources, &agent, name, u32::MAX));
            } else {
                let given = contents(&plan, plan.desired(Slot::Config, agent.uid, Some(id)).revision());
                if given.filter(suits).is_some_and(|contents| contents.is_collector) {
                    add(&mut impact.stopped_collectors, &agent, CLEARED, limit);
                }
            }
        }
        Ok(impact)
    }
}
