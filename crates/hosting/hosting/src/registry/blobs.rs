//! Layer downloads and uploads. An upload session lasts until it fails, idles for an hour, or the server stops;
//! clients then start again.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use server_base::blobs::download;
use server_base::blobs::files::PartialUpload;
use server_base::http::problem::ApiError;
use server_base::http::request::Parameters;
use server_base::{clock, lock};
use tokio::time::Instant;

use super::distribution::{DIGEST_HEADER, digest};
use super::error::Error;
use crate::Context;

const MAX_LAYER_BYTES: u64 = 32 << 30;
const MAX_SESSIONS: usize = 4096;
const IDLE_TIMEOUT: Duration = Duration::from_hours(1);

/// Upload sessions between their requests, by repository and ID.
#[derive(Debug, Default)]
pub(crate) struct Uploads(Mutex<HashMap<(String, String), (PartialUpload, Instant)>>);

impl Uploads {
    /// Deletes idle sessions. At the limit, the one that has been idle longest goes too, so that abandoned uploads do not
    /// block those of other projects.
    pub(super) fn expire(&self) {
        let mut sessions = lock(&self.0);
        sessions.retain(|_, (_, last_used)| last_used.elapsed() < IDLE_TIMEOUT);
        if sessions.len() >= MAX_SESSIONS
            && let Some(key) = sessions.iter().min_by_key(|(_, (_, at))| *at).map(|(key, _)| key.clone())
        {
            sessions.remove(&key);
        }
    }

    /// Stores a session and returns the response that tells the client where to continue.
    fn store_session(&self, status: StatusCode, name: &str, id: &str, upload: PartialUpload) -> Response {
        let headers = [
            ("location", format!("/v2/{name}/blobs/uploads/{id}")),
            ("range", format!("0-{}", upload.size().saturating_sub(1))),
            ("docker-upload-uuid", id.to_owned()),
        ];
        lock(&self.0).insert((name.to_owned(), id.to_owned()), (upload, Instant::now()));
        (status, headers).into_response()
    }
}

pub(super) async fn get(context: &Context, digest: &str, request: &Parts) -> Result<Response, Error> {
    let unknown = || Error::not_found("BLOB_UNKNOWN", format!("blob {digest} not found"));
    // Clients use HEAD to find the layers that a push can skip.
    let exists = match request.method {
        Method::HEAD => context.store.touch_layer(digest.to_owned(), clock::now()).await?,
        _ => context.store.has_layer(digest.to_owned()).await?,
    };
    if !exists {
        return Err(unknown());
    }
    match download::respond(&context.blobs, digest.trim_start_matches("sha256:"), &request.headers).await {
        Ok(response) => Ok(([(DIGEST_HEADER, digest)], response).into_response()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Err(unknown()),
        Err(error) => Err(ApiError::internal(&error).into()),
    }
}

/// Handles a blob mount, a monolithic upload, or the start of an upload session.
pub(super) async fn begin(
    context: &Context,
    name: &str,
    query: &Parameters,
    request: Request,
) -> Result<Response, Error> {
    if let Some(mount) = query.get("mount")
        && context.store.touch_layer(mount.to_owned(), clock::now()).await?
    {
        return Ok(created(name, mount));
    }
    context.uploads.expire();
    let upload = context.blobs.begin().await?;
    if let Some(expected) = query.get("digest") {
        return finish(context, name, digest(expected)?, upload, request).await;
    }
    let id = hex::encode(hosting_core::services::allocate::random::<16>()?);
    Ok(context.uploads.store_session(StatusCode::ACCEPTED, name, &id, upload))
}

/// Handles a request to an upload session.
pub(super) async fn resume(
    context: &Context,
    name: &str,
    id: &str,
    query: &Parameters,
    request: Request,
) -> Result<Response, Error> {
    let expected = match *request.method() {
        Method::PUT => Some(digest(query.get("digest").unwrap_or_default())?),
        Method::GET | Method::HEAD | Method::PATCH | Method::DELETE => None,
        _ => return Err(ApiError::method_not_allowed().into()),
    };
    let session = lock(&context.uploads.0).remove(&(name.to_owned(), id.to_owned()));
    let unknown = || Error::not_found("BLOB_UPLOAD_UNKNOWN", "the upload failed or expired; start it again");
    let (upload, _) = session.ok_or_else(unknown)?;
    let keep_session = |status, upload| Ok(context.uploads.store_session(status, name, id, upload));
    let start = request.headers().get(header::CONTENT_RANGE).map(|range| {
        range.to_str().ok()?.trim_start_matches("bytes ").split_once('-')?.0.parse::<u64>().ok()
    });
    match (request.method().clone(), expected) {
        (Method::DELETE, _) => Ok(StatusCode::NO_CONTENT.into_response()),
        (Method::GET | Method::HEAD, _) => keep_session(StatusCode::NO_CONTENT, upload),
        _ if start.is_some_and(|it| it != Some(upload.size())) => {
            keep_session(StatusCode::RANGE_NOT_SATISFIABLE, upload)
        }
        (_, Some(expected)) => finish(context, name, expected, upload, request).await,
        (_, None) => keep_session(StatusCode::ACCEPTED, upload.append(request, MAX_LAYER_BYTES).await?),
    }
}

async fn finish(
    context: &Context,
    name: &str,
    expected: &str,
    upload: PartialUpload,
    request: Request,
) -> Result<Response, Error> {
    let upload = upload.append(request, MAX_LAYER_BYTES).await?.finish().await?;
    let (actual, size) = (format!("sha256:{}", upload.sha256), upload.size);
    if actual != expected {
        return Err(Error::invalid("DIGEST_INVALID", format!("the uploaded content has digest {actual}")));
    }
    let _gc_guard = context.blobs.commit(&context.store, upload).await?;
    context.store.put_layer(actual, size, clock::now()).await?;
    Ok(created(name, expected))
}

fn created(name: &str, digest: &str) -> Response {
    let headers = [("location", format!("/v2/{name}/blobs/{digest}")), (DIGEST_HEADER, digest.to_owned())];
    (StatusCode::CREATED, headers).into_response()
}
