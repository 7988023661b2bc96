//! Plans networks: created if missing, never modified (R35), and removed once no managed container uses them.

use std::collections::BTreeSet;

use crate::action::Action;
use crate::actual::{EngineObjects, Observed};
use crate::item::{Item, Phase};
use crate::plan::{HoldReason, Planner, Refusal, Step};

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
        return NameState::Managed;
    }
    if objects.foreign.contains(name) {
        return NameState::Held(HoldReason::Refused(Refusal::ForeignName(name.to_owned())));
    }
    if let Some(owner_id) = objects.id_by_name(name) {
        let refusal = Refusal::NameTaken { name: name.to_owned(), owner_id: owner_id.to_owned() };
        return NameState::Held(HoldReason::Refused(refusal));
    }
    NameState::Free
}

/// Plans the removal of networks that the state does not list and that are, or become, empty.
pub(crate) fn clean_up(planner: &mut Planner<'_>) {
    let Observed::Known(objects) = &planner.actual.networks else { return };
    let Observed::Known(containers) = &planner.actual.containers else { return };
    let desired_ids: BTreeSet<&str> =
        planner.desired.networks.iter().map(|network| network.id.as_str()).collect();
    let mut steps = Vec::new();
    for (id, name) in &objects.managed {
        let Ok(network) = id.parse() else { continue };
        if desired_ids.contains(id.as_str()) {
            continue;
        }
        let users = containers.iter().filter(|container| container.networks.contains_key(name));
        let Some(needs) = planner.removals_of(users) else { continue };
        let actions = vec![Action::RemoveNetwork { name: name.clone() }];
        let title = format!("network {name}");
        steps.push(Step { item: Item::Network(network), title, phase: Phase::Cleanup, needs, actions });
    }
    let count = u32::try_from(steps.len()).unwrap_or(u32::MAX);
    let hold = planner.budgeted_removal_hold(count, planner.allowed.removals.networks);
    if hold == Some(HoldReason::Budget) {
        planner.plan.refused.networks = count;
    }
    for step in steps {
        match &hold {
            Some(reason) => planner.hold(step.item, step.title, reason.clone()),
            None => planner.step(step),
        }
    }
}
