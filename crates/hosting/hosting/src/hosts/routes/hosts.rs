//! /api/v1/hosts and /api/v1/join-tokens.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use host_proto::message::DockerFacts;
use hosting_api::hosts::{
    ChangeHost, CreatedJoinToken, Host as HostJson, HostList, HostLog, HostLogLine, JoinToken as TokenJson,
    JoinTokenList, NewJoinToken,
};
use hosting_core::live::{LiveHostStatus, disks};
use hosting_model::hosting::{Host, HostMode, JoinToken, JoinTokenId};
use hosting_model::states::{HostLogLevel, HostLogSource, HostState};
use hosting_store::upgrades::Upgrade;
use hosting_store::{HostChange, HostRemovalOutcome, RemovalGuard};
use model::{LabelChange, Role, RunningTime, TokenHash};
use scheduler::Presence;
use scheduler::conditions::host::{HostFacts, conditions, problems};
use server_base::clock;
use server_base::clock::rfc3339;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, Parameters, PathParam};
use server_base::http::version::{IfMatch, WithEtag};

use super::plans;
use crate::conditions::{ProjectsByHost, by_host, recent_upgrade};
use crate::context::plans::{DryRun, preview};
use crate::context::{Context, find_host};

/// Default lifetime of a join token (JOIN-9).
const DEFAULT_TOKEN_TTL: Duration = Duration::from_secs(60 * 60);
const MAX_TOKEN_TTL_SECS: u64 = 7 * SECS_PER_DAY;
const SECS_PER_DAY: u64 = 24 * 60 * 60;

/// Lists hosts.
#[utoipa::path(get, path = "/hosts", operation_id = "list_hosts", tag = "hosts",
    responses((status = OK, description = "All hosts, sorted by name.", body = HostList)))]
pub(super) async fn list(State(context): State<Context>, caller: Caller) -> Result<Json<HostList>, ApiError> {
    let upgrade = recent_upgrade(&context).await?;
    let projects = context.store.placed_projects().await?;
    let (projects, mut items) = (by_host(&projects), Vec::new());
    for host in context.store.hosts().await?.into_iter().filter(|host| caller.can_access_host(&host.labels)) {
        items.push(describe_host(&context, &caller, host, &projects, upgrade.as_ref()).await?);
    }
    Ok(Json(HostList { items }))
}

/// Shows a host.
#[utoipa::path(get, path = "/hosts/{host}", operation_id = "show_host", tag = "hosts",
    params(("host" = String, Path, description = "The host's name or id.")),
    responses((status = OK, description = "The host.", body = HostJson)))]
pub(super) async fn show(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<Response, ApiError> {
    let host = find_host(&context, &name).await?;
    let version = host.version;
    Ok(WithEtag(version, Json(host_json(&context, &caller, host).await?)).into_response())
}

/// Updates a host. Requires the operator role, or admin to change allowed paths.
#[utoipa::path(patch, path = "/hosts/{host}", operation_id = "change_host", tag = "hosts", request_body = ChangeHost,
    params(("host" = String, Path, description = "The host's name or id.")),
    responses((status = OK, description = "The updated host.", body = HostJson)))]
