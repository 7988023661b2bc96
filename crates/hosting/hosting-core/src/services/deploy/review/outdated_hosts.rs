//! Refuses to change a service that runs on a host with an outdated agent. Placement alone would move it away.

use hosting_model::hosting::ProjectSnapshot;
use scheduler::{HostView, Presence, Refusal};

use super::published::refuse_host;
use crate::services::deploy::DeploymentPlan;

pub(super) fn check(plan: &mut DeploymentPlan, before: &ProjectSnapshot, hosts: &[HostView]) {
    for view in hosts.iter().filter(|view| view.host.has_outdated_agent()) {
        // A dead host cannot be upgraded, and must not block its services.
        if view.presence == Presence::Offline {
            continue;
        }
        // A stop or a removal starts nothing, and stays possible.
        for planned in plan.planned.iter().filter(|planned| planned.starting_release().is_some()) {
            let mut replicas = before.replicas_of(&planned.service.id);
            if replicas.any(|replica| replica.host_id == view.host.id && replica.is_active()) {
                refuse_host(
                    &mut plan.refusals,
                    &planned.service.name,
                    &view.host.name,
                    Refusal::AgentOutdated,
                );
            }
        }
    }
}
