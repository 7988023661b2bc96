//! /api/v1/overview: the server and its fleet in a few figures.

use api::assignments::Assignment;
use api::overview::{AgentCounts, ConfigCounts, Failure, Overview, VersionCount};
use axum::Json;
use axum::extract::State;
use model::{AssignmentState, ConfigState};
use server_base::http::caller::Caller;
use server_base::http::context::About;
use server_base::http::problem::ApiError;
use store::agents::query::Figures;

use crate::configs::FailureGroup;
use crate::configs::routes::config_json;
use crate::context::Context;

/// The most versions and failures that are listed.
const LISTED: u32 = 20;

/// Shows a summary of the server and its fleet.
#[utoipa::path(get, path = "/overview", operation_id = "show_overview", tag = "server",
    responses((status = OK, description = "The summary counts.", body = Overview)))]
pub(super) async fn show(State(context): State<Context>, caller: Caller) -> Result<Json<Overview>, ApiError> {
    let About {
        version,
        restored_at,
        ca_fingerprint,
        opamp_endpoint,
        public_url,
        secure: _,
        authority_pem: _,
    } = context.about.clone();
    let ((figures, failures), rollouts) =
        tokio::try_join!(figures(&context, &caller), rollouts(&context, &caller))?;
    let store::AgentCounts { connected, silent, disconnected, unhealthy, total, .. } = figures.agents;
    let of = |state| figures.configs.get(&state).copied().unwrap_or(0);
    let config = ConfigCounts {
        in_sync: of(ConfigState::InSync),
        offered: of(ConfigState::Offered),
        applying: of(ConfigState::Applying),
        failed: of(ConfigState::Failed),
        drifted: of(ConfigState::Drifted),
        not_configurable: of(ConfigState::NotConfigurable),
        unmanaged: of(ConfigState::Unmanaged),
    };
    Ok(Json(Overview {
        version,
        uptime_seconds: context.started.elapsed().as_secs(),
        agents: AgentCounts { connected, silent, disconnected, unhealthy, total },
        ca_fingerprint,
        opamp_endpoint,
        public_url,
        restored_at,
        config,
        rollouts,
        versions: figures.versions.into_iter().take(LISTED as usize).map(version_count).collect(),
        failures: failures.into_iter().map(failure).collect(),
    }))
}

/// The figures and failures of the agents that a caller sees.
async fn figures(context: &Context, caller: &Caller) -> Result<(Figures, Vec<FailureGroup>), ApiError> {
    let store = &context.store;
    let Some(scope) = caller.scope() else {
        // Each goes through all agents, and the store reads on several threads.
        let (agents, configs, versions) =
            tokio::try_join!(store.agent_counts(), store.config_counts(), store.version_counts(LISTED))?;
        return Ok((
            Figures { agents, configs, versions, ..Figures::default() },
            context.configs.failure_groups(),
        ));
    };
    let (figures, plan) = (store.scope_figures(scope.clone()).await?, context.configs.plan());
    let mut failures = Vec::new();
    for (reason, &(agents, example)) in &figures.failures {
        failures.push(FailureGroup { reason: reason.clone(), agents, example });
    }
    failures.sort_by_key(|group| std::cmp::Reverse(group.agents));
    failures.truncate(LISTED as usize);
    failures.iter_mut().for_each(|group| group.reason = plan.secrets.mask(&group.reason));
    Ok((figures, failures))
}

/// The assignments that are on their way.
async fn rollouts(context: &Context, caller: &Caller) -> Result<Vec<Assignment>, ApiError> {
    let (plan, is_visible) = (context.configs.plan(), context.configs.visible(caller).await?);
    let is_open = |state| {
        !matches!(state, AssignmentState::Done | AssignmentState::Aborted | AssignmentState::RolledBack)
    };
    let open: Vec<_> =
        plan.assignments().iter().filter(|one| is_open(one.state) && is_visible(one.id)).collect();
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
