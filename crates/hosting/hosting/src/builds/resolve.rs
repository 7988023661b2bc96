//! Resolves the image of each service with `build:`, to a finished build with the same inputs or to a placeholder.

use std::collections::BTreeMap;

use compose::{Problem, Severity};
use host_proto::desired::is_sha256;
use host_proto::task::{BUILT_IN_REGISTRY, Recipe, Source, is_remote};
use hosting_api::builds::{BuildFiles, BuildInputs};
use hosting_api::services::Deploy;
use hosting_core::services::Services;
use hosting_core::services::deploy::{DeployError, PlanRefusal, ValidatedDeployment};
use hosting_model::ImageRef;
use hosting_model::hosting::{HostMode, Task, TaskKind};
use hosting_model::service::{ContainerSpec, Pull};
use hosting_store::tasks::TaskFilter;
use scheduler::{Presence, platform};
use server_base::clock;

use super::platforms::Fleet;

/// Maximum number of blobs per build context.
const MAX_CHUNKS: usize = 16_384;

/// An image that a deployment needs.
pub(crate) struct RequiredImage {
    /// The first service that runs it.
    pub(crate) service: String,
    /// Hash of the recipe and the registry.
    pub(crate) fingerprint: String,
    pub(crate) repository: String,
    pub(crate) recipe: Recipe,
    pub(crate) build: compose::Build,
    /// The finished or running build task.
    pub(crate) task: Option<Task>,
    /// The image recorded in a stored source for the same inputs.
    stored_image: Option<String>,
}

impl RequiredImage {
    /// The pushed image, once there is one.
    pub(crate) fn image(&self) -> Option<String> {
        self.stored_image.clone().or_else(|| self.task.as_ref()?.image())
    }

    /// Returns the line that describes this build in a deployment plan.
    pub(crate) fn plan_line(&self) -> String {
        let platform =
            self.recipe.platform.as_ref().map(|platform| format!(" for {platform}")).unwrap_or_default();
        format!("* {}: build {}{platform}", self.service, self.repository)
    }

    /// The pushed image, or a placeholder.
    fn reference(&self) -> Result<ImageRef, DeployError> {
        let image = self.image().unwrap_or_else(|| format!("{}:pending", self.repository));
        image.parse().map_err(|error| DeployError::Input(format!("{}: {error}", self.service)))
    }
}

/// The images of one `build:` section, by platform.
type PlatformImages = BTreeMap<Option<String>, ImageRef>;

fn apply_built_images(container: &mut ContainerSpec, built: &PlatformImages) {
    let requested_arch = container.engine.platform.as_deref().map(platform::architecture);
    let matching = built
        .iter()
        .find(|(built_for, _)| built_for.as_deref().map(platform::architecture) == requested_arch);
    let Some((platform, image)) = matching.or(built.first_key_value()) else { return };
    container.image = image.clone();
    container.pull = Pull::Missing;
    if built.len() > 1 && requested_arch.is_none() {
        container.platform_images =
            built.iter().filter_map(|(platform, image)| Some((platform.clone()?, image.clone()))).collect();
    } else if requested_arch.is_none() {
        container.engine.platform.clone_from(platform);
    }
}

