//! Routes for agent binaries and upgrades, and the download that hosts call.

use axum::Json;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use host_proto::upgrade::{FEATURE, MAX_BINARY, UpgradePhase, is_signature};
use hosting_api::upgrades::{AgentBinary, HostUpgrade, HostUpgradeList, NewHostUpgrade, UpgradedHost};
use hosting_model::hosting::Host;
use hosting_model::states::{HostUpgradeState, UpgradeState};
use hosting_store::upgrades::{Binary, HostProgress, HostState, Plan, Upgrade};
use model::Role;
use serde_json::json;
use server_base::blobs::files::is_digest;
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam};
use server_base::routes;
use utoipa_axum::router::OpenApiRouter;

use super::waves;
use crate::Context;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(upload))
        .routes(routes!(list, start))
        .routes(routes!(show))
        .routes(routes!(cancel))
}

/// Stores an agent binary of at most 1 GiB for a day. Requires the admin role.
#[utoipa::path(put, path = "/agent-binaries/{sha256}", operation_id = "put_agent_binary", tag = "hosts",
    request_body(content = String, content_type = "application/octet-stream"),
    params(("sha256" = String, Path, description = "SHA-256 of the body, in lowercase hexadecimal.")),
    responses((status = NO_CONTENT, description = "Stored.")))]
async fn upload(
    State(context): State<Context>,
    caller: Caller,
    PathParam(sha256): PathParam,
    request: Request,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Admin)?;
    let upload = context.blobs.receive(request, MAX_BINARY).await?;
    if upload.sha256 != sha256 {
        return Err(ApiError::parameter(
            "sha256",
            format!("checksum mismatch: the body has SHA-256 {}", upload.sha256),
        ));
    }
    let (size, entry) = (upload.size, caller.entry("agent-binary.upload", format!("agent-binary/{sha256}")));
    let _guard = context.blobs.commit(&context.store, upload).await?;
    context.store.put_agent_binary(sha256, size, entry).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The binary with this hash that a host of the published wire format is being upgraded to.
async fn offered_binary(context: &Context, sha256: &str) -> Result<Option<Binary>, ApiError> {
    let running =
        context.store.upgrades(None, 1).await?.pop().filter(|upgrade| upgrade.finished_at.is_none());
    let Some(Plan { binaries, hosts, .. }) = running.map(|upgrade| upgrade.plan) else { return Ok(None) };
    let Some(binary) = binaries.into_iter().find(|binary| binary.sha256 == sha256) else { return Ok(None) };
    for progress in hosts.iter().filter(|host| waves::is_active(host) && host.arch == binary.arch) {
        if context.store.host(progress.id.as_str()).await?.is_some_and(|host| host.facts.published_format) {
            return Ok(Some(binary));
        }
    }
    Ok(None)
}

/// Serves an uploaded binary to a host. The published wire format promises no token for this download and has no field
/// for the signature, so while such a host is upgraded, the binary and `SHA256.minisig` need only the hash.
pub(crate) async fn download(
    State(context): State<Context>,
    PathParam(sha256): PathParam,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let signed = sha256.strip_suffix(".minisig");
    match (offered_binary(&context, signed.unwrap_or(&sha256)).await?, signed) {
        (Some(binary), Some(_)) => return Ok(binary.signature.into_response()),
        (Some(_), None) => {}
        (None, _) => drop(crate::context::authenticate_host(&context, &headers).await?),
    }
    let size = context.store.agent_binary_size(sha256.clone()).await?;
    size.ok_or_else(|| ApiError::not_found("no agent binary has this hash"))?;
    let response = server_base::blobs::download::respond(&context.blobs, &sha256, &headers).await;
    response.map_err(|error| ApiError::internal(&error))
}

/// Starts an upgrade of the agents on hosts. Requires the admin role.
#[utoipa::path(post, path = "/host-upgrades", operation_id = "start_host_upgrade", tag = "hosts",
    request_body = NewHostUpgrade,
    responses((status = CREATED, description = "The upgrade has started.", body = HostUpgrade),
        (status = OK, description = "The plan of a dry run.", body = HostUpgrade)))]
