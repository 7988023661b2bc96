//! Restarting, stopping, starting and updating the image of a service. Each deploys a copy of the current release, so images
//! stay pinned and volumes, including anonymous ones, pass to the next replicas.

use hosting_model::hosting::{ProjectSnapshot, Release, Service};
use hosting_model::service::image_update::TrackedImage;
use hosting_model::service::{ANY_HOST, Scale, ServiceSpec};
use server_base::clock;

use super::overrides::Decision;
use super::planner::compare_releases;
use super::rollback::service_plan;
use super::{Change, DeployError, DeploymentPlan, Services, completion, new_release};

impl Services {
    /// Replaces every replica, in the service's update order.
    pub async fn plan_restart(&self, project: &str, service: &str) -> Result<DeploymentPlan, DeployError> {
        let (snapshot, service, current) = self.find_with_current_release(project, service).await?;
        if current.spec.scale.count() == 0 {
            let name = format!("{project}/{}", service.name);
            let text = format!("{name} is stopped; start it with muster services start {name}");
            return Err(DeployError::Refused(vec![text]));
        }
        let release = replacement(&snapshot, &service, &current)?;
        let change = (Change::Changed, vec!["restart".to_owned()]);
        let planned = service_plan(&snapshot, &service, Some(release), true, change);
        self.plan_for_services(snapshot, vec![planned]).await
    }

    /// Updates services to the latest digests of their tags, in one deployment.
    pub async fn plan_image_update(
        &self,
        snapshot: &ProjectSnapshot,
        services: &[(&Service, TrackedImage<'_>)],
    ) -> Result<DeploymentPlan, DeployError> {
        let mut all = Vec::new();
        for (service, tracked) in services {
            let Some(digest) = tracked.available() else { continue };
            let mut release = replacement(snapshot, service, tracked.release)?;
            release.spec.image_pins = [(ANY_HOST.to_owned(), digest.clone())].into();
            release.spec.image_updates.applied = true;
            let line = format!("image {} is now {digest:.19}", release.spec.container.image.short());
            all.push(service_plan(snapshot, service, Some(release), true, (Change::Changed, vec![line])));
        }
        let mut plan = self.plan_for_services(snapshot.clone(), all).await?;
        self.plan_canaries(&mut plan, snapshot).await?;
        // Following a tag confirms no effect.
        plan.writes.clear();
        Ok(plan)
    }

    /// Removes every replica.
    pub async fn plan_stop(&self, project: &str, service: &str) -> Result<DeploymentPlan, DeployError> {
        let (snapshot, service, current) = self.find_with_current_release(project, service).await?;
        self.plan_rescale(snapshot, &service, &current, Scale::Replicas { count: 0 }).await
    }

    /// Restores a stopped service's previous replica count.
    pub async fn plan_start(&self, project: &str, service: &str) -> Result<DeploymentPlan, DeployError> {
        let (snapshot, service, current) = self.find_with_current_release(project, service).await?;
        let mut scale = current.spec.scale;
        if scale.count() == 0 {
            let successful = self.store.successful_releases(service.id.clone()).await?;
            let releases = self.store.releases(service.id.clone(), 1000).await?;
            let replaced = self.store.replaced_releases(service.id.clone()).await?;
            let ran = |it: &&Release| it.spec.scale.count() > 0 && successful.contains(&it.id);
            // The release that was stopped is not the newest after a rollback, and its deployment may have failed.
            let stopped = releases
                .iter()
                .find(|it| it.spec.scale.count() > 0 && replaced.get(&current.id) == Some(&it.id));
            let last = stopped.or_else(|| releases.iter().find(ran));
            scale = last.map_or(Scale::Replicas { count: 1 }, |it| it.spec.scale);
        }
        self.plan_rescale(snapshot, &service, &current, scale).await
    }

    /// Plans the current release at a different scale, keeping its containers.
    pub(super) async fn plan_rescale(
        &self,
        snapshot: ProjectSnapshot,
        service: &Service,
        current: &Release,
        scale: Scale,
    ) -> Result<DeploymentPlan, DeployError> {
        let spec = ServiceSpec { scale, ..current.spec.clone() };
        let mut release = new_release(&service.id, spec, current.files.clone(), clock::now())?;
        release.container_hash.clone_from(&current.container_hash);
        let change = super::planner::restore_missing_replicas(
            &snapshot,
            service,
            &release,
            compare_releases(current, &release, false),
        );
        let planned = service_plan(&snapshot, service, Some(release), true, change);
        let plan = self.plan_for_services(snapshot, vec![planned]).await?;
        Ok(DeploymentPlan { decision: Some(Decision::Scale), ..plan })
    }

    pub(super) async fn find_with_current_release(
        &self,
        project: &str,
        service: &str,
    ) -> Result<(ProjectSnapshot, Service, Release), DeployError> {
        let (snapshot, service) = self.find(project, service).await?;
        let current = service.current.as_ref().and_then(|id| snapshot.releases.get(id)).cloned();
        let current = current.ok_or_else(|| {
            DeployError::NotFound(format!("{project}/{} has no running release yet", service.name))
        })?;
        Ok((snapshot, service, current))
    }
}

/// Copies a release with a new container hash, so that its containers are replaced.
fn replacement(
    snapshot: &ProjectSnapshot,
    service: &Service,
    current: &Release,
) -> Result<Release, DeployError> {
    let mut release = new_release(&service.id, current.spec.clone(), current.files.clone(), clock::now())?;
    let base_hash = current.container_hash.split('-').next().unwrap_or_default();
    release.container_hash = format!("{base_hash}-{}", release.id);
    release.spec.update.replaces_running =
        completion::replaces_running(snapshot, service, Some(current), &release);
    Ok(release)
}
