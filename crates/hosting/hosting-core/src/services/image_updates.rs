//! Decides which new image digests are deployed without approval.

use hosting_model::hosting::{ProjectSnapshot, Service};
use hosting_model::service::ANY_HOST;
use hosting_model::service::image_update::{Action, Check, TrackedImage};

use super::Services;
use super::deploy::{DeployError, DeploymentPlan};

/// The services that are not stopped, with their current releases.
pub fn tracked<'a>(
    snapshot: &'a ProjectSnapshot,
    checks: &'a [Check],
) -> Vec<(&'a Service, TrackedImage<'a>)> {
    let mut tracked = Vec::new();
    for service in &snapshot.services {
        let Some(release) = service.current.as_ref().and_then(|id| snapshot.releases.get(id)) else {
            continue;
        };
        if release.spec.scale.count() > 0 {
            tracked.push((service, TrackedImage::new(release, checks)));
        }
    }
    tracked
}

/// Whether a project has image updates enabled.
pub fn wants_updates(snapshot: &ProjectSnapshot) -> bool {
    snapshot.releases.values().any(|release| release.spec.image_updates.action != Action::Off)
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
            if tracked.release.spec.image_updates.action != Action::Deploy {
                continue;
            }
            let Some(digest) = tracked.available() else { continue };
            // Each digest is tried once, so that an update which was rolled back is not repeated.
            let releases = self.store.releases(service.id.clone(), 1000).await?;
            if !releases.iter().any(|release| release.spec.image_pins.get(ANY_HOST) == Some(digest)) {
                due.push((service, tracked));
            }
        }
        if due.is_empty() {
            return Ok(None);
        }
        let plan = self.plan_image_update(snapshot, &due).await?;
        let is_safe = plan.refusals.is_empty() && plan.destructive.is_empty();
        Ok(is_safe.then_some(plan))
    }
}
