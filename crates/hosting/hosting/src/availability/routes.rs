//! Routes for failover, fencing, drain and placement.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use host_proto::Moment;
use hosting_api::availability::{Drain, DrainRequest, Failover, FenceRequest, HostOutage, ServicePlacement};
use hosting_core::services::views::HostViewQuery;
use hosting_model::hosting::{Host, HostMode, ProjectSnapshot};
use hosting_model::states::DrainAction;
use hosting_store::{Consent, HostChange, ProjectWrite};
use model::Role;
use scheduler::Presence;
use scheduler::desired::engine_volume_name;
use scheduler::mobility::{Abandoned, StatefulReplicas, check_fence, fenced};
use serde_json::json;
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam, PathParams};
use server_base::routes;
use store::{AuditEntry, Expected};
use utoipa_axum::router::OpenApiRouter;

use super::{drain, placement, plans};
use crate::context::plans::{DryRun, preview, retry_on_conflict, with_plan};
use crate::context::{Context, find_host};
use crate::services::actions::find_service;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(show_failover))
        .merge(with_plan(routes!(fail_over_host)))
        .merge(with_plan(routes!(fence_host)))
        .routes(routes!(show_drain))
        .merge(with_plan(routes!(drain_host)))
        .merge(with_plan(routes!(undrain_host)))
        .routes(routes!(show_placement))
}

/// Lists unresponsive hosts with their countdown to failover.
#[utoipa::path(get, path = "/failover", operation_id = "show_failover",
    tag = "hosts",
    responses((status = OK, description = "The timers and hosts.", body = Failover)))]
async fn show_failover(State(context): State<Context>, caller: Caller) -> Result<Json<Failover>, ApiError> {
    let live = &context.services.live;
    let monitor = live.monitor().clone();
    let timestamp = |at: Moment| clock::rfc3339(clock::now().after(at.since(live.now())));
    let hosts = context.store.hosts().await?.into_iter().filter_map(|host| {
        let outage = monitor.outages().get(&host.id).filter(|_| caller.can_access_host(&host.labels))?;
        Some(HostOutage {
            id: host.id.to_string(),
            name: host.name,
            state: outage.stage.as_str().to_owned(),
            failover_at: outage.failover_at.map(timestamp),
        })
    });
    Ok(Json(Failover {
        offline_after_seconds: live.timers.offline_after.as_secs(),
        failover_after_seconds: live.timers.failover_after.as_secs(),
        held_until: monitor.held_until().map(timestamp),
        hosts: hosts.collect(),
    }))
}

/// Starts an offline host's stateless replicas elsewhere without waiting. Requires the operator role.
#[utoipa::path(post, path = "/hosts/{host}/failover", operation_id = "fail_over_host",
    tag = "hosts",
    params(("host" = String, Path, description = "The host's name.")),
    responses((status = NO_CONTENT, description = "The host has failed over.")))]
async fn fail_over_host(
    State(context): State<Context>,
    caller: Caller,
    DryRun(dry_run): DryRun,
    PathParam(name): PathParam,
) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    let host = find_host(&context, &name).await?;
    if dry_run {
        require_offline(&context, &host)?;
        return Ok(preview(plans::failover(&host, &context.store.projects_on(host.id.clone()).await?)));
    }
    fail_over(&context, &caller, &host).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Declares an offline host dead: cordons it and starts its stranded replicas elsewhere. Requires the admin role.
#[utoipa::path(post, path = "/hosts/{host}/fence", operation_id = "fence_host",
    tag = "hosts", request_body = FenceRequest,
    params(("host" = String, Path, description = "The host's name.")),
    responses((status = NO_CONTENT, description = "The replicas are being rescheduled.")))]
async fn fence_host(
    State(context): State<Context>,
    caller: Caller,
    DryRun(dry_run): DryRun,
    PathParam(name): PathParam,
    Body(request): Body<FenceRequest>,
) -> Response {
    retry_on_conflict(|| try_fence(&context, &caller, dry_run, &name, &request)).await
}

