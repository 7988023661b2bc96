//! /api/v1/projects and /api/v1/deployments: deployed projects and deployment progress.

use std::collections::hash_map::{Entry, HashMap};

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use host_proto::desired::VolumeOrigin;
use hosting_api::services::{
    Deploy, DeployedService, Deployment as DeploymentJson, DeploymentList, Plan, Project as ProjectJson,
    ProjectList, Volume,
};
use hosting_core::services::deploy::{DeployError, is_removed, render};
use hosting_model::hosting::{
    Deployment, DeploymentId, DeploymentState, ItemOutcome, ProjectSnapshot, Replica, RiskKind,
};
use hosting_model::states::DeployedState;
use hosting_store::trash::Item;
use model::Role;
use model::scope::{owning_project, preview_variables};
use server_base::clock::rfc3339;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{HugeBody, Parameters, PathParam};

use super::{project_source, service_json};
use crate::context::Context;
use crate::context::plans::{DryRun, preview, retry_on_conflict};

/// Lists projects with their services.
#[utoipa::path(get, path = "/projects", operation_id = "list_projects", tag = "services",
    responses((status = OK, description = "All projects, sorted by name.", body = ProjectList)))]
pub(super) async fn list(
    State(context): State<Context>,
    caller: Caller,
) -> Result<Json<ProjectList>, ApiError> {
    let hosts = service_json::hosts(&context).await?;
    let mut projects = context.store.project_snapshots().await?;
    let is_listed =
        |name: &str| caller.can_access_project(name) && name != preview_variables(owning_project(name));
    projects.retain(|snapshot| is_listed(&snapshot.project.name));
    let snapshots = projects.iter().map(AsRef::as_ref).collect();
    let services = service_json::services_of_each(&context, snapshots, &hosts).await?;
    let mut items = Vec::new();
    for (snapshot, services) in projects.iter().zip(services) {
        items.push(project_json(&context, &caller, snapshot, services, &hosts).await?);
    }
    Ok(Json(ProjectList { items }))
}

/// Shows a project.
#[utoipa::path(get, path = "/projects/{project}", operation_id = "show_project", tag = "services",
    params(("project" = String, Path, description = "The project's name.")),
    responses((status = OK, description = "The project.", body = ProjectJson)))]
pub(super) async fn show(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<Json<ProjectJson>, ApiError> {
    let hosts = service_json::hosts(&context).await?;
    let Some(snapshot) = context.store.project(name.as_str()).await? else {
        return Err(missing_project(&context, &name).await?);
    };
    let services = service_json::services(&context, &snapshot, &hosts).await?;
    let origin = Some(hosting_core::services::deploy::origin(&context.store, &snapshot).await?);
    let scheduled = context.store.volumes_scheduled_by_command(&snapshot.project.name).await?;
    let without_backup = Vec::from_iter(scheduler::storage::without_backup(&snapshot, &scheduled));
    Ok(Json(ProjectJson {
        origin,
        without_backup,
        ..project_json(&context, &caller, &snapshot, services, &hosts).await?
    }))
}

/// Plans a deployment without changing anything. Requires the operator role, because a plan reveals whether a variable
/// or a secret has a given value.
#[utoipa::path(post, path = "/projects/{project}/plan", operation_id = "plan_deployment", tag = "services",
    request_body = Deploy, params(("project" = String, Path, description = "The project's name.")),
    responses((status = OK, description = "The deployment plan.", body = Plan)))]
