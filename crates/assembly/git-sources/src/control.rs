//! The routes with which a person decides which commit runs: pause, resume, deploy and promote.

use axum::Json;
use axum::extract::State;
use hosting_api::services::git::{DeployCommit, PromoteCommit, Source};
use hosting_model::hosting::DeploymentState;
use model::Role;
use serde_json::json;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam};
use server_base::routes;
use utoipa_axum::router::OpenApiRouter;

use super::attempts::Pin;
use super::attempts::machine::Event;
use super::git::{Git, MAX_DEPTH};
use super::routes::{describe, find, request_sync};
use super::settings::{Credentials, invalid, require};
use super::{Sources, StoredSource, SyncRequest, short_commit};

pub(super) fn router() -> OpenApiRouter<Sources> {
    OpenApiRouter::new()
        .routes(routes!(pause))
        .routes(routes!(resume))
        .routes(routes!(deploy))
        .routes(routes!(promote))
}

/// Deploys no commit until the source is resumed or given one. A deployment that has started goes on, and so do previews.
/// Requires the operator role.
#[utoipa::path(post, path = "/sources/{name}/pause", operation_id = "pause_source", tag = "sources",
    params(("name" = String, Path, description = "The source's name.")),
    responses((status = OK, description = "The source is paused.", body = Source)))]
async fn pause(
    State(sources): State<Sources>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<Json<Source>, ApiError> {
    caller.require(Role::Operator)?;
    let source = record(&sources, &caller, &name, "source.pause", Event::Paused(caller.name())).await?;
    Ok(Json(describe(&sources, &caller, &source)))
}

/// Follows the branch again. A commit that was rolled back stays so. Requires the operator role.
#[utoipa::path(post, path = "/sources/{name}/resume", operation_id = "resume_source", tag = "sources",
    params(("name" = String, Path, description = "The source's name.")),
    responses((status = OK, description = "The source follows its branch.", body = Source)))]
async fn resume(
    State(sources): State<Sources>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<Json<Source>, ApiError> {
    caller.require(Role::Operator)?;
    let source = record(&sources, &caller, &name, "source.resume", Event::Resumed).await?;
    let request = SyncRequest { resumes: source.running.is_removed, ..SyncRequest::default() };
    Ok(Json(request_sync(&sources, &caller, &source, request)))
}

/// Deploys a commit of the source's branch, and pauses the source there. It waits for CI and approval like any other.
/// Requires the operator role.
#[utoipa::path(post, path = "/sources/{name}/deploy", operation_id = "deploy_commit", tag = "sources",
    request_body = DeployCommit, params(("name" = String, Path, description = "The source's name.")),
    responses((status = OK, description = "The sync has started.", body = Source)))]
async fn deploy(
    State(sources): State<Sources>,
    caller: Caller,
    PathParam(name): PathParam,
    Body(body): Body<DeployCommit>,
) -> Result<Json<Source>, ApiError> {
    caller.require(Role::Operator)?;
    let source = find(&sources, &name).await?;
    let pin = Box::pin(find_commit(&sources, &source, &body.commit.to_ascii_lowercase())).await?;
    Ok(Json(give(&sources, &caller, &source, "source.deploy", pin).await?))
}

/// Deploys the commit that this staging runs to its production, with staging's images, and pauses production there.
/// Requires the operator role.
#[utoipa::path(post, path = "/sources/{name}/promote", operation_id = "promote_commit", tag = "sources",
    request_body = PromoteCommit, params(("name" = String, Path, description = "The name of the staging's source.")),
    responses((status = OK, description = "Production's source, whose sync has started.", body = Source)))]
async fn promote(
    State(sources): State<Sources>,
    caller: Caller,
    PathParam(name): PathParam,
    Body(body): Body<PromoteCommit>,
) -> Result<Json<Source>, ApiError> {
    caller.require(Role::Operator)?;
    let staging = find(&sources, &name).await?;
    let Some(production) = &staging.extensions.staging_of else {
        return Err(ApiError::conflict(format!("{name} is not a staging; see muster sources stage")));
    };
    let production = find(&sources, production).await?;
    if production.settings.url != staging.settings.url {
        return Err(ApiError::conflict(format!(
            "{name} and {} follow different repositories",
            production.name
        )));
    }
    let images = sources.store.built_images(staging.project()).await?;
    // After the images were read, so that they cannot be those of a later deployment.
    require_running(&sources, &find(&sources, &name).await?, &body.commit).await?;
    let pin = Pin {
        commit: body.commit,
        branch: staging.branch().clone(),
        staging: Some(name),
        images: (!body.build).then_some(images),
    };
    Ok(Json(give(&sources, &caller, &production, "source.promote", pin).await?))
}

