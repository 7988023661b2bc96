//! Moves the zstd stream of a backup over HTTPS, with bounded memory.

use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use host_proto::task::backup::{BACKUPS_PATH, RestoreItem};
use http::{Method, Request, header};
use http_body_util::{BodyExt as _, Empty, Limited, StreamBody};
use hyper::body::{Body, Frame, Incoming};
use sha2::{Digest, Sha256};
use tokio::io::{AsyncReadExt, DuplexStream};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::io::{InspectReader, StreamReader, SyncIoBridge};

use crate::dial::{Connection, Endpoint};
use crate::identity::Identity;

/// The most input bytes in one zstd frame.
const FRAME: usize = 4 << 20;
/// A frame is sent at least this often, even an empty one, so that a silent dump does not look like a dead connection.
const KEEPALIVE: Duration = Duration::from_secs(20);
/// How long a transfer may make no progress.
const STALL: Duration = Duration::from_secs(600);
const STALLED: &str = "the transfer stalled for 10 minutes";

async fn request<B>(
    identity: &Path,
    method: Method,
    id: &str,
    body: B,
) -> Result<(Connection<B>, Incoming), String>
where
    B: Body<Data = Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>> + Send + Unpin + 'static,
{
    let (_, joined) = Identity::read_joined(identity).map_err(|it| it.to_string())?;
    let endpoint = Endpoint::new(&joined.connect_url)?.at(&format!("{BACKUPS_PATH}/{id}"));
    let tls = crate::trust::client_config(&joined.trust_anchors).map_err(|it| it.to_string())?;
    let request = Request::builder()
        .method(method)
        .uri(endpoint.target())
        .header(header::HOST, endpoint.authority())
        .header(header::USER_AGENT, crate::user_agent())
        .header(header::AUTHORIZATION, format!("Bearer {}", joined.host_token.expose()))
        .body(body)
        .map_err(|it| it.to_string())?;
    let mut connection = Connection::open(&endpoint, &tls).await?;
    let (response, body) = connection.send(&endpoint, request).await?.into_parts();
    if response.status.is_success() {
        return Ok((connection, body));
    }
    let body = Limited::new(body, 64 << 10).collect().await.map(|it| it.to_bytes()).unwrap_or_default();
    let problem: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
    Err(problem["detail"]
        .as_str()
        .map_or_else(|| format!("{endpoint} returned {}", response.status), str::to_owned))
}

/// Compresses and sends `input`. Returns the digest of what was sent, and the size of the input.
pub(super) async fn upload(
    identity: &Path,
    id: &str,
    mut input: DuplexStream,
) -> Result<(String, u64), String> {
    let (frames, mut queue) = tokio::sync::mpsc::channel(1);
    let body = stream::poll_fn(move |cx| queue.poll_recv(cx)).map(|it| io::Result::Ok(Frame::data(it)));
    let send = request(identity, Method::PUT, id, StreamBody::new(body));
    let compress = async move {
        let (mut digest, mut size, mut ended) = (Sha256::new(), 0, false);
        while !ended {
            let (mut chunk, deadline) = (Vec::with_capacity(FRAME), Instant::now() + KEEPALIVE);
            while chunk.len() < FRAME && !ended {
                let Ok(read) = timeout_at(deadline, input.read_buf(&mut chunk)).await else { break };
                ended = read? == 0;
            }
            size += chunk.len() as u64;
            let frame = tokio::task::spawn_blocking(move || zstd::bulk::compress(&chunk, 3)).await??;
            digest.update(&frame);
            let sent = timeout(STALL, frames.send(Bytes::from(frame)))
                .await
                .map_err(|_| io::Error::other(STALLED))?;
            // The request has ended early, and reports why.
            ended |= sent.is_err();
        }
        io::Result::Ok((format!("sha256:{}", hex::encode(digest.finalize())), size))
    };
    let sent = tokio::try_join!(send, async { compress.await.map_err(|it| it.to_string()) });
    sent.map(|(_, summary)| summary).map_err(|error| format!("cannot send the backup to the server: {error}"))
}

/// Passes a backup's decompressed content to `consume` on a blocking thread, and then verifies its digest.
pub(super) async fn download(
    identity: &Path,
    item: &RestoreItem,
    consume: impl FnOnce(&mut dyn Read) -> io::Result<()> + Send + 'static,
) -> Result<(), String> {
    let id = &item.backup_id;
    let (_connection, body) = request(identity, Method::GET, id, Empty::<Bytes>::new()).await?;
    let chunks = stream::try_unfold(body.into_data_stream(), |mut body| async move {
        let chunk = timeout(STALL, body.next()).await.map_err(|_| io::Error::other(STALLED))?.transpose();
        let broken =
            |_| io::Error::other("the download broke off, or the stored file is corrupt; see the server log");
        io::Result::Ok(chunk.map_err(broken)?.map(|chunk| (chunk, body)))
    });
    let digest = tokio::task::spawn_blocking(move || {
        let mut digest = Sha256::new();
        let input = InspectReader::new(StreamReader::new(Box::pin(chunks)), |bytes| digest.update(bytes));
        let mut content = zstd::Decoder::new(SyncIoBridge::new(input))?;
        consume(&mut content)?;
        io::copy(&mut content, &mut io::sink())?;
        drop(content);
        io::Result::Ok(format!("sha256:{}", hex::encode(digest.finalize())))
    });
    match digest.await.map_err(|it| it.to_string())? {
        Ok(digest) if digest == item.digest => Ok(()),
        Ok(digest) => {
            Err(format!("checksum mismatch in backup {id}: expected {}, got {digest}", item.digest))
        }
        Err(error) => {
            let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |it| it.source());
            Err(format!(
                "cannot restore backup {id}: {}",
                causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
            ))
        }
    }
}
