//! Image builds. `POST /projects/{project}/builds` starts the builds that a deployment needs, as tasks on a host. A
//! deployment references only the digests of finished builds, so a failed build does not affect running services.

mod cache;
mod platforms;
pub(crate) mod resolve;
mod scope;
pub(crate) mod tarball;
mod variables;

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::State;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use compose::SecretSource;
use host_proto::Secret;
use host_proto::desired::RegistryAuth;
use host_proto::task::{BUILDS, Build, Source};
use hosting_api::services::Deploy;
use hosting_api::tasks::TaskList;
use hosting_core::services::deploy::{DeployError, PlanRefusal};
use hosting_core::services::{Services, files, tasks};
use hosting_model::hosting::{FileKind, Host, HostMode, Task, TaskKind};
use hosting_store::tasks::{TaskFilter, TaskWrite};
use model::Role;
use serde_json::json;
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{HugeBody, PathParam};
use server_base::routes;
use utoipa_axum::router::OpenApiRouter;

use self::cache::Layers;
use self::resolve::RequiredImage;
use crate::Context;
use crate::services::project_name;

/// Build timeout, including time queued for the builder.
const TIMEOUT_MS: u64 = 2 * 3_600_000;
/// Hosts with this label set to `true` are preferred as builders.
const BUILDER_LABEL: &str = "builder";
/// Maximum size of a build request in bytes: its Dockerfile, arguments and secrets.
const MAX_REQUEST_BYTES: usize = 8 << 20;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new().routes(routes!(start))
}

/// Starts the builds that a deployment needs. Unchanged images are not built again. Deploy with the returned IDs in
/// `build.ids` once all have succeeded. Requires the operator role.
#[utoipa::path(post, path = "/projects/{project}/builds", operation_id = "start_builds", tag = "services",
    request_body = Deploy, params(("project" = String, Path, description = "The project's name.")),
    responses((status = OK, description = "One build for each image, running or finished.", body = TaskList)))]
async fn start(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    HugeBody(body): HugeBody<Deploy>,
) -> Result<Json<TaskList>, ApiError> {
    caller.require(Role::Operator)?;
    let (project, services) = (project_name(&name)?, &context.services);
    let (deployment, needed) = context.read_deployment(&caller, &project, &body).await?;
    let (mut builds, mut writes, mut entries) = (Vec::new(), Vec::new(), Vec::new());
    let entry = caller.entry("project.set-variables", format!("project/{project}"));
    services.save_generated(&project, &deployment, entry).await?;
    let mut body = Deploy { variables: deployment.variables.clone(), ..deployment.intent.effective() };
    let is_trusted = context.is_trusted_build(&caller, &project).await?;
    for mut needed in needed {
        if needed.task.is_some() || needed.image().is_some() {
            builds.extend(needed.task.map(|task| task.id));
            continue;
        }
        let archives = needed
            .recipe
            .sources()
            .filter_map(|context| if let Source::Archive(context) = context { Some(context) } else { None });
        let blobs: Vec<String> = archives.flatten().cloned().collect();
        if let Some(blob) = context.store.missing_content(blobs.clone()).await?.first() {
            return Err(
                DeployError::Input(format!("blob {blob} was not uploaded; upload it and try again")).into()
            );
        }
        let host = select_builder(
            services,
            &caller,
            &project,
            deployment.compose.builder.host.as_deref(),
            needed.recipe.platform.as_deref(),
        )
        .await?;
        variables::offer(&mut needed, &deployment.compose, &mut body);
        let names = [project.as_str(), &needed.service, &needed.fingerprint];
        let mut task = Task::new(tasks::new_id()?, TaskKind::Build, names, &caller.name(), clock::now());
        task.host_id = Some(host.id.clone());
        task.details.timeout_ms = TIMEOUT_MS;
        task.details.repository = Some(needed.repository.clone());
        let request =
            build_request(services, &task, isolated(services, &project, needed, &host, is_trusted), &body)
                .await?;
        let after = json!({ "build": task.id, "service": task.service });
        entries.push(caller.entry("build.start", format!("project/{project}")).with(None, Some(after)));
        let (id, start) = (task.id.clone(), services.start_task(&task.id, &request)?);
        writes.extend([TaskWrite::Create(Box::new(task)), TaskWrite::Blobs(id.clone(), blobs), start]);
        builds.push(id);
    }
    services.write_tasks(&project, writes, entries).await?;
    let mut build_tasks = Vec::new();
    for id in builds {
        build_tasks.extend(context.store.task(id).await?);
    }
    Ok(Json(crate::tasks::list_json(&context, &caller, &build_tasks).await?))
}

