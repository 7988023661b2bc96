//! A fake Docker engine with canned responses by path. `*` matches one path segment.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::UnixListener;
use tokio::sync::Barrier;

/// A canned response.
#[derive(Debug, Clone)]
pub(crate) enum Reply {
    /// A status and a body.
    Text(u16, String),
    /// Closes the connection without responding.
    Drop,
    /// Never responds.
    Hang,
}

impl Reply {
    pub(crate) fn json(status: u16, body: &Value) -> Self {
        Self::Text(status, body.to_string())
    }
}

#[derive(Default)]
struct Shared {
    replies: Mutex<BTreeMap<String, Reply>>,
    requests: Mutex<Vec<String>>,
    hung: AtomicUsize,
    barrier: Mutex<Option<Arc<Barrier>>>,
}

/// The fake engine. It stops when its test ends.
pub(crate) struct FakeEngine {
    dir: tempfile::TempDir,
    shared: Arc<Shared>,
}

impl FakeEngine {
    pub(crate) fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(dir.path().join("sock")).unwrap();
        let shared = Arc::new(Shared::default());
        tokio::spawn(serve(listener, Arc::clone(&shared)));
        Self { dir, shared }
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.dir.path().join("sock")
    }

    /// Sets the response to `METHOD /path`.
    pub(crate) fn on(&self, path: &str, reply: Reply) {
        self.shared.replies.lock().unwrap().insert(path.to_owned(), reply);
    }

    /// Returns the recorded requests as `METHOD /path?query`, with the registry credential if one was sent.
    pub(crate) fn requests(&self) -> Vec<String> {
        self.shared.requests.lock().unwrap().clone()
    }

    pub(crate) fn clear_requests(&self) {
        self.shared.requests.lock().unwrap().clear();
    }

    /// Holds back responses until `count` requests are pending.
    pub(crate) fn set_barrier(&self, count: usize) {
        *self.shared.barrier.lock().unwrap() = Some(Arc::new(Barrier::new(count)));
    }

    /// Returns the number of requests that were left hanging.
    pub(crate) fn hung_requests(&self) -> usize {
        self.shared.hung.load(Ordering::SeqCst)
    }
}

async fn serve(listener: UnixListener, shared: Arc<Shared>) {
    while let Ok((stream, _)) = listener.accept().await {
        let shared = Arc::clone(&shared);
        let service = service_fn(move |request| handle_request(Arc::clone(&shared), request));
        tokio::spawn(
            hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service),
        );
    }
}

/// Returning an error closes the connection without a response.
async fn handle_request(
    shared: Arc<Shared>,
    request: Request<Incoming>,
) -> Result<Response<Full<Bytes>>, Dropped> {
    let method = request.method().clone();
    let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
    let auth = request.headers().get("X-Registry-Auth").and_then(|value| value.to_str().ok());
    let auth = auth.map(|value| format!(" auth={value}")).unwrap_or_default();
    shared.requests.lock().unwrap().push(format!("{method} {path}{auth}"));
    let barrier = shared.barrier.lock().unwrap().clone();
    if let Some(barrier) = barrier {
        barrier.wait().await;
    }
    let target = format!("{method} {}", request.uri().path());
    let found = shared
        .replies
        .lock()
        .unwrap()
        .iter()
        .find(|(pattern, _)| path_matches(pattern, &target))
        .map(|(_, a)| a.clone());
    match found {
        Some(Reply::Text(status, body)) => {
            Ok(Response::builder().status(status).body(Full::new(Bytes::from(body))).unwrap())
        }
        Some(Reply::Drop) => Err(Dropped),
        Some(Reply::Hang) => {
            shared.hung.fetch_add(1, Ordering::SeqCst);
            std::future::pending::<Infallible>().await;
            Err(Dropped)
        }
        None => {
            let body = format!(r#"{{"message": "nothing is said to {target}"}}"#);
            Ok(Response::builder().status(404).body(Full::new(Bytes::from(body))).unwrap())
        }
    }
}

fn path_matches(pattern: &str, target: &str) -> bool {
    let (pattern, target): (Vec<&str>, Vec<&str>) =
        (pattern.split('/').collect(), target.split('/').collect());
    pattern.len() == target.len()
        && pattern.iter().zip(&target).all(|(one, other)| *one == "*" || one == other)
}

#[derive(Debug)]
struct Dropped;

impl std::fmt::Display for Dropped {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("dropped on purpose")
    }
}

impl std::error::Error for Dropped {}