pub(super) async fn plan(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    HugeBody(body): HugeBody<Deploy>,
) -> Result<Json<Plan>, ApiError> {
    caller.require(Role::Operator)?;
    let name = project_name(&name)?;
    if let Some(pending) = project_source::first_commit(&context, &caller, &name, &body).await? {
        let commit =
            pending.commit.map_or_else(|| "its newest commit".to_owned(), |commit| commit.to_string());
        let summary =
            format!("Save the variables. With them, the Git source {} deploys {commit}", pending.source);
        return Ok(Json(Plan { project: name, ..Plan::new(summary, Vec::new(), Vec::new()) }));
    }
    let planned = async {
        let (validated, builds) = context.read_deployment(&caller, &name, &body).await?;
        let mut plan = context.services.plan(&name, &validated).await?.to_api();
        let pending = builds.iter().filter(|build| build.image().is_none());
        let at = plan.destructive.len();
        plan.text.splice(at..at, pending.map(|build| build.plan_line()));
        Ok(plan)
    };
    match planned.await {
        Ok(plan) => Ok(Json(plan)),
        // A refusal during planning is returned as a plan that cannot start.
        Err(DeployError::Refused(refusals)) => {
            Ok(Json(Plan { project: name, refusals: render(&refusals), ..Plan::default() }))
        }
        Err(error) => Err(error.into()),
    }
}

/// Deploys a project. Requires the operator role.
#[utoipa::path(post, path = "/projects/{project}/deployments", operation_id = "deploy", tag = "services",
    request_body = Deploy, params(("project" = String, Path, description = "The project's name.")),
    responses((status = CREATED, description = "The deployment has started.", body = DeploymentJson),
        (status = NO_CONTENT, description = "Already up to date.")))]
pub(super) async fn deploy(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    HugeBody(body): HugeBody<Deploy>,
) -> Response {
    retry_on_conflict(|| try_deploy(&context, &caller, &name, &body)).await
}

async fn try_deploy(
    context: &Context,
    caller: &Caller,
    name: &str,
    body: &Deploy,
) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    let name = project_name(name)?;
    if let Some(redeploy) = &body.redeploy
        && project_source::first_commit(context, caller, &name, body).await?.is_some()
    {
        project_source::save_variables(context, caller, name, redeploy.variables.clone()).await?;
        return deployment_response(context, None).await;
    }
    let validated = context.read_built_deployment(caller, &name, body).await?;
    context.decide_lan_access(caller, &name, body).await?;
    let action = if body.adopt.is_some() { "project.adopt" } else { "project.deploy" };
    let entry = caller.entry(action, format!("project/{name}"));
    let deployment = context
        .services
        .deploy(&name, &validated, &|_| !caller.is_unattended(), &caller.name(), &entry)
        .await?;
    if body.redeploy.as_ref().is_some_and(|redeploy| !redeploy.variables.is_empty()) {
        context.services.variable_changes.send_replace(());
    }
    deployment_response(context, deployment).await
}

/// Removes a project and stops its services. Requires the operator role. `volumes=true` moves the
/// project and its volumes to the trash, and requires admin.
#[utoipa::path(delete, path = "/projects/{project}", operation_id = "remove_project", tag = "services",
    params(("project" = String, Path, description = "The project's name."),
        ("volumes" = Option<bool>, Query, description = "Move the project and its volumes to the trash.")),
    responses((status = CREATED, description = "The deployment that stops the project's services.",
            body = DeploymentJson),
        (status = NO_CONTENT, description = "Deleted.")))]
pub(super) async fn remove(
    State(context): State<Context>,
    caller: Caller,
    DryRun(dry_run): DryRun,
    PathParam(name): PathParam,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let volumes =
        parameters.only(&["volumes"])?.parse("volumes", "true or false", |text| text.parse().ok())?;
    let volumes: bool = volumes.unwrap_or(false);
    caller.require(if volumes { Role::Admin } else { Role::Operator })?;
    if dry_run {
        return Ok(preview(removal_plan(&context, &find(&context, &name).await?, volumes).await?));
    }
    Ok(retry_on_conflict(|| try_remove(&context, &caller, &name, volumes)).await)
}

