//! Decides which services of a plan get a canary. Rollbacks and restarts return to what already ran, and get none.

use model::hosting::{ProjectWorld, Replica};
use model::service::Order;
use scheduler::judge::takes_traffic;
use store::StoreError;

use super::{Change, Outline, Services};

impl Services {
    /// Adds stages, or the reason why there are none, to a plan whose services are placed.
    pub(super) async fn plan_canaries(
        &self,
        outline: &mut Outline,
        world: &ProjectWorld,
    ) -> Result<(), StoreError> {
        for planned in
            outline.planned.iter_mut().filter(|it| it.change != Change::Unchanged && it.after() > 0)
        {
            let Some(release) = &planned.release else { continue };
            let Some(spec) = &release.spec.canary else { continue };
            let (name, id) = (&planned.service.name, &planned.service.id);
            if planned.stop_first || scheduler::storage::wanted_order(world, release) == Order::StopFirst {
                outline.refusals.push(format!(
                    "{name}: a canary runs two releases at once, but this service is updated stop-first; remove \
                     x-muster.canary, or set x-muster.update_order: start_first if both may use its named volumes"
                ));
            }
            if planned.change != Change::Changed {
                continue;
            }
            let snapshot = self.ingress.snapshot().await?;
            let is_old = |it: &Replica| {
                world.release_of(it).is_some_and(|it| it.container_hash != release.container_hash)
            };
            if !snapshot.rows.domains.claims().iter().any(|it| it.service.id == *id) {
                outline.warnings.push(format!("{name}: no canary, because no domain leads to it"));
            } else if !world.replicas_of(id).any(|it| takes_traffic(it) && is_old(it)) {
                outline
                    .warnings
                    .push(format!("{name}: no canary, because the old release has no healthy replica"));
            } else {
                let outdated = self.ingress.hosts_without(&snapshot, |it| it.canaries.is_some());
                outline.refusals.extend(outdated.iter().map(|host| {
                    format!("{name}: the ingress on {host} cannot split traffic; upgrade its agent and restart muster-netd")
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
