//! Leaves out the layers for which an agent lacks a value, so that it still gets its base. A layer that the agent runs is
//! never left out: it may redact or redirect data, so the agent keeps what it has instead.

use agent_config::effects::{Effect, effects};
use agent_config::outline::Outline;
use fleet_model::Reason;
use model::{Attributes, RevisionId};
use opamp_proto::InstanceUid;

use super::{Plan, Rendering, Slot, Stack, key};

/// A rendering, and the parts that it leaves out: each by its index, with the reason.
pub(super) type Partial = (Rendering, Vec<(usize, Reason)>);

impl Stack {
    /// Renders one revision per part, or as many of them as make a valid configuration.
    pub(super) fn render_available(
        &self,
        plan: &Plan,
        (uid, attributes): (InstanceUid, &Attributes),
        revisions: &[Option<RevisionId>],
    ) -> Result<Partial, Reason> {
        let render = |revisions: &[_]| {
            plan.compositions.get(plan, key(revisions))?.render(&plan.secrets, plan.labels(uid), attributes)
        };
        let error = match render(revisions) {
            Ok(rendering) => return Ok((rendering, Vec::new())),
            Err(error) => error,
        };
        let whole = plan.compositions.get(plan, key(revisions))?.outline.clone();
        // The layer that lacks a value may be the replacement of one that the agent runs.
        let is_kept = |running: &&Outline| running.layers().all(|name| whole.layers().any(|it| it == name));
        let Some(running) = self.running.as_deref().filter(is_kept) else { return Err(error) };
        let is_optional = |index: &usize| {
            let layer = revisions[*index].and_then(|id| plan.revision(id));
            layer.is_some_and(|layer| running.layers().all(|name| *name != layer.config))
        };
        let mut omitted: Vec<_> =
            (1..revisions.len()).filter(is_optional).map(|it| (it, Reason::default())).collect();
        let mut included = revisions.to_vec();
        omitted.iter().for_each(|(index, _)| included[*index] = None);
        // A layer may bring the value that an earlier one lacks, so repeat until none can be added.
        loop {
            let count = omitted.len();
            omitted.retain_mut(|(index, reason)| {
                included[*index] = revisions[*index];
                let Err(error) = render(&included) else { return false };
                included[*index] = None;
                *reason = error;
                true
            });
            if omitted.len() == count {
                break;
            }
        }
        let rendering = render(&included).ok().filter(|it| can_start(&whole, &it.composition.outline));
        rendering.map(|rendering| (rendering, omitted)).ok_or(error)
    }

    /// The slots in which the revision being rolled out is enough to make `revisions` render.
    pub(super) fn find_repairs(
        &self,
        plan: &Plan,
        agent: (InstanceUid, &Attributes),
        revisions: &[Option<RevisionId>],
    ) -> Vec<Slot> {
        let repairs = self.parts.iter().enumerate().filter_map(|(index, part)| {
            let mut next = revisions.to_vec();
            next[index] = Some(part.pending(plan).filter(|_| part.refusal.is_none())?);
            self.render_available(plan, agent, &next).is_ok().then_some(part.slot)
        });
        repairs.collect()
    }
}

/// Whether leaving out layers breaks nothing that the whole configuration provides for the rest.
fn can_start(whole: &Outline, rest: &Outline) -> bool {
    let is_broken = effects(whole, rest).iter().any(|effect| matches!(effect, Effect::InvalidMerge(_)));
    !is_broken && (rest.has_pipelines() || !whole.has_pipelines())
}