async fn removal_plan(context: &Context, snapshot: &ProjectSnapshot, delete: bool) -> Result<Plan, ApiError> {
    let project = &snapshot.project.name;
    let hosts = service_json::hosts(context).await?;
    let services = context.services.plan_removal(project, None).await?.to_api().services;
    let mut destructive = Vec::new();
    let mut lines = Vec::new();
    for volume in snapshot.volumes.iter().filter(|volume| volume.storage().can_be_lost()) {
        let key = volume.spec.name.to_string();
        let name = format!("volume {key} on {}", service_json::host_name(&hosts, &volume.host_id));
        let trashed = format!("moves {name} to the trash, which then deletes it with all its data");
        match volume.spec.engine_name.as_ref().map(|(origin, _)| *origin) {
            Some(VolumeOrigin::Named) if delete => destructive
                .push(RiskKind::DeletedData.to(&[&key], format!("{trashed}, if Muster created it"))),
            None | Some(VolumeOrigin::Anonymous) if delete => {
                destructive.push(RiskKind::DeletedData.to(&[&key], trashed))
            }
            _ => {
                destructive.extend(
                    scheduler::adoption::unknown_to_compose(snapshot, volume)
                        .map(|unknown| RiskKind::UnusedData.to(&[&key], unknown.to_string())),
                );
                lines.push(format!("= {name} is kept"));
            }
        }
    }
    let restore_hint_line = delete.then_some(destructive.len() + lines.len());
    if delete {
        let kept = context.trash_retention;
        lines.push(format!(
            "= the trash keeps the project {kept}; to bring it back: muster trash restore {project}"
        ));
    }
    if let Some(source) = context.store.git_source_of(project).await? {
        lines.push(format!("= its Git source pauses; to deploy it again: muster sources sync {source}"));
    }
    let names: Vec<&str> = services.iter().map(|service| service.name.as_str()).collect();
    let summary = match names.as_slice() {
        [] => format!("Remove project {project}."),
        [one] => format!("Remove project {project}: 1 service will stop ({one})."),
        all => format!("Remove project {project}: {} services will stop ({}).", all.len(), all.join(", ")),
    };
    Ok(Plan {
        project: project.clone(),
        services,
        restore_hint_line,
        ..Plan::new(summary, destructive, lines)
    })
}

async fn try_remove(
    context: &Context,
    caller: &Caller,
    name: &str,
    volumes: bool,
) -> Result<Response, ApiError> {
    let mut snapshot = find(context, name).await?;
    let entry = caller.entry("project.remove", format!("project/{name}"));
    if volumes {
        // The deployment below is refused during a move, which would leave running services without their volumes.
        context.services.require_no_move(&snapshot.project.name).await?;
        context.services.trash_project(&snapshot, &caller.entry("volume.delete", "volume")).await?;
        context.services.release_volumes(&find(context, name).await?).await?;
        snapshot = find(context, name).await?;
    }
    if let Some(removal) =
        snapshot.deployment.as_ref().filter(|deployment| removes_all_services(deployment, &snapshot))
    {
        return deployment_response(context, Some(removal.clone())).await;
    }
    let plan = context.services.plan_removal(name, None).await?;
    let deployment =
        context.services.start_planned(&plan, &caller.name(), "remove the project", &entry).await?;
    if deployment.is_none() {
        context.services.remove_if_empty(&snapshot, volumes, entry).await?;
    }
    deployment_response(context, deployment).await
}

/// Whether a deployment already removes every service.
fn removes_all_services(deployment: &Deployment, snapshot: &ProjectSnapshot) -> bool {
    deployment.state == DeploymentState::Running
        && snapshot.services.iter().all(|service| snapshot.desired(service).release.is_none())
}

/// Lists deployments.
#[utoipa::path(get, path = "/deployments", operation_id = "list_deployments", tag = "services",
    params(("project" = Option<String>, Query, description = "Filter by project."),
        ("before" = Option<String>, Query, description = "Only deployments before this number."),
        ("limit" = Option<u32>, Query, description = "Maximum number of results, 1 to 500.")),
    responses((status = OK, description = "The results, newest first.", body = DeploymentList)))]
