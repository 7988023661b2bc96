//! The routes of /api/v1/sources: status, and requests to sync or approve. See also `set`, `control`, `hook` and `additions`.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use hosting_api::services::apps::App;
use hosting_api::services::git::{
    ApproveCommit, CommitCheck, Source, SourceList, SourcePause, SourceSettings,
};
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

use super::conditions::conditions;
use super::{FROZEN, Sources, StoredSource, SyncRequest, additions, ci, control, hook, previews, set};

pub fn router() -> OpenApiRouter<Sources> {
    OpenApiRouter::new()
        .routes(routes!(list))
        .routes(routes!(show, set::set, remove))
        .routes(routes!(additions::add))
        .routes(routes!(sync))
        .routes(routes!(approve))
        .routes(routes!(hook::receive))
        .merge(control::router())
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
    let was_busy = source.is_busy();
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

/// Applies the source's commit now. If it was applied before, this retries what failed, or else undoes changes made
/// by hand. It does not resume a source that a person has paused. Requires the operator role.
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
    // A CI job that asks for a sync after each push must not end a pause.
    if source.attempts.is_halted() {
        return Err(ApiError::conflict(format!("the source is paused; run muster sources resume {name}")));
    }
    sources.store.record_action(caller.entry("source.request-sync", format!("source/{name}"))).await?;
    let request = SyncRequest {
        commit: source.attempts.current.commit.clone().unwrap_or_default(),
        approved: Vec::new(),
        resumes: source.running.is_removed,
        is_repeated: source.attempts.current.was_applied(),
    };
    Ok(Json(request_sync(&sources, &caller, &source, request)))
}

/// Approves the listed effects of the waiting commit, or lets it or `newest_commit` through without CI. It waits again if
/// its plan has other effects. Requires an operator's session.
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
    let is_current = source.attempts.current.commit.as_ref() == Some(&body.commit);
    if !is_current && source.attempts.backlog.contains(&body.commit) {
        let risk = ci::risk(&body.commit, "a person has let it through");
        let details = json!({ "commit": body.commit, "effects": [risk.to_string()] });
        let entry = caller.entry("source.approve", format!("source/{name}"));
        sources.store.record_action(entry.with(None, Some(details))).await?;
        let request = SyncRequest { commit: body.commit, approved: vec![risk], ..SyncRequest::default() };
        return Ok(Json(request_sync(&sources, &caller, &source, request)));
    }
    let is_waiting = matches!(source.state(), (SourceState::Waiting, _) | (_, SourcePhase::WaitingForCi));
    if !is_waiting || !is_current {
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
    let attempt = &source.attempts.current;
    let (commit, question) =
        (attempt.commit.clone().unwrap_or_default(), attempt.question().cloned().unwrap_or_default());
    if question.exceeds_scope {
        caller.require_unscoped("approving host access")?;
    }
    let details = json!({ "commit": commit, "effects": attempt.reasons() });
    let entry = caller.entry("source.approve", format!("source/{}", source.name));
    sources.store.record_action(entry.with(None, Some(details))).await?;
    let request = SyncRequest { commit, approved: question.risks, ..SyncRequest::default() };
    Ok(request_sync(sources, caller, source, request))
}

/// Queues a sync. A request without an approval does not withdraw a queued approval.
pub(super) fn request_sync(
    sources: &Sources,
    caller: &Caller,
    source: &StoredSource,
    request: SyncRequest,
) -> Source {
    let mut activity = lock(&source.control.activity);
    if !request.approved.is_empty() || activity.requested.is_none() {
        activity.requested = Some(request);
    }
    // Under the lock, so that the task takes the request and its wake-up together.
    source.control.wake.notify_one();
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
    let name = &source.name;
    let attempt = &source.attempts.current;
    let extensions = source.extensions.clone();
    let (state, phase) = source.state();
    let is_frozen = sources.history.frozen_since().is_some();
    let checks = attempt.ci.iter().flat_map(|ci| ci.checks.clone());
    let mut response = Source {
        name: name.clone(),
        settings: SourceSettings { branch: source.branch().clone(), ..source.settings.clone() },
        state: state.into(),
        phase: phase.into(),
        conditions: sources.status.json(name, conditions(source, is_frozen)),
        commit: attempt.commit.clone(),
        subject: attempt.subject.clone(),
        synced_commit: source.attempts.synced_commit().cloned(),
        newest_commit: source.attempts.other_tip().cloned(),
        pause: source.attempts.pause.as_ref().map(|pause| SourcePause {
            by: pause.by.clone(),
            since: clock::rfc3339(pause.since),
            commit: pause.pin.as_ref().map(|pin| pin.commit.clone()),
            promoted_from: pause.pin.as_ref().and_then(|pin| pin.staging.clone()),
        }),
        forge_token_expires_at: source.attempts.token_expires_at.map(clock::rfc3339),
        deployment: attempt.deployment.clone(),
        assignments: attempt.assignments.iter().map(|(id, _)| id.clone()).collect(),
        checks: checks.map(|check| CommitCheck { name: check.name, state: check.state.into() }).collect(),
        hook_url: format!("{}{BASE}/sources/{name}/hook", sources.console_url()),
        hook_warning: hook::warning(sources),
        owner: source.owner.as_ref().map(|owner| owner.name.clone()),
        scope: source.scope.as_ref().map(scope_to_api),
        app: Some(extensions.app).filter(|app| *app != App::default()),
        volumes: extensions.volumes,
        forge: extensions.forge,
        previews: extensions.previews,
        staging_of: extensions.staging_of,
        ..Source::default()
    };
    if source.is_busy() {
        show_as_syncing(&mut response);
    }
    let activity = lock(&source.control.activity);
    response.checked_at = activity.checked_at.map(clock::rfc3339);
    // Reasons and warnings can quote files and variable values.
    if caller.role() >= Role::Operator {
        let outage = source.suspension().or(source.attempts.unreachable.clone());
        response.reasons = outage.map_or(attempt.reasons(), |reason| vec![reason]);
        if source.attempts.unreachable.is_some() {
            response.reasons.extend(crate::settings::port_hint(&source.settings.url));
        }
        response.reasons.extend(source.running.differences(name));
        response.proposal = attempt.proposal.clone();
        response.warnings = attempt.warnings.clone();
        response.warnings.extend(is_frozen.then(|| FROZEN.to_owned()));
        response.warnings.extend(activity.preview_warnings.clone());
        let not_posted = |error| format!("a commit's status was not posted: {error}");
        response.warnings.extend(activity.forge_error.as_ref().map(not_posted));
    }
    response
}
