//! The routes of /api/v1/sources: status, and requests to sync or approve. See also `set`, `hook` and `additions`.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use hosting_api::services::apps::App;
use hosting_api::services::git::{ApproveCommit, CommitCheck, Source, SourceList};
use hosting_model::states::{SourcePhase, SourceState};
use model::Role;
use serde_json::json;
use server_base::auth::scope_to_api;
use server_base::http::caller::Caller;
use server_base::http::openapi::BASE;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam};
use server_base::routes;
use server_base::{clock, lock};
use utoipa_axum::router::OpenApiRouter;

use super::{FROZEN, Sources, Status, StoredSource, SyncRequest, additions, hook, previews, set};

pub(crate) fn router() -> OpenApiRouter<Sources> {
    OpenApiRouter::new()
        .routes(routes!(list))
        .routes(routes!(show, set::set, remove))
        .routes(routes!(additions::add))
        .routes(routes!(sync))
        .routes(routes!(approve))
        .routes(routes!(hook::receive))
        .merge(previews::router())
}

/// Lists the Git sources, without those of previews.
#[utoipa::path(get, path = "/sources", operation_id = "list_sources", tag = "sources",
    responses((status = OK, description = "The sources, sorted by name.", body = SourceList)))]
async fn list(State(sources): State<Sources>, caller: Caller) -> Result<Json<SourceList>, ApiError> {
    let all = sources.all().await?;
    let listed = all.iter().filter(|source| !source.is_preview());
    Ok(Json(SourceList { items: listed.map(|source| describe(&sources, &caller, source)).collect() }))
}

/// Shows a Git source.
#[utoipa::path(get, path = "/sources/{name}", operation_id = "show_source", tag = "sources",
    params(("name" = String, Path, description = "The source's name.")),
    responses((status = OK, description = "The source.", body = Source)))]
async fn show(
    State(sources): State<Sources>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<Json<Source>, ApiError> {
    let source = find(&sources, &name).await?;
    // A requested sync that ended during that read has stored a newer status.
    let was_busy = sources.is_busy(&source);
    let mut response = describe(&sources, &caller, &find(&sources, &name).await?);
    if was_busy {
        show_as_syncing(&mut response);
    }
    Ok(Json(response))
}

/// Removes a Git source. What it deployed keeps running, apart from its previews. Requires the admin role.
#[utoipa::path(delete, path = "/sources/{name}", operation_id = "remove_source", tag = "sources",
    params(("name" = String, Path, description = "The source's name.")),
    responses((status = NO_CONTENT, description = "Removed.")))]
async fn remove(
    State(sources): State<Sources>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Admin)?;
    if sources.find(&name).await?.is_some_and(|source| source.is_preview()) {
        return Err(ApiError::conflict(format!("that is a preview; run muster previews rm {name}")));
    }
    let _settings_guard = sources.shared.settings_lock.lock().await;
    let entry = caller.entry("source.remove", format!("source/{name}"));
    if !sources.store.remove_git_source(name.clone(), entry).await? {
        return Err(not_found(&name));
    }
    sources.shared.changed.notify_one();
    Ok(StatusCode::NO_CONTENT)
}

/// Applies the tip of the branch now. If it was applied before, this retries what failed, or else undoes changes made
/// by hand. Requires the operator role.
#[utoipa::path(post, path = "/sources/{name}/sync", operation_id = "sync_source", tag = "sources",
    params(("name" = String, Path, description = "The source's name.")),
    responses((status = OK, description = "The sync has started.", body = Source)))]
async fn sync(
    State(sources): State<Sources>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<Json<Source>, ApiError> {
    caller.require(Role::Operator)?;
    let source = find(&sources, &name).await?;
    sources.store.record_action(caller.entry("source.request-sync", format!("source/{name}"))).await?;
    let commit = source.status.commit.clone().unwrap_or_default();
    let request = SyncRequest {
        commit,
        approved: Vec::new(),
        resumes: source.running.is_removed,
        is_repeated: source.status.was_applied(),
    };
    Ok(Json(request_sync(&sources, &caller, &source, request)))
}

/// Approves the listed effects of the waiting commit, or lets it through without CI. It waits again if its plan has
/// other effects. Requires an operator's session.
#[utoipa::path(post, path = "/sources/{name}/approve", operation_id = "approve_commit", tag = "sources",
    request_body = ApproveCommit, params(("name" = String, Path, description = "The source's name.")),
    responses((status = OK, description = "The sync has started.", body = Source)))]