async fn start(
    State(context): State<Context>,
    caller: Caller,
    Body(new): Body<NewHostUpgrade>,
) -> Result<(StatusCode, Json<HostUpgrade>), ApiError> {
    caller.require(Role::Admin)?;
    let (batch_size, timeout_seconds) = (new.batch_size.unwrap_or(50), new.timeout_seconds.unwrap_or(120));
    if batch_size == 0 {
        return Err(invalid("batch_size", "the batch size must be at least 1"));
    }
    if !(10..=3600).contains(&timeout_seconds) {
        return Err(invalid("timeout_seconds", "the timeout must be 10 s to 1 h"));
    }
    let binaries = binaries(&context, &new).await?;
    let plan = Plan { hosts: hosts(&context, &new).await?, binaries, batch_size, timeout_seconds };
    let busy = || ApiError::conflict("another upgrade is running; see `muster hosts upgrades list`");
    if context.store.upgrades(None, 1).await?.iter().any(|upgrade| upgrade.finished_at.is_none()) {
        return Err(busy());
    }
    let names: Vec<_> =
        plan.hosts.iter().filter(|host| host.state == HostState::Pending).map(|host| &host.name).collect();
    let hashes: Vec<_> = plan.binaries.iter().map(|binary| &binary.sha256).collect();
    let entry =
        caller.entry("host-upgrade.start", "").with(None, Some(json!({ "hosts": names, "sha256": hashes })));
    let mut upgrade = Upgrade {
        id: 0,
        plan,
        cancelled: false,
        created_by: caller.name(),
        created_at: entry.at,
        finished_at: None,
    };
    if new.dry_run {
        return Ok((StatusCode::OK, Json(upgrade_json(upgrade))));
    }
    upgrade.id = context.store.begin_upgrade(upgrade.plan.clone(), entry).await?.ok_or_else(busy)?;
    context.services.tasks.changed.send_replace(());
    Ok((StatusCode::CREATED, Json(upgrade_json(upgrade))))
}

async fn binaries(context: &Context, new: &NewHostUpgrade) -> Result<Vec<Binary>, ApiError> {
    if !(1..=16).contains(&new.binaries.len()) {
        return Err(invalid("binaries", "give 1 to 16 binaries"));
    }
    let mut all: Vec<Binary> = Vec::new();
    for AgentBinary { arch, sha256, signature, .. } in new.binaries.iter().cloned() {
        if !is_digest(&sha256) || !(1..=32).contains(&arch.len()) {
            return Err(invalid(
                "binaries",
                "each binary needs an architecture and a SHA-256 in lowercase hexadecimal",
            ));
        }
        if all.iter().any(|known| known.arch == arch) {
            return Err(invalid("binaries", format!("there are two binaries for {arch}")));
        }
        if !is_signature(&signature) {
            return Err(invalid(
                "binaries",
                format!("the signature for {arch} is not a minisign signature file"),
            ));
        }
        let size = context.store.agent_binary_size(sha256.clone()).await?.or(new.dry_run.then_some(0));
        let size =
            size.ok_or_else(|| invalid("binaries", format!("the binary {sha256} has not been uploaded")))?;
        all.push(Binary { arch, sha256, size, signature });
    }
    Ok(all)
}

/// Returns the hosts in upgrade order. A host that cannot be upgraded is skipped, or is an error if it was named.
async fn hosts(context: &Context, new: &NewHostUpgrade) -> Result<Vec<HostProgress>, ApiError> {
    let all = context.store.hosts().await?;
    let mut chosen: Vec<&Host> = if new.hosts.is_empty() { all.iter().collect() } else { Vec::new() };
    for name in &new.hosts {
        let host = all.iter().find(|host| host.name == *name || host.id.as_str() == name);
        let host = host.ok_or_else(|| ApiError::not_found(format!("there is no host {name}")))?;
        if !chosen.iter().any(|other| other.id == host.id) {
            chosen.push(host);
        }
    }
    let progress = |host: &Host| {
        let (name, arch) = (host.name.clone(), host.facts.arch.clone());
        let reason = match context.services.live.has_feature(&host.id, FEATURE) {
            None => Some(format!("{name} is not connected")),
            Some(false) => Some(format!(
                "the agent on {name} cannot upgrade itself; upgrade this host: replace its muster binary and \
                 run `systemctl restart muster-agent` there"
            )),
            Some(true) => (!new.binaries.iter().any(|known| known.arch == arch))
                .then(|| format!("{name} needs a binary for {arch}")),
        };
        let state = if reason.is_some() { HostState::Skipped } else { HostState::Pending };
        let from_version = host.agent_version.clone();
        HostProgress {
            id: host.id.clone(),
            name,
            arch,
            state,
            wave: None,
            heard_at: model::RunningTime::default(),
            from_version,
            to_version: None,
            reason,
        }
    };
    let hosts: Vec<_> = chosen.into_iter().map(progress).collect();
    let reasons: Vec<_> = hosts.iter().filter_map(|host| host.reason.as_deref()).collect();
    match reasons.first() {
        None if hosts.is_empty() => Err(ApiError::conflict("there are no hosts")),
        Some(reason) if !new.hosts.is_empty() || reasons.len() == hosts.len() => {
            Err(ApiError::conflict(*reason))
        }
        _ => Ok(hosts),
    }
}