pub(super) async fn deployments(
    State(context): State<Context>,
    caller: Caller,
    parameters: Parameters,
) -> Result<Json<DeploymentList>, ApiError> {
    let parameters = parameters.only(&["project", "before", "limit"])?;
    let limit = parameters.limit()?;
    let before = parameters.parse("before", "a deployment number", |text| text.parse().ok())?;
    let project = match parameters.get("project") {
        Some(name) => Some(find(&context, name).await?.project.id),
        None => None,
    };
    let found =
        context.store.deployments_in(caller.scope(), project, before.unwrap_or(i64::MAX), limit).await?;
    let is_full_page = found.len() >= usize::try_from(limit).unwrap_or(usize::MAX);
    let next = found.last().filter(|_| is_full_page).map(|deployment| deployment.id.0.to_string());
    let (mut items, mut projects) = (Vec::new(), HashMap::new());
    for deployment in found {
        let snapshot = match projects.entry(deployment.project_id.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(find(&context, deployment.project_id.as_str()).await?),
        };
        let json = deployment_json(&context, &deployment, snapshot).await?;
        items.push(service_json::redact_for_caller(&caller, json));
    }
    Ok(Json(DeploymentList { items, next }))
}

/// Shows a deployment.
#[utoipa::path(get, path = "/deployments/{id}", operation_id = "show_deployment", tag = "services",
    params(("id" = String, Path, description = "The deployment's number.")),
    responses((status = OK, description = "The deployment and its progress.", body = DeploymentJson)))]
pub(super) async fn show_deployment(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
) -> Result<Json<DeploymentJson>, ApiError> {
    let deployment = find_deployment(&context, &id).await?;
    let mut json = load_deployment_json(&context, &deployment).await?;
    if let Some(mut plan) = context.store.deployment_plan(deployment.id).await? {
        for service in &mut json.services {
            service.plan = plan.services.remove(&service.name);
        }
        // Someone else's plan may name projects outside the caller's scope.
        let may_read = caller.scope().is_none() || caller.name() == deployment.created_by;
        json.plan = may_read.then_some(plan.text);
    }
    Ok(Json(service_json::redact_for_caller(&caller, json)))
}

/// Aborts a running deployment and rolls its services back. Requires the operator role.
#[utoipa::path(post, path = "/deployments/{id}/abort", operation_id = "abort_deployment", tag = "services",
    params(("id" = String, Path, description = "The deployment's number.")),
    responses((status = OK, description = "The deployment is rolling back.", body = DeploymentJson)))]
pub(super) async fn abort(
    State(context): State<Context>,
    caller: Caller,
    DryRun(dry_run): DryRun,
    PathParam(id): PathParam,
) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    let deployment = find_deployment(&context, &id).await?;
    let state = deployment.state.as_str();
    let not_running = || {
        ApiError::conflict(format!("deployment {id} is {state}; only a running deployment can be aborted"))
    };
    if dry_run {
        if deployment.state != DeploymentState::Running {
            return Err(not_running());
        }
        let snapshot = find(&context, deployment.project_id.as_str()).await?;
        let project = &snapshot.project.name;
        let summary =
            format!("Abort deployment {id}: the services of {project} roll back to their previous releases.");
        return Ok(preview(context.services.plan_abort(snapshot).await?.with_summary(summary).to_api()));
    }
    let entry = caller.entry("deployment.abort", format!("deployment/{id}"));
    let reason = format!("aborted by {}", caller.name());
    if !context.store.abort_deployment(deployment.id, reason, entry).await? {
        return Err(not_running());
    }
    context.services.enqueue_reconcile(deployment.project_id);
    let deployment = find_deployment(&context, &id).await?;
    Ok(Json(load_deployment_json(&context, &deployment).await?).into_response())
}

/// Builds the response to a request that may have started a deployment.
pub async fn deployment_response(
    context: &Context,
    deployment: Option<Deployment>,
) -> Result<Response, ApiError> {
    match deployment {
        Some(deployment) => {
            let body = load_deployment_json(context, &deployment).await?;
            Ok((StatusCode::CREATED, Json(body)).into_response())
        }
        None => Ok(StatusCode::NO_CONTENT.into_response()),
    }
}

