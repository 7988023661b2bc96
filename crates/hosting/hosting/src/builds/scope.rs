//! Parses a deploy request and checks it against the caller's scope.

use host_proto::task::Source;
use hosting_api::services::Deploy;
use hosting_core::services::deploy::{DeployError, PlanRefusal, ScopeRefusal, ValidatedDeployment};
use hosting_model::ImageRef;
use hosting_model::hosting::ProjectKind;
use model::Scope;
use server_base::http::caller::Caller;
use store::StoreError;

use super::cache::has_custom_frontend;
use super::resolve::RequiredImage;
use crate::Context;
use crate::context::scope::{enforce_scope, is_foreign_image, network_volume_refusals};

impl Context {
    /// Returns the validated deployment, unless one of its images is not built yet.
    pub async fn read_built_deployment(
        &self,
        caller: &Caller,
        project: &str,
        body: &Deploy,
    ) -> Result<ValidatedDeployment, DeployError> {
        let (deployment, needed) = self.read_deployment(caller, project, body).await?;
        let Some(RequiredImage { service, .. }) = needed.iter().find(|required| required.image().is_none())
        else {
            return Ok(deployment);
        };
        Err(PlanRefusal::ImageNotBuilt { service: service.clone() }.into())
    }

    /// Returns the validated deployment and the images that must be built for it.
    pub(crate) async fn read_deployment(
        &self,
        caller: &Caller,
        project: &str,
        body: &Deploy,
    ) -> Result<(ValidatedDeployment, Vec<RequiredImage>), DeployError> {
        let (mut deployment, needed) =
            crate::builds::resolve::read_with_builds(&self.services, caller.scope(), project, body).await?;
        self.add_collector(&mut deployment).await?;
        // An adopted project already mounts its volumes.
        let host_access = body.allow_host_access || deployment.adopt.is_some();
        let mut refusals =
            network_volume_refusals(&self.store, caller, project, &deployment.compose, host_access).await?;
        if let Some(scope) = caller.scope() {
            refusals.extend(
                enforce_scope(self, scope, caller.is_unattended(), project, &mut deployment.compose).await?,
            );
            if deployment.adopt.is_some() {
                refusals.push(PlanRefusal::Scope(ScopeRefusal::Adoption));
            }
            refusals.extend(self.build_refusals(scope, &needed).await?);
        }
        let is_unbuilt = |image: &&RequiredImage| image.image().is_none();
        if let Some(custom) =
            needed.iter().filter(is_unbuilt).find(|image| has_custom_frontend(&image.recipe))
            && !self.is_trusted_build(caller, project).await?
        {
            let reason = ScopeRefusal::CustomFrontend;
            refusals.push(PlanRefusal::ServiceScope { service: custom.service.clone(), reason });
        }
        if refusals.is_empty() { Ok((deployment, needed)) } else { Err(DeployError::Refused(refusals)) }
    }

    /// Whether a build's author may touch the caches of other projects.
    pub(super) async fn is_trusted_build(&self, caller: &Caller, project: &str) -> Result<bool, StoreError> {
        if caller.scope().is_none() {
            return Ok(true);
        }
        let is_preview = self.store.classification(project).await?.kind() == ProjectKind::Preview;
        Ok(!is_preview && !self.is_for_team(caller, project).await?)
    }

    async fn build_refusals(
        &self,
        scope: &Scope,
        needed: &[RequiredImage],
    ) -> Result<Vec<PlanRefusal>, DeployError> {
        let mut refusals = Vec::new();
        if needed.is_empty() {
            return Ok(refusals);
        }
        let mut foreign = self.store.registry_names(None).await?.unwrap_or_default();
        foreign.retain(|repository| !scope.allows_repository(repository));
        for image in needed {
            if let Some(repository) = self.foreign_repository(scope, &foreign, image) {
                let reason = ScopeRefusal::ForeignImage { repository };
                refusals.push(PlanRefusal::ServiceScope { service: image.service.clone(), reason });
            }
        }
        Ok(refusals)
    }

    /// A repository outside the scope that a build would reach: a builder may pull every repository that the build
    /// references, and push to its target.
    fn foreign_repository(
        &self,
        scope: &Scope,
        foreign: &[String],
        needed: &RequiredImage,
    ) -> Option<String> {
        let RequiredImage { recipe, repository, .. } = needed;
        let mut texts = vec![repository.as_str(), recipe.dockerfile.as_str()];
        texts.extend(recipe.cache_from.iter().map(String::as_str));
        for context in recipe.sources() {
            if let Source::Remote(url) = context {
                texts.push(url);
            }
        }
        texts.extend(recipe.args.values().map(|argument| argument.expose()));
        for text in texts {
            if let Some(pulled) = foreign.iter().find(|name| crate::registry::mentions_repository(text, name))
            {
                return Some(pulled.clone());
            }
        }
        let target = repository.parse::<ImageRef>().ok()?;
        is_foreign_image(self, scope, target.registry(), target.repository()).then(|| repository.clone())
    }
}
