//! /api/agent/v1: the endpoint where hosts join and connect. It accepts only join tokens and host tokens, not sessions
//! or API tokens.

use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, Request, StatusCode, header};
use axum::response::{IntoResponse, Response};
use host_proto::Trim;
use host_proto::id::HostId;
use host_proto::join::{
    JoinError, JoinRequest, JoinResponse, MAX_JOIN_BYTES, MeshAddress, RegistryAddress, TrustAnchor,
};
use host_proto::message::CloseCode;
use host_proto::secret::Secret;
use hosting_core::services::allocate::{random, unsigned_millis};
use hosting_model::hosting::Host;
use hosting_store::{JoinAttempt, JoinOutcome};
use model::TokenHash;
use serde_json::json;
use server_base::clock;
use server_base::http::client_address::Client;
use server_base::http::problem::ApiError;
use server_base::http::request::{PathParam, parse_json};
use store::{Actor, ActorKind, AuditEntry};
use tokio::time::Instant;
use tokio_util::io::ReaderStream;

use crate::context::{Context, authenticate_host, bearer};
use crate::hosts::link::{self, HostPeer};

/// Maximum length of a host name.
const MAX_NAME: usize = 63;
/// Begins a token that lets a machine bring projects. The stored hash covers it, so no other token can be given it.
pub(super) const TAKEOVER_TOKEN_PREFIX: &str = "mst_join_takeover_";
const NEEDS_TAKEOVER_TOKEN: &str = "this machine runs the containers of another server; to keep them, join it with the \
                                    command from `muster hosts add --take-over`, or else remove them first";

/// Joins a machine as a host (JOIN-2 to JOIN-4).
pub(super) async fn join(
    State(context): State<Context>,
    client: Client,
    request: Request<Body>,
) -> Result<Response, ApiError> {
    let address = client.address.ip();
    // Token guessing is throttled per address, like logins (JOIN-9).
    let attempt = match context.throttle.take(address, "join", clock::now()) {
        Ok(attempt) => attempt,
        Err(wait) => {
            return Ok(join_error(JoinError::RateLimited, "too many join attempts", None, Some(wait)));
        }
    };
    let bytes = axum::body::to_bytes(request.into_body(), MAX_JOIN_BYTES).await;
    let bytes = bytes.map_err(|_| ApiError::too_large(MAX_JOIN_BYTES))?;
    let request = read_join_request(&bytes)?;
    let token = server_base::random::bytes::<32>().map_err(|error| ApiError::internal(&error))?;
    let host_token = link::host_token(&token);
    let joined = context
        .store
        .join(join_attempt(&context, &request, &host_token)?, entry(address.to_string()))
        .await?;
    match joined {
        JoinOutcome::Host { host, is_retry } => {
            context.throttle.succeeded(attempt, clock::now());
            tracing::info!(host = %host.id, %address, again = is_retry, "the machine at {address} joined as host {}",
                host.name);
            if !is_retry {
                // The replaced machine's token is no longer valid, so it must not receive any more messages.
                context.services.live.replace_machine(&host.id);
                context.services.topology.invalidate();
            }
            if host.adopting {
                context.machine_replaced.notify_one();
            }
            hosting_core::live::notify_now_and_when_offline(
                &context.hub,
                &host.id,
                Instant::now() + context.services.live.timers.offline_after,
            );
            let response = JoinResponse {
                host_id: host.id.clone(),
                name: host.name.clone(),
                host_token: Secret::new(host_token),
                mesh: MeshAddress {
                    ip: host.mesh_ip.into(),
                    subnet: context.services.mesh.to_string(),
                    listen_port: host_proto::mesh::PORT,
                    mtu_max: 1420,
                },
                registry: registry(&context),
                connect_url: connect_url(&context),
                trust_anchors: anchors(&context),
            };
            Ok(join_response(&context, &host, response))
        }
        JoinOutcome::Invalid => {
            let text = "the join token is unknown, revoked, or already used by another machine";
            Ok(join_error(JoinError::JoinTokenInvalid, text, None, None))
        }
        JoinOutcome::Expired => {
            let text = "the join token has expired";
            Ok(join_error(JoinError::JoinTokenExpired, text, None, None))
        }
        JoinOutcome::Duplicate(id) => {
            let text = "the token or this machine already belongs to another host; a token joins one \
                 machine, and a machine can be only one host";
            tracing::warn!(%address, existing = %id, "the machine at {address} tried to join as an \
                 existing host");
            Ok(join_error(JoinError::DuplicateHost, text, Some(&id), None))
        }
        JoinOutcome::NeedsTakeoverToken => Err(ApiError::conflict(NEEDS_TAKEOVER_TOKEN)),
        JoinOutcome::Full => {
            let text = format!("no free address in {}", context.services.mesh);
            Ok(join_error(JoinError::SubnetExhausted, &text, None, None))
        }
    }
}

