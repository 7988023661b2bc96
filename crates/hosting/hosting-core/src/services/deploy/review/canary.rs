//! Decides which services in a plan get a canary.

use hosting_model::hosting::ProjectSnapshot;
use hosting_model::service::Order;
use scheduler::readiness::takes_traffic;
use scheduler::storage::desired_order;

use super::domains::IngressInputs;
use crate::services::deploy::releases::is_replaced_by;
use crate::services::deploy::{Change, DeploymentPlan, PlanRefusal, PlanWarning};

/// Adds stages, or the reason why there are none.
pub(super) fn add_stages(plan: &mut DeploymentPlan, snapshot: &ProjectSnapshot, ingress: &IngressInputs<'_>) {
    for planned in &mut plan.planned {
        let Some(release) = planned.starting_release() else { continue };
        let Some(canary) = release.spec.canary.clone() else { continue };
        let service = planned.service.name.clone();
        if planned.stop_first || desired_order(snapshot, release) == Order::StopFirst {
            plan.refusals.push(PlanRefusal::CanaryStopsFirst { service: service.clone() });
        }
        if planned.change != Change::Changed {
            continue;
        }
        if !ingress.claims.iter().any(|claim| claim.service.id == planned.service.id) {
            plan.warnings.push(PlanWarning::CanaryWithoutDomain { service });
            continue;
        }
        let has_baseline = snapshot
            .replicas_of(&planned.service.id)
            .any(|replica| takes_traffic(replica) && is_replaced_by(snapshot, replica, release));
        if !has_baseline {
            plan.warnings.push(PlanWarning::CanaryWithoutBaseline { service });
            continue;
        }
        for host in &ingress.hosts_without_canaries {
            plan.refusals
                .push(PlanRefusal::CanaryUnsupported { service: service.clone(), host: host.clone() });
        }
        let shares: Vec<_> = canary.stages.iter().map(|percent| format!("{percent}%")).collect();
        let soak_seconds = canary.soak_ms / 1000;
        planned
            .changes
            .push(format!("canary: {} of requests, each for at least {soak_seconds} s", shares.join(", ")));
        planned.canary = canary.pending_stages();
    }
}
