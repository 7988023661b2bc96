//! The files that a live agent would get from a change, with its layers and values, for it to validate in advance.

use agent_config::ConfigFiles;
use model::assignment::{By, Desired};
use model::{AssignmentId, Attributes, Slot};
use opamp_proto::wire::AgentConfigMap;

use super::Plan;
use super::compose::Composition;
use super::placed::Placed;
use super::stack::Stack;
use crate::opamp::LiveAgent;

/// What it would get if an assignment's rollout released it now.
pub(super) fn of_target(plan: &Plan, agent: &LiveAgent, id: AssignmentId) -> Result<AgentConfigMap, String> {
    let found = plan.assignment(id).and_then(|one| Some((one.slot, one.target?)));
    let ((slot, target), uid) = (found.ok_or("the rollout has ended")?, agent.instance_uid());
    let (attributes, placed) = (attributes(agent), agent.data().placed());
    let plain = Stack::plain(Desired::Revision(By::Assignment(id), target));
    let stack = placed.as_ref().and_then(|placed| placed.stack.as_deref());
    let stack = stack.or((slot == Slot::Config).then_some(&plain)).ok_or("it no longer has the layer")?;
    Ok(stack.render(plan, (uid, &attributes), Some((slot, target)))?.to_wire())
}

/// What it would get from these files alone.
pub(super) fn of_files(
    plan: &Plan,
    agent: &LiveAgent,
    files: &ConfigFiles,
) -> Result<AgentConfigMap, String> {
    let composition = std::sync::Arc::new(Composition::of(plan, &[files], true)?);
    Ok(composition.render(&plan.secrets, plan.labels(agent.instance_uid()), &attributes(agent))?.to_wire())
}

fn attributes(agent: &LiveAgent) -> Attributes {
    let placed = agent.data().placed();
    agent.read(|session| placed.as_deref().unwrap_or(&Placed::new()).attributes(session))
}
