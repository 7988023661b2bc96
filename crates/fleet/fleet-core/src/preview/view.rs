//! What a stored agent is offered under one plan, for comparing two plans.

use std::sync::Arc;

use agent_config::ConfigFiles;
use agent_config::outline::Outline;
use fleet_api::impact::LayerConflict;
use fleet_model::Slot;
use fleet_plan::stack::{Outcome, Stack};
use model::RevisionId;
use opamp_proto::InstanceUid;
use opamp_proto::server::ConfigOffer;

use super::Plan;
use super::render::{StoredAgent, conflicts};

#[derive(Debug)]
pub struct View {
    stack: Stack,
    pub offer: Option<Arc<ConfigOffer>>,
    pub outline: Option<Arc<Outline>>,
    /// Whether the offer is the empty configuration.
    pub is_cleared: bool,
}

impl View {
    pub fn new(plan: &Plan, uid: InstanceUid, stored: &StoredAgent) -> Self {
        let stack = stored.stack(plan);
        let offer = stack.offer(plan, uid).cloned();
        Self { is_cleared: offer.as_ref() == Some(&plan.empty), offer, outline: stack.outline(plan), stack }
    }

    pub fn revisions(&self) -> impl Iterator<Item = RevisionId> {
        self.stack.parts.iter().filter_map(|part| part.revision)
    }

    /// The offer's files, with references in place of secrets.
    pub fn files(&self, plan: &Plan) -> Option<ConfigFiles> {
        let plain = || plan.revision(self.revisions().next()?)?.files.clone();
        self.stack.rendering().map_or_else(plain, |rendering| rendering.files())
    }

    /// Why the agent is offered nothing.
    pub fn withheld(&self) -> Option<String> {
        if let Outcome::Withheld(reason) = &self.stack.outcome { Some(reason.text.clone()) } else { None }
    }

    /// Why the agent cannot accept the revision in a slot.
    pub fn refusal(&self, slot: Slot) -> Option<String> {
        self.stack.parts.iter().find(|part| part.slot == slot)?.refusal.as_ref().map(|it| it.text.clone())
    }

    /// The conflicts between its parts. With `slot`, only those that involve that slot.
    pub fn conflicts(&self, plan: &Plan, slot: Option<Slot>) -> Vec<LayerConflict> {
        conflicts(plan, &self.stack, slot)
    }
}