/// Only what has been seen to work is promoted.
async fn require_running(sources: &Sources, staging: &StoredSource, commit: &str) -> Result<(), ApiError> {
    let (name, attempts) = (&staging.name, &staging.attempts);
    let refuse = |reason: &str| {
        let commit = short_commit(commit);
        Err(ApiError::conflict(format!(
            "{name} does not run commit {commit}{reason}; see muster sources show {name}"
        )))
    };
    if attempts.synced_commit().is_none_or(|synced| synced != commit) {
        return refuse("");
    }
    if !staging.running.differences(name).is_empty() {
        return refuse(", because of a change by hand");
    }
    // A later commit that was rolled back leaves this one running.
    let deployment = sources.applied_deployment(attempts).await?.map(|deployment| deployment.state);
    let is_deploying = match sources.store.project(staging.project()).await? {
        Some(project) => project.deployment.is_some(),
        None => false,
    };
    if is_deploying || deployment == Some(DeploymentState::Failed) {
        return refuse(" alone, because a deployment is running or has failed");
    }
    Ok(())
}

async fn find_commit(sources: &Sources, source: &StoredSource, prefix: &str) -> Result<Pin, ApiError> {
    let is_id = (7..=64).contains(&prefix.len()) && prefix.bytes().all(|byte| byte.is_ascii_hexdigit());
    require(is_id, "commit", "a commit's ID has 7 to 64 hexadecimal digits")?;
    let credentials = Credentials::open(&sources.sealer, source)?.for_git(source);
    let git =
        Git::new(&sources.shared.directory, &source.settings, &credentials).map_err(ApiError::conflict)?;
    let tip = git.head().await.map_err(ApiError::conflict)?;
    let found =
        git.find_commits(&tip, prefix).await.map_err(|error| ApiError::conflict(error.to_string()))?;
    let branch = tip.branch;
    match found.as_slice() {
        [commit] => Ok(Pin { commit: commit.clone(), branch, staging: None, images: None }),
        [] => Err(invalid(
            "commit",
            format!("commit {prefix} is not among the last {MAX_DEPTH} of the branch {branch}"),
        )),
        _ => Err(invalid("commit", format!("several commits begin with {prefix}; give more digits"))),
    }
}

async fn give(
    sources: &Sources,
    caller: &Caller,
    source: &StoredSource,
    action: &'static str,
    pin: Pin,
) -> Result<Source, ApiError> {
    let commit = pin.commit.clone();
    let event = Event::Pinned { by: caller.name(), pin, is_undone: source.is_undone() };
    let source = record(sources, caller, &source.name, action, event).await?;
    let resumes = source.running.is_removed;
    let is_current = source.attempts.current.commit.as_ref() == Some(&commit);
    // Another commit has a new attempt, which the source's task takes up by itself.
    if !is_current && !resumes && sources.history.frozen_since().is_none() {
        return Ok(describe(sources, caller, &source));
    }
    let is_repeated = source.attempts.current.was_applied();
    Ok(request_sync(
        sources,
        caller,
        &source,
        SyncRequest { commit, approved: Vec::new(), resumes, is_repeated },
    ))
}

/// Stores the event as a new version of the source. That ends its task, so an attempt that is under way deploys nothing.
async fn record(
    sources: &Sources,
    caller: &Caller,
    name: &str,
    action: &'static str,
    event: Event<'_>,
) -> Result<StoredSource, ApiError> {
    let _settings_guard = sources.shared.settings_lock.lock().await;
    let mut source = find(sources, name).await?;
    if source.is_preview() {
        return Err(ApiError::conflict(format!("{name} is a preview, which always follows its branch")));
    }
    source.attempts = source.after(event);
    let details = source.attempts.pin().map(|pin| json!({ "commit": pin.commit, "staging": pin.staging }));
    sources.put(source, caller.entry(action, format!("source/{name}")).with(None, details)).await?;
    find(sources, name).await
}
