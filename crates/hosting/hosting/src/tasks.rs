//! /api/v1/tasks: the history of builds, job runs, backups and restores, their logs, and cancellation.

use axum::Json;
use axum::extract::State;
use hosting_api::tasks::{Task as TaskJson, TaskList, TaskLog};
use hosting_model::hosting::{Task, TaskKind};
use hosting_store::tasks::TaskFilter;
use model::Role;
use server_base::clock::rfc3339;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Parameters, PathParam};
use server_base::routes;
use utoipa_axum::router::OpenApiRouter;

use crate::Context;
use crate::context::hide_task_output;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(list))
        .routes(routes!(show))
        .routes(routes!(log))
        .routes(routes!(cancel))
}

/// Lists builds, job runs, backups and restores.
#[utoipa::path(get, path = "/tasks", operation_id = "list_tasks", tag = "services",
    params(("kind" = Option<String>, Query, description = "Filter by kinds, separated by commas."),
        ("project" = Option<String>, Query, description = "Filter by project."),
        ("service" = Option<String>, Query, description = "Filter by service."),
        ("name" = Option<String>, Query, description = "Filter by job or volume name."),
        ("before" = Option<String>, Query, description = "Only tasks before this ID."),
        ("limit" = Option<u32>, Query, description = "Maximum number of results, 1 to 500.")),
    responses((status = OK, description = "The results, newest first.", body = TaskList)))]
async fn list(
    State(context): State<Context>,
    caller: Caller,
    parameters: Parameters,
) -> Result<Json<TaskList>, ApiError> {
    let parameters = parameters.only(&["kind", "project", "service", "name", "before", "limit"])?;
    let known = TaskKind::ALL.map(TaskKind::as_str).join(", ");
    let kinds = parameters.parse("kind", &known, |text| text.split(',').map(TaskKind::of).collect())?;
    let [project, service, name, before] =
        ["project", "service", "name", "before"].map(|it| parameters.get(it).map(str::to_owned));
    let limit = parameters.limit()?;
    let filter = TaskFilter {
        // Every deployment reads schemas, which would crowd out what people have started.
        kinds: kinds
            .unwrap_or_else(|| TaskKind::ALL.into_iter().filter(|kind| *kind != TaskKind::Schema).collect()),
        without_copies: project.is_none(),
        project,
        scope: caller.scope().cloned(),
        service,
        name,
        before,
        active_since: None,
        unfinished: false,
        limit: Some(limit),
    };
    let tasks = context.store.tasks(filter).await?;
    let mut list = list_json(&context, &caller, &tasks).await?;
    list.next = tasks.last().filter(|_| tasks.len() >= limit as usize).map(|it| it.id.to_string());
    Ok(Json(list))
}

/// Shows a task.
#[utoipa::path(get, path = "/tasks/{id}", operation_id = "show_task", tag = "services",
    params(("id" = String, Path, description = "The task's ID.")),
    responses((status = OK, description = "The task.", body = TaskJson)))]
async fn show(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
) -> Result<Json<TaskJson>, ApiError> {
    Ok(Json(json(&context, &caller, &find(&context, &id).await?).await?))
}

/// Reads a task's log. Poll with `next_offset` until `complete` to follow it. Requires the operator role.
#[utoipa::path(get, path = "/tasks/{id}/log", operation_id = "read_task_log", tag = "services",
    params(("id" = String, Path, description = "The task's ID."),
        ("offset" = Option<u64>, Query, description = "Where to start, in bytes.")),
    responses((status = OK, description = "A piece of the log.", body = TaskLog)))]
async fn log(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
    parameters: Parameters,
) -> Result<Json<TaskLog>, ApiError> {
    caller.require(Role::Operator)?;
    let offset =
        parameters.only(&["offset"])?.parse("offset", "a number of bytes", |it| it.parse::<u32>().ok())?;
    let offset = u64::from(offset.unwrap_or(0));
    let task = find(&context, &id).await?;
    let bytes = context.store.task_log(task.id.clone(), offset).await?;
    let mut log = TaskLog { next_offset: offset + bytes.len() as u64, ..TaskLog::default() };
    log.complete = task.outcome.is_some() && log.next_offset >= task.log_size;
    log.text = String::from_utf8_lossy(&bytes).into_owned();
    log.task = json(&context, &caller, &task).await?;

    Ok(Json(log))
}

/// Cancels a queued or running task. Requires the operator role.
#[utoipa::path(post, path = "/tasks/{id}/cancel", operation_id = "cancel_task", tag = "services",
    params(("id" = String, Path, description = "The task's ID.")),
    responses((status = OK, description = "The task, cancelled or being cancelled.", body = TaskJson)))]
async fn cancel(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
) -> Result<Json<TaskJson>, ApiError> {
    caller.require(Role::Operator)?;
    let task = find(&context, &id).await?;
    if task.outcome.is_some() {
        return Err(ApiError::conflict(format!("{id} has already ended: {}", task.state())));
    }
    let action = if task.kind == TaskKind::Build { "build.cancel" } else { "job.cancel" };
    context.services.cancel_task(&task, caller.entry(action, format!("task/{id}"))).await?;
    Ok(Json(json(&context, &caller, &find(&context, &id).await?).await?))
}

pub(crate) async fn find(context: &Context, id: &str) -> Result<Task, ApiError> {
    let missing = || ApiError::not_found(format!("build or job run {id:?} not found"));
    context.store.task(id.parse().map_err(|_| missing())?).await?.ok_or_else(missing)
}

pub(crate) async fn list_json(
    context: &Context,
    caller: &Caller,
    tasks: &[Task],
) -> Result<TaskList, ApiError> {
    let mut list = TaskList::default();
    for task in tasks {
        list.items.push(json(context, caller, task).await?);
    }
    Ok(list)
}

/// Converts a task to its API representation. Commands can contain secrets, so they are hidden from viewers.
pub(crate) async fn json(context: &Context, caller: &Caller, task: &Task) -> Result<TaskJson, ApiError> {
    let mut json = TaskJson::default();
    if let Some(id) = &task.host_id {
        json.host = Some(context.store.host(id.as_str()).await?.map_or_else(|| id.to_string(), |it| it.name));
    }
    json.id = task.id.to_string();
    json.kind = task.kind.as_str().to_owned();
    json.project = task.project.clone();
    json.service = task.service.clone();

    json.name = Some(task.name.clone()).filter(|it| !it.is_empty() && task.kind != TaskKind::Build);
    json.state = task.state().to_owned();
    json.cancelling = task.cancelling;
    json.command = task.details.command.clone().filter(|_| caller.require(Role::Operator).is_ok());
    json.exit_code = task.outcome.as_ref().and_then(|it| it.exit_code);
    json.error = task.outcome.as_ref().and_then(|it| it.error.clone());
    hide_task_output(caller, &mut json.error);
    json.image = task.image();
    json.created_by = task.created_by.clone();
    json.created_at = rfc3339(task.created_at);
    json.started_at = task.started_at.map(rfc3339);
    json.finished_at = task.finished_at.map(rfc3339);
    Ok(json)
}
