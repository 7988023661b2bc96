//! The plain HTTP transport: one request at a time over a keep-alive connection. Also holds the code shared
//! with the WebSocket handshake: HTTP/1.1 connections, status code messages and redirects.

use std::io::Read;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::header::{self, HeaderMap, HeaderValue};
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use opamp_proto::InstanceUid;
use opamp_proto::agent::Failure;
use tokio::task::JoinHandle;

use crate::dial::{Route, dial, late_alert};
use crate::endpoint::Endpoint;

/// The media type of every request and response.
const PROTOBUF: &str = "application/x-protobuf";

/// Minimum request size for gzip. Smaller requests do not shrink.
const GZIP_MIN_BYTES: usize = 1024;

/// Maximum number of bytes of an error body that are read so that the connection can be reused.
const MAX_DRAIN_BYTES: usize = 64 * 1024;

/// An open HTTP/1.1 connection.
pub(crate) struct Connection {
    sender: SendRequest<Full<Bytes>>,
    driver: JoinHandle<()>,
    /// The connected endpoint, which differs from the configured one after a redirect.
    endpoint: Endpoint,
    used: bool,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

impl Connection {
    pub(crate) async fn open(route: &Route, endpoint: &Endpoint) -> Result<Self, Failure> {
        let stream = dial(route, endpoint).await?;
        let (sender, connection) = handshake(TokioIo::new(stream))
            .await
            .map_err(|error| Failure::Broken(hyper_error(endpoint, &error)))?;
        // The sender detects when the connection ends. `with_upgrades` allows the WebSocket upgrade.
        let driver = tokio::spawn(async move { drop(connection.with_upgrades().await) });
        Ok(Self { sender, driver, endpoint: endpoint.clone(), used: false })
    }

