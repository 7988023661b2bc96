//! An issuer's discovery document and keys, and HTTP requests to it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use jsonwebtoken::jwk::Jwk;
use reqwest::{Method, RequestBuilder, StatusCode};
use serde::Deserialize;
use serde_json::Value;
use tokio::time::Instant;
use url::{Host, Url};

use super::jwt::Jwt;
use super::{OidcError, quoted};
use crate::http::outgoing::{client, describe};
use crate::{clock, lock};

/// Cache lifetime of an issuer's keys. A withdrawn key is accepted for at most this long.
pub(super) const KEY_CACHE_TTL: Duration = Duration::from_secs(300);
/// Minimum interval between key refetches caused by tokens with an unknown key.
const MIN_REFETCH_INTERVAL: Duration = Duration::from_secs(5);
const MAX_RESPONSE: usize = 1 << 20;

/// The part of a discovery document that is used. CI systems publish only the first two fields.
#[derive(Debug, Deserialize)]
pub(super) struct Metadata {
    issuer: String,
    jwks_uri: String,
    pub(super) authorization_endpoint: Option<String>,
    pub(super) token_endpoint: Option<String>,
    pub(super) userinfo_endpoint: Option<String>,
    pub(super) scopes_supported: Option<Vec<String>>,
    pub(super) token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

#[derive(Debug)]
pub(super) struct Issuer {
    pub(super) metadata: Metadata,
    keys: Vec<Jwk>,
    fetched_at: Instant,
}

/// A cache of the configured issuers.
#[derive(Debug, Default)]
pub(super) struct Issuers(Mutex<HashMap<String, Arc<Issuer>>>);

impl Issuers {
    /// Returns an issuer, refetching it if the cached entry is older than `max_age`.
    pub(super) async fn get(&self, url: &str, max_age: Duration) -> Result<Arc<Issuer>, OidcError> {
        let cached = lock(&self.0).get(url).filter(|it| it.fetched_at.elapsed() < max_age).cloned();
        if let Some(issuer) = cached {
            return Ok(issuer);
        }
        let issuer = Arc::new(discover(url).await?);
        lock(&self.0).insert(url.to_owned(), issuer.clone());
        Ok(issuer)
    }

    /// Verifies that the issuer signed the token for this audience and that it is currently valid. Returns its claims.
    pub(super) async fn verify(&self, url: &str, audience: &str, token: &str) -> Result<Value, OidcError> {
        let jwt = Jwt::parse(token)?;
        jwt.check(url, audience, clock::wall())?;
        for max_age in [KEY_CACHE_TTL, MIN_REFETCH_INTERVAL] {
            if jwt.is_signed_by(&self.get(url, max_age).await?.keys) {
                return Ok(jwt.claims);
            }
        }
        Err(OidcError::Invalid(format!(
            "the token's signature matches none of the keys that {url} publishes"
        )))
    }
}

async fn discover(url: &str) -> Result<Issuer, OidcError> {
    let location = format!("{}/.well-known/openid-configuration", url.trim_end_matches('/'));
    let metadata: Metadata = serde_json::from_value(fetch(&location, None).await?).map_err(|error| {
        OidcError::Unavailable(format!("{location} is not a discovery document: {error}"))
    })?;
    if metadata.issuer != url {
        let found = quoted(&metadata.issuer);
        return Err(OidcError::Invalid(format!(
            "the provider's issuer is {found}, but {url:?} is configured"
        )));
    }
    let set = fetch(&metadata.jwks_uri, None).await?;
    // A key of an unknown type must not hide the others.
    let keys =
        set["keys"].as_array().into_iter().flatten().filter_map(|it| Jwk::deserialize(it).ok()).collect();
    Ok(Issuer { metadata, keys, fetched_at: Instant::now() })
}

/// Parses a provider URL. Requires HTTPS except on loopback, because an on-path attacker could otherwise forge
/// identities.
pub(super) fn secure_url(text: &str) -> Result<Url, OidcError> {
    let is_local = |url: &Url| match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    };
    let is_secure = |url: &Url| url.scheme() == "https" || (url.scheme() == "http" && is_local(url));
    let url = Url::parse(text).ok().filter(is_secure);
    url.ok_or_else(|| OidcError::Invalid(format!("{} is not an https:// URL", quoted(text))))
}

pub(super) fn request(method: Method, url: &str) -> Result<RequestBuilder, OidcError> {
    let parsed = secure_url(url)?;
    let client = client(parsed.scheme() == "https").map_err(|error| unreachable(url, error))?;
    Ok(client.request(method, parsed).header("accept", "application/json").header("user-agent", "muster"))
}

/// Sends a request. The body is `null` if it is not JSON.
pub(super) async fn send(url: &str, request: RequestBuilder) -> Result<(StatusCode, Value), OidcError> {
    let mut response = request.send().await.map_err(|error| unreachable(url, error))?;
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| unreachable(url, error))? {
        body.extend_from_slice(&chunk);
        if body.len() > MAX_RESPONSE {
            return Err(OidcError::Unavailable(format!("the response of {url} exceeds 1 MiB")));
        }
    }
    Ok((response.status(), serde_json::from_slice(&body).unwrap_or_default()))
}

/// Gets a JSON object.
pub(super) async fn fetch(url: &str, bearer: Option<&str>) -> Result<Value, OidcError> {
    let mut request = request(Method::GET, url)?;
    if let Some(token) = bearer {
        request = request.bearer_auth(token);
    }
    match send(url, request).await? {
        (StatusCode::OK, body) if body.is_object() => Ok(body),
        (StatusCode::OK, _) => Err(OidcError::Unavailable(format!("{url} did not answer with JSON"))),
        (status @ (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN), _) if bearer.is_some() => Err(
            OidcError::Revoked(format!("the provider refused the user: {url} answered with HTTP {status}")),
        ),
        (status, _) => Err(OidcError::Unavailable(format!("{url} answered with HTTP {status}"))),
    }
}

fn unreachable(url: &str, error: reqwest::Error) -> OidcError {
    OidcError::Unavailable(format!("cannot reach the identity provider at {url}: {}", describe(error)))
}
