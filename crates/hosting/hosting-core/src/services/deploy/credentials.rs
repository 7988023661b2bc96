//! Plan warnings about registry credentials that an admin has not granted to a project on its hosts.

use store::StoreError;

use super::{Change, DeploymentPlan, Services};

impl Services {
    /// Adds warnings rather than refusals, because the image may be public.
    pub(super) async fn warn_about_credentials(
        &self,
        mut plan: DeploymentPlan,
    ) -> Result<DeploymentPlan, StoreError> {
        let credentials = self.credentials(self.store.registries().await?);
        if credentials.is_empty() {
            return Ok(plan);
        }
        let (grants, hosts) = (self.store.registry_grants().await?, self.store.host_profiles().await?);
        let project = &plan.project.name;
        for planned in plan.planned.iter().filter(|it| it.change != Change::Unchanged) {
            let Some(image) = planned.release.as_ref().map(|it| &it.spec.container.image) else { continue };
            let Some(auth) = credentials.iter().find(|it| it.is_for(image.registry())) else { continue };
            let (service, registry) = (&planned.service.name, &auth.registry);
            let chosen = hosts.iter().filter(|it| planned.hosts.contains(&it.name));
            plan.warnings.extend(chosen.filter(|it| !grants.allows(registry, &it.id, project)).map(|host| {
                format!(
                    "{service}: the credential for {registry} is not granted to {project} on {}, so a private image \
                     will fail to pull; an admin can change that with muster registries grant",
                    host.name
                )
            }));
        }
        Ok(plan)
    }
}