async fn approve(
    State(sources): State<Sources>,
    caller: Caller,
    PathParam(name): PathParam,
    Body(body): Body<ApproveCommit>,
) -> Result<Json<Source>, ApiError> {
    caller.require(Role::Operator)?;
    caller.session()?;
    let source = find(&sources, &name).await?;
    let is_waiting = source.state() == SourceState::Waiting || source.phase() == SourcePhase::WaitingForCi;
    if !is_waiting || source.status.commit != Some(body.commit) {
        let text = format!("that commit is not waiting for approval; see muster sources show {name}");
        return Err(ApiError::conflict(text));
    }
    Ok(Json(approve_waiting(&sources, &caller, &source).await?))
}

/// Approves the effects that a waiting source lists, and queues its sync.
pub(super) async fn approve_waiting(
    sources: &Sources,
    caller: &Caller,
    source: &StoredSource,
) -> Result<Source, ApiError> {
    caller.session()?;
    let Status { commit, reasons, risks, exceeds_scope, .. } = source.status.clone();
    if exceeds_scope {
        caller.require_unscoped("approving host access")?;
    }
    let details = json!({ "commit": commit, "effects": reasons });
    let entry = caller.entry("source.approve", format!("source/{}", source.row.name));
    sources.store.record_action(entry.with(None, Some(details))).await?;
    let request =
        SyncRequest { commit: commit.unwrap_or_default(), approved: risks, ..SyncRequest::default() };
    Ok(request_sync(sources, caller, source, request))
}

/// Queues a sync. A request without an approval does not withdraw a queued approval.
pub(super) fn request_sync(
    sources: &Sources,
    caller: &Caller,
    source: &StoredSource,
    request: SyncRequest,
) -> Source {
    let control = sources.sync_control(source);
    let mut activity = lock(&control.activity);
    if !request.approved.is_empty() || activity.requested.is_none() {
        activity.requested = Some(request);
    }
    // Under the lock, so that the task takes the request and its wake-up together.
    control.wake.notify_one();
    drop(activity);
    let mut response = describe(sources, caller, source);
    show_as_syncing(&mut response);
    response
}

fn show_as_syncing(response: &mut Source) {
    if response.state != SourceState::Syncing.as_str() {
        response.state = SourceState::Syncing.into();
        response.phase = SourcePhase::Fetching.into();
    }
}

pub(super) async fn find(sources: &Sources, name: &str) -> Result<StoredSource, ApiError> {
    sources.find(name).await?.ok_or_else(|| not_found(name))
}

fn not_found(name: &str) -> ApiError {
    ApiError::not_found(format!("there is no source {name}"))
}

pub(super) fn describe(sources: &Sources, caller: &Caller, source: &StoredSource) -> Source {
    let (mut response, status) = (Source::default(), source.status.clone());
    response.state = source.state().into();
    response.phase = source.phase().into();
    if sources.is_busy(source) {
        show_as_syncing(&mut response);
    }
    response.name = source.row.name.clone();
    let conditions = super::conditions::conditions(source, sources.history.frozen_since().is_some());
    response.conditions = sources.status.json(&response.name, conditions);
    response.settings = source.settings.clone();
    response.settings.branch = status.branch.unwrap_or(response.settings.branch);
    response.app = Some(source.extensions.app.clone()).filter(|app| *app != App::default());
    response.volumes.clone_from(&source.extensions.volumes);
    response.forge.clone_from(&source.extensions.forge);
    response.previews.clone_from(&source.extensions.previews);
    response.staging_of.clone_from(&source.extensions.staging_of);
    let checks = status.ci.into_iter().flat_map(|ci| ci.checks);
    response.checks =
        checks.map(|check| CommitCheck { name: check.name, state: check.state.into() }).collect();
    response.owner = source.owner.as_ref().map(|owner| owner.name.clone());
    response.scope = source.row.scope.as_ref().map(scope_to_api);
    response.commit = status.commit;
    response.subject = status.subject;
    response.synced_commit = status.synced_commit;

    // Reasons and warnings can quote files and variable values.
    if caller.role() >= Role::Operator {
        response.reasons =
            source.suspension().or(status.unreachable).map_or(status.reasons, |error| vec![error]);
        response.reasons.extend(source.running.differences(&response.name));
        response.warnings = status.warnings;
        response.warnings.extend(sources.history.frozen_since().map(|_| FROZEN.to_owned()));
        response.warnings.extend(lock(&sources.sync_control(source).activity).preview_warnings.clone());
        let forge_error = lock(&sources.sync_control(source).activity).forge_error.clone();
        response
            .warnings
            .extend(forge_error.map(|error| format!("a commit's status was not posted: {error}")));
    }
    response.deployment = status.deployment;
    response.assignments = status.assignments.into_iter().map(|(id, _)| id).collect();
    response.checked_at = lock(&sources.sync_control(source).activity).checked_at.map(clock::rfc3339);
    response.hook_url = format!("{}{BASE}/sources/{}/hook", sources.console_url(), response.name);
    response.hook_warning = hook::warning(sources);
    response
}
