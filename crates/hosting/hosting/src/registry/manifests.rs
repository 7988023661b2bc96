//! Manifests and indexes, in the OCI and Docker schema 2 formats.

use axum::extract::Request;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use hosting_store::registry::{Manifest, ManifestPush, PushRefusal};
use serde::Deserialize;
use server_base::http::problem::ApiError;
use sha2::{Digest, Sha256};

use super::auth::Principal;
use super::distribution::DIGEST_HEADER;
use super::error::Error;
use super::path::parse;
use crate::Context;

const MAX_MANIFEST_BYTES: usize = 4 << 20;
const IMAGE_MEDIA_TYPES: [&str; 2] =
    ["application/vnd.oci.image.manifest.v1+json", "application/vnd.docker.distribution.manifest.v2+json"];
const INDEX_MEDIA_TYPES: [&str; 2] =
    ["application/vnd.oci.image.index.v1+json", "application/vnd.docker.distribution.manifest.list.v2+json"];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    schema_version: u32,
    media_type: Option<String>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
    manifests: Option<Vec<Descriptor>>,
}

#[derive(Deserialize)]
struct Descriptor {
    digest: String,
    size: u64,
    /// Set for a layer that is downloaded from elsewhere.
    urls: Option<Vec<String>>,
}

pub(super) async fn get(context: &Context, name: &str, reference: &str) -> Result<Response, Error> {
    let manifest = context.store.manifest(name.to_owned(), reference.to_owned()).await?;
    let unknown =
        || Error::not_found("MANIFEST_UNKNOWN", format!("{} not found", format_reference(name, reference)));
    let Manifest { digest, media_type, content } = manifest.ok_or_else(unknown)?;
    let headers = [("content-type", media_type), ("etag", format!("\"{digest}\"")), (DIGEST_HEADER, digest)];
    Ok((headers, content).into_response())
}

pub(super) async fn put(
    context: &Context,
    principal: &Principal,
    name: &str,
    reference: &str,
    request: Request,
) -> Result<Response, Error> {
    let invalid = |message: &str| Error::invalid("MANIFEST_INVALID", message);
    let (parts, body) = request.into_parts();
    let content = axum::body::to_bytes(body, MAX_MANIFEST_BYTES)
        .await
        .map_err(|_| ApiError::too_large(MAX_MANIFEST_BYTES))?;
    let digest = format!("sha256:{}", hex::encode(Sha256::digest(&content)));
    let tag = (!reference.contains(':')).then(|| reference.to_owned());
    if tag.is_none() && reference != digest {
        return Err(Error::invalid("DIGEST_INVALID", format!("the manifest has digest {digest}")));
    }
    if tag.is_some() && parse(&format_reference(name, reference)).is_none_or(|it| it.tag() != Some(reference))
    {
        return Err(invalid("a tag has at most 128 letters, digits, dots, dashes and underscores"));
    }
    let document: Document = serde_json::from_slice(&content).map_err(|error| invalid(&error.to_string()))?;
    let declared = parts.headers.get(header::CONTENT_TYPE).and_then(|it| it.to_str().ok()?.split(';').next());
    let media_type = document.media_type.unwrap_or_else(|| declared.unwrap_or_default().trim().to_owned());
    let is_index = INDEX_MEDIA_TYPES.contains(&media_type.as_str());
    let children = match (document.schema_version, document.config, document.manifests) {
        (2, None, Some(manifests)) if is_index => manifests,
        (2, Some(config), None) if IMAGE_MEDIA_TYPES.contains(&media_type.as_str()) => {
            let layers = document.layers.into_iter().flatten();
            layers.filter(|it| it.urls.as_ref().is_none_or(Vec::is_empty)).chain([config]).collect()
        }
        _ => return Err(invalid("expected an OCI or Docker schema 2 manifest or index")),
    };
    let entry = principal.entry("image.push", format!("image/{}", format_reference(name, reference)));
    let entry = entry.with(None, Some(serde_json::json!({ "digest": digest })));
    let push = ManifestPush {
        repository: name.to_owned(),
        tag,
        manifest: Manifest { digest: digest.clone(), media_type, content: content.to_vec() },
        children: children.into_iter().map(|it| (it.digest, it.size)).collect(),
        is_index,
        by_host: matches!(principal, Principal::Host(_)),
    };
    match context.store.put_manifest(push, entry).await? {
        Some(PushRefusal::Missing(child)) => {
            let message = format!("{child:.80} is missing, or its size differs from the manifest's");
            Err(Error::invalid("MANIFEST_BLOB_UNKNOWN", message))
        }
        Some(PushRefusal::UserTag) => Err(Error::denied("a host cannot move a tag that a user pushed")),
        None => {
            let headers = [("location", format!("/v2/{name}/manifests/{digest}")), (DIGEST_HEADER, digest)];
            Ok((StatusCode::CREATED, headers).into_response())
        }
    }
}

/// Formats `NAME:TAG` or `NAME@DIGEST`.
pub(super) fn format_reference(name: &str, reference: &str) -> String {
    format!("{name}{}{reference}", if reference.contains(':') { '@' } else { ':' })
}