/// Lists the last 20 upgrades.
#[utoipa::path(get, path = "/host-upgrades", operation_id = "list_host_upgrades", tag = "hosts",
    responses((status = OK, description = "The upgrades, newest first.", body = HostUpgradeList)))]
async fn list(State(context): State<Context>, _: Caller) -> Result<Json<HostUpgradeList>, ApiError> {
    let list = HostUpgradeList {
        items: context.store.upgrades(None, 20).await?.into_iter().map(upgrade_json).collect(),
    };
    Ok(Json(list))
}

/// Shows an upgrade with each host's progress.
#[utoipa::path(get, path = "/host-upgrades/{id}", operation_id = "show_host_upgrade", tag = "hosts",
    params(("id" = u64, Path, description = "The upgrade's number.")),
    responses((status = OK, description = "The upgrade.", body = HostUpgrade)))]
async fn show(
    State(context): State<Context>,
    _: Caller,
    PathParam(id): PathParam,
) -> Result<Json<HostUpgrade>, ApiError> {
    Ok(Json(upgrade_json(find(&context, &id).await?)))
}

/// Cancels an upgrade: the current wave finishes, and no other starts. Requires the admin role.
#[utoipa::path(post, path = "/host-upgrades/{id}/cancel", operation_id = "cancel_host_upgrade", tag = "hosts",
    params(("id" = u64, Path, description = "The upgrade's number.")),
    responses((status = OK, description = "The upgrade.", body = HostUpgrade)))]
async fn cancel(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
) -> Result<Json<HostUpgrade>, ApiError> {
    caller.require(Role::Admin)?;
    let upgrade = find(&context, &id).await?;
    let entry = caller.entry("host-upgrade.cancel", format!("host-upgrade/{}", upgrade.id));
    match context.store.cancel_upgrade(upgrade.id, entry).await? {
        true => Ok(Json(upgrade_json(upgrade))),
        false => Err(ApiError::conflict(format!("upgrade {} has already ended", upgrade.id))),
    }
}

async fn find(context: &Context, id: &str) -> Result<Upgrade, ApiError> {
    let number = id.parse().unwrap_or(0);
    let found = context.store.upgrades(Some(number), 1).await?.pop().filter(|upgrade| upgrade.id == number);
    found.ok_or_else(|| ApiError::not_found(format!("there is no upgrade {id}")))
}

fn invalid(field: &str, detail: impl Into<String>) -> ApiError {
    ApiError::unprocessable(Some(field.to_owned()), detail)
}

fn host_state(state: HostState) -> HostUpgradeState {
    match state {
        HostState::Pending => HostUpgradeState::Pending,
        HostState::Skipped => HostUpgradeState::Skipped,
        HostState::Started(UpgradePhase::Downloading) => HostUpgradeState::Downloading,
        HostState::Started(UpgradePhase::Restarting) => HostUpgradeState::Restarting,
        HostState::Started(UpgradePhase::Upgraded) => HostUpgradeState::Upgraded,
        HostState::Started(UpgradePhase::Unchanged) => HostUpgradeState::Unchanged,
        HostState::Started(UpgradePhase::Failed) => HostUpgradeState::Failed,
        HostState::Started(UpgradePhase::RolledBack) => HostUpgradeState::RolledBack,
    }
}

fn upgrade_json(upgrade: Upgrade) -> HostUpgrade {
    let mut json = HostUpgrade::default();
    let state = upgrade
        .finished_at
        .map_or(UpgradeState::Running, |_| waves::outcome(&upgrade.plan, upgrade.cancelled));
    json.id = upgrade.id;
    json.state = state.into();
    json.created_by = upgrade.created_by;
    json.created_at = clock::rfc3339(upgrade.created_at);
    json.finished_at = upgrade.finished_at.map(clock::rfc3339);

    for binary in upgrade.plan.binaries {
        let item = AgentBinary { arch: binary.arch, sha256: binary.sha256, signature: binary.signature };
        json.binaries.push(item);
    }
    for host in upgrade.plan.hosts {
        let item = UpgradedHost {
            state: host_state(host.state).into(),
            id: host.id.to_string(),
            name: host.name,
            wave: host.wave,
            reason: host.reason,
            from_version: host.from_version,
            to_version: host.to_version,
        };

        json.hosts.push(item);
    }
    json
}
