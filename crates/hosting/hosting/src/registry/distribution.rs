//! Routes /v2/ requests.

use axum::Router;
use axum::extract::{FromRequestParts, Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use model::Role;
use serde_json::json;
use server_base::blobs::files::is_digest;
use server_base::http::problem::ApiError;
use server_base::http::request::Parameters;

use super::auth::Principal;
use super::error::Error;
use super::path::{UPLOADS, is_repository, split};
use super::{blobs, manifests, routes};
use crate::Context;

pub(super) const DIGEST_HEADER: &str = "docker-content-digest";

/// The OCI distribution API. Its responses must not be compressed.
pub fn registry_endpoint() -> Router<Context> {
    Router::new().route("/v2", any(serve)).route("/v2/", any(serve)).route("/v2/{*path}", any(serve))
}

async fn serve(State(context): State<Context>, request: Request) -> Response {
    let mut response = match route(&context, request).await {
        Ok(response) => response,
        Err(error) => error.respond().await,
    };
    let headers = response.headers_mut();
    headers.insert("docker-distribution-api-version", HeaderValue::from_static("registry/2.0"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

async fn route(context: &Context, request: Request) -> Result<Response, Error> {
    let (mut parts, body) = request.into_parts();
    let principal = Principal::authenticate(context, &mut parts).await?;
    let query = Parameters::from_request_parts(&mut parts, context).await?;
    let path = parts.uri.path().get("/v2/".len()..).unwrap_or_default().replace("%3A", ":");
    let (method, request) = (parts.method.clone(), Request::from_parts(parts, body));
    let is_read = matches!(method, Method::GET | Method::HEAD);
    match path.as_str() {
        "" if is_read => return Ok(axum::Json(json!({})).into_response()),
        "_catalog" if is_read => return list(context, &principal, None, &query).await,
        _ => {}
    }
    let (name, kind, last) =
        split(&path).ok_or_else(|| Error::not_found("UNSUPPORTED", "unknown endpoint"))?;
    if !is_repository(name) {
        let message = "a repository name has lowercase letters, digits and separators, such as shop/web";
        return Err(Error::invalid("NAME_INVALID", message));
    }
    if !principal.can_see(name) {
        return Err(Error::denied(format!(
            "{name} is outside your scope; name images PROJECT/NAME, with a project of yours"
        )));
    }
    if !is_read || kind == UPLOADS {
        principal.require_push(context, name).await?;
    } else if kind != "tags" {
        // A push uses HEAD to check what it can skip and what it has just uploaded.
        let is_push = method == Method::HEAD && principal.require_push(context, name).await.is_ok();
        if !is_push {
            principal.require_pull(context, name, last).await?;
        }
    }
    match (kind, method, &principal) {
        ("tags", ..) if is_read && last == "list" => list(context, &principal, Some(name), &query).await,
        ("blobs", ..) if is_read => {
            let (parts, _) = request.into_parts();
            blobs::get(context, digest(last)?, &parts).await
        }
        (UPLOADS, Method::POST, _) if last.is_empty() => blobs::begin(context, name, &query, request).await,
        (UPLOADS, ..) => blobs::resume(context, name, last, &query, request).await,
        ("manifests", ..) if is_read => manifests::get(context, name, last).await,
        ("manifests", Method::PUT, _) => manifests::put(context, &principal, name, last, request).await,
        ("manifests", Method::DELETE, Principal::User(caller)) => {
            caller.require(Role::Operator)?;
            routes::delete_reference(context, caller, name, last).await?;
            Ok(StatusCode::ACCEPTED.into_response())
        }
        _ => Err(ApiError::method_not_allowed().into()),
    }
}

/// Validates a digest.
pub(super) fn digest(text: &str) -> Result<&str, Error> {
    let valid = text.strip_prefix("sha256:").is_some_and(is_digest);
    let invalid =
        || Error::invalid("DIGEST_INVALID", "a digest is sha256: and 64 lowercase hexadecimal digits");
    valid.then_some(text).ok_or_else(invalid)
}

/// Returns a page of a repository's tags, or of the repositories.
async fn list(
    context: &Context,
    principal: &Principal,
    repository: Option<&str>,
    query: &Parameters,
) -> Result<Response, Error> {
    principal.require_list()?;
    let names = context.store.registry_names(repository.map(str::to_owned)).await?;
    let mut names = names.ok_or_else(|| Error::not_found("NAME_UNKNOWN", "repository not found"))?;
    names.retain(|name| repository.is_some() || principal.can_see(name));
    names.retain(|name| query.get("last").is_none_or(|last| name.as_str() > last));
    let limit = query.parse("n", "a number", |text| text.parse().ok())?.unwrap_or(usize::MAX);
    let has_more = names.len() > limit;
    names.truncate(limit);
    let (path, body) = match repository {
        Some(name) => (format!("{name}/tags/list"), json!({ "name": name, "tags": names })),
        None => ("_catalog".to_owned(), json!({ "repositories": names })),
    };
    let next = names.last().filter(|_| has_more);
    let link = next.map(|last| [(header::LINK, format!("</v2/{path}?n={limit}&last={last}>; rel=\"next\""))]);
    Ok((link, axum::Json(body)).into_response())
}
