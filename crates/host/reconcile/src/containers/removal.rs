//! Plans the removal of unlisted, `absent` and duplicate containers.

use std::collections::BTreeMap;

use host_proto::desired::{DesiredRun, ReplicaSpec};
use host_proto::id::ReplicaId;

use super::{Grouped, title};
use crate::action::Action;
use crate::actual::{Container, ContainerState};
use crate::item::{Item, Phase};
use crate::plan::{HoldReason, Planner, Step};

/// Plans the removals. Only unlisted replicas count against the budget, which guards against an accidentally empty list
/// (R33); `absent` is explicit.
pub(super) fn plan(
    planner: &mut Planner<'_>,
    specs: &BTreeMap<&ReplicaId, &ReplicaSpec>,
    grouped: &Grouped<'_>,
) {
    let unlisted = grouped.primary.keys().filter(|id| !specs.contains_key(*id)).count();
    let count = u32::try_from(unlisted).unwrap_or(u32::MAX);
    let lock = planner.removal_hold();
    let over_budget = count > planner.allowed.removals.replicas;
    if lock.is_none() && over_budget {
        planner.plan.refused.replicas = count;
    }
    for (id, container) in &grouped.primary {
        let item = Item::Replica((*id).clone());
        match specs.get(id) {
            None if planner.allowed.fresh && planner.desired.retired_replica_ids.contains(*id) => {
                remove(planner, item, container.title.clone(), container, None, None);
            }
            None => {
                let reason = lock.clone().or(over_budget.then_some(HoldReason::Budget));
                remove(planner, item, container.title.clone(), container, None, reason);
            }
            Some(spec) if spec.desired == DesiredRun::Absent => {
                remove(planner, item, title(spec), container, Some(spec), lock.clone());
            }
            Some(_) => {}
        }
    }
    for container in &grouped.duplicates {
        let item = Item::Container(container.id.clone());
        let name = format!("{} ({})", container.title, container.name);
        remove(planner, item, name, container, None, lock.clone());
    }
}

fn remove(
    planner: &mut Planner<'_>,
    item: Item,
    title: String,
    container: &Container,
    spec: Option<&ReplicaSpec>,
    lock: Option<HoldReason>,
) {
    if container.state == ContainerState::Removing {
        return planner.hold(item, title, HoldReason::Busy);
    }
    if let Some(reason) = lock {
        return planner.hold(item, title, reason);
    }
    let actions =
        removal_actions(container, spec.map(|spec| spec.stop.grace_ms), planner.retries.failures(&item));
    planner.step(Step { item, title, phase: Phase::Replicas, needs: Vec::new(), actions });
}

/// Returns the escalation step of R30 for the number of failures so far: stop, then kill, then force removal.
pub(super) fn removal_actions(container: &Container, grace_ms: Option<u64>, failures: u32) -> Vec<Action> {
    let id = || container.id.clone();
    let remove = |force| Action::RemoveContainer { container: id(), force };
    let is_running = container.is_active() || container.state == ContainerState::Unknown;
    match (container.state, failures) {
        (ContainerState::Dead, _) | (_, 2..) => vec![remove(true)],
        (_, 0) if is_running => vec![Action::Stop { container: id(), grace_ms }, remove(false)],
        (_, 1) if is_running => vec![Action::Kill { container: id() }, remove(false)],
        _ => vec![remove(false)],
    }
}