async fn try_fence(
    context: &Context,
    caller: &Caller,
    dry_run: bool,
    name: &str,
    request: &FenceRequest,
) -> Result<Response, ApiError> {
    caller.require(Role::Admin)?;
    let host = find_host(context, name).await?;
    let mut projects = context.store.projects_on(host.id.clone()).await?;
    if let Some(project) = &request.project {
        projects.retain(|snapshot| snapshot.project.name == *project);
        if projects.is_empty() {
            return Err(ApiError::not_found(format!("there is no project {project} on {}", host.name)));
        }
    }
    require_offline(context, &host)?;
    let stateful =
        if request.empty_volumes { StatefulReplicas::StartEmpty } else { StatefulReplicas::StayStranded };
    for snapshot in &projects {
        let hosts =
            context.services.host_views(&HostViewQuery::project_hosts(snapshot, true).all_hosts()).await?;
        check_fence(snapshot, &host, stateful, &hosts)
            .map_err(|refusal| ApiError::conflict(refusal.to_string()))?;
    }
    if dry_run {
        return Ok(preview(plans::fence(&host, stateful, &projects)));
    }
    for snapshot in &projects {
        fence_project(context, caller, &host, snapshot, stateful).await?;
    }
    declare_dead(context, caller, &host).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Cordons an offline host, and fails it over at once.
pub async fn declare_dead(context: &Context, caller: &Caller, host: &Host) -> Result<(), ApiError> {
    set_mode(context, host, HostMode::Cordoned, entry(caller, "host.change", host)).await?;
    fail_over(context, caller, host).await
}

/// Forgets what a project abandons on a fenced host, so that the scheduler replaces it.
async fn fence_project(
    context: &Context,
    caller: &Caller,
    host: &Host,
    snapshot: &ProjectSnapshot,
    stateful: StatefulReplicas,
) -> Result<(), ApiError> {
    let project = &snapshot.project;
    let Abandoned { replicas, volumes } = fenced(snapshot, host, stateful);
    let names: Vec<_> = volumes.iter().map(|volume| &volume.spec.name).collect();
    let detail = json!({ "project": project.name, "replicas": replicas.len(), "volumes": names });
    let entries = vec![entry(caller, "host.fence", host).with(None, Some(detail))];

    // The fence's plan is made from the same selection.
    let consent = Consent::default()
        .forget(replicas.iter().map(|replica| &replica.id))
        .detach(volumes.iter().map(|volume| &volume.id));
    let mut writes = Vec::new();
    writes.extend(replicas.iter().map(|replica| ProjectWrite::DeleteReplica(replica.id.clone())));
    writes.extend(volumes.iter().map(|volume| ProjectWrite::AbandonVolume(volume.id.clone())));
    let writes = consent.confirm(writes);

    let engine_names = volumes.iter().map(|volume| engine_volume_name(snapshot, volume)).collect();
    context.store.forget_volumes(host.id.clone(), engine_names).await?;
    let expected = Expected::OneOf(vec![project.version]);
    context.store.write_steps(project.id.clone(), expected, writes, entries, clock::now()).await?;
    context.services.enqueue_reconcile(project.id.clone());
    context.hub.projects_changed([project.name.clone()]);
    Ok(())
}

/// Previews a drain, or shows its progress.
#[utoipa::path(get, path = "/hosts/{host}/drain", operation_id = "show_drain",
    tag = "hosts",
    params(("host" = String, Path, description = "The host's name.")),
    responses((status = OK, description = "The host's replicas.", body = Drain)))]
async fn show_drain(
    State(context): State<Context>,
    _: Caller,
    PathParam(name): PathParam,
) -> Result<Json<Drain>, ApiError> {
    Ok(Json(drain::status(&context.services, &find_host(&context, &name).await?).await?))
}

/// Moves a host's replicas to other hosts. Requires the operator role.
#[utoipa::path(post, path = "/hosts/{host}/drain", operation_id = "drain_host",
    tag = "hosts", request_body = DrainRequest,
    params(("host" = String, Path, description = "The host's name.")),
    responses((status = OK, description = "The host's replicas.", body = Drain)))]