fn recipe(service: &str, build: &compose::Build, files: Option<&BuildFiles>) -> Result<Recipe, DeployError> {
    let source = |context: &String| match files.and_then(|files| files.contexts.get(context)) {
        _ if is_remote(context) => Ok(Source::Remote(context.clone())),
        Some(chunks) if chunks.len() <= MAX_CHUNKS && chunks.iter().all(|chunk| is_sha256(chunk)) => {
            Ok(Source::Archive(chunks.clone()))
        }
        Some(_) => Err(DeployError::Input(format!(
            "{service}: a context must be at most {MAX_CHUNKS} SHA-256 hashes"
        ))),
        None => {
            Err(PlanRefusal::ContextNotUploaded { service: service.to_owned(), context: context.clone() }
                .into())
        }
    };
    let named = build.additional_contexts.iter().map(|(name, context)| Ok((name.clone(), source(context)?)));
    let dockerfile = match is_remote(&build.context) {
        true => build.dockerfile.clone(),
        false => build.dockerfile_inline.clone().or_else(|| files.map(|files| files.dockerfile.clone())),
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
    // The infix of a preview's name keeps its images apart from those of any other project.
    let preview =
        model::scope::is_preview(project).then(|| project.replace('_', "-").trim_end_matches('-').to_owned());
    let [project, service] = [project, service].map(|name| {
        let segments: Vec<_> =
            name.split(|c: char| !c.is_ascii_alphanumeric()).filter(|segment| !segment.is_empty()).collect();
        if segments.is_empty() { "image".to_owned() } else { segments.join("-").to_ascii_lowercase() }
    });
    let project = preview.unwrap_or(project);
    match registry {
        Some(registry) => format!("{registry}/{project}-{service}"),
        None => format!("{BUILT_IN_REGISTRY}/{project}/{service}"),
    }
}

fn build_ignored_warning(service: &compose::Service) -> Problem {
    Problem {
        file: service.file.clone(),
        line: service.line,
        column: 0,
        path: format!("services.{}.build", service.name),
        severity: Severity::Warning,
        priority: compose::Priority::Normal,
        text: "ignored: the image is pulled, not built; to build it, pass --build or set pull_policy: build"
            .to_owned(),
        unset_variable: None,
    }
}

/// Parses a deploy request and lists the distinct images that its `build:` sections describe.
pub(super) async fn read_with_builds(
    services: &Services,
    scope: Option<&model::Scope>,
    project: &str,
    body: &Deploy,
) -> Result<(ValidatedDeployment, Vec<RequiredImage>), DeployError> {
    let read = read_once(services, scope, project, body).await?;
    let unchanged = read.0.rebuilt_unchanged();
    let Some(mut push) = body.push.clone().filter(|_| !unchanged.is_empty()) else { return Ok(read) };
    push.changed.retain(|service| !unchanged.contains(&service));
    read_once(services, scope, project, &Deploy { push: Some(push), ..body.clone() }).await
}

async fn read_once(
    services: &Services,
    scope: Option<&model::Scope>,
    project: &str,
    body: &Deploy,
) -> Result<(ValidatedDeployment, Vec<RequiredImage>), DeployError> {
    let mut deployment = services.load_request(project, body).await?;
    let mut known = std::mem::take(&mut deployment.intent.images);
    known.extend(body.promoted_images.clone());
    let compose = &mut deployment.compose;
    let inputs = deployment
        .intent
        .request
        .build
        .clone()
        .unwrap_or_else(|| BuildInputs { never: true, ..BuildInputs::default() });
    let mut required: Vec<RequiredImage> = Vec::new();
    let mut images = BTreeMap::new();
    if compose.services.iter().all(|service| service.build.is_none()) {
        return Ok((deployment, required));
    }
    let mut fleet = fleet(services, project, compose.builder.host.clone()).await?;
    fleet.hosts.retain(|(host, _)| scope.is_none_or(|scope| scope.allows_placement(&host.labels)));
    let all_services = compose.services.clone();
    let registry = compose.builder.registry.as_deref();
    for service in &mut compose.services {
        let Some(build) = service.build.take() else { continue };
        let files = inputs.services.get(&service.name);
        let lacks_files = files.is_none() && build.local_contexts().next().is_some();
        // A client sends the files of only those services that it wants built.
        let is_requested = inputs.always || files.is_some();
        if !build.should_build(is_requested, inputs.never) || (build.has_image && lacks_files) {
            compose.warnings.push(build_ignored_warning(service));
            continue;
        }
        let recipe = recipe(&service.name, &build, files)?;
        let mut names = build.tags.clone();
        names.push(service.spec.container.image.clone());
        let uses_image = |other: &&compose::Service| {
            other.name == service.name
                || (other.build.is_none() && names.contains(&other.spec.container.image))
        };
        let mut built = PlatformImages::new();
        for (platform, is_required) in fleet.platforms(&build, all_services.iter().filter(uses_image)) {
            let recipe = Recipe { platform: platform.clone().or(recipe.platform.clone()), ..recipe.clone() };
            let text = serde_json::to_vec(&(&recipe, registry)).unwrap_or_default();
            let fingerprint = hex::encode(services.sealer.fingerprint("build", &text));
            let stored_image = existing_image(services, known.get(&fingerprint).cloned()).await?;
            let task = match stored_image {
                Some(_) => None,
                None => find_reusable_build(services, project, &fingerprint, &recipe, &inputs).await?,
            };
            let image = RequiredImage {
                service: service.name.clone(),
                repository: repository(registry, project, &service.name),
                build: build.clone(),
                fingerprint,
                recipe,
                task,
                stored_image,
            };
            if is_required || image.image().is_some() {
                built.insert(platform, add_once(&mut required, image)?);
            }
        }
        apply_built_images(&mut service.spec.container, &built);
        images.extend(names.iter().map(|name| (name.to_string(), built.clone())));
    }
    // Other services can name a built image, as they can under Compose.
    for container in compose.services.iter_mut().map(|service| &mut service.spec.container) {
        if let Some(built) = images.get(&container.image.to_string()) {
            apply_built_images(container, built);
        }
    }
    deployment.intent.images =
        required.iter().filter_map(|image| Some((image.fingerprint.clone(), image.image()?))).collect();
    Ok((deployment, required))
}

/// Returns the image to run. Services with the same build inputs share the first one's.
fn add_once(required: &mut Vec<RequiredImage>, image: RequiredImage) -> Result<ImageRef, DeployError> {
    if let Some(first) = required.iter().find(|other| other.fingerprint == image.fingerprint) {
        return first.reference();
    }
    let reference = image.reference()?;
    required.push(image);
    Ok(reference)
}

async fn fleet(services: &Services, project: &str, builder: Option<String>) -> Result<Fleet, DeployError> {
    let hosts = services.store.hosts().await?.into_iter().map(|host| {
        let is_online = services.live.scheduler_inputs(&host.id).presence == Presence::Online;
        let is_available = is_online && host.mode == HostMode::Normal && host.facts.docker.is_some();
        (host, is_available)
    });
    let hosts = hosts.collect();
    Ok(Fleet { hosts, snapshot: services.store.project(project).await?, builder })
}

/// Finds a build to reuse: one that the request names, otherwise the latest with the same inputs. The content
/// behind a URL may have changed, so a build with a remote context is reused only by ID.
async fn find_reusable_build(
    services: &Services,
    project: &str,
    fingerprint: &str,
    recipe: &Recipe,
    inputs: &BuildInputs,
) -> Result<Option<Task>, DeployError> {
    let (project, name) = (Some(project.to_owned()), Some(fingerprint.to_owned()));
    let filter = TaskFilter { kinds: vec![TaskKind::Build], project, name, ..TaskFilter::default() };
    let builds = services.store.tasks(filter).await?;
    let is_fixed = recipe.sources().all(|context| matches!(context, Source::Archive(_)));
    let reuse = is_fixed && !(inputs.always || inputs.no_cache || inputs.pull);
    let named = builds.iter().find(|build| inputs.ids.iter().any(|id| id == build.id.as_str()));
    let latest = || {
        builds
            .iter()
            .find(|build| reuse && !build.cancelling && (build.outcome.is_none() || build.has_succeeded()))
    };
    let Some(task) = named.or_else(latest) else { return Ok(None) };
    let exists = task.image().is_none() || existing_image(services, task.image()).await?.is_some();
    Ok(exists.then(|| task.clone()))
}

/// Returns the image, unless it was deleted from the built-in registry.
async fn existing_image(services: &Services, image: Option<String>) -> Result<Option<String>, DeployError> {
    let Some(image) = image else { return Ok(None) };
    let built_in =
        image.strip_prefix(BUILT_IN_REGISTRY).and_then(|path| path.strip_prefix('/')?.split_once('@'));
    let exists = match built_in {
        // Touching the image also protects it from garbage collection until it is deployed.
        Some((repository, digest)) => {
            services.store.touch_image(repository.to_owned(), digest.to_owned(), clock::now()).await?
        }
        None => true,
    };
    Ok(exists.then_some(image))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_project_and_service_name_gives_a_valid_repository() {
        for (project, service, expected) in [
            ("shop", "web", "shop/web"),
            ("a___b-", "My.App_", "a-b/my-app"),
            ("x", "_", "x/image"),
            ("a_b--preview-1", "web", "a-b--preview-1/web"),
        ] {
            let name = repository(None, project, service);
            assert_eq!(name, format!("muster.internal/{expected}"));
            assert!(name.parse::<ImageRef>().is_ok());
        }
    }
}
