//! The authorization code flow with PKCE. A cookie ties a sign-in to its browser; the state, nonce and PKCE verifier
//! derive from it. A sign-in for the CLI ends with a one-time code that only the CLI that began it can redeem.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use api_base::session::Session;
use api_base::session::sign_in::{SignInMethods, SsoCode, SsoMethod};
use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::{Extension, Json};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cookie::{Cookie, SameSite};
use model::hash::sha256;
use model::{TokenHash, User};
use serde::{Deserialize, Serialize};
use serde_json::json;
use store::AuditEntry;
use store::accounts::sign_in::SignIn;

use super::issuer::{Issuers, secure_url};
use super::provider::{Expect, OidcClient, REFRESH_TOKEN, UserInfo};
use super::{quoted, sign_in_failed};
use crate::auth::routes::session::begin_session;
use crate::auth::routes::user_sessions::{cookie_session, end_replaced};
use crate::http::client_address::Client;
use crate::http::openapi::BASE;
use crate::http::problem::ApiError;
use crate::http::request::{Body, Parameters};
use crate::{Context, clock, random};

/// Time limit for signing in at the provider, and again for passing the code to the CLI.
const SIGN_IN_TIMEOUT: Duration = Duration::from_secs(600);

/// The state of a sign-in in progress.
#[derive(Serialize, Deserialize)]
enum Pending {
    Console {
        next: String,
        /// The hash of the browser's session. The redirect from the provider comes without that cookie.
        replaces: Option<[u8; 32]>,
    },
    Cli {
        challenge: String,
        port: Option<u16>,
    },
    /// The provider has confirmed the user, and the CLI has yet to redeem its code.
    Confirmed {
        user: String,
        id: i64,
    },
}

/// Lists the available sign-in methods.
#[utoipa::path(get, path = "/sign-in", operation_id = "list_sign_in_methods", tag = "access", security(()),
    responses((status = OK, description = "The methods.", body = SignInMethods)))]
pub(super) async fn methods(
    State(context): State<Context>,
    base: BaseUrl,
) -> Result<Json<SignInMethods>, ApiError> {
    let sso = context.store.sso_provider().await?;
    let sso = sso.map(|provider| SsoMethod { label: provider.label, url: url(&base.0, "start") });
    Ok(Json(SignInMethods { password: context.store.password_login().await?, sso }))
}

/// Redirects the browser to the identity provider. Errors are HTML pages.
#[utoipa::path(get, path = "/sign-in/sso/start", operation_id = "start_sso", tag = "access", security(()),
    params(("next" = Option<String>, Query, description = "The console path to return to."),
        ("challenge" = Option<String>, Query, description = "For the CLI: the SHA-256 of a verifier, in hex."),
        ("port" = Option<u16>, Query, description = "For the CLI: the loopback port that receives the code.")),
    responses((status = SEE_OTHER, description = "To the provider.")))]
pub(super) async fn start(
    State(context): State<Context>,
    Extension(issuers): Extension<Arc<Issuers>>,
    client: Client,
    headers: HeaderMap,
    base: BaseUrl,
    query: Parameters,
) -> Response {
    redirect_to_provider(&context, &issuers, client, &headers, &base, query)
        .await
        .unwrap_or_else(|error| error_page(&error, client))
}

async fn redirect_to_provider(
    context: &Context,
    issuers: &Issuers,
    client: Client,
    headers: &HeaderMap,
    base: &BaseUrl,
    query: Parameters,
) -> Result<Response, ApiError> {
    let provider = context.store.sso_provider().await?.ok_or_else(not_configured)?;
    let digest = |text: &str| hex::decode(text).ok().filter(|it| it.len() == 32).map(hex::encode);
    let pending = match query.parse("challenge", "64 hexadecimal digits", digest)? {
        Some(challenge) => {
            Pending::Cli { challenge, port: query.parse("port", "a port", |it| it.parse().ok())? }
        }
        None => Pending::Console {
            next: query.get("next").filter(|it| is_local_path(it)).unwrap_or("/").to_owned(),
            replaces: cookie_session(headers).map(|hash| hash.0),
        },
    };
    let secret = hex::encode(random::bytes::<32>().map_err(|error| ApiError::internal(&error))?);
    let state = derive_value(context, "state", &secret);
    store_pending(context, client, &state, &pending).await?;
    // Bypass the cache, so that a provider outage produces our error page instead of a browser error.
    let issuer = issuers.get(&provider.issuer, Duration::ZERO).await?;
    let mut target = secure_url(issuer.metadata.authorization_endpoint.as_deref().unwrap_or_default())?;
    let challenge = URL_SAFE_NO_PAD.encode(sha256(derive_value(context, "verifier", &secret).as_bytes()));
    target.query_pairs_mut().extend_pairs(&provider.parameters).extend_pairs([
        ("response_type", "code"),
        ("client_id", provider.client_id.as_str()),
        ("redirect_uri", url(&base.0, "callback").as_str()),
        ("scope", provider.scopes.join(" ").as_str()),
        ("state", state.as_str()),
        ("nonce", derive_value(context, "nonce", &secret).as_str()),
        ("code_challenge", challenge.as_str()),
        ("code_challenge_method", "S256"),
    ]);
    Ok(with_cookie(Redirect::to(target.as_str()).into_response(), cookie(context, client, &state, &secret)))
}

