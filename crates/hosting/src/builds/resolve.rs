//! Gives each service with `build:` its image: that of a finished build with the same inputs, or a placeholder.

use std::collections::BTreeMap;

use api::builds::{BuildFiles, BuildInputs};
use api::uploads::DeployRequest;
use compose::{Problem, Severity};
use host_proto::desired::is_sha256;
use host_proto::task::{BUILT_IN_REGISTRY, Recipe, Source, is_remote};
use model::hosting::{Host, HostMode, ProjectWorld, Task, TaskKind};
use model::service::{ContainerSpec, ImageRef, Pull};
use scheduler::{Presence, platform};
use server_base::clock;
use store::hosting::tasks::TaskFilter;

use crate::services::Services;
use crate::services::deploy::{DeployError, Wish};

/// The most blobs of one context.
const MAX_CHUNKS: usize = 16_384;

/// An image that a deployment needs.
pub(crate) struct Needed {
    /// The first service that runs it.
    pub(crate) service: String,
    /// Stands for the recipe and the registry.
    pub(crate) fingerprint: String,
    pub(crate) repository: String,
    pub(crate) recipe: Recipe,
    pub(crate) build: compose::Build,
    /// The build that has produced it, or is doing so.
    pub(crate) task: Option<Task>,
}

impl Needed {
    /// The pushed image, once there is one.
    pub(crate) fn image(&self) -> Option<String> {
        self.task.as_ref()?.image()
    }
}

impl Services {
    /// Reads a deploy request, and lists the images that its `build:` sections describe, each once.
    pub(crate) async fn read_with_builds(
        &self,
        project: &str,
        body: &DeployRequest,
    ) -> Result<(Wish, Vec<Needed>), DeployError> {
        let mut wish = Wish::read(project, body)?;
        let compose = &mut wish.compose;
        let inputs = body.build.clone().unwrap_or_else(|| {
            let mut inputs = BuildInputs::default();
            inputs.never = true;
            inputs
        });
        let (mut all, mut images): (Vec<Needed>, _) = (Vec::new(), BTreeMap::new());
        let (hosts, world) = match compose.services.iter().any(|it| it.build.is_some()) {
            true => (self.store.hosts().await?, self.store.project(project).await?),
            false => Default::default(),
        };
        for service in &mut compose.services {
            let Some(build) = service.build.take() else { continue };
            let files = inputs.services.get(&service.name);
            let lacks_files = files.is_none() && build.local_contexts().next().is_some();
            if !build.is_wanted(inputs.always, inputs.never) || (build.has_image && lacks_files) {
                compose.warnings.push(pulled(service));
                continue;
            }
            let mut recipe = recipe(&service.name, &build, files)?;
            let target =
                self.target_platform(&hosts, world.as_ref(), service, compose.builder.host.as_deref());
            let platform = target.map(|it| recipe.platform.get_or_insert(it).clone());
            let registry = compose.builder.registry.as_deref();
            let text = serde_json::to_vec(&(&recipe, registry)).unwrap_or_default();
            let fingerprint = hex::encode(self.sealer.fingerprint("build", &text));
            let index = match all.iter().position(|it| it.fingerprint == fingerprint) {
                Some(index) => index,
                None => {
                    let task = self.reusable(project, &fingerprint, &recipe, &inputs).await?;
                    let repository = repository(registry, project, &service.name);
                    all.push(Needed {
                        service: service.name.clone(),
                        fingerprint,
                        repository,
                        recipe,
                        build,
                        task,
                    });
                    all.len() - 1
                }
            };
            let image = all[index].image().unwrap_or_else(|| format!("{}:pending", all[index].repository));
            let image: ImageRef =
                image.parse().map_err(|error| DeployError::Input(format!("{}: {error}", service.name)))?;
            let container = &mut service.spec.container;
            images.insert(container.image.to_string(), (image.clone(), platform.clone()));
            use_built(container, image, platform);
        }
        // Other services can name a built image, as they can under Compose.
        for container in compose.services.iter_mut().map(|it| &mut it.spec.container) {
            if let Some((image, platform)) = images.get(&container.image.to_string()).cloned() {
                use_built(container, image, platform);
            }
        }
        Ok((wish, all))
    }

    /// The platform of the host that a service is most likely to run on. `None` if all hosts are amd64, so that the
    /// fingerprints of builds without a platform stay valid there.
    fn target_platform(
        &self,
        hosts: &[Host],
        world: Option<&ProjectWorld>,
        service: &compose::Service,
        builder: Option<&str>,
    ) -> Option<String> {
        if hosts.iter().all(|it| platform::is_native(it, "linux/amd64")) {
            return None;
        }
        let home = world.map(ProjectWorld::hosts).unwrap_or_default();
        let own = world.and_then(|it| Some(it.replicas_of(&it.service(&service.name)?.id)));
        let own: Vec<_> = own.into_iter().flatten().map(|it| &it.host_id).collect();
        let allowed = hosts.iter().filter(|it| scheduler::place::admits(&service.spec.placement, it));
        platform::of_host(allowed.max_by_key(|host| {
            let available = host.mode == HostMode::Normal
                && self.live.for_decisions(&host.id).presence == Presence::Online;
            (
                available,
                own.contains(&&host.id),
                home.contains(&host.id),
                builder == Some(&host.name),
                std::cmp::Reverse(&host.id),
            )
        })?)
    }