/// Selects the build host: the named one, otherwise one that runs the platform natively. Ties prefer a labelled
/// builder, then the previous builder (for its cache), then the host with the most memory.
async fn select_builder(
    services: &Services,
    caller: &Caller,
    project: &str,
    named: Option<&str>,
    platform: Option<&str>,
) -> Result<Host, DeployError> {
    let filter = TaskFilter {
        kinds: vec![TaskKind::Build],
        project: Some(project.to_owned()),
        ..TaskFilter::default()
    };
    let last = services
        .store
        .tasks(filter)
        .await?
        .into_iter()
        .find(Task::has_succeeded)
        .and_then(|task| task.host_id);
    let mut hosts = services.store.hosts().await?;
    hosts.retain(|host| crate::context::scope::may_place(caller, host));
    let is_labelled = |host: &Host| host.labels.get(BUILDER_LABEL).is_some_and(|value| value == "true");
    let allowed = |host: &&Host| match named {
        Some(name) => host.name == name,
        None => host.mode == HostMode::Normal || (host.mode == HostMode::Cordoned && is_labelled(host)),
    };
    let can_build =
        |host: &&Host| services.live.supports(&host.id, BUILDS) && !services.live.is_without_engine(&host.id);
    let best = hosts.iter().filter(allowed).filter(can_build).max_by_key(|host| {
        let is_native = platform.is_none_or(|platform| scheduler::platform::is_native(host, platform));
        // The published wire format lacks most build options.
        let is_full = !host.facts.published_format;
        (is_native, is_labelled(host), is_full, Some(&host.id) == last.as_ref(), host.facts.memory_bytes)
    });
    match (best, named) {
        (Some(host), _) => Ok(host.clone()),
        (None, Some(name)) => Err(PlanRefusal::UnfitBuilder { host: name.to_owned() }.into()),
        (None, None) => Err(PlanRefusal::NoBuilder.into()),
    }
}

async fn build_request(
    services: &Services,
    task: &Task,
    needed: RequiredImage,
    body: &Deploy,
) -> Result<Build, DeployError> {
    let RequiredImage { recipe, repository, build, .. } = needed;
    let mut secrets = BTreeMap::new();
    for (id, source) in &build.secrets {
        secrets.insert(id.clone(), build_secret(services, &task.project, source, body).await?);
    }
    // Send the builder only the credentials that this build may need. A remote Dockerfile is unknown, so it may
    // need any.
    let recipe_json = serde_json::to_string(&(&recipe, &repository)).unwrap_or_default();
    let is_remote = matches!(recipe.context, Source::Remote(_));
    let is_needed = |credential: &RegistryAuth| {
        is_remote || credential.is_for("docker.io") || recipe_json.contains(&credential.registry)
    };
    let grants = services.store.registry_grants().await?;
    let is_granted = |credential: &RegistryAuth| {
        task.host_id.iter().any(|host| grants.allows(&credential.registry, host, &task.project))
    };
    let auth = services
        .credentials(services.store.registries().await?)
        .into_iter()
        .filter(is_needed)
        .filter(is_granted)
        .collect();
    if recipe_json.len() + secrets.values().map(|secret: &Secret| secret.expose().len()).sum::<usize>()
        > MAX_REQUEST_BYTES
    {
        let text = format!("{}: the Dockerfile, arguments and secrets exceed 8 MiB", task.service);
        return Err(DeployError::Input(text));
    }
    let inputs = body.build.clone().unwrap_or_default();
    Ok(Build {
        id: task.id.clone(),
        log_offset: 0,
        timeout_ms: TIMEOUT_MS,
        recipe,
        secrets,
        image: format!("{repository}:{}", task.id),
        auth,
        no_cache: build.no_cache || inputs.no_cache,
        pull: build.pull || inputs.pull,
    })
}

/// Gives a build its project's cache.
fn isolated(
    services: &Services,
    project: &str,
    mut needed: RequiredImage,
    host: &Host,
    is_trusted: bool,
) -> RequiredImage {
    let layers = if is_trusted && needed.build.secrets.is_empty() && cache::can_import_layers(&needed.recipe)
    {
        Layers::Imported
    } else if host.facts.published_format {
        Layers::ByHostname
    } else {
        Layers::ByExtraHost
    };
    cache::isolate(&mut needed.recipe, &cache::namespace(services, project), layers);
    needed
}

/// Returns a build secret, base64-encoded.
async fn build_secret(
    services: &Services,
    project: &str,
    source: &SecretSource,
    body: &Deploy,
) -> Result<Secret, DeployError> {
    let (value, missing) = match source {
        SecretSource::File(path) => {
            (body.secret_files.get(path).cloned(), format!("the file {path} was not given"))
        }
        SecretSource::Variable(name) => (
            body.variables.get(name).map(|value| STANDARD.encode(value)),
            format!("the variable {name} is not set"),
        ),
        SecretSource::Stored(name) => (
            stored_secret(services, project, name).await?,
            format!("set it with muster secrets set {project}/{name}"),
        ),
    };
    value.map(Secret::new).ok_or_else(|| DeployError::Input(format!("a build secret is missing: {missing}")))
}

async fn stored_secret(
    services: &Services,
    project: &str,
    name: &str,
) -> Result<Option<String>, DeployError> {
    let Some(snapshot) = services.store.project(project).await? else { return Ok(None) };
    let known = services.store.files_of(snapshot.project.id).await?.into_iter();
    let id = known
        .filter(|file| file.kind == FileKind::Secret && file.name == name)
        .map(|file| file.id)
        .take(1)
        .collect();
    let Some((id, _, sealed)) = services.store.file_contents(id).await?.into_iter().next() else {
        return Ok(None);
    };
    let bytes = services.sealer.open(&files::sealed_as(&id), &sealed).map_err(files::FileError::from)?;
    Ok(Some(STANDARD.encode(bytes.as_slice())))
}