/// Handles the redirect from the identity provider and starts a session. Errors are HTML pages.
#[utoipa::path(get, path = "/sign-in/sso/callback", operation_id = "finish_sso", tag = "access", security(()),
    responses((status = SEE_OTHER, description = "To the console or the CLI."),
        (status = OK, description = "A page with the code for the CLI.")))]
pub(super) async fn callback(
    State(context): State<Context>,
    Extension(issuers): Extension<Arc<Issuers>>,
    client: Client,
    headers: HeaderMap,
    base: BaseUrl,
    query: Parameters,
) -> Response {
    let response =
        handle_callback(&context, &issuers, client, &headers, &base, &query).await.unwrap_or_else(|error| {
            context.logins_failed.fetch_add(1, Ordering::Relaxed);
            error_page(&error, client)
        });
    with_cookie(response, cookie(&context, client, query.get("state").unwrap_or_default(), ""))
}

async fn handle_callback(
    context: &Context,
    issuers: &Issuers,
    client: Client,
    headers: &HeaderMap,
    base: &BaseUrl,
    query: &Parameters,
) -> Result<Response, ApiError> {
    let oidc = OidcClient::load(context, issuers).await?.ok_or_else(not_configured)?;
    let state = query.get("state").unwrap_or_default();
    let secret = find_cookie_secret(context, headers, state).ok_or_else(|| {
        let public_url = context.console_url();
        sign_in_failed(format!(
            "this sign-in has expired or did not start in this browser; start again at {public_url}"
        ))
    })?;
    let pending = take_pending(context, state).await?;
    let expired = || sign_in_failed("this sign-in has expired or was already used; start again");
    let pending = pending.ok_or_else(expired)?;
    let user = identify(context, &oidc, secret, base, query).await?;
    match pending {
        Pending::Console { next, replaces } => {
            end_replaced(context, replaces.map(TokenHash)).await?;
            // A provider on the same site lets the cookie through, which may be newer.
            end_replaced(context, cookie_session(headers)).await?;
            let (cookie, _) = begin_session(context, client, user, false).await?;
            Ok((cookie, Redirect::to(&next)).into_response())
        }
        Pending::Cli { challenge, port } => {
            let code = random::password().map_err(|error| ApiError::internal(&error))?;
            let confirmed = Pending::Confirmed { user: user.name.clone(), id: user.id.0 };
            store_pending(context, client, &format!("{code} {challenge}"), &confirmed).await?;
            if let Some(port) = port {
                return Ok(Redirect::to(&format!("http://127.0.0.1:{port}/?code={code}")).into_response());
            }
            let body = format!(
                "<p>Paste this code into the terminal where you ran <code>muster login</code>:</p><h2><code id=\"code\">\
                 {code}</code></h2><p>It signs in as {}. Do not give it to anybody else.</p>",
                user.name
            );
            Ok(html_page(StatusCode::OK, "Finish in your terminal", &body))
        }
        Pending::Confirmed { .. } => Err(expired()),
    }
}

