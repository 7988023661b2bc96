//! Joins this machine as a host (JOIN-2) with one HTTPS request to a server whose CA is pinned (JOIN-10). The keys are
//! persisted first, so that the request can be retried if the response is lost (JOIN-8).

mod handover;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host_proto::Secret;
use host_proto::join::handover::HandoverReport;
use host_proto::join::{JOIN_PATH, JoinError, JoinRequest, JoinResponse, TrustAnchor};
use host_proto::message::Facts;
use http::{Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use rustls::ClientConfig;

use self::handover::Previous;
use crate::cache::CacheError;
use crate::dial::{Connection, Endpoint};
use crate::identity::{Identity, IdentityError, Joined, WireFormat};
use crate::leave::{self, LeaveError};
use crate::options::Options;
use crate::socket::problem;
use crate::trust::{self, TrustError};

/// Timeout for the whole request.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum response size in bytes.
const MAX_RESPONSE_BYTES: usize = 1024 * 1024;

/// Options for `join`.
#[derive(Debug, Clone)]
pub struct JoinOptions {
    /// The agent's paths and settings.
    pub agent: Options,
    /// The control plane: `https://cp.example:5050`.
    pub server: String,
    /// The single-use join token.
    pub token: Secret,
    /// Trust anchors for the server's certificate, from the join command.
    pub trust: Vec<TrustAnchor>,
    /// The requested host name. Defaults to the hostname.
    pub name: Option<String>,
    /// The server's wire format. Detected if absent.
    pub format: Option<WireFormat>,
}

/// Why a join failed.
#[derive(Debug, thiserror::Error)]
pub enum JoinFailure {
    /// The machine has already joined.
    #[error("this machine already joined as host {name}; run `muster agent leave` first")]
    AlreadyJoined { name: String },
    /// The machine runs projects for the server that it has joined, which leaving would take down.
    #[error("this machine already joined as host {name}, and serves {}; nothing was changed", projects.join(", "))]
    RunsProjects { name: String, projects: Vec<String> },
    #[error("this machine has no state of a previous server to take over; join it without --take-over")]
    NothingToTakeOver,
    #[error("the control plane cannot take over a host; nothing was changed on this machine")]
    CannotTakeOver,
    #[error(transparent)]
    Cache(#[from] CacheError),
    /// The records or the server's backups cannot be read.
    #[error("cannot read what this host keeps for its server in {}", path.display())]
    Kept {
        path: std::path::PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// What the machine had as its previous host cannot be stopped or removed.
    #[error(transparent)]
    Leave(#[from] LeaveError),
    /// Its identity cannot be read or written.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The machine id cannot be read.
    #[error("the machine-id {}", path.display())]
    MachineId {
        path: std::path::PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// The trust anchors are invalid.
    #[error(transparent)]
    Trust(#[from] TrustError),
    /// The server is unreachable. The same command can be retried.
    #[error("cannot reach the control plane: {0}")]
    Unreachable(String),
    /// The server rejected the join.
    #[error("{}", refusal_message(*code, message))]
    Refused {
        code: JoinError,
        /// The server's error message.
        message: String,
    },
    /// The server sent an unexpected response.
    #[error("the control plane returned {status}: {message}")]
    Unexpected {
        /// The HTTP status.
        status: u16,
        /// The server's error message.
        message: String,
    },
}

/// Joins this machine as a host. Calling it again after a lost response repeats the same request.
///
/// # Errors
/// See `JoinFailure`.
pub async fn join(options: &JoinOptions) -> Result<Joined, JoinFailure> {
    Ok(join_with(options, Consent::Join).await?.joined)
}

/// What root has allowed a server to do with this machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Consent {
    /// Make it a host.
    Join,
    /// Also take it from its previous server, with its containers and their secrets.
    TakeOver,
}

/// A successful join.
#[derive(Debug, Clone)]
pub struct Admitted {
    pub joined: Joined,
    /// Set if the server has taken over its containers.
    pub takeover: Option<HandoverReport>,
}

/// The identity to join with, and what the machine brings along.
async fn prepare(agent: &Options, consent: Consent) -> Result<(Identity, Option<Previous>), JoinFailure> {
    let current = Identity::read(&agent.identity)?;
    if let Some(identity) = &current
        && let Some(joined) = &identity.joined
    {
        let name = joined.name.clone();
        let Some(previous) = Previous::read(agent, identity, false)? else {
            return Err(JoinFailure::AlreadyJoined { name });
        };
        if consent == Consent::TakeOver {
            return Ok((identity.clone(), Some(previous)));
        }
        let projects = previous.projects();
        if projects.is_empty() {
            return Err(JoinFailure::AlreadyJoined { name });
        }
        return Err(JoinFailure::RunsProjects { name, projects });
    }
    if let Some(left) = Identity::read(&agent.left_identity())?
        && let Some(previous) = Previous::read(agent, &left, true)?
        && leave::has_containers(agent, &previous.joined.host_id).await
    {
        return Ok((left, Some(previous)));
    }
    if consent == Consent::TakeOver {
        return Err(JoinFailure::NothingToTakeOver);
    }
    let identity = current.map_or_else(Identity::generate, Ok)?;
    // Persist the keys first, so that they survive a crash during the request.
    identity.write(&agent.identity)?;
    Ok((identity, None))
}

/// Like [`join`]. A takeover stops the agent, and leaves the containers and netd running.
///
/// # Errors
/// See `JoinFailure`. The machine then keeps the identity that it had.
pub async fn join_with(options: &JoinOptions, consent: Consent) -> Result<Admitted, JoinFailure> {
    let agent = &options.agent;
    let machine_id = agent
        .read_machine_id()
        .map_err(|source| JoinFailure::MachineId { path: agent.machine_id.clone(), source })?;
    let tls = trust::client_config(&options.trust)?;
    let endpoint = Endpoint::new(&options.server).map_err(JoinFailure::Unreachable)?.with_path(JOIN_PATH);
    let (mut identity, previous) = prepare(agent, consent).await?;
    let previous_name = previous.as_ref().map(|previous| previous.joined.name.clone());
    let request = JoinRequest {
        join_token: options.token.clone(),
        machine_id,
        instance_id: identity.instance_id.clone(),
        wg_public_key: identity.wg_public_key(),
        wg_endpoints: Vec::new(),
        facts: machine_facts(agent).await,
        requested_name: options.name.clone().or(previous_name),
        previous: previous.as_ref().and_then(Previous::as_host),
    };
    let result = tokio::time::timeout(JOIN_TIMEOUT, negotiate(&endpoint, &tls, &request, options)).await;
    let (mut joined_response, format) = result.map_err(|_| {
        JoinFailure::Unreachable(format!(
            "{endpoint} did not respond within {} seconds",
            JOIN_TIMEOUT.as_secs()
        ))
    })??;
    if joined_response.trust_anchors.is_empty() {
        joined_response.trust_anchors.clone_from(&options.trust);
    }
    let mut takeover = None;
    match previous {
        Some(previous) if previous.joined.host_id == joined_response.host_id => {
            // Without consent it has replaced itself on the server that it left, which has its projects.
            takeover = Some(match consent {
                Consent::TakeOver => previous.send(agent, &endpoint, &tls, &joined_response).await?,
                Consent::Join => HandoverReport::default(),
            });
        }
        Some(previous) if !previous.has_left => return Err(JoinFailure::CannotTakeOver),
        Some(_) | None => leave::forget_left(agent)?,
    }
    let has_new_address = identity.joined.as_ref().is_some_and(|old| old.mesh.ip != joined_response.mesh.ip);
    identity.join(joined_response);
    identity.joined = identity.joined.take().map(|joined| Joined { format, ..joined });
    identity.write(&agent.identity)?;
    if takeover.is_some() {
        retire_previous(agent, &identity).await?;
    }
    // netd reads its mesh address only at its start.
    if has_new_address {
        leave::stop_netd(agent).await;
    }
    let not_joined = || IdentityError::NotJoined { path: agent.identity.clone() };
    Ok(Admitted { joined: identity.joined.ok_or_else(not_joined)?, takeover })
}

/// Stops the agent of the previous server, so that the next one reads the new identity.
async fn retire_previous(agent: &Options, identity: &Identity) -> Result<(), JoinFailure> {
    leave::stop_agent(agent).await?;
    let token = |identity: &Identity| identity.joined.as_ref().map(|joined| joined.host_token.clone());
    // If its server was not lost, it may have written its own identity back.
    if Identity::read(&agent.identity)?.as_ref().and_then(token) != token(identity) {
        identity.write(&agent.identity)?;
    }
    let _ = std::fs::remove_file(agent.left_identity());
    Ok(())
}

/// Sends the request in Muster's format, and again in the published one if the server does not understand it.
async fn negotiate(
    endpoint: &Endpoint,
    tls: &Arc<ClientConfig>,
    request: &JoinRequest,
    options: &JoinOptions,
) -> Result<(JoinResponse, WireFormat), JoinFailure> {
    if options.format != Some(WireFormat::Published) {
        let body =
            serde_json::to_vec(request).map_err(|error| JoinFailure::Unreachable(error.to_string()))?;
        let (_connection, response) = post(endpoint, tls, None, body).await?;
        if options.format.is_some() || request.previous.is_some() || !is_misunderstood(&response) {
            // The parser's message could quote the token.
            let locate = |error: serde_json::Error| {
                format!("invalid join response at line {}, column {}", error.line(), error.column())
            };
            let read = |bytes: &[u8]| serde_json::from_slice(bytes).map_err(locate);
            return Ok((read_response(response, read).await?, WireFormat::Native));
        }
    }
    let data_dir = options.agent.data_dir.display().to_string();
    let body = published_wire::join::write_request(request, env!("CARGO_PKG_VERSION"), &data_dir);
    let (_connection, response) = post(endpoint, tls, None, body.into_bytes()).await?;
    let read = |bytes: &[u8]| {
        published_wire::join::read_response(bytes, request, &endpoint.authority())
            .map_err(|reason| format!("invalid join response: {reason}"))
    };
    Ok((read_response(response, read).await?, WireFormat::Published))
}

/// A server of the published format finds unknown fields in Muster's request, or no token. Muster's server refuses
/// with a problem document, and must not get a second request that would join the host with fewer features.
fn is_misunderstood(response: &Response<Incoming>) -> bool {
    let content_type = response.headers().get(header::CONTENT_TYPE);
    matches!(response.status().as_u16(), 400 | 401 | 403 | 422)
        && !content_type.is_some_and(|it| it.as_bytes().starts_with(b"application/problem+json"))
}

/// The response's body can be read while the connection is kept.
async fn post(
    endpoint: &Endpoint,
    tls: &Arc<ClientConfig>,
    token: Option<&Secret>,
    body: Vec<u8>,
) -> Result<(Connection, Response<Incoming>), JoinFailure> {
    let mut connection = Connection::open(endpoint, tls).await.map_err(JoinFailure::Unreachable)?;
    let mut request = Request::post(endpoint.target());
    if let Some(token) = token {
        request = request.header(header::AUTHORIZATION, format!("Bearer {}", token.expose()));
    }
    let request = request
        .header(header::HOST, endpoint.authority())
        .header(header::USER_AGENT, crate::user_agent())
        .header(header::CONTENT_TYPE, "application/json")
        .header(header::ACCEPT, "application/json")
        .body(Full::new(Bytes::from(body)))
        .map_err(|error| JoinFailure::Unreachable(error.to_string()))?;
    let response = connection.send(endpoint, request).await.map_err(JoinFailure::Unreachable)?;
    Ok((connection, response))
}

async fn read_response<T>(
    response: Response<Incoming>,
    read: impl FnOnce(&[u8]) -> Result<T, String>,
) -> Result<T, JoinFailure> {
    let status = response.status();
    if !matches!(status, StatusCode::OK | StatusCode::CREATED) {
        let problem = problem(response).await;
        let code = serde_json::from_value(serde_json::Value::String(problem.code.clone()));
        return Err(match code {
            Ok(JoinError::Unknown) | Err(_) => {
                JoinFailure::Unexpected { status: status.as_u16(), message: problem.message() }
            }
            Ok(code) => JoinFailure::Refused { code, message: problem.message() },
        });
    }
    let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await;
    let bytes = body.map_err(|error| JoinFailure::Unreachable(error.to_string()))?.to_bytes();
    read(&bytes).map_err(|message| JoinFailure::Unexpected { status: status.as_u16(), message })
}

/// Returns the machine's facts. The engine's facts follow with the first connection.
async fn machine_facts(options: &Options) -> Facts {
    let options = options.clone();
    tokio::task::spawn_blocking(move || crate::machine::facts(&options, None)).await.unwrap_or_default()
}

/// Appends advice on how to fix the error to the server's message.
fn refusal_message(code: JoinError, message: &str) -> String {
    let advice = match code {
        JoinError::JoinTokenInvalid | JoinError::JoinTokenExpired => {
            "generate a new join command with `muster hosts add`"
        }
        JoinError::DuplicateHost => {
            "for a rebuilt machine, use `muster hosts add --replace NAME`; a cloned machine needs its own \
             machine-id"
        }
        JoinError::UnsupportedOs => "this machine cannot be a host",
        JoinError::SubnetExhausted => "start the server with a larger --mesh-range",
        JoinError::RateLimited => "try again in a minute",
        JoinError::Unknown => "the control plane refused the request",
    };
    format!("{message}; {advice}")
}
