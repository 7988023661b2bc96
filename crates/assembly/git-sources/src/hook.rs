//! Push hooks. A verified hook only triggers a poll of the repository; its payload is never interpreted.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use futures_util::StreamExt as _;
use server_base::http::problem::ApiError;
use server_base::http::request::PathParam;

use super::Sources;
use super::settings::Credentials;

/// GitHub's payload limit.
const MAX_PAYLOAD_BYTES: usize = 25 << 20;

/// Why a forge would refuse to call this server.
pub(super) fn warning(sources: &Sources) -> Option<String> {
    let has_own_ca = sources.info.ca_fingerprint.is_some() && sources.acme_url.get().is_none();
    // Another port or scheme in the public URL is no sign of a proxy, so the text leaves that open.
    (has_own_ca && sources.console_url().starts_with("https:")).then(|| {
        "forges refuse this server's certificate, which is from its own CA, unless a proxy serves another; start the \
         server with --acme, or turn off SSL verification for this webhook"
            .to_owned()
    })
}

/// Receives a push event. The sender authenticates with the hook's secret through `X-Hub-Signature-256` (GitHub),
/// `X-Hub-Signature` (Bitbucket), `X-Gitea-Signature` or `X-Gitlab-Token`.
#[utoipa::path(post, path = "/sources/{name}/hook", operation_id = "receive_push", tag = "sources", security(()),
    params(("name" = String, Path, description = "The source's name.")),
    responses((status = NO_CONTENT, description = "The source looks for a new commit.")))]
pub(super) async fn receive(
    State(sources): State<Sources>,
    PathParam(name): PathParam,
    request: Request,
) -> Result<StatusCode, ApiError> {
    let not_found = || ApiError::not_found("no source has this name and hook secret");
    let source = sources.find(&name).await?.ok_or_else(not_found)?;
    let secret = Credentials::open(&sources.sealer, &source)?.hook_secret;
    let (parts, body) = request.into_parts();
    let mut signature = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()));
    let (mut chunks, mut size) = (body.into_data_stream(), 0);
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk.map_err(|_| ApiError::malformed("the request body is incomplete"))?;
        size += chunk.len();
        if size > MAX_PAYLOAD_BYTES {
            return Err(ApiError::too_large(MAX_PAYLOAD_BYTES));
        }
        signature.update(&chunk);
    }
    let signature = hex::encode(signature.sign());
    let expected_headers = [
        ("x-hub-signature-256", format!("sha256={signature}")),
        ("x-hub-signature", format!("sha256={signature}")),
        ("x-gitea-signature", signature),
        ("x-gitlab-token", secret),
    ];
    let header_matches = |(header, expected): &(&str, String)| {
        parts
            .headers
            .get(*header)
            .is_some_and(|value| verify_slices_are_equal(value.as_bytes(), expected.as_bytes()).is_ok())
    };
    if !expected_headers.iter().any(header_matches) {
        return Err(not_found());
    }
    source.control.wake.notify_one();
    source.control.requests_changed.notify_one();
    Ok(StatusCode::NO_CONTENT)
}
