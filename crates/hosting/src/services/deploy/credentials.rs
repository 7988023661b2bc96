//! Plan warnings about registry credentials that an admin has not granted to a project on its hosts.

use store::StoreError;

use super::{Change, Outline, Services};

impl Services {
    /// A warning and not a refusal, because the image may be public.
    pub(super) async fn warn_about_credentials(&self, mut outline: Outline) -> Result<Outline, StoreError> {
        let credentials = self.credentials(self.store.registries().await?);
        if credentials.is_empty() {
            return Ok(outline);
        }
        let (grants, hosts) = (self.store.registry_grants().await?, self.store.hosts().await?);
        let project = &outline.project.name;
        for planned in outline.planned.iter().filter(|it| it.change != Change::Unchanged) {
            let Some(image) = planned.release.as_ref().map(|it| &it.spec.container.image) else { continue };
            let Some(auth) = credentials.iter().find(|it| it.is_for(image.registry())) else { continue };
            let (service, registry) = (&planned.service.name, &auth.registry);
            let chosen = hosts.iter().filter(|it| planned.hosts.contains(&it.name));
            outline.warnings.extend(chosen.filter(|it| !grants.allows(registry, &it.id, project)).map(|host| {
                format!(
                    "{service}: the credential for {registry} is not granted to {project} on {}, so a private image \
                     will fail to pull; an admin can change that with muster registries grant",
                    host.name
                )
            }));
        }
        Ok(outline)
    }
}
