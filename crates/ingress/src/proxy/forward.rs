//! Sends a request to a backend. It is retried only if no backend received it, or if its method is safe and it has no body.

use std::error::Error;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use http::header::UPGRADE;
use http::{Request, Response, StatusCode, Version};
use hyper::body::{Body as _, Incoming};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::time::timeout_at;

use super::backend::{Kind, Lease, Sender};
use super::body::{RequestBody, Upload};
use super::canary::Probe;
use super::client::Client;
use super::headers;
use super::record::Record;
use super::table::Route;
use crate::lock;

/// Most connections that one request tries.
const MAX_ATTEMPTS: usize = 8;
/// Most times that a request is sent again, so that one which crashes replicas does not reach them all.
const MAX_REPLAYS: usize = 2;

/// An error response of the proxy's own.
#[derive(Clone, Copy)]
pub(super) struct Failure(pub(super) StatusCode, pub(super) &'static str);

pub(super) const TOO_LARGE: Failure =
    Failure(StatusCode::PAYLOAD_TOO_LARGE, "the request body exceeds this domain's limit");
const BAD_BODY: Failure = Failure(StatusCode::BAD_REQUEST, "the request body is incomplete or malformed");
const STALLED: Failure = Failure(StatusCode::REQUEST_TIMEOUT, "the request body stalled");
const NO_BACKEND: Failure = Failure(StatusCode::SERVICE_UNAVAILABLE, "the service has no running replica");
const UNREACHABLE: Failure =
    Failure(StatusCode::BAD_GATEWAY, "no replica accepts connections on the configured port");
const BAD_RESPONSE: Failure = Failure(StatusCode::BAD_GATEWAY, "the replica sent no valid response");
const TIMEOUT: Failure = Failure(StatusCode::GATEWAY_TIMEOUT, "the replica did not respond in time");

pub(super) async fn send(
    route: &Route,
    mut request: Request<RequestBody>,
    record: &mut Record,
) -> Result<Response<Incoming>, Failure> {
    let upgrade = request.headers().contains_key(UPGRADE).then(|| hyper::upgrade::on(&mut request));
    let upload = request.body().upload();
    let limit = Duration::from_millis(route.domain.timeout_ms);
    let mut deadline = record.started + limit;
    let mut probe = route.stage.as_ref().map(|it| it.assign(record.client.worker, record.origin));
    let result = {
        let mut attempts = pin!(attempts(route, request, record, upgrade.is_some(), probe.as_mut()));
        loop {
            let result = timeout_at(deadline.into(), &mut attempts).await;
            match (result, upload.as_deref().map(|upload| *lock(upload))) {
                (_, Some(Upload::TooLarge)) => return Err(TOO_LARGE),
                (_, Some(Upload::Broken)) => return Err(BAD_BODY),
                (Ok(result), _) => break result,
                (_, Some(Upload::Sent(at) | Upload::Waiting(at))) if at + limit > deadline => {
                    deadline = at + limit
                }
                (_, Some(Upload::Waiting(_))) => return Err(STALLED),
                _ => break Err(TIMEOUT),
            }
        }
    };
    if let Some(mut probe) = probe {
        probe.failed |= result.as_ref().map_or(true, |it| it.status().is_server_error());
    }
    let mut response = result?;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        tokio::spawn(tunnel(
            upgrade.ok_or(BAD_RESPONSE)?,
            hyper::upgrade::on(&mut response),
            record.client.clone(),
        ));
    } else {
        headers::strip(response.headers_mut(), |_| false);
    }
    *response.version_mut() = Version::HTTP_11;
    Ok(response)
}

async fn attempts(
    route: &Route,
    mut request: Request<RequestBody>,
    record: &mut Record,
    upgrade: bool,
    mut probe: Option<&mut Probe<'_>>,
) -> Result<Response<Incoming>, Failure> {
    let replayable = request.method().is_safe() && request.body().is_end_stream();
    let kind = match route.domain.h2c {
        true => Kind::Multiplexed,
        false if replayable && !upgrade => Kind::Replayable,
        false => Kind::Once,
    };
    let (mut failed, mut failure, mut replays) = (Vec::new(), NO_BACKEND, 0);
    let canary = probe.as_ref().is_some_and(|it| it.is_canary);
    for attempt in 0..MAX_ATTEMPTS {
        let Some((index, backend)) = route.pick(&failed, canary) else { break };
        if let Some(probe) = &mut probe {
            // A retry hides the failure from the client, but must not hide it from the gate.
            probe.failed |= !failed.is_empty() || route.is_canary(index) != canary;
        }
        if let Some(entry) = &mut record.log {
            entry.backend = Some(backend.address);
        }
        let lease = record.lease.insert(Lease::new(backend, record.client.worker, kind));
        let reused = attempt == 0 && lease.reuse(record.started);
        if !reused {
            failed.push(index);
            Box::pin(lease.connect()).await;
        }
        let copy = (replayable && replays < MAX_REPLAYS).then(|| copy(&request));
        let sent = match &mut lease.sender {
            Some(Sender::Http1(sender)) => sender.try_send_request(request).await,
            Some(Sender::Http2(sender)) => Box::pin(sender.as_ref().clone().try_send_request(request)).await,
            None => {
                failure = UNREACHABLE;
                continue;
            }
        };
        let mut error = match sent {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        if let Some(cause) = network_failure(error.error()) {
            backend.eject(cause);
        }
        (failure, replays) = (BAD_RESPONSE, replays + 1);
        request = error.take_message().or(copy).ok_or(failure)?;
    }
    Err(failure)
}

fn copy(request: &Request<RequestBody>) -> Request<RequestBody> {
    let mut copy = Request::new(RequestBody::default());
    *copy.method_mut() = request.method().clone();
    *copy.uri_mut() = request.uri().clone();
    *copy.version_mut() = request.version();
    *copy.headers_mut() = request.headers().clone();
    copy
}

/// An error that means the backend's host is gone. A closed connection does not: a client could provoke that.
fn network_failure(error: &hyper::Error) -> Option<&io::Error> {
    use io::ErrorKind::{HostUnreachable, NetworkUnreachable, TimedOut};
    let cause = error.source()?.downcast_ref::<io::Error>()?;
    matches!(cause.kind(), TimedOut | HostUnreachable | NetworkUnreachable).then_some(cause)
}

/// Holding the client keeps the tunnel within the connection limit.
async fn tunnel(client: OnUpgrade, backend: OnUpgrade, _slot: Arc<Client>) {
    if let Ok((client, backend)) = tokio::try_join!(client, backend) {
        let _ = tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(backend)).await;
    }
}
