//! Package downloads, on the OpAMP port. Each offer carries the credential for its file, which works while that version
//! is assigned. An enrolment token does not: an agent may hold one without being approved or selected.

use std::io;
use std::sync::Arc;

use axum::response::{IntoResponse, Response};
use http::{Method, StatusCode, header, request::Parts};
use http_body_util::BodyExt;
use model::TokenHash;
use opamp_server::Server;
use server_base::blobs::{download, files::FileBlobs};

use crate::OPAMP_PATH;
use crate::configs::catalogue::DOWNLOADS;
use crate::configs::{Configs, Plan};
use crate::opamp::Endpoint;

/// Serves downloads on the server's listeners.
pub(crate) fn mount(server: &Server<Endpoint>, configs: Arc<Configs>, blobs: FileBlobs) {
    server.set_fallback(format!("{OPAMP_PATH}{DOWNLOADS}"), move |request| {
        let (sha256, blobs) = (authorise(&configs.plan(), &request), blobs.clone());
        async move {
            respond(&blobs, sha256, request).await.map(|body| body.map_err(io::Error::other).boxed_unsync())
        }
    });
}

/// The blob that the request may download.
fn authorise(plan: &Plan, request: &Parts) -> Option<String> {
    let hash = hex::decode(request.uri.path().rsplit('/').next()?).ok()?;
    let build = plan.catalogue.by_hash(&hash.try_into().ok()?)?;
    let presented = request.headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    // Comparing hashes reveals nothing about the credential through timing.
    let matches = TokenHash::of(presented) == TokenHash::of(&build.authorization);
    (matches && plan.revision(build.row.revision).is_some()).then(|| build.row.file.sha256.clone())
}

async fn respond(blobs: &FileBlobs, sha256: Option<String>, request: Parts) -> Response {
    if !matches!(request.method, Method::GET | Method::HEAD) {
        return (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, "GET, HEAD")]).into_response();
    }
    let Some(sha256) = sha256 else {
        let text = "send the headers from the package offer; they are valid while the version is assigned\n";
        return (StatusCode::UNAUTHORIZED, [(header::WWW_AUTHENTICATE, "Bearer")], text).into_response();
    };
    download::respond(blobs, &sha256, &request.headers).await.unwrap_or_else(|error| {
        tracing::error!(%error, sha256, "cannot read a package file; upload it again");
        (StatusCode::INTERNAL_SERVER_ERROR, "cannot read the package file\n").into_response()
    })
}
