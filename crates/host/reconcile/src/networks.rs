//! Plans networks: created if missing, never modified (R35), and removed once no managed container uses them.

use std::collections::BTreeSet;

use crate::action::Action;
use crate::actual::{Container, EngineObjects, Observed};
use crate::item::{Item, Phase};
use crate::plan::{HoldReason, Planner, Step};

/// Plans the creation of missing networks.
pub(crate) fn create(planner: &mut Planner<'_>) {
    for network in &planner.desired.networks {
        let item = Item::Network(network.id.clone());
        let title = format!("network {}", network.name);
        match name_state(&planner.actual.networks, network.id.as_str(), &network.name) {
            NameState::Managed => {}
            NameState::Held(reason) => planner.hold(item, title, reason),
            NameState::Free => {
                let action =
                    Action::CreateNetwork { network: network.id.clone(), name: network.name.clone() };
                planner.step(Step {
                    item,
                    title,
                    phase: Phase::Networks,
                    needs: Vec::new(),
                    actions: vec![action],
                });
            }
        }
    }
}

/// Whether a desired name is available in the engine.
pub(crate) enum NameState {
    /// The managed object exists.
    Managed,
    /// It can be created.
    Free,
    /// It cannot be created, or its status is unknown.
    Held(HoldReason),
}

/// Matches by label, never by name: an unmanaged object with the same name is left alone (STATE-8).
pub(crate) fn name_state(observed: &Observed<EngineObjects>, id: &str, name: &str) -> NameState {
    let objects = match observed {
        Observed::Unknown(reason) => return NameState::Held(HoldReason::Unknown(reason.clone())),
        Observed::Known(objects) => objects,
    };
    if objects.managed.contains_key(id) {
        NameState::Managed
    } else if objects.foreign.contains(name) {
        NameState::Held(HoldReason::Refused(format!(
            "the name {name} is in use by a resource not managed by Muster"
        )))
    } else if let Some(owner) = objects.id_by_name(name) {
        NameState::Held(HoldReason::Refused(format!("the name {name} is still in use by {owner}")))
    } else {
        NameState::Free
    }
}

/// Plans the removal of networks that the state does not list and that are, or become, empty.
pub(crate) fn clean_up(planner: &mut Planner<'_>) {
    let (Observed::Known(objects), Observed::Known(containers)) =
        (&planner.actual.networks, &planner.actual.containers)
    else {
        return;
    };
    let desired_ids: BTreeSet<&str> =
        planner.desired.networks.iter().map(|network| network.id.as_str()).collect();
    let mut steps = Vec::new();
    for (id, name) in &objects.managed {
        let Ok(network) = id.parse() else { continue };
        if desired_ids.contains(id.as_str()) {
            continue;
        }
        let users = containers.iter().filter(|container| container.networks.contains_key(name));
        let Some(needs) = removal_steps(planner, users) else { continue };
        let actions = vec![Action::RemoveNetwork { name: name.clone() }];
        let title = format!("network {name}");
        steps.push(Step { item: Item::Network(network), title, phase: Phase::Cleanup, needs, actions });
    }
    let count = u32::try_from(steps.len()).unwrap_or(u32::MAX);
    let over_budget = count > planner.allowed.removals.networks;
    let removal_block = planner.removal_hold();
    if removal_block.is_none() && over_budget {
        planner.plan.refused.networks = count;
    }
    let removal_block = removal_block.or(over_budget.then_some(HoldReason::Budget));
    for step in steps {
        match &removal_block {
            Some(reason) => planner.hold(step.item, step.title, reason.clone()),
            None => {
                planner.step(step);
            }
        }
    }
}

/// Returns the steps that remove all these containers, or `None` if one of them stays.
pub(crate) fn removal_steps<'c>(
    planner: &Planner<'_>,
    users: impl Iterator<Item = &'c Container>,
) -> Option<Vec<Item>> {
    let mut needs = Vec::new();
    for user in users {
        let removal = planner.plan.steps.iter().find(|step| {
            step.actions.iter().any(
                |action| matches!(action, Action::RemoveContainer { container, .. } if *container == user.id),
            )
        })?;
        needs.push(removal.item.clone());
    }
    Some(needs)
}
