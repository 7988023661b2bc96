//! Rejects `If-Match` on unversioned resources. A conditional change must not be applied where the condition cannot be
//! checked, so it fails as if the version did not exist. For versioned resources, see `version`.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{MatchedPath, Request};
use axum::http::{Method, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use utoipa::openapi::OpenApi;
use utoipa::openapi::path::HttpMethod;

use super::openapi::operations;
use super::problem::ApiError;

/// Ids of the operations that support `If-Match`. The OpenAPI document marks them.
pub const VERSIONED: [&str; 14] = [
    "abort_assignment",
    "approve_stage",
    "change_assignment",
    "change_config",
    "change_host",
    "change_user",
    "create_revision",
    "delete_assignment",
    "delete_config",
    "delete_user",
    "pause_assignment",
    "resume_assignment",
    "set_assignment_revision",
    "set_labels",
];

/// Methods and paths of the `VERSIONED` operations.
#[derive(Debug, Clone)]
pub struct Versioned(Arc<BTreeSet<(&'static str, String)>>);

impl Versioned {
    /// Collects the operations that accept `If-Match`.
    pub fn from_document(document: &OpenApi) -> Self {
        let mut found = BTreeSet::new();
        for (path, item) in &document.paths.paths {
            for (method, operation) in operations(&mut item.clone()) {
                if operation.operation_id.as_deref().is_some_and(|id| VERSIONED.contains(&id)) {
                    found.insert((name(&method), path.clone()));
                }
            }
        }
        Self(Arc::new(found))
    }
}

const fn name(method: &HttpMethod) -> &'static str {
    match method {
        HttpMethod::Put => "PUT",
        HttpMethod::Post => "POST",
        HttpMethod::Patch => "PATCH",
        HttpMethod::Delete => "DELETE",
        _ => "GET",
    }
}

/// Middleware that rejects a conditional write to an unversioned resource. `If-Match: *` is allowed.
pub async fn reject_unversioned(
    Extension(Versioned(versioned)): Extension<Versioned>,
    request: Request,
    next: Next,
) -> Response {
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    let is_conditional = request.headers().get(header::IF_MATCH).is_some_and(|tag| tag.as_bytes() != b"*");
    if is_conditional && !is_read {
        let path = request.extensions().get::<MatchedPath>().map_or("", MatchedPath::as_str);
        if !versioned.iter().any(|(method, known)| *method == request.method().as_str() && known == path) {
            let detail = "this resource is not versioned; remove the If-Match header";
            return ApiError::changed(detail).into_response();
        }
    }
    next.run(request).await
}
