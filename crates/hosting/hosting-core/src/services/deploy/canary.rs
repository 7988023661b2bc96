//! Decides which services in a plan get a canary. Rollbacks and restarts never do, because they deploy a release that
//! has already run.

use hosting_model::hosting::{ProjectSnapshot, Replica};
use hosting_model::service::Order;
use scheduler::readiness::takes_traffic;
use store::StoreError;

use super::{Change, DeploymentPlan, Services};

impl Services {
    /// Adds stages, or the reason why there are none, to a plan whose services are placed.
    pub(super) async fn plan_canaries(
        &self,
        plan: &mut DeploymentPlan,
        project_snapshot: &ProjectSnapshot,
    ) -> Result<(), StoreError> {
        for planned in plan.planned.iter_mut().filter(|it| it.change != Change::Unchanged && it.after() > 0) {
            let Some(release) = &planned.release else { continue };
            let Some(spec) = &release.spec.canary else { continue };
            let (name, id) = (&planned.service.name, &planned.service.id);
            if planned.stop_first
                || scheduler::storage::desired_order(project_snapshot, release) == Order::StopFirst
            {
                plan.refusals.push(format!(
                    "{name}: a canary runs two releases at once, but this service is updated stop-first; remove \
                     x-muster.canary, or set x-muster.update_order: start_first if both may use its named volumes"
                ));
            }
            if planned.change != Change::Changed {
                continue;
            }
            let snapshot = self.ingress.snapshot().await?;
            let is_old = |it: &Replica| {
                project_snapshot.release_of(it).is_some_and(|it| it.container_hash != release.container_hash)
            };
            if !snapshot.rows.domains.claims().iter().any(|it| it.service.id == *id) {
                plan.warnings.push(format!("{name}: no canary, because no domain leads to it"));
            } else if !project_snapshot.replicas_of(id).any(|it| takes_traffic(it) && is_old(it)) {
                plan.warnings
                    .push(format!("{name}: no canary, because the old release has no healthy replica"));
            } else {
                let outdated = self.ingress.hosts_without(&snapshot, |it| it.canaries.is_some());
                plan.refusals.extend(outdated.iter().map(|host| {
                    format!("{name}: the ingress on {host} cannot split traffic; upgrade its agent and restart muster-netd, or label a host of the published wire format ingress=false")
                }));
                let shares: Vec<_> = spec.stages.iter().map(|it| format!("{it}%")).collect();
                planned.changes.push(format!(
                    "canary: {} of requests, each for at least {} s",
                    shares.join(", "),
                    spec.soak_ms / 1000
                ));
                planned.canary = spec.pending_stages();
            }
        }
        Ok(())
    }
}
