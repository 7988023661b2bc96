//! Gives each service with `build:` its image: that of a finished build with the same inputs, or a placeholder.

use std::collections::BTreeMap;

use api::builds::{BuildFiles, BuildInputs};
use api::uploads::DeployRequest;
use compose::{Problem, Severity};
use host_proto::desired::is_sha256;
use host_proto::task::{BUILT_IN_REGISTRY, Recipe, Source, is_remote};
use model::hosting::{HostMode, Task, TaskKind};
use model::service::{ContainerSpec, ImageRef, Pull};
use scheduler::{Presence, platform};
use server_base::clock;
use store::hosting::tasks::TaskFilter;

use super::platforms::Fleet;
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
    /// The image that a stored source had for the same inputs.
    kept: Option<String>,
}

impl Needed {
    /// The pushed image, once there is one.
    pub(crate) fn image(&self) -> Option<String> {
        self.kept.clone().or_else(|| self.task.as_ref()?.image())
    }

    /// What a plan says about building it.
    pub(crate) fn plan_line(&self) -> String {
        let platform = self.recipe.platform.as_ref().map(|it| format!(" for {it}")).unwrap_or_default();
        format!("* {}: build {}{platform}", self.service, self.repository)
    }

    /// The pushed image, or a placeholder.
    fn reference(&self) -> Result<ImageRef, DeployError> {
        let image = self.image().unwrap_or_else(|| format!("{}:pending", self.repository));
        image.parse().map_err(|error| DeployError::Input(format!("{}: {error}", self.service)))
    }
}

impl Services {
    /// Reads a deploy request, and lists the images that its `build:` sections describe, each once.
    pub(super) async fn read_with_builds(
        &self,
        scope: Option<&model::Scope>,
        project: &str,
        body: &DeployRequest,
    ) -> Result<(Wish, Vec<Needed>), DeployError> {
        let mut wish = self.read_wish(project, body).await?;
        let known = std::mem::take(&mut wish.source.images);
        let compose = &mut wish.compose;
        let inputs = wish.source.request.build.clone().unwrap_or_else(|| {
            let mut inputs = BuildInputs::default();
            inputs.never = true;
            inputs
        });
        let (mut all, mut images): (Vec<Needed>, _) = (Vec::new(), BTreeMap::new());
        if compose.services.iter().all(|it| it.build.is_none()) {
            return Ok((wish, all));
        }
        let mut fleet = self.fleet(project, compose.builder.host.clone()).await?;
        fleet.hosts.retain(|(host, _)| scope.is_none_or(|it| it.allows_placement(&host.labels)));
        let (services, registry) = (compose.services.clone(), compose.builder.registry.as_deref());
        for service in &mut compose.services {
            let Some(build) = service.build.take() else { continue };
            let files = inputs.services.get(&service.name);
            let lacks_files = files.is_none() && build.local_contexts().next().is_some();
            if !build.is_wanted(inputs.always, inputs.never) || (build.has_image && lacks_files) {
                compose.warnings.push(pulled(service));
                continue;
            }
            let (recipe, name) = (recipe(&service.name, &build, files)?, &service.spec.container.image);
            let runs_it = |it: &&compose::Service| {
                it.name == service.name || (it.build.is_none() && it.spec.container.image == *name)
            };
            let mut built = Built::new();
            for (platform, is_required) in fleet.platforms(&build, services.iter().filter(runs_it)) {
                let recipe =
                    Recipe { platform: platform.clone().or(recipe.platform.clone()), ..recipe.clone() };
                let text = serde_json::to_vec(&(&recipe, registry)).unwrap_or_default();
                let fingerprint = hex::encode(self.sealer.fingerprint("build", &text));
                let kept = self.existing(known.get(&fingerprint).cloned()).await?;
                let task = match kept {
                    Some(_) => None,
                    None => self.reusable(project, &fingerprint, &recipe, &inputs).await?,
                };
                if !is_required && kept.is_none() && task.as_ref().and_then(Task::image).is_none() {
                    continue;
                }
                let index = all.iter().position(|it| it.fingerprint == fingerprint).unwrap_or_else(|| {
                    let repository = repository(registry, project, &service.name);
                    let (service, build) = (service.name.clone(), build.clone());
                    all.push(Needed { service, fingerprint, repository, recipe, build, task, kept });
                    all.len() - 1
                });
                built.insert(platform, all[index].reference()?);
            }
            let name = name.to_string();
            use_built(&mut service.spec.container, &built);
            images.insert(name, built);
        }
        // Other services can name a built image, as they can under Compose.
        for container in compose.services.iter_mut().map(|it| &mut it.spec.container) {
            if let Some(built) = images.get(&container.image.to_string()) {
                use_built(container, built);
            }
        }
        wish.source.images =
            all.iter().filter_map(|it| Some((it.fingerprint.clone(), it.image()?))).collect();
        Ok((wish, all))
    }

    async fn fleet(&self, project: &str, builder: Option<String>) -> Result<Fleet, DeployError> {
        let hosts = self.store.hosts().await?.into_iter().map(|host| {
            let is_online = self.live.for_decisions(&host.id).presence == Presence::Online;
            let is_available = is_online && host.mode == HostMode::Normal && host.facts.docker.is_some();
            (host, is_available)
        });
        let hosts = hosts.collect();
        Ok(Fleet { hosts, world: self.store.project(project).await?, builder })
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
        let exists = task.image().is_none() || self.existing(task.image()).await?.is_some();
        Ok(exists.then(|| task.clone()))
    }

    /// The image, unless it was deleted from the built-in registry.
    async fn existing(&self, image: Option<String>) -> Result<Option<String>, DeployError> {
        let Some(image) = image else { return Ok(None) };
        let own = image.strip_prefix(BUILT_IN_REGISTRY).and_then(|it| it.strip_prefix('/')?.split_once('@'));
        let exists = match own {
            // This also keeps it from garbage collection until it is deployed.
            Some((repository, digest)) => {
                self.store.touch_image(repository.to_owned(), digest.to_owned(), clock::now()).await?
            }
            None => true,
        };
        Ok(exists.then_some(image))
    }
}

/// The images of one `build:` section, by platform.
type Built = BTreeMap<Option<String>, ImageRef>;

fn use_built(container: &mut ContainerSpec, built: &Built) {
    let wanted = container.engine.platform.as_deref().map(platform::architecture);
    let own = built.iter().find(|(it, _)| it.as_deref().map(platform::architecture) == wanted);
    let Some((platform, image)) = own.or(built.first_key_value()) else { return };
    (container.image, container.pull) = (image.clone(), Pull::Missing);
    if built.len() > 1 && wanted.is_none() {
        container.platform_images =
            built.iter().filter_map(|(platform, image)| Some((platform.clone()?, image.clone()))).collect();
    } else if wanted.is_none() {
        container.engine.platform.clone_from(platform);
    }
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