/// Reads a request in either wire format.
fn read_join_request(body: &[u8]) -> Result<JoinRequest, ApiError> {
    let published = published_wire::join::read_request(body);
    let is_published = published.is_some();
    let mut request: JoinRequest = published
        .unwrap_or_else(|| parse_json(body).map_err(|error| error.detail().to_owned()))
        .map_err(|reason| ApiError::malformed(format!("invalid join request: {reason}")))?;
    request.facts.published_format = is_published;
    request.facts.trim();
    validate_join_request(&request).map_err(|text| ApiError::unprocessable(None, text))?;
    Ok(request)
}

fn join_response(context: &Context, host: &Host, response: JoinResponse) -> Response {
    if !host.facts.published_format {
        return (StatusCode::CREATED, axum::Json(response)).into_response();
    }
    let (epoch, networks) = (context.services.epoch_of(host), context.services.networks.to_string());
    let body = published_wire::join::write_response(&response, epoch, &networks);
    ([(header::CONTENT_TYPE, "application/json")], body).into_response()
}

fn registry(context: &Context) -> RegistryAddress {
    let address = Some(context.public_authority());
    RegistryAddress { address, ca_pem: context.info.ca_pem.clone() }
}

fn join_attempt(context: &Context, request: &JoinRequest, host_token: &str) -> Result<JoinAttempt, ApiError> {
    let now = clock::now();
    let requested = request.requested_name.as_deref().unwrap_or(&request.facts.hostname);
    Ok(JoinAttempt {
        token: TokenHash::of(request.join_token.expose()),
        machine_id: request.machine_id.clone(),
        instance_id: request.instance_id.clone(),
        wg_public_key: request.wg_public_key.clone(),
        facts: request.facts.clone(),
        agent_version: String::new(),
        requested_name: host_name(requested),
        new_id: HostId::generate(unsigned_millis(now), random()?),
        previous: request.previous.clone().filter(|previous| {
            previous.left_epoch.as_deref() != Some(context.services.epoch())
                && !request.facts.published_format
        }),
        may_take_over: request.join_token.expose().starts_with(TAKEOVER_TOKEN_PREFIX),
        host_token: TokenHash::of(host_token),
        mesh: context.services.mesh,
        now,
    })
}

/// Accepts a host's WebSocket connection (CONNECT-1).
pub(super) async fn connect(
    State(context): State<Context>,
    client: Client,
    mut request: Request<Body>,
) -> Result<Response, ApiError> {
    let address = client.address.ip();
    let token = bearer(request.headers()).ok_or_else(unauthorized)?;
    let hash = TokenHash::of(token);
    let link = context.store.host_of_token(hash, clock::now()).await?;
    // An agent of ours may lose its subprotocol to a proxy, so its absence alone does not decide.
    let is_published = !request.headers().contains_key(header::SEC_WEBSOCKET_PROTOCOL)
        && (request.headers().contains_key(published_wire::VERSION_HEADER)
            || link.as_ref().is_some_and(|link| link.host.facts.published_format));
    let Some(link) = link else {
        tracing::warn!(%address, "a host at {address} presented an unknown, revoked or expired token");
        if is_published {
            return close_as_unknown(&mut request).ok_or_else(unauthorized);
        }
        return crate::mesh::clones::refuse_expired(&context.services, request.headers(), address)
            .ok_or_else(unauthorized);
    };
    let published = is_published.then(|| link::published::settings(&context, &link.host, token));
    let Some((response, accepted)) = link::accept(&mut request) else {
        return Err(ApiError::parameter("upgrade", "this endpoint requires a WebSocket upgrade"));
    };
    tokio::spawn(async move {
        let Some(socket) = accepted.open(published).await else { return };
        link::serve(&context, HostPeer { link, token: hash, address }, socket).await;
    });
    Ok(response)
}

/// In the published wire format, a refusal is the reason of a close frame.
fn close_as_unknown(request: &mut Request<Body>) -> Option<Response> {
    let (response, accepted) = link::accept(request)?;
    tokio::spawn(async move {
        if let Some(mut socket) = accepted.open(None).await {
            socket.close(CloseCode::Unauthorized, "unknown_host").await;
        }
    });
    Some(response)
}

/// Serves the install script.
pub(super) async fn script(State(context): State<Context>) -> Result<Response, ApiError> {
    let text = server_base::tasks::blocking(move || {
        context.agents.script(&context.info.public_url, context.info.ca_pem.as_deref())
    })
    .await
    .map_err(|error| ApiError::internal(&error))?;
    let headers =
        [(header::CONTENT_TYPE, "text/x-shellscript; charset=utf-8"), (header::CACHE_CONTROL, "no-store")];
    Ok((headers, text).into_response())
}

