//! The blob store's routes: operators upload under /api/v1/blobs, and hosts download what their replicas need.

use api::uploads::BlobList;
use axum::Json;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode};
use host_proto::limits::MAX_BLOB;
use model::{Role, TokenHash};
use sha2::{Digest, Sha256};

use super::caller::Caller;
use super::context::Context;
use super::problem::ApiError;
use super::request::{Body, PathPart};
use crate::clock;

/// Lists which of the given blobs the server does not have. For operators.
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

/// Stores a blob of at most 2 MiB. It expires after a day unless a release refers to it. For operators.
#[utoipa::path(put, path = "/blobs/{sha256}", operation_id = "put_blob", tag = "services",
    request_body(content = String, content_type = "application/octet-stream"),
    params(("sha256" = String, Path, description = "SHA-256 of the body, in lowercase hexadecimal.")),
    responses((status = NO_CONTENT, description = "It is stored.")))]
pub(super) async fn put(
    State(context): State<Context>,
    caller: Caller,
    PathPart(sha256): PathPart,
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
    let sealed = context
        .services
        .sealer
        .seal(&sealed_as(&sha256), &content)
        .map_err(|error| ApiError::internal(&error))?;
    context.store.put_content(sha256, sealed, clock::now()).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Serves a blob to a host that needs it (R25).
pub(super) async fn download(
    State(context): State<Context>,
    PathPart(sha256): PathPart,
    headers: HeaderMap,
) -> Result<Vec<u8>, ApiError> {
    let token = super::host_door::bearer(&headers).ok_or_else(ApiError::not_a_host)?;
    let link = context
        .store
        .host_of_token(TokenHash::of(token), clock::now())
        .await?
        .ok_or_else(ApiError::not_a_host)?;
    let sealed = context.store.content_for_host(sha256.clone(), link.host.id).await?;
    let sealed = sealed.ok_or_else(|| ApiError::not_found("no replica on this host needs that blob"))?;
    let content = context
        .services
        .sealer
        .open(&sealed_as(&sha256), &sealed)
        .map_err(|error| ApiError::internal(&error))?;
    Ok(content.to_vec())
}

fn sealed_as(sha256: &str) -> String {
    format!("blob/{sha256}")
}
