//! Restarts, stops and starts all services of a project, in one deployment.

use axum::extract::State;
use axum::response::Response;
use hosting_core::services::deploy::ProjectAction;
use model::Role;
use server_base::http::caller::Caller;
use server_base::http::request::PathParam;

use super::actions::require_own_hosts;
use super::projects::deployment_response;
use crate::context::Context;
use crate::context::plans::{DryRun, preview, retry_on_conflict};

/// Replaces the replicas of every service that is neither stopped nor completed. Running databases and brokers are left
/// alone, unless the project runs nothing else. Requires the operator role.
#[utoipa::path(post, path = "/projects/{project}/restart", operation_id = "restart_project", tag = "services",
    params(("project" = String, Path, description = "The project's name.")),
    responses((status = CREATED, description = "The deployment has started.",
        body = hosting_api::services::Deployment),
        (status = NO_CONTENT, description = "No service is running.")))]
pub(super) async fn restart(
    State(context): State<Context>,
    caller: Caller,
    dry_run: DryRun,
    PathParam(project): PathParam,
) -> Response {
    change(&context, &caller, dry_run, &project, ProjectAction::Restart).await
}

/// Stops every service that has not completed, and keeps the volumes. Requires the operator role.
#[utoipa::path(post, path = "/projects/{project}/stop", operation_id = "stop_project", tag = "services",
    params(("project" = String, Path, description = "The project's name.")),
    responses((status = CREATED, description = "The deployment has started.",
        body = hosting_api::services::Deployment),
        (status = NO_CONTENT, description = "No service is running.")))]
pub(super) async fn stop(
    State(context): State<Context>,
    caller: Caller,
    dry_run: DryRun,
    PathParam(project): PathParam,
) -> Response {
    change(&context, &caller, dry_run, &project, ProjectAction::Stop).await
}

/// Starts every stopped service with as many replicas as it last had. Requires the operator role.
#[utoipa::path(post, path = "/projects/{project}/start", operation_id = "start_project", tag = "services",
    params(("project" = String, Path, description = "The project's name.")),
    responses((status = CREATED, description = "The deployment has started.",
        body = hosting_api::services::Deployment),
        (status = NO_CONTENT, description = "No service is stopped.")))]
pub(super) async fn start(
    State(context): State<Context>,
    caller: Caller,
    dry_run: DryRun,
    PathParam(project): PathParam,
) -> Response {
    change(&context, &caller, dry_run, &project, ProjectAction::Start).await
}

/// Plans an action and, unless it is a dry run, starts its deployment.
async fn change(
    context: &Context,
    caller: &Caller,
    DryRun(dry_run): DryRun,
    project: &str,
    action: ProjectAction,
) -> Response {
    retry_on_conflict(|| async move {
        caller.require(Role::Operator)?;
        let (audited, message, summary) = match action {
            ProjectAction::Restart => ("project.restart", "restart", format!("Restart {project}.")),
            ProjectAction::Stop => {
                ("project.stop", "stop", format!("Stop {project} until it is started or deployed again."))
            }
            ProjectAction::Start => ("project.start", "start", format!("Start {project}.")),
        };
        let plan = context.services.plan_project_action(project, action).await?.with_summary(summary);
        if action != ProjectAction::Stop {
            require_own_hosts(context, caller, &plan).await?;
        }
        if dry_run {
            return Ok(preview(plan.to_api()));
        }
        let entry = caller.entry(audited, format!("project/{project}"));
        let deployment = context.services.start_planned(&plan, &caller.name(), message, &entry).await?;
        deployment_response(context, deployment).await
    })
    .await
}
