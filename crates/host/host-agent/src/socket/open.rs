//! The WebSocket handshake (CONNECT-1): an upgrade request with the host token. A response other than 101 is reported
//! with its status, message and `Retry-After`.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use host_proto::Secret;
use host_proto::agent::Failure;
use host_proto::id::HostId;
use host_proto::join::{HOST_ID_HEADER, SUBPROTOCOL};
use host_proto::limits::{COMPRESSION_THRESHOLD, MAX_MESSAGE};
use host_proto::stream::Mux;
use http::header::{self, HeaderMap, HeaderValue};
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use serde::Deserialize;
use yawc::{DeflatePool, Options, Role, WebSocket};

use super::pump::Pump;
use crate::dial::{Connection, Endpoint};
use crate::published::SharedEdge;

/// Initial size of the read and write buffers, in bytes. They grow for large messages.
const BUFFER_SIZE: usize = 4096;
/// Maximum size of an error response body.
const MAX_ERROR_BODY: usize = 16 * 1024;
/// The offered extensions: the largest window, and no context takeover (R23).
const EXTENSIONS: &str = "permessage-deflate; client_no_context_takeover; server_no_context_takeover";

/// Parameters for opening a connection.
#[derive(Debug, Clone)]
pub(crate) struct ConnectParams {
    pub(crate) endpoint: Endpoint,
    pub(crate) tls: Arc<ClientConfig>,
    pub(crate) token: Secret,
    pub(crate) host_id: HostId,
    pub(crate) user_agent: String,
    /// Set if the server uses the published wire format.
    pub(crate) edge: Option<SharedEdge>,
}

pub(super) async fn open(params: &ConnectParams, streams: Mux) -> Result<Pump, Failure> {
    let mut connection = Connection::open(&params.endpoint, &params.tls).await.map_err(Failure::Broken)?;
    let key = new_key()?;
    let request = request(params, &key)?;
    let mut response = connection.send(&params.endpoint, request).await.map_err(Failure::Broken)?;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Err(status_failure(response).await);
    }
    if response.headers().get(header::SEC_WEBSOCKET_ACCEPT) != Some(&accept_key(&key)) {
        let text = format!("{} did not complete the WebSocket handshake", params.endpoint);
        return Err(Failure::Protocol(text));
    }
    let extensions = response.headers().get(header::SEC_WEBSOCKET_EXTENSIONS);
    let extensions = extensions.and_then(|value| value.to_str().ok()).map(str::to_owned);
    let upgraded = hyper::upgrade::on(&mut response)
        .await
        .map_err(|error| Failure::Broken(format!("{}: {error}", params.endpoint)))?;
    let stream = TokioIo::new(upgraded);
    let socket =
        WebSocket::from_stream_with_extensions(stream, Role::Client, extensions.as_deref(), options())
            .map_err(|error| Failure::Protocol(format!("cannot set up the WebSocket: {error}")))?;
    Ok(Pump::new(socket, connection, streams, params.edge.clone()))
}

fn options() -> Options {
    // The library's limits are exclusive. Its preset overwrites all compression settings, so it comes first.
    let limit = MAX_MESSAGE + 1;
    Options::default()
        .with_balanced_compression()
        .with_compression_threshold(COMPRESSION_THRESHOLD)
        .with_deflate_pool(DeflatePool::new(1))
        .with_server_max_window_bits(15)
        .with_client_max_window_bits(15)
        .server_no_context_takeover()
        .client_no_context_takeover()
        .with_limits(limit, limit)
        .with_read_buffer_capacity(BUFFER_SIZE)
        .with_write_buffer_capacity(BUFFER_SIZE)
        .with_utf8()
}

fn request(params: &ConnectParams, key: &HeaderValue) -> Result<Request<Full<Bytes>>, Failure> {
    let mut token = HeaderValue::from_str(&format!("Bearer {}", params.token.expose()))
        .map_err(|_| Failure::Protocol("cannot send the host token".to_owned()))?;
    token.set_sensitive(true);
    let request = Request::get(params.endpoint.target());
    let request = match params.edge {
        Some(_) => request.header(published_wire::VERSION_HEADER, env!("CARGO_PKG_VERSION")),
        None => request
            .header(HOST_ID_HEADER, params.host_id.as_str())
            .header(header::SEC_WEBSOCKET_PROTOCOL, SUBPROTOCOL),
    };
    request
        .header(header::HOST, params.endpoint.authority())
        .header(header::USER_AGENT, &params.user_agent)
        .header(header::AUTHORIZATION, token)
        .header(header::CONNECTION, "Upgrade")
        .header(header::UPGRADE, "websocket")
        .header(header::SEC_WEBSOCKET_VERSION, "13")
        .header(header::SEC_WEBSOCKET_KEY, key)
        .header(header::SEC_WEBSOCKET_EXTENSIONS, EXTENSIONS)
        .body(Full::new(Bytes::new()))
        .map_err(|error| Failure::Protocol(format!("cannot build the handshake request: {error}")))
}

/// A problem document from the server.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Problem {
    pub(crate) code: String,
    pub(crate) title: String,
    /// The published wire format defines no error document, so the usual names count too.
    #[serde(alias = "error", alias = "message")]
    pub(crate) detail: String,
}

impl Problem {
    /// Formats it as `code: detail`.
    pub(crate) fn message(&self) -> String {
        let text = if self.detail.is_empty() { &self.title } else { &self.detail };
        match (self.code.is_empty(), text.is_empty()) {
            (true, _) => text.clone(),
            (false, true) => self.code.clone(),
            (false, false) => format!("{}: {text}", self.code),
        }
    }
}

/// Parses an error response.
pub(crate) async fn problem(response: Response<Incoming>) -> Problem {
    let status = response.status();
    let body = Limited::new(response.into_body(), MAX_ERROR_BODY).collect().await;
    let bytes = body.map(|body| body.to_bytes()).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_else(|_| {
        let line = String::from_utf8_lossy(&bytes);
        let line: String = line.lines().next().unwrap_or_default().chars().take(200).collect();
        let reason = status.canonical_reason().unwrap_or_default().to_owned();
        Problem { title: if line.trim().is_empty() { reason } else { line }, ..Problem::default() }
    })
}

async fn status_failure(response: Response<Incoming>) -> Failure {
    let code = response.status().as_u16();
    let retry_after = retry_after(response.headers());
    let problem = problem(response).await;
    let is_duplicate_host = problem.code == "duplicate_host";
    Failure::Status { code, retry_after, is_duplicate_host, text: problem.message() }
}

/// Parses `Retry-After` in seconds. Dates are ignored, because no decision may depend on the wall clock (R8).
pub(crate) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?;
    text.trim().parse().ok().map(Duration::from_secs)
}

fn new_key() -> Result<HeaderValue, Failure> {
    let mut nonce = [0u8; 16];
    getrandom::fill(&mut nonce)
        .map_err(|error| Failure::Broken(format!("cannot generate random bytes: {error}")))?;
    HeaderValue::from_str(&BASE64_STANDARD.encode(nonce)).map_err(|error| Failure::Broken(error.to_string()))
}

/// RFC 6455, section 4.2.2.
fn accept_key(key: &HeaderValue) -> HeaderValue {
    use sha1::Digest as _;
    const GUID: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
    let digest = sha1::Sha1::new().chain_update(key.as_bytes()).chain_update(GUID).finalize();
    HeaderValue::from_str(&BASE64_STANDARD.encode(digest)).unwrap_or(HeaderValue::from_static(""))
}
