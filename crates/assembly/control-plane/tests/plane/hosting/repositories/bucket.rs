//! An S3 bucket in memory, and a tripwire that stops the work of a host and a server at a chosen step.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::extract::Query;
use axum::http::{HeaderMap, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Wire {
    #[default]
    Off,
    /// So many more steps may happen.
    Armed(usize),
    Tripped,
}

/// A step is a write by a host, its report, or a change to the bucket.
#[derive(Clone, Default)]
pub(super) struct Tripwire(Arc<Mutex<Wire>>);

impl Tripwire {
    pub(super) fn arm(&self, steps: usize) {
        *self.0.lock().unwrap() = Wire::Armed(steps);
    }

    /// Returns whether it had tripped.
    pub(super) fn disarm(&self) -> bool {
        std::mem::take(&mut *self.0.lock().unwrap()) == Wire::Tripped
    }

    pub(super) fn has_tripped(&self) -> bool {
        *self.0.lock().unwrap() == Wire::Tripped
    }

    pub(super) fn allows_step(&self) -> bool {
        let mut wire = self.0.lock().unwrap();
        *wire = match *wire {
            Wire::Off => Wire::Off,
            Wire::Armed(0) | Wire::Tripped => Wire::Tripped,
            Wire::Armed(steps) => Wire::Armed(steps - 1),
        };
        *wire != Wire::Tripped
    }
}

#[derive(Default)]
pub(super) struct Content {
    pub(super) objects: BTreeMap<String, Bytes>,
    pub(super) is_down: bool,
    /// The keys of the objects that were downloaded.
    pub(super) reads: Vec<String>,
}

impl Content {
    fn respond(&mut self, method: &Method, key: &str, headers: &HeaderMap, body: Bytes) -> Response {
        if method == Method::PUT {
            self.objects.insert(key.to_owned(), body);
            return ().into_response();
        }
        if method == Method::DELETE {
            self.objects.remove(key);
            return StatusCode::NO_CONTENT.into_response();
        }
        let Some(object) = self.objects.get(key).cloned() else {
            return StatusCode::NOT_FOUND.into_response();
        };
        self.reads.push(key.to_owned());
        let Some(range) = headers.get(header::RANGE) else { return object.into_response() };
        let (first, last) = range.to_str().unwrap().strip_prefix("bytes=").unwrap().split_once('-').unwrap();
        let part = object.slice(first.parse::<usize>().unwrap()..=last.parse::<usize>().unwrap());
        let content_range = [(header::CONTENT_RANGE, format!("bytes {first}-{last}/{}", object.len()))];
        (StatusCode::PARTIAL_CONTENT, content_range, part).into_response()
    }

    fn list(&self, prefix: &str) -> Response {
        let mut items = String::new();
        for (key, object) in self.objects.iter().filter(|(key, _)| key.starts_with(prefix)) {
            items += &format!(
                "<Contents><Key>{key}</Key><Size>{}</Size><ETag>{}</ETag>\
                 <LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
                object.len(),
                restic::Id::of(object)
            );
        }
        format!("<ListBucketResult>{items}</ListBucketResult>").into_response()
    }
}

/// The bucket `backups`.
pub(super) struct Bucket {
    pub(super) url: String,
    pub(super) content: Arc<Mutex<Content>>,
}

impl Bucket {
    pub(super) async fn start(tripwire: Tripwire) -> Self {
        let content = Arc::<Mutex<Content>>::default();
        let shared = content.clone();
        let handle = move |method: Method,
                           uri: Uri,
                           Query(query): Query<BTreeMap<String, String>>,
                           headers: HeaderMap,
                           body: Bytes| async move {
            let is_change = method == Method::PUT || method == Method::DELETE;
            if is_change && !tripwire.allows_step() {
                std::future::pending::<()>().await;
            }
            let key = uri.path().trim_start_matches("/backups").trim_start_matches('/');
            let mut content = shared.lock().unwrap();
            let response = if content.is_down {
                // The client gives up at once after this status.
                StatusCode::FORBIDDEN.into_response()
            } else if key.is_empty() {
                content.list(query.get("prefix").map_or("", String::as_str))
            } else {
                content.respond(&method, key, &headers, body)
            };
            ([("etag", "\"1\""), ("last-modified", "Thu, 01 Jan 2026 00:00:00 GMT")], response)
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, axum::Router::new().fallback(handle)).into_future());
        Self { url, content }
    }
}