/// Redeems the provider's code, and finds or creates the user's account.
async fn identify(
    context: &Context,
    oidc: &OidcClient<'_>,
    secret: &str,
    base: &BaseUrl,
    query: &Parameters,
) -> Result<User, ApiError> {
    let issuer = &oidc.provider.issuer;
    // RFC 9207.
    if let Some(found) = query.get("iss").filter(|found| found != issuer) {
        return Err(sign_in_failed(format!("the response's issuer is {}, not {issuer:?}", quoted(found))));
    }
    let Some(code) = query.get("code") else {
        let reason = ["error", "error_description"].map(|name| query.get(name).unwrap_or_default()).join(" ");
        return Err(sign_in_failed(format!("the provider refused the sign-in: {}", quoted(reason.trim()))));
    };
    let (redirect, verifier) = (url(&base.0, "callback"), derive_value(context, "verifier", secret));
    let grant = [
        ("grant_type", "authorization_code"),
        ("code", code),
        ("redirect_uri", redirect.as_str()),
        ("code_verifier", verifier.as_str()),
    ];
    let tokens = oidc.request_tokens(&grant).await?;
    let user_info = oidc.user_info(&tokens, Expect::Nonce(&derive_value(context, "nonce", secret))).await?;
    let sealed = tokens.refresh_token.map(|it| context.sealer.seal(REFRESH_TOKEN, it.as_bytes())).transpose();
    let new = SignIn {
        issuer: issuer.clone(),
        subject: user_info.subject.clone(),
        names: account_names(issuer, &user_info),
        groups: user_info.groups.clone().unwrap_or_default(),
        refresh_token: sealed.map_err(|error| ApiError::internal(&error))?.map(|it| it.ciphertext),
    };
    let user =
        context.store.sso_sign_in(new, AuditEntry::system(clock::now(), "user.change", "user")).await?;
    context.notify_access_changed();
    match (user, user_info.groups) {
        (Some(user), _) if user.disabled_at.is_none() => Ok(user),
        (Some(user), _) => Err(ApiError::forbidden(format!("user {} is disabled in Muster", user.name))),
        (None, Some(groups)) => Err(ApiError::forbidden(format!(
            "none of your groups ({}) gives access; ask an administrator to add you to one that does",
            quoted(&groups.join(", "))
        ))),
        (None, None) => Err(ApiError::forbidden(format!(
            "none of your groups gives access: the provider sent no claim {:?}; ask an administrator to add it",
            oidc.provider.groups_claim
        ))),
    }
}

/// Exchanges the one-time code of a CLI sign-in for a bearer token.
#[utoipa::path(post, path = "/sign-in/sso/token", operation_id = "redeem_sso_code", tag = "access", security(()),
    request_body = SsoCode, responses((status = OK, description = "The session, with its token.", body = Session)))]
pub(super) async fn redeem(
    State(context): State<Context>,
    client: Client,
    Body(SsoCode { code, verifier }): Body<SsoCode>,
) -> Result<Json<Session>, ApiError> {
    let invalid_code = || {
        sign_in_failed("the code is wrong, has expired or belongs to another login; run muster login again")
    };
    let attempt = context
        .throttle
        .take(client.address.ip(), "sso:cli", clock::now())
        .map_err(ApiError::too_many_attempts)?;
    let key = format!("{} {}", code.trim(), hex::encode(sha256(verifier.as_bytes())));
    let Some(Pending::Confirmed { user, id }) = take_pending(&context, &key).await? else {
        return Err(invalid_code());
    };
    context.throttle.succeeded(attempt, clock::now());
    let user = context.store.user_by_name(user).await?;
    let user = user.filter(|it| it.id.0 == id && !it.is_local()).ok_or_else(invalid_code)?;
    Ok(Json(begin_session(&context, client, user, true).await?.1))
}

async fn store_pending(
    context: &Context,
    client: Client,
    key: &str,
    pending: &Pending,
) -> Result<(), ApiError> {
    let detail = (client.address.ip().to_string(), json!(pending).to_string());
    match context.store.begin_sign_in(TokenHash::of(key), detail, clock::now(), SIGN_IN_TIMEOUT).await? {
        true => Ok(()),
        false => Err(ApiError::too_many_attempts(SIGN_IN_TIMEOUT)),
    }
}

async fn take_pending(context: &Context, key: &str) -> Result<Option<Pending>, ApiError> {
    let detail = context.store.take_sign_in(TokenHash::of(key), clock::now()).await?;
    Ok(detail.and_then(|it| serde_json::from_str(&it).ok()))
}