pub fn project_name(name: &str) -> Result<String, ApiError> {
    if hosting_model::service::is_name(name) {
        return Ok(name.to_owned());
    }
    let text =
        "a project name must be at most 55 lowercase letters and digits, with _ and - allowed in between";
    Err(ApiError::parameter("project", text))
}

/// Loads a project by name or ID.
pub async fn find(context: &Context, name: &str) -> Result<ProjectSnapshot, ApiError> {
    let found = context.store.project(name).await?;
    found.ok_or_else(|| ApiError::not_found(format!("there is no project {name}")))
}

/// The error for a name that no project has. The trash may have one that had it.
async fn missing_project(context: &Context, name: &str) -> Result<ApiError, ApiError> {
    let trash = context.store.trash().await?;
    if trash.iter().any(|entry| entry.project == name && matches!(entry.item, Item::Project(_))) {
        let text = format!("there is no project {name}; it is in the trash: muster trash restore {name}");
        return Ok(ApiError::in_trash(text));
    }
    Ok(ApiError::not_found(format!("there is no project {name}")))
}

/// A project has its entry from the start of its removal, which can still be aborted.
pub(super) async fn is_in_trash(context: &Context, snapshot: &ProjectSnapshot) -> Result<bool, ApiError> {
    if !is_removed(snapshot) || snapshot.services.iter().any(|service| service.current.is_some()) {
        return Ok(false);
    }
    Ok(context.store.trash_entry(snapshot.project.id.as_str()).await?.is_some())
}

/// Loads a deployment by its number.
pub async fn find_deployment(context: &Context, id: &str) -> Result<Deployment, ApiError> {
    let number: i64 =
        id.parse().map_err(|_| ApiError::parameter("id", "the deployment ID must be a number"))?;
    let found = context.store.deployment(DeploymentId(number)).await?;
    found.ok_or_else(|| ApiError::not_found(format!("there is no deployment {number}")))
}

async fn project_json(
    context: &Context,
    caller: &Caller,
    snapshot: &ProjectSnapshot,
    services: Vec<hosting_api::services::Service>,
    hosts: &service_json::Hosts,
) -> Result<ProjectJson, ApiError> {
    let used = |name: &str| {
        snapshot.services.iter().filter_map(|service| snapshot.desired(service).release).any(|release| {
            release.spec.container.mounts.iter().any(|mount| {
                matches!(&mount.source, hosting_model::service::MountSource::Volume { volume, .. } if volume == name)
            })
        })
    };
    let volumes = snapshot.volumes.iter().map(|volume| Volume {
        name: volume.spec.name.to_string(),
        host: service_json::host_name(hosts, &volume.host_id),
        used: volume.spec.name.as_live().is_some_and(used)
            || scheduler::anonymous::is_mounted(snapshot, &volume.spec),
    });
    let deployment = match &snapshot.deployment {
        Some(deployment) => Some(service_json::redact_for_caller(
            caller,
            deployment_json(context, deployment, snapshot).await?,
        )),
        None => None,
    };
    Ok(ProjectJson {
        name: snapshot.project.name.clone(),
        kind: snapshot.project.kind().into(),
        production: snapshot.project.production().map(str::to_owned),
        lock: super::kinds::lock_json(context, caller, &snapshot.project),
        in_trash: is_in_trash(context, snapshot).await?,
        conditions: service_json::project_conditions(&services),
        services,
        deployment,
        origin: None,
        without_backup: Vec::new(),
        volumes: volumes.collect(),
        created_at: rfc3339(snapshot.project.created_at),
    })
}

pub(super) async fn load_deployment_json(
    context: &Context,
    deployment: &Deployment,
) -> Result<DeploymentJson, ApiError> {
    let snapshot = find(context, deployment.project_id.as_str()).await?;
    deployment_json(context, deployment, &snapshot).await
}