/// Serves the agent binary for an architecture.
pub(super) async fn binary(
    State(context): State<Context>,
    PathParam(arch): PathParam,
) -> Result<Response, ApiError> {
    let agents = context.agents.clone();
    let found = server_base::tasks::blocking(move || agents.all().get(&arch).cloned()).await;
    let found = found.map_err(|error| ApiError::internal(&error))?;
    let found = found.ok_or_else(|| ApiError::not_found("no agent binary for this architecture"))?;
    let file = tokio::fs::File::open(&found.path).await.map_err(|error| ApiError::internal(&error))?;
    let mut response = Response::new(Body::from_stream(ReaderStream::with_capacity(file, 256 << 10)));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    headers.insert(header::CONTENT_LENGTH, HeaderValue::from(found.size));
    if let Ok(tag) = HeaderValue::try_from(format!("\"{}\"", found.sha256)) {
        headers.insert(header::ETAG, tag);
    }
    Ok(response)
}

fn unauthorized() -> ApiError {
    ApiError::invalid_host_token()
}

/// Converts `https://muster.example` to `wss://muster.example/api/agent/v1/connect`.
fn connect_url(context: &Context) -> String {
    let scheme = if context.info.public_url.starts_with("http://") { "ws" } else { "wss" };
    format!("{scheme}://{}{}", context.public_authority(), host_proto::join::CONNECT_PATH)
}

fn anchors(context: &Context) -> Vec<TrustAnchor> {
    match (&context.info.ca_pem, &context.info.ca_fingerprint) {
        (Some(pem), Some(_)) => vec![TrustAnchor::Ca { pem: pem.clone() }],
        _ => vec![TrustAnchor::System],
    }
}

/// Builds a problem response for a failed join, including the error code that agents act on.
fn join_error(error: JoinError, text: &str, existing: Option<&HostId>, wait: Option<Duration>) -> Response {
    let status = StatusCode::from_u16(error.status()).unwrap_or(StatusCode::UNAUTHORIZED);
    let body = json!({
        "type": "urn:muster:problem:join",
        "title": status.canonical_reason().unwrap_or("Refused"),
        "status": error.status(),
        "detail": text,
        "code": error,
        "existing_host_id": existing.map(HostId::as_str),
    });
    let mut response = (status, axum::Json(body)).into_response();
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(api_base::problem::CONTENT_TYPE));
    if let Some(wait) = wait {
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(wait.as_secs().max(1)));
    }
    response
}

fn entry(address: String) -> AuditEntry {
    let actor = Actor { kind: ActorKind::System, name: "join token".to_owned() };
    AuditEntry {
        at: clock::now(),
        actor,
        address,
        action: "host.join",
        object: "host".to_owned(),
        before: None,
        after: None,
        event: None,
    }
}

/// Checks that identifiers that are stored and displayed are short and printable.
fn validate_join_request(request: &JoinRequest) -> Result<(), String> {
    let (machine_id, wg_public_key, minimum) = match request.facts.published_format {
        true => ("machineId", "wgPublicKey", 1),
        false => ("machine_id", "wg_public_key", 8),
    };
    let texts = [
        (machine_id, &request.machine_id),
        ("instance_id", &request.instance_id),
        (wg_public_key, &request.wg_public_key),
    ];
    for (name, text) in texts {
        let is_valid =
            (minimum..=128).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_valid {
            return Err(format!("{name} must be {minimum} to 128 printable characters"));
        }
    }
    Ok(())
}

/// Converts a requested name to a valid DNS name. Returns `host` if no valid characters remain.
pub(super) fn host_name(requested: &str) -> String {
    let sanitized: String = requested
        .chars()
        .map(|c| c.to_ascii_lowercase())
        .filter(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '-' | '.'))
        .take(MAX_NAME)
        .collect();
    let name = sanitized.trim_matches(['-', '.']);
    if name.is_empty() { "host".to_owned() } else { name.to_owned() }
}

/// Serves a blob to a host that needs it (R25).
pub(super) async fn blob(
    State(context): State<Context>,
    PathParam(sha256): PathParam,
    headers: HeaderMap,
) -> Result<Vec<u8>, ApiError> {
    let host = authenticate_host(&context, &headers).await?;
    let sealed = context.store.content_for_host(sha256.clone(), host).await?;
    let sealed = sealed.ok_or_else(|| ApiError::not_found("no replica on this host needs that blob"))?;
    server_base::blobs::chunks::open(&context.sealer, &sha256, &sealed)
        .map_err(|error| ApiError::internal(&error))
}
