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
    let unlisted_hold = planner.budgeted_removal_hold(count, planner.allowed.removals.replicas);
    if unlisted_hold == Some(HoldReason::Budget) {
        planner.plan.refused.replicas = count;
    }
    for (&id, &container) in &grouped.primary {
        let item = Item::Replica(id.clone());
        let removal = match specs.get(id) {
            Some(spec) if spec.desired == DesiredRun::Absent => {
                let grace_ms = Some(spec.stop.grace_ms);
                Removal { item, title: title(spec), grace_ms, hold: planner.removal_hold() }
            }
            Some(_) => continue,
            None => {
                // The server names a retired replica, so neither adoption nor the budget protects it.
                let is_retired = planner.allowed.fresh && planner.desired.retired_replica_ids.contains(id);
                let hold = if is_retired { None } else { unlisted_hold.clone() };
                Removal { item, title: container.title.clone(), grace_ms: None, hold }
            }
        };
        remove(planner, container, removal);
    }
    for container in &grouped.duplicates {
        let removal = Removal {
            item: Item::Container(container.id.clone()),
            title: format!("{} ({})", container.title, container.name),
            grace_ms: None,
            hold: planner.removal_hold(),
        };
        remove(planner, container, removal);
    }
}

struct Removal {
    item: Item,
    title: String,
    /// `None` for a container without a spec.
    grace_ms: Option<u64>,
    hold: Option<HoldReason>,
}

fn remove(planner: &mut Planner<'_>, container: &Container, removal: Removal) {
    let Removal { item, title, grace_ms, hold } = removal;
    if container.state == ContainerState::Removing {
        return planner.hold(item, title, HoldReason::Busy);
    }
    if let Some(reason) = hold {
        return planner.hold(item, title, reason);
    }
    let actions = removal_actions(container, grace_ms, planner.retries.failures(&item));
    planner.step(Step { item, title, phase: Phase::Replicas, needs: Vec::new(), actions });
}

/// Returns the escalation step of R30 for the number of failures so far: stop, then kill, then force removal.
pub(super) fn removal_actions(container: &Container, grace_ms: Option<u64>, failures: u32) -> Vec<Action> {
    let id = || container.id.clone();
    if container.state == ContainerState::Dead || failures >= 2 {
        return vec![Action::RemoveContainer { container: id(), force: true }];
    }
    let remove = Action::RemoveContainer { container: id(), force: false };
    let may_be_running = container.is_active() || container.state == ContainerState::Unknown;
    if !may_be_running {
        return vec![remove];
    }
    match failures {
        0 => vec![Action::Stop { container: id(), grace_ms }, remove],
        _ => vec![Action::Kill { container: id() }, remove],
    }
}
