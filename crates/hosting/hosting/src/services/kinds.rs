//! /api/v1/projects/{project}/kind: what a project is for.

use axum::extract::State;
use axum::http::StatusCode;
use hosting_api::services::kinds::{ProjectLock, SetKind};
use hosting_core::services::kinds::{password, require_lockable};
use hosting_model::hosting::{LOCK_USER, Project, ProjectKind};
use model::Role;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam};

use super::{find, project_name};
use crate::context::Context;

/// Makes a project production or a staging, also before its first deployment. Requires the operator role, or admin if
/// that unlocks it.
#[utoipa::path(put, path = "/projects/{project}/kind", operation_id = "set_project_kind", tag = "services",
    request_body = SetKind, params(("project" = String, Path, description = "The project's name.")),
    responses((status = NO_CONTENT, description = "The kind is set.")))]
pub(super) async fn set(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    Body(body): Body<SetKind>,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Operator)?;
    let name = project_name(&name)?;
    let invalid = |field: &str, text: &str| ApiError::unprocessable(Some(field.to_owned()), text);
    let kind = ProjectKind::of(&body.kind).filter(|kind| kind.is_settable());
    let kind = kind.ok_or_else(|| invalid("kind", "the kind must be production or staging"))?;
    let snapshot = context.services.project_or_empty(&name).await?;
    let project = &snapshot.project;
    if !project.kind().is_settable() {
        return Err(ApiError::conflict(format!("{name} is a {}, and stays one", project.kind().as_str())));
    }
    if let Some(production) = &body.production {
        if kind == ProjectKind::Production || *production == name {
            return Err(invalid("production", "only a staging belongs to a project, and not to itself"));
        }
        if !caller.can_access_project(production)
            || find(&context, production).await?.project.name != *production
        {
            return Err(ApiError::not_found(format!("there is no project {production}")));
        }
    }
    if kind == ProjectKind::Production && context.store.is_staged_by_source(&project.name).await? {
        let text = format!("a Git source deploys {name} as a staging; remove that source first");
        return Err(ApiError::conflict(text));
    }
    if kind == ProjectKind::Production && project.is_locked() {
        caller.require(Role::Admin)?;
    }
    if kind == ProjectKind::Staging && project.classification.password_hash.is_some() {
        require_lockable(&snapshot)?;
    }
    let production = body.production.as_deref().or(project.production());
    let entry = caller.entry("project.set-kind", format!("project/{name}"));
    context.services.set_kind(&project.name, kind, production, &entry).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// A project's login, if it is locked.
pub fn lock_json(context: &Context, caller: &Caller, project: &Project) -> Option<ProjectLock> {
    let password = || password(&context.services.sealer, &project.name);
    project.is_locked().then(|| ProjectLock {
        user: LOCK_USER.to_owned(),
        password: (caller.role() >= Role::Operator).then(password),
    })
}