pub(super) async fn change(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    DryRun(dry_run): DryRun,
    IfMatch(expected): IfMatch,
    Body(body): Body<ChangeHost>,
) -> Result<Response, ApiError> {
    caller.require(if body.allowed_paths.is_some() { Role::Admin } else { Role::Operator })?;
    let host = find_host(&context, &name).await?;
    let change = HostChange { scope: caller.scope().cloned(), ..validate_change(body)? };
    // Placements and the audit log refer to a host by name, and resuming removals affects every project's containers.
    if change.name.as_ref().is_some_and(|name| *name != host.name) || change.adopting.is_some() {
        caller.require_unscoped("renaming a host or allowing removals on it")?;
    }
    if let Some((scope, labels)) = caller.scope().zip(change.labels.as_ref()) {
        crate::context::scope::check_host_labels(&context.store, scope, &host, labels).await?;
    }
    if change.adopting == Some(false) {
        crate::context::require_checked_machine(&context, &host).await?;
    }
    if dry_run {
        let projects = context.store.projects_on(host.id.clone()).await?;
        let held = crate::holds::host_effects(&context, &host).await?;
        let domains = context.services.ingress.snapshot().await?.rows.domains.claims().len();
        let ingress = plans::ingress_effect(&host, &change, &context.store.hosts().await?, domains);
        return Ok(preview(plans::change(&host, &change, &projects, held, ingress)));
    }
    let entry = caller.entry("host.change", format!("host/{}", host.name));
    let host = context.store.change_host(host.id, change, expected, entry).await?;
    context.notify_host_changed(&host.id).await?;
    Ok(WithEtag(host.version, Json(host_json(&context, &caller, host).await?)).into_response())
}

fn validate_change(body: ChangeHost) -> Result<HostChange, ApiError> {
    let ChangeHost { name, labels, mode, allowed_paths, adopting } = body;
    let field = |name: &str, text: String| ApiError::unprocessable(Some(name.to_owned()), text);
    if name.as_ref().is_some_and(|name| *name != crate::hosts::routes::endpoint::host_name(name)) {
        let text =
            "a host name must be at most 63 lowercase letters and digits, with - and . allowed in between";
        return Err(field("name", text.to_owned()));
    }
    if let Some(labels) = &labels {
        LabelChange::replacing(labels.clone()).map_err(|error| field("labels", error.to_string()))?;
    }
    let mode = match mode {
        Some(mode_name) => {
            Some(HostMode::of(&mode_name).filter(|mode| !mode.is_draining()).ok_or_else(|| {
                field("mode", format!("invalid mode {mode_name:?}; use normal or cordoned"))
            })?)
        }
        None => None,
    };
    if let Some(path) = allowed_paths.iter().flatten().find(|path| !is_valid_path(path)) {
        let text = format!("{path:?} must be an absolute path without .. or control characters");
        return Err(field("allowed_paths", text));
    }
    Ok(HostChange { name, labels, mode, allowed_paths, adopting, scope: None })
}

fn is_valid_path(path: &str) -> bool {
    path.starts_with('/')
        && path.len() <= 4096
        && !path.split('/').any(|part| part == "..")
        && !path.chars().any(char::is_control)
}

/// Removes a host that has no workloads, leaving its containers untouched. Requires the operator role, or
/// admin with `force=true`, which recreates its volumes empty elsewhere.
#[utoipa::path(delete, path = "/hosts/{host}", operation_id = "remove_host", tag = "hosts",
    params(("host" = String, Path, description = "The host's name or id."),
        ("force" = Option<bool>, Query, description = "Remove the host even if it has services or \
             volumes. They are treated as lost, and services are rescheduled.")),
    responses((status = NO_CONTENT, description = "The host is removed and its token revoked.")))]
pub(super) async fn remove(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    DryRun(dry_run): DryRun,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let force = parameters.only(&["force"])?.parse("force", "true or false", |text| text.parse().ok())?;
    let force: bool = force.unwrap_or(false);
    caller.require(if force { Role::Admin } else { Role::Operator })?;
    let host = find_host(&context, &name).await?;
    crate::context::scope::check_host_removal(&caller, &host)?;
    let live = &context.services.live;
    let is_offline = live.presence(&host.id) == Presence::Offline;
    let guard = match (force, is_offline) {
        (true, _) => RemovalGuard::Force,
        (false, true) => RemovalGuard::DesiredResource,
        (false, false) => RemovalGuard::AnyResource,
    };
    if dry_run {
        let (projects, trash) = (
            context.store.projects_on(host.id.clone()).await?,
            context.store.trash_on(host.id.clone()).await?,
        );
        let trash = trash.iter().filter(|entry| caller.can_access_project(&entry.project));
        return Ok(preview(plans::removal(&host, guard, &projects, trash)));
    }
    let entry = caller.entry("host.remove", format!("host/{}", host.name));
    match context.store.remove_host(host.id.clone(), guard, entry).await? {
        HostRemovalOutcome::Removed(host, projects) => {
            context.services.topology.invalidate();
            live.forget(&host.id, &format!("removed by {}", caller.name()));
            context.hub.hosts_changed([host.id.to_string()]);
            context.services.ingress.hosts_changed();
            projects.into_iter().for_each(|project| context.services.enqueue_reconcile(project));
            Ok(StatusCode::NO_CONTENT.into_response())
        }
        HostRemovalOutcome::InUse(users) => Err(ApiError::conflict(plans::in_use(&host.name, &users))),
    }
}

