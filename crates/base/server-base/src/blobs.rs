//! The blob store: uploads under /api/v1/blobs, and expiry of blobs that nothing refers to.
//! Small blobs are sealed in the database as [`chunks`]; [`files`] holds large ones, and [`download`] serves those.

pub mod backend;
pub mod chunks;
pub mod claim;
pub mod download;
pub mod files;
pub mod location;
pub mod s3;

use std::time::Duration;

use api_base::blobs::{BlobList, MAX_BLOB};
use axum::Json;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use model::Role;
use sha2::{Digest, Sha256};

use crate::http::caller::Caller;
use crate::http::context::Context;
use crate::http::problem::ApiError;
use crate::http::request::{Body, PathParam};
use crate::{clock, error_chain};

/// Lists which of the given blobs the server does not have. Requires the operator role.
#[utoipa::path(post, path = "/blobs/missing", operation_id = "list_missing_blobs", tag = "services",
    request_body = BlobList,
    responses((status = OK, description = "The blobs to upload.", body = BlobList)))]
pub(super) async fn missing(
    State(context): State<Context>,
    caller: Caller,
    Body(blobs): Body<BlobList>,
) -> Result<Json<BlobList>, ApiError> {
    caller.require(Role::Operator)?;
    Ok(Json(BlobList { items: context.store.missing_content(blobs.items).await? }))
}

/// Stores a blob of at most 2 MiB. It expires after a day unless a release refers to it. Requires the
/// operator role.
#[utoipa::path(put, path = "/blobs/{sha256}", operation_id = "put_blob", tag = "services",
    request_body(content = String, content_type = "application/octet-stream"),
    params(("sha256" = String, Path, description = "SHA-256 of the body, in lowercase hexadecimal.")),
    responses((status = NO_CONTENT, description = "Stored.")))]
pub(super) async fn put(
    State(context): State<Context>,
    caller: Caller,
    PathParam(sha256): PathParam,
    request: Request,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Operator)?;
    let content = axum::body::to_bytes(request.into_body(), MAX_BLOB)
        .await
        .map_err(|_| ApiError::too_large(MAX_BLOB))?;
    let actual = hex::encode(Sha256::digest(&content));
    if actual != sha256 {
        return Err(ApiError::parameter(
            "sha256",
            format!("checksum mismatch: the body has SHA-256 {actual}"),
        ));
    }
    let sealed = chunks::seal(&context.sealer, &content).map_err(|error| ApiError::internal(&error))?;
    context.store.put_content(sha256, sealed, clock::now()).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// How long an uploaded blob waits for a release to refer to it.
const UNUSED_UPLOAD_TTL: Duration = Duration::from_hours(24);

/// Deletes unused uploads every ten minutes.
pub(super) async fn expire(context: Context) {
    let mut ticks = crate::tasks::every(Duration::from_secs(600));
    loop {
        ticks.tick().await;
        while context.history.allows_deletion() {
            match context.store.expire_content(clock::now().before(UNUSED_UPLOAD_TTL)).await {
                Ok(0) => break,
                Ok(_) => {}
                Err(error) => {
                    tracing::warn!(error = %error_chain(&error), "failed to delete unused uploads");
                    break;
                }
            }
        }
    }
}
