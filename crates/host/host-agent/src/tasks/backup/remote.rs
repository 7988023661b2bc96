//! A repository on the server as a [`Storage`]. Its calls block their threads, and share a pool of connections.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use host_proto::task::backup::{LAST_HEADER, OFFSET_HEADER};
use host_proto::task::repository::{self, ListedObject, MAX_PART, PROGRESS_HEADER};
use http::request::Builder;
use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use restic::{Control, Id, Kind, MAX_OBJECT, Storage};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::transfer::{BACKOFF, BackupEndpoint, Failure, PART_TIMEOUT, RETRIES};
use crate::dial::Connection;

/// The server answers an object's last part once its target has the whole object.
const STORE_TIMEOUT: Duration = Duration::from_mins(5);
/// A call that has been failing for this long is not tried again.
const RETRY_WINDOW: Duration = Duration::from_mins(2);
/// A proxy may have closed a connection that was idle for longer.
const MAX_IDLE: Duration = Duration::from_secs(4);

pub(super) struct RemoteStorage {
    identity: PathBuf,
    path: String,
    control: Control,
    cancel: CancellationToken,
    runtime: Handle,
    idle: Mutex<Vec<(Instant, Connection)>>,
}

impl RemoteStorage {
    /// `cancel` fails the calls that are waiting.
    pub(super) fn new(identity: &Path, backup_id: &str, control: Control, cancel: CancellationToken) -> Self {
        Self {
            identity: identity.to_owned(),
            path: repository::path(backup_id),
            control,
            cancel,
            runtime: Handle::current(),
            idle: Mutex::default(),
        }
    }

    fn call<T>(&self, attempt: impl AsyncFn() -> Result<T, Failure>) -> io::Result<T> {
        let ended = self.runtime.block_on(self.cancel.run_until_cancelled(retry(attempt)));
        ended.ok_or_else(|| io::Error::other("it was cancelled"))?.map_err(|Failure(status, text)| {
            let is_missing = status == Some(StatusCode::NOT_FOUND);
            io::Error::new(if is_missing { io::ErrorKind::NotFound } else { io::ErrorKind::Other }, text)
        })
    }

    fn idle_connection(&self) -> Option<Connection> {
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        idle.retain(|(since, _)| since.elapsed() < MAX_IDLE);
        idle.pop().map(|(_, connection)| connection)
    }

    /// Returns the body of the response.
    async fn send(
        &self,
        path: &str,
        request: Builder,
        body: Bytes,
        patience: Duration,
    ) -> Result<Bytes, Failure> {
        let stalled = |_| Failure::from("the server or its backup target stopped answering".to_owned());
        let endpoint =
            BackupEndpoint { identity: self.identity.clone(), path: format!("{}/{path}", self.path) };
        let request = request.header(PROGRESS_HEADER, self.control.bytes());
        let mut connection = self.idle_connection();
        let response = timeout(patience, endpoint.request(&mut connection, request, Full::new(body))).await;
        let mut body = response.map_err(stalled)??.into_body();
        let mut content = Vec::new();
        while let Some(frame) = timeout(PART_TIMEOUT, body.frame()).await.map_err(stalled)? {
            let frame = frame.map_err(|error| format!("the download broke off: {error}"))?;
            content.extend_from_slice(&frame.into_data().unwrap_or_default());
            if content.len() > MAX_OBJECT {
                return Err(Failure::from("the server sent too large an object".to_owned()));
            }
        }
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        idle.extend(connection.map(|connection| (Instant::now(), connection)));
        Ok(content.into())
    }

    async fn upload(&self, path: &str, content: &Bytes) -> Result<(), Failure> {
        for offset in (0..content.len()).step_by(MAX_PART) {
            let end = content.len().min(offset + MAX_PART);
            let mut request = Request::builder()
                .method(Method::PATCH)
                .header(OFFSET_HEADER, offset)
                .header(header::CONTENT_LENGTH, end - offset);
            let mut patience = PART_TIMEOUT;
            if end == content.len() {
                request = request.header(LAST_HEADER, "true");
                patience = STORE_TIMEOUT;
            }
            self.send(path, request, content.slice(offset..end), patience).await?;
        }
        Ok(())
    }
}

async fn retry<T>(attempt: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
    let started = Instant::now();
    let mut delays = BACKOFF.delays(RETRIES);
    loop {
        let failure = match attempt().await {
            Ok(value) => return Ok(value),
            Err(failure) => failure,
        };
        let delay = delays.next().filter(|_| failure.is_retryable() && started.elapsed() < RETRY_WINDOW);
        sleep(delay.ok_or(failure)?).await;
    }
}

fn object_path(kind: Kind, id: &Id) -> String {
    format!("{}/{id}", kind.as_str())
}

impl Storage for RemoteStorage {
    fn list(&self, kind: Kind) -> io::Result<Vec<(Id, u64)>> {
        let body = self
            .call(async || self.send(kind.as_str(), Request::builder(), Bytes::new(), PART_TIMEOUT).await)?;
        let objects: Vec<ListedObject> = serde_json::from_slice(&body)?;
        objects.into_iter().map(|object| object.id.parse::<Id>().map(|id| (id, object.size))).collect()
    }

    fn read(&self, kind: Kind, id: &Id) -> io::Result<Bytes> {
        let path = object_path(kind, id);
        self.call(async || self.send(&path, Request::builder(), Bytes::new(), PART_TIMEOUT).await)
    }

    fn read_range(&self, kind: Kind, id: &Id, offset: u64, length: u64) -> io::Result<Bytes> {
        let path = object_path(kind, id);
        let range = format!("bytes={offset}-{}", (offset + length).saturating_sub(1));
        self.call(async || {
            let request = Request::builder().header(header::RANGE, range.as_str());
            self.send(&path, request, Bytes::new(), PART_TIMEOUT).await
        })
    }

    fn write(&self, kind: Kind, id: &Id, content: Bytes) -> io::Result<()> {
        let path = object_path(kind, id);
        self.call(async || self.upload(&path, &content).await)
    }

    fn remove(&self, _: Kind, _: &Id) -> io::Result<()> {
        Err(io::Error::other("only the server removes objects from a repository"))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    async fn attempts_until_failure(status: Option<StatusCode>, duration: Duration) -> u32 {
        let attempts = Cell::new(0);
        let failed = retry(async || {
            attempts.set(attempts.get() + 1);
            sleep(duration).await;
            Err::<(), _>(Failure(status, String::new()))
        });
        assert!(failed.await.is_err());
        attempts.get()
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_call_ends_after_two_attempts_and_a_refused_one_at_once() {
        assert_eq!(attempts_until_failure(None, PART_TIMEOUT).await, 2);
        assert_eq!(attempts_until_failure(Some(StatusCode::FORBIDDEN), Duration::ZERO).await, 1);
        assert_eq!(attempts_until_failure(Some(StatusCode::BAD_GATEWAY), Duration::ZERO).await, RETRIES + 1);
    }

    #[tokio::test]
    async fn cancelling_ends_a_call_that_hangs() {
        let cancel = CancellationToken::new();
        let storage = RemoteStorage::new(Path::new("identity"), "bkp_1", Control::default(), cancel.clone());
        let call = tokio::task::spawn_blocking(move || {
            storage.call(async || {
                cancel.cancel();
                std::future::pending::<Result<(), Failure>>().await
            })
        });
        assert_eq!(call.await.unwrap().unwrap_err().to_string(), "it was cancelled");
    }
}
