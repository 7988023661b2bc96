//! The canary stages of a deployment, and their approval.

use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use host_proto::canary::Sample;
use hosting_api::services::canary::{CanaryStage, CanaryStageList, ReleaseTraffic};
use hosting_api::services::{Deployment, Plan};
use hosting_model::service::canary::StageState;
use hosting_store::ProjectWrite;
use model::Role;
use scheduler::canary::Canary;
use serde_json::json;
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::PathParam;
use store::Expected;

use super::projects::{find, find_deployment, load_deployment_json};
use crate::context::Context;
use crate::context::plans::{DryRun, preview, retry_on_conflict};

/// Lists the canary stages of a deployment, with the errors and latency of both releases.
#[utoipa::path(get, path = "/deployments/{id}/canary", operation_id = "list_canary_stages", tag = "services",
    params(("id" = String, Path, description = "The deployment's number.")),
    responses((status = OK, description = "The stages; none without a canary.", body = CanaryStageList)))]
pub(super) async fn list(
    State(context): State<Context>,
    _: Caller,
    PathParam(id): PathParam,
) -> Result<Json<CanaryStageList>, ApiError> {
    let deployment = find_deployment(&context, &id).await?;
    let project = find(&context, deployment.project_id.as_str()).await?;
    let current = project.deployment.as_ref().filter(|running| running.id == deployment.id);
    let ingress = &context.services.ingress;
    let (snapshot, mut list) = (ingress.snapshot().await?, CanaryStageList::default());
    for item in &current.unwrap_or(&deployment).items {
        let running = current.and_then(|_| Canary::of(&project, &item.service_id));
        for (index, stage) in item.canary.iter().enumerate() {
            let live = running
                .filter(|canary| canary.index == index)
                .map(|canary| ingress.canary_traffic(&snapshot, &canary.id()).requests);
            let comparison = live.as_ref().unwrap_or(&stage.traffic);
            let state = if running.is_some() || stage.state.is_finished() {
                stage.state
            } else {
                StageState::Cancelled
            };
            let out = CanaryStage {
                service: item.service_name.clone(),
                percent: stage.percent,
                state: state.into(),
                started_at: stage.started_at.map(clock::rfc3339),
                approved_by: stage.approved_by.clone(),
                old: traffic(&comparison.baseline),
                new: traffic(&comparison.canary),
            };

            list.items.push(out);
        }
    }
    Ok(Json(list))
}

fn traffic(sample: &Sample) -> ReleaseTraffic {
    let mut out =
        ReleaseTraffic { requests: sample.requests(), errors: sample.errors, ..ReleaseTraffic::default() };
    out.p95_ms = (out.requests > 0).then(|| sample.p95_us().div_ceil(1000));
    out
}

/// Ends the canary stages that await approval or have too little traffic. Requires the operator role.
#[utoipa::path(post, path = "/deployments/{id}/approve", operation_id = "approve_deployment", tag = "services",
    params(("id" = String, Path, description = "The deployment's number.")),
    responses((status = OK, description = "The deployment continues.", body = Deployment)))]
pub(super) async fn approve(
    State(context): State<Context>,
    caller: Caller,
    DryRun(dry_run): DryRun,
    PathParam(id): PathParam,
) -> Response {
    retry_on_conflict(|| try_approve(&context, &caller, dry_run, &id)).await
}

async fn try_approve(
    context: &Context,
    caller: &Caller,
    dry_run: bool,
    id: &str,
) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    let deployment = find_deployment(context, id).await?;
    let project = find(context, deployment.project_id.as_str()).await?;
    let (mut writes, mut approved) = (Vec::new(), Vec::new());
    for item in project
        .deployment
        .iter()
        .filter(|running| running.id == deployment.id)
        .flat_map(|running| &running.items)
    {
        if let Some(canary) =
            Canary::of(&project, &item.service_id).filter(|canary| canary.stage().state.accepts_approval())
        {
            let mut stages = item.canary.clone();
            stages[canary.index].approved_by = Some(caller.name());
            writes.push(ProjectWrite::Canary(deployment.id, item.service_id.clone(), stages));
            approved.push(format!("{} at {}%", item.service_name, canary.stage().percent));
        }
    }
    if writes.is_empty() {
        return Err(ApiError::conflict(format!(
            "deployment {id} has no canary stage that waits for approval"
        )));
    }
    if dry_run {
        let summary =
            format!("Approve deployment {id}: each waiting canary gets its next share of requests.");
        let lines = approved.iter().map(|service| format!("~ the stage of {service} ends"));
        return Ok(preview(Plan { project: project.project.name, ..Plan::new(summary, Vec::new(), lines) }));
    }
    let after = json!({ "project": project.project.name, "stages": approved });
    let entry = caller.entry("deployment.approve", format!("deployment/{id}")).with(None, Some(after));
    let expected = Expected::OneOf(vec![project.project.version]);
    context
        .store
        .write_steps(project.project.id.clone(), expected, writes, vec![entry], clock::now())
        .await?;
    context.services.enqueue_reconcile(project.project.id);
    Ok(Json(load_deployment_json(context, &deployment).await?).into_response())
}
