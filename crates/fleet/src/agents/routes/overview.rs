//! /api/v1/overview: the server and its fleet in a few figures.

use api::assignments::Assignment;
use api::overview::{Failure, Overview, VersionCount};
use axum::Json;
use axum::extract::State;
use model::AssignmentState;
use server_base::http::caller::Caller;
use server_base::http::context::About;
use server_base::http::problem::ApiError;

use crate::configs::FailureGroup;
use crate::configs::routes::config_json;
use crate::context::Context;

/// Shows a summary of the server and its fleet.
#[utoipa::path(get, path = "/overview", operation_id = "show_overview", tag = "server",
    responses((status = OK, description = "The summary counts.", body = Overview)))]
pub(super) async fn show(State(context): State<Context>, _: Caller) -> Result<Json<Overview>, ApiError> {
    let About {
        version,
        restored_at,
        ca_fingerprint,
        opamp_endpoint,
        public_url,
        secure: _,
        authority_pem: _,
    } = context.about.clone();
    // Nearly each goes through all agents, and the store reads on several threads.
    let (agents, config, versions, rollouts) = tokio::try_join!(
        context.fleet.counts(),
        context.fleet.config_counts(),
        context.store.version_counts(20),
        async { Ok(rollouts(&context).await) },
    )?;
    Ok(Json(Overview {
        version,
        uptime_seconds: context.started.elapsed().as_secs(),
        agents,
        ca_fingerprint,
        opamp_endpoint,
        public_url,
        restored_at,
        config,
        rollouts: rollouts?,
        versions: versions.into_iter().map(version_count).collect(),
        failures: context.configs.failure_groups().into_iter().map(failure).collect(),
    }))
}

/// The assignments that are on their way.
async fn rollouts(context: &Context) -> Result<Vec<Assignment>, ApiError> {
    let plan = context.configs.plan();
    let is_open = |state| {
        !matches!(state, AssignmentState::Done | AssignmentState::Aborted | AssignmentState::RolledBack)
    };
    let open: Vec<_> = plan.assignments().iter().filter(|one| is_open(one.state)).collect();
    if open.is_empty() {
        return Ok(Vec::new());
    }
    let figures = config_json::Figures::of(context, &plan, open.iter().copied()).await?;
    let json = |one: &model::Assignment| {
        // These are open rollouts, so the batch size is the one in effect.
        let mut json = config_json::assignment(&figures, one).assignment;
        json.batch_percent = one.rollout_percent.into();
        json
    };
    Ok(open.into_iter().map(json).collect())
}

fn version_count(count: store::VersionCount) -> VersionCount {
    let store::VersionCount { name, version, agents } = count;
    VersionCount { name, version, agents }
}

fn failure(group: FailureGroup) -> Failure {
    let FailureGroup { reason, agents, example } = group;
    Failure { error: reason, agents, example: example.to_string() }
}

/// Downloads the certificate of the server's built-in CA, which agents use to verify the server.
#[utoipa::path(get, path = "/ca.pem", operation_id = "download_ca", tag = "server",
    responses((status = OK, description = "The certificate.", body = String, content_type = "application/x-pem-file")))]
pub(super) async fn ca(
    State(context): State<Context>,
    _: Caller,
) -> Result<impl axum::response::IntoResponse, ApiError> {
    let pem = context.about.authority_pem.clone().filter(|_| context.about.ca_fingerprint.is_some());
    let pem = pem.ok_or_else(|| ApiError::not_found("this server does not use its built-in CA"))?;
    Ok((
        [
            ("content-type", "application/x-pem-file"),
            ("content-disposition", "attachment; filename=muster-ca.pem"),
        ],
        pem,
    ))
}