    pub(crate) async fn send(
        &mut self,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, hyper::Error> {
        self.sender.ready().await?;
        self.sender.send_request(request).await
    }

    /// Detaches the connection's driver task after an upgrade.
    pub(crate) fn release(mut self) -> JoinHandle<()> {
        std::mem::replace(&mut self.driver, tokio::spawn(std::future::ready(())))
    }
}

/// Sends one message, and returns the endpoint that answered and the response body. Leaves the connection in `slot` if it
/// can be reused.
pub(crate) async fn exchange(
    route: &Route,
    slot: &mut Option<Connection>,
    instance_uid: InstanceUid,
    payload: &Bytes,
) -> Result<(Endpoint, Bytes), Failure> {
    let mut endpoint =
        slot.as_ref().map_or_else(|| route.endpoint.clone(), |connection| connection.endpoint.clone());
    for _ in 0..=route.max_redirects {
        let headers = attempt_headers(route, &endpoint).await?;
        let request = || post(route, &endpoint, &headers, instance_uid, payload);
        let (connection, response) = send_once(route, slot, &endpoint, request).await?;
        let status = response.status();
        if let Some(next) = redirect(&endpoint, &response)? {
            tracing::debug!(to = %next, "the server redirects");
            endpoint = next;
            continue;
        }
        let result = read(route, &endpoint, response).await;
        let usable =
            result.is_ok() || (status != StatusCode::OK && !matches!(result, Err(Failure::Protocol(_))));
        *slot = usable.then_some(connection);
        return result.map(|body| (endpoint, body));
    }
    Err(too_many_redirects(route))
}

/// Sends over the keep-alive connection, or over a new one if that turns out to be closed: a server may close an idle
/// connection at any time, even while a request is in flight. The body is identical.
async fn send_once(
    route: &Route,
    slot: &mut Option<Connection>,
    endpoint: &Endpoint,
    request: impl Fn() -> Result<Request<Full<Bytes>>, Failure>,
) -> Result<(Connection, Response<Incoming>), Failure> {
    if let Some(mut connection) =
        slot.take().filter(|idle| idle.endpoint == *endpoint && !idle.sender.is_closed())
    {
        match connection.send(request()?).await {
            Ok(response) => return Ok((connection, response)),
            Err(error) if connection.used => tracing::debug!(%error, "the keep-alive connection was closed"),
            Err(error) => return Err(Failure::Broken(hyper_error(endpoint, &error))),
        }
    }
    let mut connection = Connection::open(route, endpoint).await?;
    let response =
        connection.send(request()?).await.map_err(|error| Failure::Broken(hyper_error(endpoint, &error)))?;
    connection.used = true;
    Ok((connection, response))
}

/// The headers for one attempt. The application's headers are sent only to the endpoint they were configured for.
pub(crate) async fn attempt_headers(route: &Route, endpoint: &Endpoint) -> Result<HeaderMap, Failure> {
    let mut headers = if route.endpoint.trusts(endpoint) {
        route
            .headers
            .headers()
            .await
            .map_err(|text| Failure::Broken(format!("cannot get request headers: {text}")))?
    } else {
        HeaderMap::new()
    };
    let host = HeaderValue::from_str(&endpoint.authority())
        .map_err(|_| Failure::Broken("the endpoint's host is not a valid Host header".to_owned()))?;
    headers.insert(header::HOST, host);
    if let Ok(agent) = HeaderValue::from_str(&route.user_agent) {
        headers.entry(header::USER_AGENT).or_insert(agent);
    }
    Ok(headers)
}

fn post(
    route: &Route,
    endpoint: &Endpoint,
    headers: &HeaderMap,
    instance_uid: InstanceUid,
    payload: &Bytes,
) -> Result<Request<Full<Bytes>>, Failure> {
    let compressed =
        (route.gzip_requests && payload.len() >= GZIP_MIN_BYTES).then(|| gzip(payload)).flatten();
    let mut request = Request::builder().method(Method::POST).uri(endpoint.target());
    if let Some(all) = request.headers_mut() {
        all.extend(headers.clone());
        all.insert(header::CONTENT_TYPE, HeaderValue::from_static(PROTOBUF));
        all.insert(header::ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
        if compressed.is_some() {
            all.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        if let Ok(uid) = HeaderValue::from_str(&instance_uid.to_string()) {
            all.insert("opamp-instance-uid", uid);
        }
    }
    let body = compressed.unwrap_or_else(|| payload.clone());
    request
        .body(Full::new(body))
        .map_err(|error| Failure::Broken(format!("cannot build the request: {error}")))
}

fn gzip(payload: &[u8]) -> Option<Bytes> {
    let mut encoder = flate2::read::GzEncoder::new(payload, flate2::Compression::fast());
    let mut compressed = Vec::new();
    encoder.read_to_end(&mut compressed).ok()?;
    Some(compressed.into())
}

async fn read(route: &Route, endpoint: &Endpoint, response: Response<Incoming>) -> Result<Bytes, Failure> {
    let (head, body) = response.into_parts();
    if head.status != StatusCode::OK {
        let failure = status_failure(endpoint, head.status, &head.headers);
        let drained = Limited::new(body, MAX_DRAIN_BYTES).collect().await.is_ok();
        return Err(if drained { failure } else { log_undrained_body(failure) });
    }
    let content_type = head.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    if content_type.is_some_and(|content_type| {
        !content_type.split(';').next().unwrap_or_default().trim().eq_ignore_ascii_case(PROTOBUF)
    }) {
        let content_type: String = content_type.unwrap_or_default().chars().take(100).collect();
        return Err(Failure::Protocol(format!(
            "{endpoint} returned content type {content_type:?}; it is not an OpAMP server"
        )));
    }
    let limit = route.max_message;
    let too_large = || Failure::Protocol(format!("the server's response is larger than {limit} bytes"));
    let body = Limited::new(body, limit).collect().await.map_err(|error| {
        if error.is::<http_body_util::LengthLimitError>() {
            too_large()
        } else {
            Failure::Broken(format!(
                "lost the connection to {} while reading the response",
                endpoint.authority()
            ))
        }
    })?;
    let body = body.to_bytes();
    // No bytes are a valid message, so a proxy's default answer would pass for the server's.
    if body.is_empty() && content_type.is_none() {
        return Err(Failure::Protocol(format!(
            "{endpoint} returned an empty response; it is not an OpAMP server"
        )));
    }
    match head.headers.get(header::CONTENT_ENCODING).map(HeaderValue::as_bytes) {
        None | Some(b"identity" | b"") => Ok(body),
        Some(coding) if coding.eq_ignore_ascii_case(b"gzip") => gunzip(&body, limit).map_err(|gzip_error| {
            gzip_error.map_or_else(too_large, |error| {
                Failure::Protocol(format!("invalid gzip in the response: {error}"))
            })
        }),
        Some(_) => Err(Failure::Protocol("the response has a Content-Encoding other than gzip".to_owned())),
    }
}

/// Logs that an error response's body was not fully read, and returns the failure unchanged.
fn log_undrained_body(failure: Failure) -> Failure {
    match failure {
        Failure::Status { code, retry_after, text } => {
            tracing::debug!(code, "the error response body was too long to read");
            Failure::Status { code, retry_after, text }
        }
        other => other,
    }
}

/// Returns `Err(None)` if the result is too large. Decompression stops at the limit.
fn gunzip(body: &[u8], limit: usize) -> Result<Bytes, Option<std::io::Error>> {
    let mut inflated = Vec::new();
    let bound = limit as u64 + 1;
    flate2::read::MultiGzDecoder::new(body).take(bound).read_to_end(&mut inflated).map_err(Some)?;
    if inflated.len() > limit { Err(None) } else { Ok(inflated.into()) }
}

/// The redirect target, if the response is a redirect.
pub(crate) fn redirect(
    endpoint: &Endpoint,
    response: &Response<Incoming>,
) -> Result<Option<Endpoint>, Failure> {
    let next = location(endpoint, response)?
        .map(|location| endpoint.redirected(location, crate::endpoint::DEFAULT_PATH));
    next.transpose().map_err(Failure::Broken)
}

/// The `Location` header, if the response is a redirect.
pub(crate) fn location<'a>(
    endpoint: &Endpoint,
    response: &'a Response<Incoming>,
) -> Result<Option<&'a str>, Failure> {
    if !matches!(response.status().as_u16(), 301 | 302 | 303 | 307 | 308) {
        return Ok(None);
    }
    let location = response.headers().get(header::LOCATION).and_then(|value| value.to_str().ok());
    let location = location.ok_or_else(|| {
        Failure::Broken(format!("{} redirects without a Location header", endpoint.authority()))
    })?;
    Ok(Some(location))
}

pub(crate) fn too_many_redirects(route: &Route) -> Failure {
    Failure::Broken(format!("{} redirects more than {} times", route.endpoint, route.max_redirects))
}

/// Maps an error status to a failure with a human-readable message.
pub(crate) fn status_failure(endpoint: &Endpoint, status: StatusCode, headers: &HeaderMap) -> Failure {
    let text = match status.as_u16() {
        401 => "the server rejected the credentials (401); check the token or the Authorization header"
            .to_owned(),
        403 => "the server forbids access to this agent (403)".to_owned(),
        404 => format!("no OpAMP endpoint at {endpoint} (404); the usual path is /v1/opamp"),
        405 | 426 => format!("{endpoint} does not support this transport ({})", status.as_u16()),
        413 => "the message is too large for the server (413)".to_owned(),
        429 => "rate limited by the server (429)".to_owned(),
        503 => "the server is busy, down for maintenance or at its limit of agents (503)".to_owned(),
        // Go's HTTP server responds with 400 to plain HTTP on a TLS port.
        400 if !endpoint.is_tls() => {
            format!("{endpoint} returned Bad Request (400); if it expects TLS, use {}", tls_url(endpoint))
        }
        code => format!("{endpoint} returned status {code}"),
    };
    Failure::Status { code: status.as_u16(), retry_after: retry_after(headers, SystemTime::now()), text }
}

/// Parses `Retry-After` as seconds or as a date. A past date is zero, and an invalid value is `None`.
pub(crate) fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let value = headers.get(header::RETRY_AFTER)?.to_str().ok()?.trim();
    if !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_digit()) {
        return Some(Duration::from_secs(value.parse().unwrap_or(u64::MAX)));
    }
    let date = httpdate::parse_http_date(value).ok()?;
    Some(date.duration_since(now).unwrap_or_default())
}

pub(crate) fn hyper_error(endpoint: &Endpoint, error: &hyper::Error) -> String {
    let authority = endpoint.authority();
    if let Some(text) = late_alert(endpoint, error) {
        return text;
    }
    if error.is_parse() {
        let hint = if endpoint.is_tls() {
            String::new()
        } else {
            format!("; if it expects TLS, use {}", tls_url(endpoint))
        };
        return format!("{authority} sent an invalid HTTP response{hint}");
    }
    if error.is_incomplete_message() || error.is_closed() || error.is_canceled() {
        let hint = if endpoint.is_tls() {
            String::new()
        } else {
            format!("; if it expects TLS, use {}", tls_url(endpoint))
        };
        return format!("{authority} closed the connection without a response{hint}");
    }
    match std::error::Error::source(error) {
        Some(cause) => format!("lost the connection to {authority}: {cause}"),
        None => format!("lost the connection to {authority}: {error}"),
    }
}

fn tls_url(endpoint: &Endpoint) -> String {
    endpoint.to_string().replacen("ws://", "wss://", 1).replacen("http://", "https://", 1)
}