fn next_step(project: &str, deployment: &Deployment, has_other_variables: bool) -> Option<String> {
    let is_rolled_back = deployment.state == DeploymentState::RolledBack;
    let variables = (is_rolled_back && has_other_variables).then(|| {
        format!("Its variables stay saved, and the next commit or `muster deploy` uses them; see `muster env list {project}`.")
    });
    let advice = scheduler::migration::advice(project, deployment);
    advice.into_iter().chain(variables).reduce(|one, other| format!("{one} {other}"))
}

async fn deployment_json(
    context: &Context,
    deployment: &Deployment,
    snapshot: &ProjectSnapshot,
) -> Result<DeploymentJson, ApiError> {
    let ids = deployment.items.iter().flat_map(|item| item.from.iter().chain(&item.to));
    let releases = context.store.releases_without_secrets(ids.cloned().collect()).await?;
    let mut has_other_variables = false;
    let has_failed = deployment.items.iter().any(|item| matches!(item.outcome, ItemOutcome::Failed(_)));
    let mut services = Vec::new();
    for item in &deployment.items {
        let number = |id: &Option<host_proto::id::ReleaseId>| {
            let id = id.as_ref()?;
            releases.iter().find(|release| release.id == *id).map(|release| release.number)
        };
        let target = item.to.as_ref().and_then(|id| releases.iter().find(|release| release.id == *id));
        let (new, old): (Vec<_>, Vec<_>) = snapshot.replicas_of(&item.service_id).partition(|replica| {
            let hash = snapshot.release_of(replica).map(|release| &release.container_hash);
            hash.is_some() && hash == target.map(|release| &release.container_hash)
        });
        let working = |all: &[&Replica]| {
            let live = &context.services.live;
            let is_known =
                |host| live.presence(host) == scheduler::Presence::Online && !live.is_without_engine(host);
            let working =
                all.iter().filter(|replica| snapshot.is_working(replica) && is_known(&replica.host_id));
            u32::try_from(working.count()).unwrap_or(u32::MAX)
        };
        let (state, reason) = match &item.outcome {
            ItemOutcome::Waiting => (DeployedState::Waiting, None),
            ItemOutcome::Done => {
                let warning = new.iter().find_map(|replica| replica.report.as_ref()?.warning.clone());
                let notes = scheduler::canary::summary(&item.canary).into_iter().chain(warning);
                (DeployedState::Done, notes.reduce(|one, other| format!("{one}; {other}")))
            }
            ItemOutcome::Failed(error) => (DeployedState::Failed, Some(error.clone())),
        };
        let pending_reason =
            (!deployment.state.is_finished()).then(|| context.services.waits_for(&item.service_id)).flatten();
        let changes = if has_failed { context.services.changes_of(item).await? } else { Default::default() };
        has_other_variables |= changes.has_other_variables;
        services.push(DeployedService {
            name: item.service_name.clone(),
            from: number(&item.from),
            to: number(&item.to),
            state: state.into(),
            reason,
            waits_for: pending_reason,
            changes: changes.lines,
            plan: None,
            ready: working(&new),
            old_ready: working(&old),
            wanted: target.map_or(0, |release| snapshot.replica_count(release)),
        });
    }
    // Values that are written in the Compose files are not saved.
    let has_other_variables = has_other_variables
        && !context.store.project_variables(snapshot.project.name.clone()).await?.is_empty();
    Ok(DeploymentJson {
        id: deployment.id.0.to_string(),
        project: snapshot.project.name.clone(),
        state: deployment.state.as_str().to_owned(),
        reason: deployment.failure.as_ref().map(ToString::to_string),
        services,
        created_by: deployment.created_by.clone(),
        message: deployment.message.clone(),
        created_at: rfc3339(deployment.created_at),
        finished_at: deployment.finished_at.map(rfc3339),
        watched_until: deployment.watched_until(server_base::clock::now()).map(rfc3339),
        backups: deployment.data.backups.iter().map(service_json::linked_backup).collect(),
        aborted: deployment.aborted,
        next_step: next_step(&snapshot.project.name, deployment, has_other_variables),
        undoes: deployment.data.undoes.map(|id| id.0.to_string()),
        plan: None,
    })
}
