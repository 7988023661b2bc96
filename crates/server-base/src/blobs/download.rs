//! Serves a file blob over HTTP, with range requests (RFC 9110, section 14) and bounded memory.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::Response;
use bytes::BytesMut;

use super::files::{FileBlobs, is_digest};

/// The read buffers of all downloads share this many bytes, within the chunk limits.
const BUFFERS: usize = 16 << 20;
const MIN_CHUNK: usize = 16 << 10;
const MAX_CHUNK: usize = 256 << 10;

/// The response to a GET or HEAD request for a blob. The caller has authorised it.
pub async fn respond(blobs: &FileBlobs, sha256: &str, headers: &HeaderMap) -> io::Result<Response> {
    if !is_digest(sha256) {
        return Err(io::ErrorKind::NotFound.into());
    }
    let file = tokio::fs::File::open(blobs.path(sha256)).await?;
    let (size, tag) = (file.metadata().await?.len(), format!("\"{sha256}\""));
    let unchanged = headers.get(header::IF_RANGE).is_none_or(|known| *known == tag);
    let range =
        headers.get(header::RANGE).filter(|_| unchanged).and_then(|value| range(value.to_str().ok()?, size));
    let response = Response::builder()
        .header(header::ACCEPT_RANGES, "bytes")
        .header(header::CONTENT_TYPE, "application/octet-stream")
        .header(header::ETAG, tag);
    let (response, range) = match range {
        None => (response, 0..size),
        Some(range) if range.is_empty() => {
            let response = response.header(header::CONTENT_RANGE, format!("bytes */{size}"));
            (response.status(StatusCode::RANGE_NOT_SATISFIABLE), 0..0)
        }
        Some(range) => {
            let part = format!("bytes {}-{}/{size}", range.start, range.end - 1);
            (response.status(StatusCode::PARTIAL_CONTENT).header(header::CONTENT_RANGE, part), range)
        }
    };
    let response = response.header(header::CONTENT_LENGTH, range.end - range.start);
    response.body(stream(file.into_std().await, range, blobs.downloads.clone())).map_err(io::Error::other)
}

/// The bytes that a Range header selects. `None` for anything but one valid range: then the header is ignored.
fn range(header: &str, size: u64) -> Option<Range<u64>> {
    match header.strip_prefix("bytes=")?.split_once('-')? {
        ("", suffix) => Some(size.saturating_sub(suffix.parse().ok()?)..size),
        (first, "") => Some(first.parse().ok()?..size),
        (first, last) => {
            let (first, last): (u64, u64) = (first.parse().ok()?, last.parse().ok()?);
            (first <= last).then(|| first..last.saturating_add(1).min(size))
        }
    }
}

fn stream(file: File, range: Range<u64>, downloads: Arc<()>) -> Body {
    Body::from_stream(futures_util::stream::try_unfold((file, range), move |(file, range)| {
        let share = (BUFFERS / Arc::strong_count(&downloads)).clamp(MIN_CHUNK, MAX_CHUNK);
        let length = (range.end - range.start).min(share as u64);
        // Allocated here, so that it is freed by the same thread and the blocking threads keep no memory.
        let mut chunk = BytesMut::zeroed(length as usize);
        let read = move || {
            file.read_exact_at(&mut chunk, range.start)?;
            io::Result::Ok((length > 0).then(|| (chunk.freeze(), (file, range.start + length..range.end))))
        };
        async move { tokio::task::spawn_blocking(read).await? }
    }))
}