/// Shows a host's recent errors and deployment steps, even if it is offline.
#[utoipa::path(get, path = "/hosts/{host}/log", operation_id = "show_host_log", tag = "hosts",
    params(("host" = String, Path, description = "The host's name or id."),
        ("limit" = Option<u32>, Query, description = "Maximum number of lines, 1 to 500.")),
    responses((status = OK, description = "The most recent lines.", body = HostLog)))]
pub(super) async fn log(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    parameters: Parameters,
) -> Result<Json<HostLog>, ApiError> {
    let limit = parameters.only(&["limit"])?.limit()?;
    let host = find_host(&context, &name).await?;
    let mut lines = context.store.host_log(host.id.clone(), limit).await?;
    // What is on the host now is in the caller's scope, but a replica that has left it may be another team's.
    if caller.scope().is_some() {
        let present = context.store.replicas_on(host.id).await?;
        lines.retain(|line| {
            line.quoted_replica().is_none_or(|quoted| present.iter().any(|(id, _)| id == quoted))
        });
    }
    let items = lines.into_iter().map(|line| HostLogLine {
        at: clock::rfc3339_micros(line.ts_us),
        level: HostLogLevel::from(line.level).into(),
        source: HostLogSource::from(line.source).into(),
        text: line.text,
    });
    Ok(Json(HostLog { items: items.collect() }))
}

/// Lists join tokens.
#[utoipa::path(get, path = "/join-tokens", operation_id = "list_join_tokens", tag = "hosts",
    responses((status = OK, description = "Up to 500 results, newest first.", body = JoinTokenList)))]
pub(super) async fn tokens(
    State(context): State<Context>,
    _: Caller,
) -> Result<Json<JoinTokenList>, ApiError> {
    let now = clock::now();
    let mut items = Vec::new();
    for token in context.store.join_tokens(500).await? {
        items.push(token_json(&context, token, now).await?);
    }
    Ok(Json(JoinTokenList { items }))
}

/// Creates a join token and its join command. Requires the operator role.
#[utoipa::path(post, path = "/join-tokens", operation_id = "create_join_token", tag = "hosts",
    request_body = NewJoinToken,
    responses((status = CREATED, description = "The token and join command, shown only once.",
        body = CreatedJoinToken)))]
