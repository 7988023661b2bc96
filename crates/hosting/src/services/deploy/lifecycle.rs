//! Restarting, stopping, starting and updating the image of a service. Each deploys a copy of the current release, so images
//! stay pinned and volumes, including anonymous ones, pass to the next replicas.

use model::hosting::{ProjectWorld, Release, Service};
use model::service::image_update::Tracked;
use model::service::{ANY_HOST, Scale, ServiceSpec};
use server_base::clock;

use super::outline::compared;
use super::rollback::planned;
use super::{Change, DeployError, Outline, Services, completion, new_release};

impl Services {
    /// Replaces every replica, in the service's update order.
    pub(crate) async fn plan_restart(&self, project: &str, service: &str) -> Result<Outline, DeployError> {
        let (world, service, current) = self.with_current(project, service).await?;
        if current.spec.scale.count() == 0 {
            let name = format!("{project}/{}", service.name);
            let text = format!("{name} is stopped; start it with muster services start {name}");
            return Err(DeployError::Refused(vec![text]));
        }
        let release = replacement(&world, &service, &current)?;
        let change = (Change::Changed, vec!["restart".to_owned()]);
        let planned = planned(&world, &service, Some(release), true, change);
        self.outlined(world, vec![planned]).await
    }

    /// Moves services to the digests that their tags have, in one deployment.
    pub(crate) async fn plan_image_update(
        &self,
        world: &ProjectWorld,
        services: &[(&Service, Tracked<'_>)],
    ) -> Result<Outline, DeployError> {
        let mut all = Vec::new();
        for (service, tracked) in services {
            let Some(digest) = tracked.available() else { continue };
            let mut release = replacement(world, service, tracked.release)?;
            release.spec.image_pins = [(ANY_HOST.to_owned(), digest.clone())].into();
            release.spec.image_updates.applied = true;
            let line = format!("image {} is now {digest:.19}", release.spec.container.image.short());
            all.push(planned(world, service, Some(release), true, (Change::Changed, vec![line])));
        }
        let mut outline = self.outlined(world.clone(), all).await?;
        self.plan_canaries(&mut outline, world).await?;
        Ok(outline)
    }

    /// Removes every replica.
    pub(crate) async fn plan_stop(&self, project: &str, service: &str) -> Result<Outline, DeployError> {
        let (world, service, current) = self.with_current(project, service).await?;
        self.rescaled(world, &service, &current, Scale::Replicas { count: 0 }).await
    }

    /// Gives a stopped service the replicas that it last had.
    pub(crate) async fn plan_start(&self, project: &str, service: &str) -> Result<Outline, DeployError> {
        let (world, service, current) = self.with_current(project, service).await?;
        let mut scale = current.spec.scale;
        if scale.count() == 0 {
            let good = self.store.good_releases(service.id.clone()).await?;
            let releases = self.store.releases(service.id.clone(), 1000).await?;
            let replaced = self.store.replaced_releases(service.id.clone()).await?;
            let ran = |it: &&Release| it.spec.scale.count() > 0 && good.contains(&it.id);
            // After a rollback, the release that was stopped is not the newest.
            let stopped = releases.iter().filter(ran).find(|it| replaced.get(&current.id) == Some(&it.id));
            let last = stopped.or_else(|| releases.iter().find(ran));
            scale = last.map_or(Scale::Replicas { count: 1 }, |it| it.spec.scale);
        }
        self.rescaled(world, &service, &current, scale).await
    }

    /// The current release with another scale, and the same containers.
    pub(super) async fn rescaled(
        &self,
        world: ProjectWorld,
        service: &Service,
        current: &Release,
        scale: Scale,
    ) -> Result<Outline, DeployError> {
        let spec = ServiceSpec { scale, ..current.spec.clone() };
        let mut release = new_release(&service.id, spec, current.files.clone(), clock::now())?;
        release.container_hash.clone_from(&current.container_hash);
        let change = super::outline::lacking(&world, service, &release, compared(current, &release, false));
        let planned = planned(&world, service, Some(release), true, change);
        self.outlined(world, vec![planned]).await
    }

    pub(super) async fn with_current(
        &self,
        project: &str,
        service: &str,
    ) -> Result<(ProjectWorld, Service, Release), DeployError> {
        let (world, service) = self.find(project, service).await?;
        let current = service.current.as_ref().and_then(|id| world.releases.get(id)).cloned();
        let current = current.ok_or_else(|| {
            DeployError::Unknown(format!("{project}/{} has no running release yet", service.name))
        })?;
        Ok((world, service, current))
    }
}

/// A copy of a release that gets new containers.
fn replacement(world: &ProjectWorld, service: &Service, current: &Release) -> Result<Release, DeployError> {
    let mut release = new_release(&service.id, current.spec.clone(), current.files.clone(), clock::now())?;
    let plain = current.container_hash.split('-').next().unwrap_or_default();
    release.container_hash = format!("{plain}-{}", release.id);
    release.spec.update.replaces_running =
        completion::replaces_running(world, service, Some(current), &release);
    Ok(release)
}
