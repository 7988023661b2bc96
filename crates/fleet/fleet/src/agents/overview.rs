//! /api/v1/overview: summary statistics for the server and its fleet.

use axum::Json;
use axum::extract::State;
use fleet_api::assignments::Assignment;
use fleet_api::overview::{AgentCounts, ConfigCounts, Failure, Overview, VersionCount};
use fleet_core::configs::FailureGroup;
use fleet_model::{AssignmentState, ConfigState};
use fleet_store::agents::query::FleetStats;
use server_base::http::caller::Caller;
use server_base::http::context::ServerMetadata;
use server_base::http::problem::ApiError;

use crate::configs::config_json;
use crate::context::Context;

/// Maximum number of versions and failures listed.
const MAX_LISTED: u32 = 20;

/// Shows a summary of the server and its fleet.
#[utoipa::path(get, path = "/overview", operation_id = "show_overview", tag = "server",
    responses((status = OK, description = "The summary counts.", body = Overview)))]
pub(super) async fn show(State(context): State<Context>, caller: Caller) -> Result<Json<Overview>, ApiError> {
    let ServerMetadata {
        version,
        restored_at,
        ca_fingerprint,
        opamp_endpoint,
        public_url,
        development,
        secure: _,
        ca_pem: _,
    } = context.info.clone();
    let attention = async { Ok(crate::agent_conditions::count(&context, caller.scope().cloned()).await?) };
    let ((stats, failures), rollouts, attention) =
        tokio::try_join!(load_stats(&context, &caller), rollouts(&context, &caller), attention)?;
    let fleet_store::AgentCounts { connected, silent, disconnected, unhealthy, total, .. } = stats.agents;
    let count_of = |state| stats.configs.get(&state).copied().unwrap_or(0);
    let config = ConfigCounts {
        in_sync: count_of(ConfigState::InSync),
        offered: count_of(ConfigState::Offered),
        applying: count_of(ConfigState::Applying),
        failed: count_of(ConfigState::Failed),
        drifted: count_of(ConfigState::Drifted),
        not_configurable: count_of(ConfigState::NotConfigurable),
        unmanaged: count_of(ConfigState::Unmanaged),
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
        versions: stats.versions.into_iter().take(MAX_LISTED as usize).map(version_count).collect(),
        failures: failures.into_iter().map(failure).collect(),
        attention,
        development,
    }))
}

/// Returns statistics and failures for the agents visible to the caller.
async fn load_stats(context: &Context, caller: &Caller) -> Result<(FleetStats, Vec<FailureGroup>), ApiError> {
    let store = &context.store;
    let Some(scope) = caller.scope() else {
        // Each query scans all agents. The store runs reads on several threads.
        let (agents, configs, versions) =
            tokio::try_join!(store.agent_counts(), store.config_counts(), store.version_counts(MAX_LISTED))?;
        return Ok((
            FleetStats { agents, configs, versions, ..FleetStats::default() },
            context.configs.failure_groups(),
        ));
    };
    let (stats, plan) = (store.scope_stats(scope.clone()).await?, context.configs.plan());
    let mut failures = Vec::new();
    for (reason, &(agents, example)) in &stats.failures {
        failures.push(FailureGroup { reason: reason.clone(), agents, example });
    }
    failures.sort_by_key(|group| std::cmp::Reverse(group.agents));
    failures.truncate(MAX_LISTED as usize);
    failures.iter_mut().for_each(|group| group.reason = plan.secrets.mask(&group.reason));
    Ok((stats, failures))
}

/// Returns the assignments with a rollout in progress.
async fn rollouts(context: &Context, caller: &Caller) -> Result<Vec<Assignment>, ApiError> {
    let (plan, is_visible) =
        (context.configs.plan(), crate::configs::scope::visible(&context.configs, caller).await?);
    let is_open = |state| {
        !matches!(state, AssignmentState::Done | AssignmentState::Aborted | AssignmentState::RolledBack)
    };
    let open: Vec<_> = plan
        .assignments()
        .iter()
        .filter(|assignment| is_open(assignment.state) && is_visible(assignment.id))
        .collect();
    if open.is_empty() {
        return Ok(Vec::new());
    }
    let stats = config_json::AssignmentStats::load(context, &plan, open.iter().copied()).await?;
    let json = |assignment: &fleet_model::Assignment| {
        // These are open rollouts, so the batch size is the one in effect.
        let mut json = config_json::assignment(&stats, assignment);
        json.batch_percent = assignment.rollout_percent.into();
        json
    };
    Ok(open.into_iter().map(json).collect())
}

fn version_count(count: fleet_store::VersionCount) -> VersionCount {
    let fleet_store::VersionCount { name, version, agents } = count;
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
    let pem = context.info.ca_pem.clone().filter(|_| context.info.ca_fingerprint.is_some());
    let pem = pem.ok_or_else(|| ApiError::not_found("this server does not use its built-in CA"))?;
    Ok((
        [
            ("content-type", "application/x-pem-file"),
            ("content-disposition", "attachment; filename=muster-ca.pem"),
        ],
        pem,
    ))
}
