//! Serves a file blob over HTTP, with range requests (RFC 9110, section 14) and bounded memory.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::Response;
use futures_util::TryStreamExt;

use super::files::{FileBlobs, is_digest, key};
use super::s3::Object;
use crate::error_chain;

/// Small enough to still be in the CPU cache when TLS encrypts it.
const CHUNK_SIZE: u64 = 64 << 10;

/// Responds to a GET or HEAD request for a blob. The caller must have authorised the request.
pub async fn respond(blobs: &FileBlobs, sha256: &str, headers: &HeaderMap) -> io::Result<Response> {
    if !is_digest(sha256) {
        return Err(io::ErrorKind::NotFound.into());
    }
    let key = key(sha256);
    if let Some(object) = blobs.backend().object(&key) {
        return range_response(sha256, object.size().await?, headers, |range| stream_object(object, range));
    }
    let file = tokio::fs::File::open(blobs.backend().path(&key)).await?;
    let (size, file) = (file.metadata().await?.len(), file.into_std().await);
    range_response(sha256, size, headers, |range| stream(file, range))
}

fn range_response(
    sha256: &str,
    size: u64,
    headers: &HeaderMap,
    body: impl FnOnce(Range<u64>) -> Body,
) -> io::Result<Response> {
    let etag = format!("\"{sha256}\"");
    let unchanged = headers.get(header::IF_RANGE).is_none_or(|known| *known == etag);
    let range = headers
        .get(header::RANGE)
        .filter(|_| unchanged)
        .and_then(|value| parse_range(value.to_str().ok()?, size));
    let response = Response::builder()
        .header(header::ACCEPT_RANGES, "bytes")
        .header(header::CONTENT_TYPE, "application/octet-stream")
        .header(header::ETAG, etag);
    let (response, range) = match range {
        None => (response, 0..size),
        Some(range) if range.is_empty() => {
            let response = response.header(header::CONTENT_RANGE, format!("bytes */{size}"));
            (response.status(StatusCode::RANGE_NOT_SATISFIABLE), 0..0)
        }
        Some(range) => {
            let content_range = format!("bytes {}-{}/{size}", range.start, range.end - 1);
            (response.status(StatusCode::PARTIAL_CONTENT).header(header::CONTENT_RANGE, content_range), range)
        }
    };
    let response = response.header(header::CONTENT_LENGTH, range.end - range.start);
    response.body(body(range)).map_err(io::Error::other)
}

/// The bytes that a Range header selects. `None` for anything but one valid range: then the header is ignored.
fn parse_range(header: &str, size: u64) -> Option<Range<u64>> {
    match header.strip_prefix("bytes=")?.split_once('-')? {
        ("", suffix) => Some(size.saturating_sub(suffix.parse().ok()?)..size),
        (first, "") => Some(first.parse().ok()?..size),
        (first, last) => {
            let (first, last): (u64, u64) = (first.parse().ok()?, last.parse().ok()?);
            (first <= last).then(|| first..last.saturating_add(1).min(size))
        }
    }
}

/// The download starts when the body is read, so a HEAD request causes none.
fn stream_object(object: Object, range: Range<u64>) -> Body {
    if range.is_empty() {
        return Body::empty();
    }
    let chunks = futures_util::stream::once(async move { object.read(Some(range)).await }).try_flatten();
    Body::from_stream(
        chunks.inspect_err(
            |error| tracing::warn!(error = %error_chain(&error), "cannot read from the blob store"),
        ),
    )
}

fn stream(file: File, range: Range<u64>) -> Body {
    Body::from_stream(futures_util::stream::try_unfold((file, range), |(file, range)| async move {
        if range.is_empty() {
            return io::Result::Ok(None);
        }
        // The thread also serves agents, which must not wait for a fast download.
        tokio::task::yield_now().await;
        let (file, chunk) =
            read(file, range.start, (range.end - range.start).min(CHUNK_SIZE) as usize).await?;
        let rest = range.start + chunk.len() as u64..range.end;
        Ok(Some((chunk, (file, rest))))
    }))
}

/// Reads 1 to `length` bytes: directly if they are in Linux's page cache, otherwise on a blocking thread.
async fn read(file: File, offset: u64, length: usize) -> io::Result<(File, Vec<u8>)> {
    let mut chunk = vec![0; length];
    #[cfg(target_os = "linux")]
    {
        use rustix::io::{ReadWriteFlags, preadv2};
        let cached = preadv2(&file, &mut [io::IoSliceMut::new(&mut chunk)], offset, ReadWriteFlags::NOWAIT);
        if let Ok(count @ 1..) = cached {
            chunk.truncate(count);
            return Ok((file, chunk));
        }
    }
    crate::tasks::blocking(move || file.read_exact_at(&mut chunk, offset).map(|()| (file, chunk))).await?
}