pub(super) async fn create_token(
    State(context): State<Context>,
    caller: Caller,
    Body(new): Body<NewJoinToken>,
) -> Result<(StatusCode, Json<CreatedJoinToken>), ApiError> {
    caller.require(Role::Operator)?;
    let NewJoinToken { host_name, expires_in_seconds, for_host, take_over } = new;
    if take_over {
        caller.require(Role::Admin)?;
        caller.require_unscoped("taking over a host")?;
    }
    let field = |name: &str, text: String| ApiError::unprocessable(Some(name.to_owned()), text);
    if expires_in_seconds.is_some_and(|seconds| !(1..=MAX_TOKEN_TTL_SECS).contains(&seconds)) {
        let text = format!(
            "a join token's lifetime must be between 1 second and {} days",
            MAX_TOKEN_TTL_SECS / SECS_PER_DAY
        );
        return Err(field("expires_in_seconds", text));
    }
    let name = host_name.unwrap_or_default();
    if !name.is_empty() && name != crate::hosts::routes::endpoint::host_name(&name) {
        let text =
            "a host name must be at most 63 lowercase letters and digits, with - and . allowed in between";
        return Err(field("host_name", text.to_owned()));
    }
    if !name.is_empty() && context.store.host(name.clone()).await?.is_some() {
        let text = format!("host {name} already exists; choose another name, or replace that host");
        return Err(ApiError::conflict(text));
    }
    let for_host = match for_host {
        Some(name) => Some(find_host(&context, &name).await?.id),
        None => None,
    };
    let random = server_base::random::bytes::<32>().map_err(|error| ApiError::internal(&error))?;
    let prefix = if take_over { super::endpoint::TAKEOVER_TOKEN_PREFIX } else { "mst_join_" };
    let text = format!("{prefix}{}", hex::encode(random));
    let created_at = clock::now();
    let ttl = expires_in_seconds.map_or(DEFAULT_TOKEN_TTL, Duration::from_secs);
    let new = hosting_store::NewJoinToken {
        sha256: TokenHash::of(&text),
        host_name: name,
        for_host,
        created_by: caller.name(),
        created_at,
        expires_at: clock::to_wall(created_at).after(ttl),
    };
    let token = context.store.create_join_token(new, caller.entry("join-token.create", "join-token")).await?;
    let (agents, info) = (context.agents.clone(), context.info.clone());
    let command_token = text.clone();
    let command = server_base::tasks::blocking(move || {
        agents.command(&info.public_url, info.ca_pem.as_deref(), &command_token)
    });
    let mut command = command.await.map_err(|error| ApiError::internal(&error))?;
    if take_over {
        command.push_str(" --take-over");
    }
    let item = token_json(&context, token, created_at).await?;
    Ok((StatusCode::CREATED, Json(CreatedJoinToken { item, token: text, command })))
}

/// Revokes a join token. A host that already joined is unaffected. Requires the operator role.
#[utoipa::path(delete, path = "/join-tokens/{id}", operation_id = "revoke_join_token", tag = "hosts",
    params(("id" = String, Path, description = "The token's id.")),
    responses((status = NO_CONTENT, description = "Revoked.")))]
pub(super) async fn revoke_token(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Operator)?;
    let number: i64 =
        id.parse().map_err(|_| ApiError::parameter("id", "the join token ID must be a number"))?;
    let entry = caller.entry("join-token.revoke", format!("join-token/{number}"));
    let revoked = context.store.revoke_join_token(JoinTokenId(number), clock::now(), entry).await?;
    match revoked {
        Some(_) => Ok(StatusCode::NO_CONTENT),
        None => Err(ApiError::not_found(format!("there is no join token {number}"))),
    }
}

async fn token_json(context: &Context, token: JoinToken, now: RunningTime) -> Result<TokenJson, ApiError> {
    let state = token.state(clock::to_wall(now)).as_str().to_owned();
    let name = async |id: &host_proto::id::HostId| -> Result<String, ApiError> {
        let host = context.store.host(id.as_str()).await?;
        Ok(host.map_or_else(|| id.to_string(), |host| host.name))
    };
    let for_host = match &token.for_host {
        Some(id) => Some(name(id).await?),
        None => None,
    };
    let used_by = match &token.used {
        Some((_, id)) => Some(name(id).await?),
        None => None,
    };
    Ok(TokenJson {
        id: token.id.0.to_string(),
        state,
        host_name: token.host_name,
        for_host,
        created_by: token.created_by,
        created_at: rfc3339(token.created_at),
        expires_at: rfc3339(token.expires_at),
        used_at: token.used.as_ref().map(|(at, _)| rfc3339(*at)),
        used_by,
    })
}

async fn host_json(context: &Context, caller: &Caller, host: Host) -> Result<HostJson, ApiError> {
    let upgrade = recent_upgrade(context).await?;
    let projects = context.store.shared_projects_on(host.id.clone()).await?;
    describe_host(context, caller, host, &by_host(&projects), upgrade.as_ref()).await
}

