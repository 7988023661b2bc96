//! Renders the files that a change would give a live agent, with its layers and values, so that the agent can validate
//! them in advance.

use agent_config::ConfigFiles;
use fleet_model::Slot;
use fleet_model::assignment::{Desired, DesiredSource};
use fleet_plan::compose::Composition;
use fleet_plan::stack::Stack;
use model::AssignmentId;
use opamp_proto::wire::AgentConfigMap;

use super::Plan;
use crate::configs::offers::attributes;
use crate::opamp::LiveAgent;

/// Renders what the agent would get if the assignment's rollout released it now.
pub(super) fn render_target(
    plan: &Plan,
    agent: &LiveAgent,
    id: AssignmentId,
) -> Result<AgentConfigMap, String> {
    let found = plan.assignment(id).and_then(|assignment| Some((assignment.slot, assignment.target?)));
    let (slot, target) = found.ok_or("the rollout has ended")?;
    let uid = agent.instance_uid();
    let attributes = attributes(agent);
    let tracker = agent.data().config_tracker();
    let plain = Stack::plain(Desired::Revision(DesiredSource::Assignment(id), target));
    let stack = tracker.as_ref().and_then(|tracker| tracker.stack.as_deref());
    let stack = stack.or((slot == Slot::Config).then_some(&plain)).ok_or("it no longer has the layer")?;
    Ok(stack.render(plan, (uid, &attributes), Some((slot, target))).map_err(|reason| reason.text)?.to_wire())
}

/// Renders what the agent would get from a draft of the configuration `name`.
pub(super) fn render_files(
    plan: &Plan,
    agent: &LiveAgent,
    files: &ConfigFiles,
    name: Option<&str>,
) -> Result<AgentConfigMap, String> {
    let revisions = agent.data().config_tracker().as_ref().map(|tracker| match &tracker.stack {
        Some(stack) => stack.parts.iter().filter_map(|part| part.revision).collect(),
        None => Vec::from_iter(tracker.placement().revision),
    });
    let loaded = revisions.into_iter().flatten().filter_map(|id| plan.revision(id));
    let parts: Vec<_> =
        loaded.filter_map(|revision| Some((revision.config.as_str(), revision.files.as_ref()?))).collect();
    let parts = agent_config::layers::with_draft(&parts, name, files);
    let composition = std::sync::Arc::new(Composition::of(plan, &parts, true, Vec::new())?);
    Ok(composition
        .render(&plan.secrets, plan.labels(agent.instance_uid()), &attributes(agent))
        .map_err(|reason| reason.text)?
        .to_wire())
}
