//! The routes by which a host reaches a repository. Its running backup lets it read that one repository and add to it, and
//! its running restore lets it read. No route deletes or replaces an object, and none serves the key files.

use std::io;
use std::ops::Range;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use host_proto::task::backup::LAST_HEADER;
use host_proto::task::repository::{ListedObject, MAX_PART, PROGRESS_HEADER, path};
use restic::{Id, Kind};
use server_base::blobs::s3::describe;
use server_base::http::problem::ApiError;
use server_base::http::request::PathParams;

use super::uploads::{self, Part};
use super::{Repository, inventory, objects};
use crate::Context;
use crate::volumes::records::BackupRecord;
use crate::volumes::restore::Meter;
use crate::volumes::transfer::{self, authenticate_host, running_backup};

pub(crate) fn routes() -> Router<Context> {
    let repository = path("{id}");
    Router::new()
        .route(&format!("{repository}/{{kind}}"), get(list))
        .route(&format!("{repository}/{{kind}}/{{name}}"), get(read).patch(add))
}

/// The backup with this ID, if the caller is taking or restoring it.
async fn readable(
    context: &Context,
    headers: &HeaderMap,
    id: &str,
) -> Result<(BackupRecord, Meter), ApiError> {
    let host = authenticate_host(context, headers).await?;
    let refusal = || ApiError::not_found("no backup or restore on this host needs that repository");
    let backup = context.store.record::<BackupRecord>(id).await?.ok_or_else(refusal)?;
    if backup.is_running_on(&host) {
        return Ok((backup, Meter::default()));
    }
    let meter = transfer::restore_reading(context, &host, id).await?.ok_or_else(refusal)?;
    if let Some(done) =
        headers.get(PROGRESS_HEADER).and_then(|value| value.to_str().ok()?.parse::<u64>().ok())
    {
        meter.reach(done);
    }
    Ok((backup, meter))
}

fn kind_named(name: &str) -> Result<Kind, ApiError> {
    match Kind::parse(name) {
        Some(Kind::Key) => Err(ApiError::forbidden("a host has no access to key files")),
        Some(kind) => Ok(kind),
        None => Err(ApiError::not_found("no such kind of object")),
    }
}

fn id_named(name: &str) -> Result<Id, ApiError> {
    name.parse().map_err(|_| ApiError::malformed("an object's name must be its SHA-256 in hexadecimal"))
}

fn unreadable(backup: &BackupRecord, error: io::Error) -> ApiError {
    let is_missing = error.kind() == io::ErrorKind::NotFound;
    let detail = format!("cannot read the repository at {}: {}", backup.target, describe(error));
    if is_missing { ApiError::not_found(detail) } else { ApiError::conflict(detail) }
}

async fn list(
    State(context): State<Context>,
    PathParams((id, kind)): PathParams<(String, String)>,
    headers: HeaderMap,
) -> Result<Json<Vec<ListedObject>>, ApiError> {
    let (backup, meter) = readable(&context, &headers, &id).await?;
    let kind = kind_named(&kind)?;
    let repository = Repository::of(&context, &backup).await?;
    let available = meter.wait(inventory::available(&repository, backup.state, Some(kind))).await;
    let mut listed = Vec::new();
    for (path, size) in available.map_err(|error| unreadable(&backup, error))? {
        listed.extend(objects::parse(&path).map(|(_, id)| ListedObject { id: id.to_string(), size }));
    }
    Ok(Json(listed))
}

async fn read(
    State(context): State<Context>,
    PathParams((id, kind, name)): PathParams<(String, String, String)>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let (backup, meter) = readable(&context, &headers, &id).await?;
    let path = kind_named(&kind)?.path(&id_named(&name)?);
    let range = requested_range(&headers)?;
    let repository = Repository::of(&context, &backup).await?;
    let chunks = meter.wait(repository.objects.read(&path, range.clone())).await;
    let body = Body::from_stream(chunks.map_err(|error| unreadable(&backup, error))?);
    let content_type = [(header::CONTENT_TYPE, "application/octet-stream")];
    let Some(range) = range else { return Ok((content_type, body).into_response()) };
    let content_range = [(header::CONTENT_RANGE, format!("bytes {}-{}/*", range.start, range.end - 1))];
    Ok((StatusCode::PARTIAL_CONTENT, content_type, content_range, body).into_response())
}

fn requested_range(headers: &HeaderMap) -> Result<Option<Range<u64>>, ApiError> {
    let Some(value) = headers.get(header::RANGE) else { return Ok(None) };
    match value.to_str().ok().and_then(parse_range) {
        Some(range) => Ok(Some(range)),
        None => Err(ApiError::malformed("Range must have the form bytes=FIRST-LAST")),
    }
}

fn parse_range(text: &str) -> Option<Range<u64>> {
    let (first, last) = text.strip_prefix("bytes=")?.split_once('-')?;
    let range = first.parse::<u64>().ok()?..last.parse::<u64>().ok()?.checked_add(1)?;
    (!range.is_empty()).then_some(range)
}

async fn add(
    State(context): State<Context>,
    PathParams((id, kind, name)): PathParams<(String, String, String)>,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let host = authenticate_host(&context, &headers).await?;
    let backup = running_backup(&context, &id, &host).await?;
    let kind = kind_named(&kind)?;
    if kind == Kind::Config {
        return Err(ApiError::forbidden("a host cannot write a repository's configuration"));
    }
    let part = Part {
        kind,
        id: id_named(&name)?,
        offset: transfer::offset(&headers)?,
        is_last: headers.contains_key(LAST_HEADER),
        content: axum::body::to_bytes(body, MAX_PART).await.map_err(|_| ApiError::too_large(MAX_PART))?,
    };
    uploads::receive(&context, &backup, &host, part).await?;
    Ok(StatusCode::NO_CONTENT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_names_its_first_and_last_byte() {
        assert_eq!(parse_range("bytes=0-0"), Some(0..1));
        assert_eq!(parse_range("bytes=5-9"), Some(5..10));
        for text in
            ["bytes=9-5", "bytes=5-", "bytes=-5", "0-1", "bytes=0-1,3-4", "bytes=0-18446744073709551615"]
        {
            assert_eq!(parse_range(text), None, "{text}");
        }
    }
}
