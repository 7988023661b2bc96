//! The access log: JSON lines, buffered per worker and written by another thread, so a slow disk delays no request.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use http::{HeaderValue, Method, Request, Uri, header};
use serde::Serialize;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::lock;

/// The file is rotated at this size, and one old file is kept.
const MAX_FILE_BYTES: u64 = 64 << 20;
/// Lines are dropped while a worker's buffer holds this many bytes.
const MAX_BUFFER_BYTES: usize = 16 << 20;

pub(super) struct AccessLog {
    path: Option<PathBuf>,
    buffers: Vec<Mutex<Vec<u8>>>,
    failing: AtomicBool,
}

impl AccessLog {
    pub(super) fn new(path: Option<PathBuf>, workers: usize) -> Self {
        Self { path, buffers: (0..workers).map(|_| Mutex::default()).collect(), failing: false.into() }
    }

    pub(super) fn flush(&self) {
        for buffer in &self.buffers {
            let lines = std::mem::take(&mut *lock(buffer));
            let Some(path) = self.path.as_ref().filter(|_| !lines.is_empty()) else { continue };
            let written = append(path, &lines);
            if let (false, Err(error)) = (self.failing.swap(written.is_err(), Relaxed), written) {
                tracing::warn!("cannot write the access log {}: {error}", path.display());
            }
        }
    }
}

fn append(path: &Path, lines: &[u8]) -> io::Result<()> {
    if path.metadata().is_ok_and(|file| file.len() >= MAX_FILE_BYTES) {
        std::fs::rename(path, path.with_added_extension("1"))?;
    }
    OpenOptions::new().create(true).append(true).mode(0o600).open(path)?.write_all(lines)
}

/// Request data retained for the access log.
pub(super) struct Entry {
    log: Arc<AccessLog>,
    client: IpAddr,
    method: Method,
    uri: Uri,
    host: Option<HeaderValue>,
    user_agent: Option<HeaderValue>,
    pub(super) service: Option<Arc<str>>,
    pub(super) backend: Option<SocketAddr>,
    pub(super) error: Option<&'static str>,
}

#[derive(Serialize)]
struct Line<'a> {
    time: &'a str,
    client: IpAddr,
    method: &'a str,
    host: Option<&'a str>,
    /// Without the query, which often holds credentials.
    path: &'a str,
    status: u16,
    bytes: u64,
    duration_us: u64,
    service: Option<&'a str>,
    backend: Option<SocketAddr>,
    user_agent: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a str>,
}

impl Entry {
    pub(super) fn new<B>(log: &Arc<AccessLog>, client: IpAddr, request: &Request<B>) -> Box<Self> {
        Box::new(Self {
            log: log.clone(),
            client,
            method: request.method().clone(),
            uri: request.uri().clone(),
            host: request.headers().get(header::HOST).cloned(),
            user_agent: request.headers().get(header::USER_AGENT).cloned(),
            service: None,
            backend: None,
            error: None,
        })
    }

    pub(super) fn write(&self, worker: usize, status: u16, bytes: u64, duration_us: u64) {
        let line = Line {
            time: &OffsetDateTime::now_utc().format(&Rfc3339).unwrap_or_default(),
            client: self.client,
            method: self.method.as_str(),
            host: self.uri.host().or_else(|| self.host.as_ref()?.to_str().ok()),
            path: self.uri.path(),
            status,
            bytes,
            duration_us,
            service: self.service.as_deref(),
            backend: self.backend,
            user_agent: self.user_agent.as_ref().and_then(|value| value.to_str().ok()),
            error: self.error,
        };
        let mut buffer = lock(&self.log.buffers[worker]);
        if buffer.len() < MAX_BUFFER_BYTES && serde_json::to_writer(&mut *buffer, &line).is_ok() {
            buffer.push(b'\n');
        }
    }
}