async fn drain_host(
    State(context): State<Context>,
    caller: Caller,
    DryRun(dry_run): DryRun,
    PathParam(name): PathParam,
    Body(request): Body<DrainRequest>,
) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    let host = find_host(&context, &name).await?;
    // Only an undrain starts stopped replicas again.
    let stops = request.stop || host.mode == HostMode::Maintenance;
    let mode = if stops { HostMode::Maintenance } else { HostMode::Draining };
    if dry_run {
        let items = drain::status(&context.services, &host).await?.items;
        return Ok(preview(plans::drain(&host, mode, &items)));
    }
    if request.stop && host.mode != HostMode::Maintenance {
        let items = drain::status(&context.services, &host).await?.items;
        if items.iter().any(|item| DrainAction::of(&item.action) != Some(DrainAction::Stay)) {
            return Err(ApiError::conflict("some replicas can still move; drain without stop first"));
        }
    }
    let host = set_mode(&context, &host, mode, entry(&caller, "host.drain", &host)).await?;
    Ok(Json(drain::status(&context.services, &host).await?).into_response())
}

/// Ends a drain: stopped replicas start, and the host takes new ones. Requires the operator role.
#[utoipa::path(post, path = "/hosts/{host}/undrain", operation_id = "undrain_host",
    tag = "hosts",
    params(("host" = String, Path, description = "The host's name.")),
    responses((status = OK, description = "The host's replicas.", body = Drain)))]
async fn undrain_host(
    State(context): State<Context>,
    caller: Caller,
    DryRun(dry_run): DryRun,
    PathParam(name): PathParam,
) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    let host = find_host(&context, &name).await?;
    if dry_run {
        return Ok(preview(plans::undrain(&host, &drain::status(&context.services, &host).await?.items)));
    }
    let host = set_mode(&context, &host, HostMode::Normal, entry(&caller, "host.undrain", &host)).await?;
    Ok(Json(drain::status(&context.services, &host).await?).into_response())
}

/// Explains where a service's replicas are.
#[utoipa::path(get, path = "/services/{project}/{service}/placement", operation_id = "show_placement",
    tag = "services",
    params(("project" = String, Path, description = "The project's name."),
        ("service" = String, Path, description = "The service's name.")),
    responses((status = OK, description = "The reasons.", body = ServicePlacement)))]
async fn show_placement(
    State(context): State<Context>,
    caller: Caller,
    PathParams((project, name)): PathParams<(String, String)>,
) -> Result<Json<ServicePlacement>, ApiError> {
    let (snapshot, service) = find_service(&context, &project, &name).await?;
    let hosts =
        context.services.host_views(&HostViewQuery::project_hosts(&snapshot, true).all_hosts()).await?;
    let mut explained = placement::explain(&snapshot, &service, &hosts);
    explained.refusals.retain(|name, _| {
        hosts.iter().any(|view| view.host.name == *name && caller.can_access_host(&view.host.labels))
    });
    Ok(Json(explained))
}

fn entry(caller: &Caller, action: &'static str, host: &Host) -> AuditEntry {
    caller.entry(action, format!("host/{}", host.name))
}

pub fn require_offline(context: &Context, Host { id, name, .. }: &Host) -> Result<(), ApiError> {
    if context.services.live.presence(id) == Presence::Offline {
        return Ok(());
    }
    Err(ApiError::conflict(format!(
        "{name} is not offline. If it has just died, try again in a minute, when it has missed its heartbeats; \
         to empty a working host, run muster hosts drain {name}"
    )))
}

async fn fail_over(context: &Context, caller: &Caller, host: &Host) -> Result<(), ApiError> {
    require_offline(context, host)?;
    context.store.set_failed_over(host.id.clone(), true, entry(caller, "host.failover", host)).await?;
    context.services.live.monitor().fail_over(host.id.clone());
    Ok(())
}

async fn set_mode(
    context: &Context,
    host: &Host,
    mode: HostMode,
    entry: AuditEntry,
) -> Result<Host, ApiError> {
    let change = HostChange { mode: Some(mode), ..HostChange::default() };
    let host = context.store.change_host(host.id.clone(), change, Expected::Any, entry).await?;
    context.services.live.state_changed(&host.id);
    context.services.retry_unplaced();
    context.services.enqueue_projects_on(&host.id).await?;
    context.hub.hosts_changed([host.id.to_string()]);
    Ok(host)
}
