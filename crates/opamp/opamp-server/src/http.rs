//! The plain HTTP transport: one message per request and one per response.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full};
use opamp_proto::InstanceUid;

use crate::agent::Peer;
use crate::budget::Reservation;
use crate::exchange::{Channel, Outcome};
use crate::gzip::{self, InflateError};
use crate::handler::Handler;
use crate::server::Shared;
use crate::service::{PROTOBUF, text, unauthorized, unavailable};
use crate::traffic::Reason;

/// Default `Retry-After` when the application gives none.
const DEFAULT_RETRY_AFTER: Duration = Duration::from_secs(30);

/// Handles one HTTP request.
pub(crate) async fn exchange<H, B>(
    shared: Arc<Shared<H>>,
    principal: H::Principal,
    peer: Arc<Peer>,
    request: Request<B>,
) -> Response<Full<Bytes>>
where
    H: Handler,
    B: http_body::Body<Data = Bytes> + Unpin,
    B::Error: std::fmt::Display,
{
    let (head, body) = request.into_parts();
    let limit = shared.settings.max_message.bytes();
    let mut reservation = Reservation::empty(shared.budget.clone());
    let message = match read(&head.headers, body, limit, &mut reservation).await {
        Ok(message) => message,
        Err(response) => return *response,
    };
    if let Some(response) = shared.handler.forward(&head, &peer, &message) {
        return response.await;
    }
    while let Some(delay) = shared.handler.backpressure() {
        tokio::time::sleep(delay).await;
    }
    let mut channel = Channel::new(shared, principal, peer, None);
    let hint = header_uid(&head.headers);
    channel.counters().received(message.len());
    let body = match channel.handle(&message, hint).await {
        Outcome::Response { bytes, wake: _ } => bytes,
        Outcome::BadRequest(error_response) => {
            channel.shared.traffic.refused(Reason::BadRequest).add(1);
            channel.encode(*error_response)
        }
        Outcome::Unauthorized(_, reason) => return unauthorized(reason),
        Outcome::Busy(_, overload) => {
            return unavailable(overload.retry_after.unwrap_or(DEFAULT_RETRY_AFTER));
        }
    };
    drop(reservation);
    channel.counters().sent(body.len());
    respond(&head.headers, body)
}

/// Returns the instance_uid from the request header. Used only when the body has none.
fn header_uid(headers: &HeaderMap) -> Option<InstanceUid> {
    static NAME: HeaderName = HeaderName::from_static("opamp-instance-uid");
    headers.get(&NAME)?.to_str().ok()?.parse().ok()
}

/// Builds a 200 response, compressed if the client accepts gzip.
fn respond(request: &HeaderMap, body: Bytes) -> Response<Full<Bytes>> {
    let gzip = request.contains_key(header::ACCEPT_ENCODING) && gzip::accepts_gzip(request);
    let body = if gzip { gzip::deflate(&body) } else { body };
    let mut response = Response::new(Full::new(body));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, PROTOBUF);
    if gzip {
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response
}

type ErrorResponse = Box<Response<Full<Bytes>>>;

fn too_big(limit: usize) -> ErrorResponse {
    let text = text(StatusCode::PAYLOAD_TOO_LARGE, format!("the message exceeds {limit} bytes uncompressed"));
    Box::new(text)
}

/// Reads and decompresses a body.
pub(crate) async fn read<B>(
    headers: &HeaderMap,
    body: B,
    limit: usize,
    reservation: &mut Reservation,
) -> Result<Bytes, ErrorResponse>
where
    B: http_body::Body<Data = Bytes> + Unpin,
    B::Error: std::fmt::Display,
{
    let gzip = match headers.get(header::CONTENT_ENCODING).map(HeaderValue::as_bytes) {
        None => false,
        Some(coding) if coding.eq_ignore_ascii_case(b"identity") || coding.is_empty() => false,
        Some(coding) if coding.eq_ignore_ascii_case(b"gzip") || coding.eq_ignore_ascii_case(b"x-gzip") => {
            true
        }
        Some(_) => {
            let reason = "the Content-Encoding must be gzip or identity";
            return Err(Box::new(text(StatusCode::UNSUPPORTED_MEDIA_TYPE, reason.into())));
        }
    };
    let raw = collect(body, limit, reservation).await?;
    if !gzip {
        return Ok(raw);
    }
    gzip::inflate(&raw, limit, reservation).map_err(|error| match error {
        InflateError::Corrupt => Box::new(text(StatusCode::BAD_REQUEST, "invalid gzip data".into())),
        InflateError::TooBig => too_big(limit),
        InflateError::Busy => Box::new(unavailable(DEFAULT_RETRY_AFTER)),
    })
}

/// Reads a body up to a limit. A body that arrives in one frame is not copied.
async fn collect<B>(mut body: B, limit: usize, reservation: &mut Reservation) -> Result<Bytes, ErrorResponse>
where
    B: http_body::Body<Data = Bytes> + Unpin,
    B::Error: std::fmt::Display,
{
    if body.size_hint().lower() > limit as u64 {
        return Err(too_big(limit));
    }
    let mut first = Bytes::new();
    let mut rest = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| {
            Box::new(text(StatusCode::BAD_REQUEST, format!("cannot read the request body: {error}")))
        })?;
        let Ok(data) = frame.into_data() else { continue };
        let total = first.len() + rest.len() + data.len();
        if total > limit {
            return Err(too_big(limit));
        }
        if !reservation.grow_to(total) {
            return Err(Box::new(unavailable(DEFAULT_RETRY_AFTER)));
        }
        match first.is_empty() && rest.is_empty() {
            true => first = data,
            false => {
                if rest.is_empty() {
                    rest.extend_from_slice(&std::mem::take(&mut first));
                }
                rest.extend_from_slice(&data);
            }
        }
    }
    Ok(if rest.is_empty() { first } else { rest.freeze() })
}
