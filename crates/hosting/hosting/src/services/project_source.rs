//! The stored source of a project, and its variables.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use host_proto::id::ProjectId;
use hosting_api::services::Deploy;
use hosting_api::services::source::{
    ChangeVariables, ParsedVariables, ProjectSource, ProjectVariable, ProjectVariableList, StoredChoices,
    VariablesText,
};
use hosting_core::services::allocate::{random, unsigned_millis};
use hosting_core::services::deploy::{PendingCommit, stored_choices};
use hosting_store::project_sources::VariableChanges;
use model::Role;
use serde_json::json;
use server_base::clock::{self, rfc3339};
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{LargeBody, Parameters, PathParam};

use super::projects::{find, project_name};
use crate::context::Context;

/// Returns the files and variables that a project was deployed from, without secrets. Audited. Requires the operator
/// role.
#[utoipa::path(get, path = "/projects/{project}/source", operation_id = "show_project_source", tag = "services",
    params(("project" = String, Path, description = "The project's name."),
        ("deployment" = Option<String>, Query,
            description = "A deployment's number. Default: the latest one that was not rolled back.")),
    responses((status = OK, description = "The source.", body = ProjectSource)))]
pub(super) async fn show(
    State(context): State<Context>,
    caller: Caller,
    PathParam(project): PathParam,
    parameters: Parameters,
) -> Result<Json<ProjectSource>, ApiError> {
    caller.require(Role::Operator)?;
    let project = project_name(&project)?;
    let parameters = parameters.only(&["deployment"])?;
    let source = context.services.export(&project, parameters.get("deployment")).await?;
    let entry = caller.entry("project.export", format!("project/{project}"));
    context.store.record_action(entry.with(None, Some(json!({ "deployment": source.deployment })))).await?;
    Ok(Json(source))
}

/// Returns what was chosen for a project without a Compose file, for its next deployment to start from. Requires the
/// operator role.
#[utoipa::path(get, path = "/projects/{project}/choices", operation_id = "show_project_choices", tag = "services",
    params(("project" = String, Path, description = "The project's name.")),
    responses((status = OK, description = "The choices.", body = StoredChoices)))]
pub(super) async fn choices(
    State(context): State<Context>,
    caller: Caller,
    PathParam(project): PathParam,
) -> Result<Json<StoredChoices>, ApiError> {
    caller.require(Role::Operator)?;
    let project = find(&context, &project).await?.project.name;
    Ok(Json(stored_choices(&context.store, &project).await?))
}

/// Lists the variables of a project. Their values require the operator role.
#[utoipa::path(get, path = "/projects/{project}/variables", operation_id = "list_project_variables", tag = "services",
    params(("project" = String, Path, description = "The project's name.")),
    responses((status = OK, description = "The variables, sorted by name.", body = ProjectVariableList)))]
pub(super) async fn variables(
    State(context): State<Context>,
    caller: Caller,
    PathParam(project): PathParam,
) -> Result<Json<ProjectVariableList>, ApiError> {
    let project = find(&context, &project).await?.project.name;
    let can_read_values = caller.require(Role::Operator).is_ok();
    let mut list = ProjectVariableList::default();
    for stored in context.store.project_variables(project).await? {
        let item = ProjectVariable {
            name: stored.name,
            value: can_read_values.then_some(stored.value),
            updated_by: stored.updated_by,
            updated_at: rfc3339(stored.updated_at),
        };

        list.items.push(item);
    }
    Ok(Json(list))
}

/// Sets and removes project variables; running services get them on the next deployment. A commit that has failed is tried
/// again; one that was rolled back only if its files lacked one of them. Requires the operator role.
#[utoipa::path(patch, path = "/projects/{project}/variables", operation_id = "change_project_variables",
    tag = "services", request_body = ChangeVariables,
    params(("project" = String, Path, description = "The project's name; it need not be deployed yet.")),
    responses((status = NO_CONTENT, description = "Saved.")))]
pub(super) async fn change_variables(
    State(context): State<Context>,
    caller: Caller,
    PathParam(project): PathParam,
    LargeBody(body): LargeBody<ChangeVariables>,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Operator)?;
    save_variables(&context, &caller, project_name(&project)?, body.variables).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The commit that gets a request's variables, if nothing of the project has run yet. Its Git source deploys that.
pub(super) async fn first_commit(
    context: &Context,
    caller: &Caller,
    project: &str,
    body: &Deploy,
) -> Result<Option<PendingCommit>, ApiError> {
    // Nothing could check them against a scope.
    let redeploy = body.redeploy.as_ref().filter(|_| body.files.is_empty() && caller.scope().is_none());
    let sets_variables =
        redeploy.is_some_and(|redeploy| !redeploy.variables.is_empty() && redeploy.deployment.is_none());
    if !sets_variables || context.services.has_run(project).await? {
        return Ok(None);
    }
    Ok(context.services.pending_commit(project).await?)
}

pub(super) async fn save_variables(
    context: &Context,
    caller: &Caller,
    project: String,
    variables: VariableChanges,
) -> Result<(), ApiError> {
    context.services.variables_after(&project, &variables).await?;
    let now = clock::now();
    let id = match variables.values().any(Option::is_some) {
        true => {
            let id = ProjectId::generate(unsigned_millis(now), random()?);
            context.store.reserve_project(id, project.clone(), now).await?
        }
        false => find(context, &project).await?.project.id,
    };
    let entry = caller.entry("project.set-variables", format!("project/{project}"));
    context.store.change_project_variables(id, variables, entry).await?;
    context.services.variable_changes.send_replace(());
    context.hub.projects_changed([project]);
    Ok(())
}

/// Reads the text of a `.env` file as `muster env set --env-file` does, and stores nothing. Requires the operator role.
#[utoipa::path(post, path = "/variables/parse", operation_id = "parse_variables", tag = "services",
    request_body = VariablesText,
    responses((status = OK, description = "The variables, or the first error.", body = ParsedVariables)))]
pub(super) async fn parse_variables(
    State(_): State<Context>,
    caller: Caller,
    LargeBody(body): LargeBody<VariablesText>,
) -> Result<Json<ParsedVariables>, ApiError> {
    caller.require(Role::Operator)?;
    Ok(Json(match compose::dotenv::parse_variables(&body.text) {
        Ok(values) => ParsedVariables { values, error: None },
        Err(error) => {
            let error = Some(format!("Line {}: {}", error.line, error.reason));
            ParsedVariables { error, ..ParsedVariables::default() }
        }
    }))
}
