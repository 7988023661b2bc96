//! Moves the zstd stream of a backup over HTTPS, with bounded memory. Both directions resume after a failure.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use backoff::Exponential;
use bytes::Bytes;
use futures_util::stream;
use host_proto::task::backup::{BACKUPS_PATH, LAST_HEADER, MAX_PART, OFFSET_HEADER, RestoreItem};
use http::request::Builder;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use sha2::{Digest, Sha256};
use tokio::io::{AsyncReadExt, DuplexStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::io::{InspectReader, StreamReader, SyncIoBridge};
use tokio_util::sync::CancellationToken;

use crate::dial::{Connection, Endpoint};
use crate::identity::Identity;

/// Maximum input bytes per zstd frame.
const MAX_FRAME_INPUT: usize = 4 << 20;
/// A frame is sent at least this often, even an empty one, so that a silent dump does not look like a dead connection.
const KEEPALIVE: Duration = Duration::from_secs(20);
/// How long a transfer may make no progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);
/// The same for a stored backup, which the server only has to read.
const RESTORE_STALL_TIMEOUT: Duration = Duration::from_secs(180);
/// The size of parts after one has failed. It fits nginx's default limit.
const SMALL_PART: usize = 1_000_000;
pub(super) const PART_TIMEOUT: Duration = Duration::from_secs(90);
pub(super) const BACKOFF: Exponential = Exponential::seconds(1, 8);
/// Kept low, because the volume's containers may be stopped during the transfer.
pub(super) const RETRIES: u32 = 5;

/// A failed request, with the status of its response if there was one.
#[derive(Debug)]
pub(super) struct Failure(pub(super) Option<StatusCode>, pub(super) String);

impl From<String> for Failure {
    fn from(text: String) -> Self {
        Self(None, text)
    }
}

impl Failure {
    pub(super) fn is_retryable(&self) -> bool {
        self.0.is_none_or(|status| matches!(status.as_u16(), 408 | 413 | 429 | 499 | 500..=504 | 520..))
    }
}

/// Client for one path on the server.
pub(super) struct BackupEndpoint {
    pub(super) identity: PathBuf,
    pub(super) path: String,
}

impl BackupEndpoint {
    fn of_stream(identity: &Path, id: &str) -> Self {
        Self { identity: identity.to_owned(), path: format!("{BACKUPS_PATH}/{id}") }
    }

    /// Opens `connection` if it is `None`.
    pub(super) async fn request(
        &self,
        connection: &mut Option<Connection>,
        request: Builder,
        body: Full<Bytes>,
    ) -> Result<Response<Incoming>, Failure> {
        let (_, joined) = Identity::read_joined(&self.identity).map_err(|it| it.to_string())?;
        let endpoint = Endpoint::new(&joined.connect_url)?.with_path(&self.path);
        let request = request
            .uri(endpoint.target())
            .header(header::HOST, endpoint.authority())
            .header(header::USER_AGENT, crate::user_agent())
            .header(header::AUTHORIZATION, format!("Bearer {}", joined.host_token.expose()))
            .body(body)
            .map_err(|it| it.to_string())?;
        let mut open = if let Some(open) = connection.take() {
            open
        } else {
            let tls = crate::trust::client_config(&joined.trust_anchors).map_err(|it| it.to_string())?;
            Connection::open(&endpoint, &tls).await?
        };
        let response = open.send(&endpoint, request).await?;
        let status = response.status();
        if status.is_success() {
            *connection = Some(open);
            return Ok(response);
        }
        let body = Limited::new(response.into_body(), 64 << 10).collect().await;
        let body = body.map(|it| it.to_bytes()).unwrap_or_default();
        let problem: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
        let detail = problem["detail"].as_str();
        Err(Failure(
            Some(status),
            detail.map_or_else(|| format!("{endpoint} returned {status}"), str::to_owned),
        ))
    }
}

/// The destination of the parts of an upload.
trait PartSink {
    fn put(
        &mut self,
        offset: u64,
        part: Bytes,
        last: bool,
    ) -> impl Future<Output = Result<(), Failure>> + Send;
}

impl PartSink for (&BackupEndpoint, Option<Connection>) {
    async fn put(&mut self, offset: u64, part: Bytes, last: bool) -> Result<(), Failure> {
        let mut request = Request::builder().method(Method::PATCH).header(OFFSET_HEADER, offset);
        request = request.header(header::CONTENT_LENGTH, part.len());
        if last {
            request = request.header(LAST_HEADER, "true");
        }
        let sent = timeout(PART_TIMEOUT, self.0.request(&mut self.1, request, Full::new(part))).await;
        sent.map_err(|_| "the server did not answer in time".to_owned())?.map(drop)
    }
}

struct PartUploader<S> {
    sink: S,
    offset: u64,
    limit: usize,
}

impl<S: PartSink> PartUploader<S> {
    /// Sends at least one part. A proxy may refuse a large one by closing the connection, so any failure lowers the limit.
    async fn send(&mut self, mut bytes: Bytes, last: bool) -> Result<(), Failure> {
        let mut delays = BACKOFF.delays(RETRIES);
        loop {
            let length = bytes.len().min(self.limit);
            match self.sink.put(self.offset, bytes.slice(..length), last).await {
                Ok(()) => {
                    self.offset += length as u64;
                    delays = BACKOFF.delays(RETRIES);
                    bytes = bytes.slice(length..);
                    if bytes.is_empty() {
                        return Ok(());
                    }
                }
                Err(failure) => {
                    let delay = delays.next().filter(|_| failure.is_retryable());
                    self.limit = SMALL_PART;
                    sleep(delay.ok_or(failure)?).await;
                }
            }
        }
    }
}

fn stalled(timeout: Duration) -> io::Error {
    io::Error::other(format!("the transfer stalled for {} minutes", timeout.as_secs() / 60))
}

/// Uploads frames in parts.
async fn send(remote: BackupEndpoint, mut frames: mpsc::Receiver<Bytes>) -> Result<(), Failure> {
    let mut uploader = PartUploader { sink: (&remote, None), offset: 0, limit: MAX_PART };
    // An empty part finds a refusal before any data is ready.
    uploader.send(Bytes::new(), false).await?;
    while let Some(frame) = frames.recv().await {
        uploader.send(frame, false).await?;
    }
    uploader.send(Bytes::new(), true).await
}

/// Compresses and sends `input`. Returns the digest of what was sent, and the size of the input.
pub(super) async fn upload(
    identity: &Path,
    id: &str,
    mut input: DuplexStream,
) -> Result<(String, u64), String> {
    let (frames, queue) = mpsc::channel(1);
    let remote = BackupEndpoint::of_stream(identity, id);
    let send = async { send(remote, queue).await.map_err(|failure| failure.1) };
    let (chunks, mut uncompressed) = mpsc::channel::<Vec<u8>>(1);
    // Reading goes on during compression, so that the dump does not wait for it.
    let read = async move {
        let (mut size, mut ended) = (0, false);
        while !ended && let Ok(slot) = chunks.reserve().await {
            let (mut chunk, deadline) = (Vec::with_capacity(MAX_FRAME_INPUT), Instant::now() + KEEPALIVE);
            while chunk.len() < MAX_FRAME_INPUT && !ended {
                let Ok(read) = timeout_at(deadline, input.read_buf(&mut chunk)).await else { break };
                ended = read? == 0;
            }
            size += chunk.len() as u64;
            slot.send(chunk);
        }
        io::Result::Ok(size)
    };
    let compress = async move {
        let mut digest = Sha256::new();
        while let Some(chunk) = uncompressed.recv().await {
            let frame = tokio::task::spawn_blocking(move || zstd::bulk::compress(&chunk, 3)).await??;
            digest.update(&frame);
            let sent = timeout(STALL_TIMEOUT, frames.send(Bytes::from(frame)))
                .await
                .map_err(|_| stalled(STALL_TIMEOUT))?;
            // The request has ended early, and reports why.
            if sent.is_err() {
                break;
            }
        }
        io::Result::Ok(format!("sha256:{}", hex::encode(digest.finalize())))
    };
    let sent =
        tokio::try_join!(send, async { tokio::try_join!(compress, read).map_err(|it| it.to_string()) });
    sent.map(|((), summary)| summary).map_err(|error| format!("cannot send the data to the server: {error}"))
}

struct Download {
    remote: BackupEndpoint,
    connection: Option<Connection>,
    body: Option<Incoming>,
    received: u64,
    stall_timeout: Duration,
}

impl Download {
    async fn next(mut self) -> io::Result<Option<(Bytes, Self)>> {
        let mut delays = BACKOFF.delays(RETRIES);
        loop {
            let patience = self.stall_timeout;
            let failure = match timeout(patience, self.read()).await.map_err(|_| stalled(patience))? {
                Ok(chunk) => return Ok(chunk.map(|chunk| (chunk, self))),
                Err(failure) => failure,
            };
            self.connection = None;
            let delay = delays.next().filter(|_| failure.is_retryable());
            sleep(delay.ok_or_else(|| io::Error::other(failure.1))?).await;
        }
    }

    async fn read(&mut self) -> Result<Option<Bytes>, Failure> {
        let broken =
            || "the download broke off, or the stored file is corrupt; see the server log".to_owned();
        let mut body = if let Some(body) = self.body.take() {
            body
        } else {
            let request = Request::builder().header(OFFSET_HEADER, self.received);
            self.remote.request(&mut self.connection, request, Full::default()).await?.into_body()
        };
        let frame = body.frame().await.transpose().map_err(|_| broken())?;
        let chunk = frame.map(|frame| frame.into_data().unwrap_or_default());
        self.received += chunk.as_ref().map_or(0, Bytes::len) as u64;
        self.body = Some(body);
        Ok(chunk)
    }
}

/// Passes a backup's decompressed content to `consume` on a blocking thread, and then verifies its digest.
pub(super) async fn download<T: Send + 'static>(
    identity: &Path,
    item: &RestoreItem,
    consume: impl FnOnce(&mut dyn Read) -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    let id = &item.backup_id;
    match fetch_within(identity, id, RESTORE_STALL_TIMEOUT, consume).await {
        Ok((digest, consumed)) if digest == item.digest => Ok(consumed),
        Ok((digest, _)) => {
            Err(format!("checksum mismatch in backup {id}: expected {}, got {digest}", item.digest))
        }
        Err(error) => Err(format!("cannot restore backup {id}: {error}")),
    }
}