async fn describe_host(
    context: &Context,
    caller: &Caller,
    host: Host,
    projects: &ProjectsByHost<'_>,
    upgrade: Option<&Upgrade>,
) -> Result<HostJson, ApiError> {
    let may_change = crate::context::scope::may_change_host(&context.store, caller, &host).await?;
    let status = context.services.live.status(&host.id);
    let facts = crate::conditions::host_facts(context, &host, projects, upgrade).await?;
    let conditions = context.status.json(&host.name, conditions(&facts));
    let facts = redact_for_caller(caller, facts);
    let problems = problems(&facts);
    let (desired, ready) = (facts.replicas().count(), facts.ready());
    let disks = disks::latest(&host.facts, status.metrics.as_deref());
    let disk = disks::image_disk(&disks, engine(&host, &status).or(host.facts.docker.as_ref()));
    let engine = engine(&host, &status).map(|engine| engine.version.clone());
    let since = status.connected_at.or(host.last_seen).map(rfc3339);
    let missing = scheduler::published::MISSING_FEATURES.into_iter().filter(|_| host.facts.published_format);
    Ok(HostJson {
        state: state(&host, &status).into(),
        since,
        mode: host.mode.as_str().to_owned(),
        adopting: host.adopting,
        mesh_ip: host.mesh_ip.to_string(),
        address: status.address.map(|ip| ip.to_string()),
        missing_features: missing.map(str::to_owned).collect(),
        os: host.facts.os_release.clone(),
        kernel: host.facts.kernel.clone(),
        arch: host.facts.arch.clone(),
        cpus: host.facts.cpu_count,
        memory_bytes: host.facts.memory_bytes,
        memory_available_bytes: status
            .metrics
            .as_ref()
            .map(|metrics| metrics.host.mem_available_bytes.min(host.facts.memory_bytes)),
        cpu_used: status.cpu_used,
        disk_total_bytes: disk.map_or(0, |disk| disk.total_bytes),
        disk_free_bytes: disk.map_or(0, |disk| disk.free_bytes),
        engine,
        replicas: saturating_u32(desired),
        ready: saturating_u32(ready),
        generation: status.generation,
        in_sync: status.in_sync,
        problems,
        conditions,
        clock_skew_ms: status.skew_ms,
        joined_at: rfc3339(host.joined_at),
        last_seen: status.last_seen.or(host.last_seen).map(rfc3339),
        may_change,
        version: host.version,
        id: host.id.to_string(),
        name: host.name,
        labels: host.labels,
        allowed_paths: host.allowed_paths,
        agent_version: host.agent_version,
        machine_id: host.machine_id,
    })
}

/// Leaves out the facts that name the containers, volumes and networks of projects outside the caller's scope.
fn redact_for_caller<'a>(caller: &Caller, mut facts: HostFacts<'a>) -> HostFacts<'a> {
    let all = facts.projects.len();
    facts.projects.retain(|snapshot| caller.can_access_project(&snapshot.project.name));
    if facts.projects.len() < all && !(facts.items.is_empty() && facts.incidents.is_empty()) {
        facts.incidents = vec!["it has problems that only a role without a scope can see".to_owned()];
        facts.items.clear();
    }
    if caller.scope().is_some() {
        facts.leftover_volumes.retain(|volume| volume.host_id.is_some());
    }
    facts
}

/// Returns the state shown for a host.
fn state(host: &Host, status: &LiveHostStatus) -> HostState {
    match (status.connected_at.is_some() || status.online, host.last_seen) {
        (true, _) => HostState::Online,
        (false, None) => HostState::Joining,
        (false, Some(_)) => HostState::Offline,
    }
}

/// Returns the host's current engine, or the last known one if it is disconnected.
fn engine<'a>(host: &'a Host, status: &'a LiveHostStatus) -> Option<&'a DockerFacts> {
    match status.connected_at {
        Some(_) => status.engine.as_ref(),
        None => host.facts.docker.as_ref(),
    }
}

fn saturating_u32(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
