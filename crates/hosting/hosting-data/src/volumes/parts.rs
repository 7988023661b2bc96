//! Receives a backup in parts, which fit the body size limits of proxies and can be retried. All parts feed one
//! encryption task, so an upload does not survive a server restart.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, Method, StatusCode};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use host_proto::id::HostId;
use host_proto::task::backup::{LAST_HEADER, MAX_PART};
use server_base::blobs::s3::Chunks;
use server_base::http::problem::ApiError;
use server_base::http::request::PathParam;
use server_base::lock;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use super::transfer;
use crate::Context;

/// How long an upload waits for its next part, and how long its outcome is kept for retries.
const PART_TIMEOUT: Duration = Duration::from_secs(600);
/// How long the body of a `PUT` may pause.
const STALL_TIMEOUT: Duration = Duration::from_secs(100);
/// Interval at which a waiting upload checks that its backup is still running.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The uploads, by backup.
pub(super) type Uploads = Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<Upload>>>>;

#[derive(Debug)]
pub(super) struct Upload {
    /// `None` ends the stream.
    parts: mpsc::Sender<Option<Bytes>>,
    received: u64,
    outcome: watch::Receiver<Option<Result<(), ApiError>>>,
}

fn interrupted() -> ApiError {
    ApiError::conflict("the transfer was interrupted; take the backup again")
}

/// Receives one part, skipping any bytes that the server already has. The one part of a `PUT` is the whole backup.
pub(super) async fn receive(
    State(context): State<Context>,
    PathParam(id): PathParam,
    method: Method,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let host = transfer::authenticate_host(&context, &headers).await?;
    if transfer::running_backup(&context, &id, &host).await?.snapshot.is_some() {
        return Err(ApiError::conflict("this backup goes into a repository"));
    }
    // It has no size limit, and a repeated one starts afresh.
    if method == Method::PUT {
        transfer::store(&context, &id, &host, chunks_of(body)).await?;
        return Ok(StatusCode::NO_CONTENT);
    }
    let offset = transfer::offset(&headers)?;
    let part = axum::body::to_bytes(body, MAX_PART).await.map_err(|_| ApiError::too_large(MAX_PART))?;
    let upload = {
        let mut uploads = lock(&context.backups.uploads);
        if offset == 0 {
            uploads.entry(id.clone()).or_insert_with(|| Arc::new(start(&context, &id, host).into()));
        }
        uploads.get(&id).cloned().ok_or_else(interrupted)?
    };
    let mut upload = upload.lock().await;
    let overlap = upload.received.checked_sub(offset).ok_or_else(interrupted)?;
    let new = part.slice(usize::try_from(overlap).unwrap_or(usize::MAX).min(part.len())..);
    let length = new.len() as u64;
    let is_last = headers.contains_key(LAST_HEADER);
    let is_open = upload.parts.send(Some(new)).await.is_ok();
    upload.received += length;
    if is_last {
        let _ = upload.parts.send(None).await;
    }
    if is_last || !is_open {
        let outcome = upload.outcome.wait_for(Option::is_some).await.ok().and_then(|outcome| outcome.clone());
        outcome.ok_or_else(interrupted)??;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Fails if the body breaks off or stalls.
fn chunks_of(body: Body) -> Chunks {
    let chunks = stream::try_unfold(body.into_data_stream(), |mut body| async move {
        match timeout(STALL_TIMEOUT, body.next()).await {
            Ok(Some(Ok(chunk))) => Ok(Some((chunk, body))),
            Ok(None) => Ok(None),
            Ok(Some(Err(_))) | Err(_) => Err(io::Error::from(io::ErrorKind::ConnectionAborted)),
        }
    });
    chunks.boxed()
}

fn start(context: &Context, id: &str, host: HostId) -> Upload {
    // Room for a part and the end, so that a request which is dropped while it waits cannot queue only the first.
    let (parts, queue) = mpsc::channel(2);
    let (report, outcome) = watch::channel(None);
    let context = context.clone();
    let id = id.to_owned();
    let reader = PartReader { context: context.clone(), id: id.clone(), host: host.clone(), queue };
    context.base.clone().spawn(async move {
        let chunks = stream::try_unfold(reader, PartReader::next).boxed();
        report.send_replace(Some(transfer::store(&context, &id, &host, chunks).await));
        tokio::time::sleep(PART_TIMEOUT).await;
        lock(&context.backups.uploads).remove(&id);
    });
    Upload { parts, received: 0, outcome }
}

struct PartReader {
    context: Context,
    id: String,
    host: HostId,
    queue: mpsc::Receiver<Option<Bytes>>,
}

impl PartReader {
    async fn next(mut self) -> io::Result<Option<(Bytes, Self)>> {
        let mut stopping = self.context.base.stopping.clone();
        for _ in 0..PART_TIMEOUT.as_secs() / CHECK_INTERVAL.as_secs() {
            let waited = tokio::select! {
                waited = timeout(CHECK_INTERVAL, self.queue.recv()) => waited,
                () = server_base::tasks::stopped(&mut stopping) => break,
            };
            match waited {
                Ok(Some(part)) => return Ok(part.map(|part| (part, self))),
                Err(_) if transfer::running_backup(&self.context, &self.id, &self.host).await.is_ok() => {}
                _ => break,
            }
        }
        Err(io::ErrorKind::ConnectionAborted.into())
    }
}