/// Passes a stream's decompressed content to `consume` on a blocking thread. Returns the stream's digest too.
pub(super) async fn fetch<T: Send + 'static>(
    identity: &Path,
    id: &str,
    consume: impl FnOnce(&mut dyn Read) -> io::Result<T> + Send + 'static,
) -> Result<(String, T), String> {
    fetch_within(identity, id, STALL_TIMEOUT, consume).await
}

async fn fetch_within<T: Send + 'static>(
    identity: &Path,
    id: &str,
    stall_timeout: Duration,
    consume: impl FnOnce(&mut dyn Read) -> io::Result<T> + Send + 'static,
) -> Result<(String, T), String> {
    let remote = BackupEndpoint::of_stream(identity, id);
    let download = Download { remote, connection: None, body: None, received: 0, stall_timeout };
    // The thread outlives this future, which is dropped when its task is cancelled.
    let cancel = CancellationToken::new();
    let _cancel_on_drop = cancel.clone().drop_guard();
    let chunks = stream::try_unfold(download, move |download| {
        let cancel = cancel.clone();
        async move {
            let next = cancel.run_until_cancelled(download.next()).await;
            next.unwrap_or_else(|| Err(io::Error::other("it was cancelled")))
        }
    });
    let fetched = tokio::task::spawn_blocking(move || {
        let mut digest = Sha256::new();
        let input = InspectReader::new(StreamReader::new(Box::pin(chunks)), |bytes| digest.update(bytes));
        let mut content = zstd::Decoder::new(SyncIoBridge::new(input))?;
        let consumed = consume(&mut content)?;
        io::copy(&mut content, &mut io::sink())?;
        drop(content);
        io::Result::Ok((format!("sha256:{}", hex::encode(digest.finalize())), consumed))
    });
    fetched.await.map_err(|it| it.to_string())?.map_err(|error| {
        let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |it| it.source());
        causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A server behind a proxy with a body limit.
    impl PartSink for (usize, Vec<u8>) {
        async fn put(&mut self, offset: u64, part: Bytes, _: bool) -> Result<(), Failure> {
            assert_eq!(offset, self.1.len() as u64);
            if part.len() > self.0 {
                return Err(Failure(Some(StatusCode::PAYLOAD_TOO_LARGE), String::new()));
            }
            self.1.extend(&part);
            Ok(())
        }
    }

    #[tokio::test]
    async fn parts_shrink_to_fit_a_proxy_limit_of_one_mebibyte() {
        let frame: Bytes = (0..700_000_u32).flat_map(u32::to_be_bytes).collect();
        let mut uploader = PartUploader { sink: (1 << 20, Vec::new()), offset: 0, limit: MAX_PART };
        for _ in 0..2 {
            uploader.send(frame.clone(), false).await.unwrap();
        }
        assert!(uploader.sink.1 == frame.repeat(2));
    }
}
