//! `Idempotency-Key` middleware. A POST that is retried after a lost response runs once, and the retry gets the
//! original response. It wraps every POST of the API, transparently to handlers. See docs/decisions/0010.

use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{FromRequestParts, Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use model::hash::sha256;
use serde::{Deserialize, Serialize};
use store::idempotency::actor_key;
use store::{Claim, KeyedRequest};

use super::caller::Caller;
use super::context::Context;
use super::openapi::BASE;
use super::problem::ApiError;
use crate::clock;

/// The request header.
pub const KEY: &str = "idempotency-key";
/// Marks a response as a replay.
const REPLAYED: HeaderName = HeaderName::from_static("idempotent-replayed");
/// How long a response is stored.
pub const RESPONSE_TTL: Duration = Duration::from_secs(24 * 3600);
/// A claim older than this is abandoned; no request takes longer than a minute.
const STALE_AFTER: Duration = Duration::from_secs(120);
/// Maximum request body size. Each route also has its own limit.
const MAX_REQUEST_BYTES: usize = 8 * 1024 * 1024;
/// Maximum size of a stored response body. For a larger one, only completion is recorded.
const MAX_RESPONSE_BYTES: usize = 4 * 1024 * 1024;
/// Timeout for reading the request body.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// Response headers that are stored for replay.
const REPLAYED_HEADERS: [HeaderName; 4] =
    [header::CONTENT_TYPE, header::ETAG, header::LOCATION, header::CACHE_CONTROL];

/// Metadata stored in front of a response body.
#[derive(Serialize, Deserialize)]
struct ResponseMetadata {
    headers: Vec<(String, String)>,
    /// Whether the body was omitted because it was too large.
    cut: bool,
}

/// Middleware that runs a request with an idempotency key at most once.
pub async fn middleware(State(context): State<Context>, request: Request, next: Next) -> Response {
    let is_login = request.uri().path() == format!("{BASE}/session");
    if request.method() != Method::POST || is_login || !request.headers().contains_key(KEY) {
        return next.run(request).await;
    }
    match classify(&context, request).await {
        Ok(Classified::Unauthenticated(request)) => next.run(request).await,
        Ok(Classified::Authenticated(keyed, request)) => execute(context, keyed, request, next).await,
        Err(error) => error.into_response(),
    }
}

enum Classified {
    /// The handler rejects it itself, and nothing is stored.
    Unauthenticated(Request),
    Authenticated(KeyedRequest, Request),
}

async fn classify(context: &Context, request: Request) -> Result<Classified, ApiError> {
    let (mut parts, body) = request.into_parts();
    let Ok(caller) = Caller::from_request_parts(&mut parts, context).await else {
        return Ok(Classified::Unauthenticated(Request::from_parts(parts, body)));
    };
    let key = key(&parts.headers)?;
    let body = match tokio::time::timeout(BODY_TIMEOUT, to_bytes(body, MAX_REQUEST_BYTES)).await {
        Ok(Ok(body)) => body,
        Ok(Err(_)) => return Err(ApiError::too_large(MAX_REQUEST_BYTES)),
        Err(_) => return Err(ApiError::malformed("timed out reading the request body")),
    };
    let actor = actor_key(caller.user_id(), caller.api_token().map(|token| token.id), caller.role());
    let target = parts.uri.path_and_query().map_or("", |target| target.as_str());
    // A response given under another scope is never replayed.
    let scope = caller.scope().map(|scope| serde_json::json!(scope).to_string()).unwrap_or_default();
    let hash = fingerprint(&format!("{target}{scope}"), &parts.headers, &body);
    // The hash is stored, and a password in the body must not be guessed from it.
    let hash = context.sealer.fingerprint("idempotent-request", &hash);
    let request = Request::from_parts(parts, Body::from(body));
    Ok(Classified::Authenticated(KeyedRequest { actor, key, hash }, request))
}

/// Reads the key: a single header of 1 to 128 visible ASCII characters.
fn key(headers: &HeaderMap) -> Result<String, ApiError> {
    let mut values = headers.get_all(KEY).into_iter();
    let key = values.next().and_then(|value| value.to_str().ok()).unwrap_or_default();
    let is_valid = (1..=128).contains(&key.len()) && key.bytes().all(|byte| byte.is_ascii_graphic());
    if !is_valid || values.next().is_some() {
        return Err(ApiError::parameter(
            KEY,
            "idempotency-key must be a single header of 1 to 128 visible ASCII characters",
        ));
    }
    Ok(key.to_owned())
}

/// Hashes everything that identifies a request.
fn fingerprint(target: &str, headers: &HeaderMap, body: &[u8]) -> [u8; 32] {
    let header = |name: HeaderName| headers.get(name).map_or(&b""[..], HeaderValue::as_bytes);
    let (content_type, version) = (header(header::CONTENT_TYPE), header(header::IF_MATCH));
    sha256(&[target.as_bytes(), content_type, version, body].join(&0))
}

async fn execute(context: Context, keyed: KeyedRequest, request: Request, next: Next) -> Response {
    let now = clock::now();
    let claim = context
        .store
        .claim_idempotency_key(keyed.clone(), now, now.before(RESPONSE_TTL), now.before(STALE_AFTER))
        .await;
    match claim {
        Ok(Claim::Acquired) => {}
        Ok(Claim::Done { status, response }) => return replay(&context, &keyed, status, response),
        Ok(Claim::InProgress) => return ApiError::in_progress().into_response(),
        Ok(Claim::Mismatch) => return ApiError::key_reused().into_response(),
        Err(error) => return ApiError::from(error).into_response(),
    }
    // Run on a separate task, so that the request completes and its response is stored even if the client disconnects.
    let task = tokio::spawn(async move {
        let response = next.run(request).await;
        record_outcome(&context, keyed, response).await
    });
    task.await.unwrap_or_else(|error| ApiError::internal(&error).into_response())
}

/// Stores a successful response. A failed request changed nothing, so its key is released for a retry.
async fn record_outcome(context: &Context, keyed: KeyedRequest, response: Response) -> Response {
    let (parts, body) = response.into_parts();
    // Handler bodies are complete and in memory.
    let body = to_bytes(body, usize::MAX).await.unwrap_or_default();
    let stored = if parts.status.is_success() {
        store_response(context, keyed, &parts, &body).await
    } else {
        context.store.release_idempotency_key(keyed).await.map_err(ApiError::from)
    };
    if stored.is_err() {
        // The cause is already logged. The request succeeded; only a retry is affected.
        tracing::warn!("cannot store the response for idempotent retries");
    }
    Response::from_parts(parts, Body::from(body))
}

async fn store_response(
    context: &Context,
    keyed: KeyedRequest,
    parts: &axum::http::response::Parts,
    body: &Bytes,
) -> Result<(), ApiError> {
    let ciphertext = seal_response(context, &keyed, &parts.headers, body)?;
    Ok(context.store.store_idempotent_response(keyed, parts.status.as_u16(), ciphertext).await?)
}

/// Seals a response, because it may hold a token or password that is shown only once.
fn seal_response(
    context: &Context,
    keyed: &KeyedRequest,
    headers: &HeaderMap,
    body: &Bytes,
) -> Result<Vec<u8>, ApiError> {
    let stored = REPLAYED_HEADERS.iter().filter_map(|name| Some((name, headers.get(name)?.to_str().ok()?)));
    let headers = stored.map(|(name, value)| (name.as_str().to_owned(), value.to_owned())).collect();
    let cut = body.len() > MAX_RESPONSE_BYTES;
    let mut text =
        serde_json::to_vec(&ResponseMetadata { headers, cut }).map_err(|error| ApiError::internal(&error))?;
    text.push(b'\n');
    if !cut {
        text.extend_from_slice(body);
    }
    let sealed = context.sealer.seal(&sealed_name(keyed), &text);
    sealed.map(|sealed| sealed.ciphertext).map_err(|error| ApiError::internal(&error))
}

fn sealed_name(keyed: &KeyedRequest) -> String {
    format!("answer/{}/{}", keyed.actor, keyed.key)
}

fn replay(context: &Context, keyed: &KeyedRequest, status: u16, ciphertext: Vec<u8>) -> Response {
    unseal_response(context, keyed, status, ciphertext).unwrap_or_else(|error| error.into_response())
}

fn unseal_response(
    context: &Context,
    keyed: &KeyedRequest,
    status: u16,
    ciphertext: Vec<u8>,
) -> Result<Response, ApiError> {
    let name = sealed_name(keyed);
    let text =
        context.sealer.open_ciphertext(&name, ciphertext).map_err(|error| ApiError::internal(&error))?;
    let end = text.iter().position(|byte| *byte == b'\n').unwrap_or(text.len());
    let head: ResponseMetadata =
        serde_json::from_slice(&text[..end]).map_err(|error| ApiError::internal(&error))?;
    if head.cut {
        return Err(ApiError::conflict(
            "the request was processed, but its response was too large to replay; fetch the resource",
        ));
    }
    let body = text.get(end + 1..).unwrap_or_default().to_vec();
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::OK);
    for (name, value) in head.headers {
        if let (Ok(name), Ok(value)) = (HeaderName::try_from(name), HeaderValue::try_from(value)) {
            response.headers_mut().insert(name, value);
        }
    }
    response.headers_mut().insert(REPLAYED, HeaderValue::from_static("true"));
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_visible_ascii_and_given_once() {
        let read = |keys: &[&str]| {
            key(&keys.iter().map(|key| (KEY.parse().unwrap(), key.parse().unwrap())).collect())
        };
        assert_eq!(read(&["a-1!"]).unwrap(), "a-1!");
        assert!(read(&[&"x".repeat(128)]).is_ok());
        for invalid in [&[""][..], &["a b"], &["é"], &["a", "a"], &[&"x".repeat(129)]] {
            assert!(read(invalid).is_err(), "{invalid:?}");
        }
    }

    #[test]
    fn fingerprint_covers_path_body_and_version() {
        let none = HeaderMap::new();
        let version: HeaderMap = [(header::IF_MATCH, "\"1\"".parse().unwrap())].into_iter().collect();
        let all = [
            fingerprint("/a", &none, b"x"),
            fingerprint("/a?q", &none, b"x"),
            fingerprint("/a", &none, b"y"),
            fingerprint("/a", &version, b"x"),
        ];
        for (index, one) in all.iter().enumerate() {
            assert!(!all[..index].contains(one));
        }
        assert_eq!(all[0], fingerprint("/a", &none, b"x"));
    }
}
