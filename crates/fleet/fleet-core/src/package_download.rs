//! Package downloads on the OpAMP port. Each offer carries a credential for its file, valid while that version is
//! assigned. The check of a build has one that expires. Enrolment tokens are not accepted, since an agent may hold one
//! without being approved or selected.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::response::{IntoResponse, Response};
use fleet_plan::catalogue::{DOWNLOADS, is_authentic, is_for_check};
use http::request::Parts;
use http::{Method, StatusCode, header};
use http_body_util::BodyExt;
use opamp_server::Server;
use server_base::blobs::download;
use server_base::blobs::files::FileBlobs;
use server_base::{clock, error_chain};
use tokio::time::Instant;

use crate::configs::{Configs, Plan};
use crate::opamp::Endpoint;
use crate::runtime::OPAMP_PATH;

/// How long a download waits for this server to load an assignment that another server has already offered.
const PLAN_LAG: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Serves downloads on the server's listeners.
pub(crate) fn mount(server: &Server<Endpoint>, configs: Arc<Configs>, blobs: FileBlobs) {
    let lag = if server.handler().peers.cluster.is_shared() { PLAN_LAG } else { Duration::ZERO };
    server.set_fallback(format!("{OPAMP_PATH}{DOWNLOADS}"), move |request| {
        let (configs, blobs) = (configs.clone(), blobs.clone());
        let access = authenticate(&configs.plan(), &request);
        async move {
            let sha256 = match access {
                Some((hash, purpose)) => wait_for(lag, || blob(&configs.plan(), &hash, purpose)).await,
                None => None,
            };
            respond(&blobs, sha256, request).await.map(|body| body.map_err(io::Error::other).boxed_unsync())
        }
    });
}

/// What a credential was issued for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Install,
    Check,
}

/// The requested package hash, if the request has a credential for it.
fn authenticate(plan: &Plan, request: &Parts) -> Option<([u8; 32], Purpose)> {
    let hash = hex::decode(request.uri.path().rsplit('/').next()?).ok()?.try_into().ok()?;
    let presented = request.headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    if is_authentic(plan, &hash, presented) {
        return Some((hash, Purpose::Install));
    }
    is_for_check(plan, &hash, presented, clock::wall()).then_some((hash, Purpose::Check))
}

fn blob(plan: &Plan, hash: &[u8; 32], purpose: Purpose) -> Option<String> {
    let build = plan.catalogue.by_hash(hash)?;
    let is_allowed = purpose == Purpose::Check || plan.revision(build.row.revision).is_some();
    is_allowed.then(|| build.row.file.sha256.clone())
}

async fn wait_for<T>(limit: Duration, find: impl Fn() -> Option<T>) -> Option<T> {
    let deadline = Instant::now() + limit;
    loop {
        match find() {
            None if Instant::now() < deadline => tokio::time::sleep(POLL_INTERVAL).await,
            found => return found,
        }
    }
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
        tracing::error!(error = %error_chain(&error), sha256, "cannot read a package file; upload it again");
        (StatusCode::INTERNAL_SERVER_ERROR, "cannot read the package file\n").into_response()
    })
}