    /// The build to use: one that the request names, else the latest with the same inputs. What a URL leads to can
    /// have changed, so such a build is used only by name.
    async fn reusable(
        &self,
        project: &str,
        fingerprint: &str,
        recipe: &Recipe,
        inputs: &BuildInputs,
    ) -> Result<Option<Task>, DeployError> {
        let (project, name) = (Some(project.to_owned()), Some(fingerprint.to_owned()));
        let filter = TaskFilter { kinds: vec![TaskKind::Build], project, name, ..TaskFilter::default() };
        let builds = self.store.tasks(filter).await?;
        let is_fixed = recipe.sources().all(|it| matches!(it, Source::Archive(_)));
        let reuse = is_fixed && !(inputs.always || inputs.no_cache || inputs.pull);
        let named = builds.iter().find(|it| inputs.ids.iter().any(|id| id == it.id.as_str()));
        let latest = || {
            builds.iter().find(|it| reuse && !it.cancelling && (it.outcome.is_none() || it.has_succeeded()))
        };
        let Some(task) = named.or_else(latest) else { return Ok(None) };
        let image = task.image().unwrap_or_default();
        let own = image.strip_prefix(BUILT_IN_REGISTRY).and_then(|it| it.strip_prefix('/')?.split_once('@'));
        let exists = match own {
            // This also keeps it from garbage collection until it is deployed.
            Some((repository, digest)) => {
                self.store.touch_image(repository.to_owned(), digest.to_owned(), clock::now()).await?
            }
            None => true,
        };
        Ok(exists.then(|| task.clone()))
    }
}

fn use_built(container: &mut ContainerSpec, image: ImageRef, platform: Option<String>) {
    (container.image, container.pull) = (image, Pull::Missing);
    container.engine.platform = container.engine.platform.take().or(platform);
}

fn recipe(service: &str, build: &compose::Build, files: Option<&BuildFiles>) -> Result<Recipe, DeployError> {
    let source = |context: &String| match files.and_then(|it| it.contexts.get(context)) {
        _ if is_remote(context) => Ok(Source::Remote(context.clone())),
        Some(chunks) if chunks.len() <= MAX_CHUNKS && chunks.iter().all(|it| is_sha256(it)) => {
            Ok(Source::Archive(chunks.clone()))
        }
        Some(_) => Err(DeployError::Input(format!(
            "{service}: a context must be at most {MAX_CHUNKS} SHA-256 hashes"
        ))),
        None => Err(DeployError::Refused(vec![format!(
            "{service} is built from {context}, which was not uploaded; deploy it with the CLI: muster deploy"
        )])),
    };
    let named = build.additional_contexts.iter().map(|(name, context)| Ok((name.clone(), source(context)?)));
    let dockerfile = match is_remote(&build.context) {
        true => build.dockerfile.clone(),
        false => build.dockerfile_inline.clone().or_else(|| files.map(|it| it.dockerfile.clone())),
    };
    Ok(Recipe {
        context: source(&build.context)?,
        additional_contexts: named.collect::<Result<_, DeployError>>()?,
        dockerfile: dockerfile.unwrap_or_default(),
        ..build.recipe.clone()
    })
}

/// `muster.internal/PROJECT/SERVICE`, or `REGISTRY/PROJECT-SERVICE`, since Docker Hub allows no deeper names.
fn repository(registry: Option<&str>, project: &str, service: &str) -> String {
    let [project, service] = [project, service].map(|name| {
        let words: Vec<_> =
            name.split(|c: char| !c.is_ascii_alphanumeric()).filter(|it| !it.is_empty()).collect();
        if words.is_empty() { "image".to_owned() } else { words.join("-").to_ascii_lowercase() }
    });
    match registry {
        Some(registry) => format!("{registry}/{project}-{service}"),
        None => format!("{BUILT_IN_REGISTRY}/{project}/{service}"),
    }
}

fn pulled(service: &compose::Service) -> Problem {
    Problem {
        file: service.file.clone(),
        line: service.line,
        column: 0,
        path: format!("services.{}.build", service.name),
        severity: Severity::Warning,
        priority: compose::Priority::Normal,
        text: "ignored: the image is pulled, not built; to build it, pass --build or set pull_policy: build"
            .to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_project_and_service_name_gives_a_valid_repository() {
        for (project, service, expected) in
            [("shop", "web", "shop/web"), ("a___b-", "My.App_", "a-b/my-app"), ("x", "_", "x/image")]
        {
            let name = repository(None, project, service);
            assert_eq!(name, format!("muster.internal/{expected}"));
            assert!(name.parse::<ImageRef>().is_ok());
        }
    }
}
