//! Decides which new image digests are deployed without approval.

use hosting_model::hosting::{ProjectSnapshot, Release, Service};
use hosting_model::service::ANY_HOST;
use hosting_model::service::image_update::{Action, Check, TrackedImage};

use super::Services;
use super::deploy::{DeployError, DeploymentPlan};

/// The services that are not stopped, with their current releases.
pub fn tracked<'a>(
    snapshot: &'a ProjectSnapshot,
    checks: &'a [Check],
) -> Vec<(&'a Service, TrackedImage<'a>)> {
    let current =
        |it: &'a Service| Some((it, TrackedImage::new(snapshot.releases.get(it.current.as_ref()?)?, checks)));
    snapshot.services.iter().filter_map(current).filter(|(_, it)| it.release.spec.scale.count() > 0).collect()
}

/// Whether a project has image updates enabled.
pub fn wants_updates(snapshot: &ProjectSnapshot) -> bool {
    snapshot.releases.values().any(|it| it.spec.image_updates.action != Action::Off)
}

impl Services {
    /// Plans the deployment that may start without approval, if any.
    pub async fn automatic_image_update(
        &self,
        snapshot: &ProjectSnapshot,
        checks: &[Check],
    ) -> Result<Option<DeploymentPlan>, DeployError> {
        let mut due = Vec::new();
        for (service, tracked) in tracked(snapshot, checks) {
            let was_tried = |it: &Release| it.spec.image_pins.get(ANY_HOST) == tracked.available();
            if tracked.release.spec.image_updates.action == Action::Deploy
                && tracked.available().is_some()
                && !self.store.releases(service.id.clone(), 1000).await?.iter().any(was_tried)
            {
                due.push((service, tracked));
            }
        }
        if due.is_empty() {
            return Ok(None);
        }
        let plan = self.plan_image_update(snapshot, &due).await?;
        Ok(Some(plan).filter(|it| it.refusals.is_empty() && it.destructive.is_empty()))
    }
}