/// Returns candidate account names: the provider's name for the user, and a suffixed one in case that is taken.
fn account_names(issuer: &str, user_info: &UserInfo) -> Vec<String> {
    let allowed = |c: char| if c.is_ascii_alphanumeric() || "._@".contains(c) { c } else { '-' };
    let name: String = user_info.name.to_ascii_lowercase().chars().map(allowed).take(54).collect();
    let name = name.trim_start_matches(|c: char| !c.is_ascii_alphanumeric());
    let suffix = hex::encode(&sha256(format!("{issuer} {}", user_info.subject).as_bytes())[..4]);
    match name {
        "" => vec![format!("user-{suffix}")],
        name => vec![name.to_owned(), format!("{name}-{suffix}")],
    }
}

/// Whether a browser reads this as a path on the same server.
fn is_local_path(text: &str) -> bool {
    let is_plain = text.len() <= 2048 && text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
    is_plain && text.starts_with('/') && !text.starts_with("//")
}

pub(super) fn url(base: &str, step: &str) -> String {
    format!("{}{BASE}/sign-in/sso/{step}", base.trim_end_matches('/'))
}

/// The URL that a sign-in uses. One that begins at the URL of `--acme` stays there. Any other uses the public URL, which
/// may be the only one that the provider knows.
pub(super) struct BaseUrl(String);

impl FromRequestParts<Context> for BaseUrl {
    type Rejection = std::convert::Infallible;

    async fn from_request_parts(parts: &mut Parts, context: &Context) -> Result<Self, Self::Rejection> {
        let header = parts.headers.get(header::HOST).and_then(|it| it.to_str().ok());
        let host =
            parts.uri.authority().map(axum::http::uri::Authority::as_str).or(header).unwrap_or_default();
        let is_requested =
            |url: &&String| url.trim_end_matches(":443").eq_ignore_ascii_case(&format!("https://{host}"));
        Ok(Self(context.acme_url.get().filter(is_requested).unwrap_or(&context.info.public_url).clone()))
    }
}

fn derive_value(context: &Context, purpose: &str, secret: &str) -> String {
    URL_SAFE_NO_PAD.encode(context.sealer.fingerprint(&format!("sso/{purpose}"), secret.as_bytes()))
}

/// Builds the sign-in cookie. It is named after the state, so that sign-ins in several tabs do not collide. It uses
/// `SameSite=Lax`, because the provider redirects back from another site. An empty secret deletes the cookie.
fn cookie(context: &Context, client: Client, state: &str, secret: &str) -> String {
    let name = hex::encode(&sha256(state.as_bytes())[..4]);
    let lifetime = if secret.is_empty() { Duration::ZERO } else { SIGN_IN_TIMEOUT };
    Cookie::build((format!("muster_sso_{name}"), secret))
        .path(format!("{BASE}/sign-in/sso"))
        .http_only(true)
        .same_site(SameSite::Lax)
        .max_age(lifetime.try_into().unwrap_or_default())
        .secure(context.info.secure || client.secure)
        .to_string()
}

/// Returns the cookie secret from which `state` was derived.
fn find_cookie_secret<'h>(context: &Context, headers: &'h HeaderMap, state: &str) -> Option<&'h str> {
    let mut values = crate::auth::session::cookies(headers).filter_map(|cookie| cookie.value_raw());
    values.find(|secret| derive_value(context, "state", secret) == state)
}

fn with_cookie(mut response: Response, cookie: String) -> Response {
    if let Ok(value) = HeaderValue::try_from(cookie) {
        response.headers_mut().append(header::SET_COOKIE, value);
    }
    response
}

fn not_configured() -> ApiError {
    ApiError::not_found("single sign-on is not configured; see muster sso configure")
}

fn error_page(error: &ApiError, client: Client) -> Response {
    tracing::warn!(address = %client.address.ip(), "single sign-on failed: {}", error.detail());
    let text = error.detail().replace('&', "&amp;").replace('<', "&lt;");
    let body =
        format!("<p role=\"alert\">Cannot sign you in: {text}.</p><p><a href=\"/\">Back to Muster</a></p>");
    html_page(error.clone().into_response().status(), "Sign-in failed", &body)
}

fn html_page(status: StatusCode, title: &str, body: &str) -> Response {
    let html = format!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><meta name=\"color-scheme\" content=\"light dark\">\
         <meta name=\"viewport\" content=\"width=device-width\"><title>{title}</title><main><h1>{title}</h1>{body}</main>"
    );
    (status, Html(html)).into_response()
}
