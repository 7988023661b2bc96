//! Planning for a caller without a person behind it, such as a Git source, and the images of a promoted commit.

use std::collections::BTreeMap;

use host_proto::task::BUILT_IN_REGISTRY;
use hosting_api::services::Deploy;
use hosting_core::services::deploy::{DeployError, DeploymentPlan};
use hosting_model::hosting::Risk;
use server_base::http::caller::Caller;

use crate::context::Context;
use crate::context::scope::new_network_volumes;

impl Context {
    /// Plans a request, and allows it the host access that it needs. Returns that access, which a person must approve.
    pub async fn plan_unattended(
        &self,
        caller: &Caller,
        project: &str,
        request: &mut Deploy,
    ) -> Result<(DeploymentPlan, Vec<Risk>), DeployError> {
        if !caller.can_access_project(project) {
            return Err(DeployError::NotFound(format!("there is no project {project}")));
        }
        request.allow_host_access = false;
        let asked = self.services.load_request(project, request).await?;
        let mut needs = new_network_volumes(&self.store, project, &asked.compose).await?;
        request.allow_host_access = asked.lacks_host_access() || !needs.is_empty();
        let (validated, _) = self.read_deployment(caller, project, request).await?;
        let plan = self.services.plan(project, &validated).await?;
        if !plan.refusals.is_empty() {
            return Err(DeployError::Refused(plan.refusals));
        }
        if request.allow_host_access {
            needs.extend(plan.host_access());
        }
        Ok((plan, needs))
    }

    /// Finds each image that a request would build among `staged`, which are by the fingerprint of their inputs. An image
    /// with other inputs will not do: it has staging's build arguments in it. Returns the request's `promoted_images`.
    pub async fn promote_images(
        &self,
        caller: &Caller,
        project: &str,
        request: &Deploy,
        staged: &BTreeMap<String, String>,
    ) -> Result<BTreeMap<String, String>, DeployError> {
        let mut promoted = BTreeMap::new();
        for needed in self.read_deployment(caller, project, request).await?.1 {
            let service = &needed.service;
            let refusal = |reason: &str| {
                DeployError::Input(format!(
                    "{service}: {reason}; to build the commit for production, promote it with --build"
                ))
            };
            let Some(image) = staged.get(&needed.fingerprint) else {
                // As after a change of production's own build arguments since the promotion.
                if needed.image().is_some() {
                    continue;
                }
                let arguments: Vec<&str> = needed.recipe.args.keys().map(String::as_str).collect();
                return Err(refusal(&match arguments.as_slice() {
                    [] => "staging's image was built from other files, or for another platform".to_owned(),
                    names => {
                        format!("staging's image was built with other inputs; compare {}", names.join(", "))
                    }
                }));
            };
            let copy = self.copy_built_image(image, &needed.repository).await?;
            let copy = copy.ok_or_else(|| refusal("staging's image has been deleted"))?;
            promoted.insert(needed.fingerprint.clone(), copy);
        }
        Ok(promoted)
    }

    /// Puts an image of the built-in registry into `repository`, so that it is within its project's scope and outlasts the
    /// staging. One in another registry stays where it is.
    async fn copy_built_image(&self, image: &str, repository: &str) -> Result<Option<String>, DeployError> {
        let prefix = format!("{BUILT_IN_REGISTRY}/");
        let source = image.strip_prefix(&prefix).and_then(|path| path.split_once('@'));
        let (Some((from, digest)), Some(to)) = (source, repository.strip_prefix(&prefix)) else {
            return Ok(Some(image.to_owned()));
        };
        let exists = self.store.copy_image(from.to_owned(), digest.to_owned(), to.to_owned()).await?;
        Ok(exists.then(|| format!("{repository}@{digest}")))
    }
}
