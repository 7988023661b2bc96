//! Foreign containers: stopping and restoring those of an adopted Compose project, and the inventory of all of them.

use host_proto::desired::{OriginalContainer, Takeover, is_sha256};
use host_proto::inventory::Inventory;
use host_proto::{DesiredState, Trim};

use crate::action::Action;
use crate::actual::Actual;
use crate::item::{Item, Phase};
use crate::plan::{Planner, Step};

/// The restart policy of a suspended container. With `always`, the engine would start it again at boot.
pub const NO_RESTART: &str = "no";

/// Plans the takeovers of the state, in dependency order.
pub(crate) fn plan(planner: &mut Planner<'_>) {
    let (desired, actual) = (planner.desired, planner.actual);
    for takeover in desired.takeovers.iter().filter(|_| actual.containers.known().is_some()) {
        let mut due: Vec<_> = takeover
            .containers
            .iter()
            .filter_map(|it| Some((it, pending_action(actual, takeover, it)?)))
            .collect();
        due.sort_by_key(|(it, _)| if takeover.stop { u32::MAX - it.stage } else { it.stage });
        for (index, (original, action)) in due.iter().enumerate() {
            let (item, title) =
                (Item::Container(original.id.clone()), format!("container {}", original.name));
            let earlier = due[..index].iter().filter(|(it, _)| it.stage != original.stage);
            let earlier = earlier.map(|(it, _)| Item::Container(it.id.clone()));
            let needs = match takeover.stop {
                true => planner.removal_hold().map_or_else(|| planner.needs(earlier), Err),
                // A container that cannot start must not keep the others down.
                false => Ok(earlier.filter(|it| planner.is_planned(it)).collect()),
            };
            match needs {
                Ok(needs) => {
                    planner.step(Step {
                        item,
                        title,
                        phase: Phase::Replicas,
                        needs,
                        actions: vec![action.clone()],
                    });
                }
                Err(reason) => planner.hold(item, title, reason),
            }
        }
    }
}

/// Returns the pending action for a container, or `None` if it is done or no longer exists.
fn pending_action(actual: &Actual, takeover: &Takeover, original: &OriginalContainer) -> Option<Action> {
    let found = actual.foreign.iter().find(|it| it.id == original.id)?;
    let restart = found.compose.as_ref()?.restart.as_str();
    let container = original.id.clone();
    if takeover.stop {
        return (found.running || restart != NO_RESTART).then_some(Action::Suspend { container });
    }
    // It is started once. If it exits again, its own restart policy applies.
    let start = original.running && !found.running && !actual.resumed.contains(&original.id);
    (start || restart != original.restart).then(|| Action::Resume {
        container,
        restart: original.restart.clone(),
        start,
    })
}

/// Builds the host's inventory. Returns `None` while the engine does not respond.
pub fn inventory(desired: &DesiredState, actual: &Actual) -> Option<Inventory> {
    let volumes = actual.containers.known().and(actual.volumes.known())?;
    let is_done =
        |it: &&Takeover| it.containers.iter().all(|original| pending_action(actual, it, original).is_none());
    let mut inventory = Inventory {
        volumes: volumes
            .managed
            .values()
            .chain(&volumes.foreign)
            .filter(|it| !is_sha256(it))
            .cloned()
            .collect(),
        containers: actual.foreign.clone(),
        takeovers: desired.takeovers.iter().filter(is_done).map(|it| (it.id.clone(), it.stop)).collect(),
        truncated: false,
    };
    // If the list is truncated, running containers matter most.
    inventory.containers.sort_by_key(|it| !it.running);
    inventory.trim();
    Some(inventory)
}
