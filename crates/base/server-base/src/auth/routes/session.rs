//! /api/v1/session: log in, show the current session, log out.

use std::sync::atomic::Ordering;
use std::time::Duration;

use api_base::session::{Login, PasswordChange, Session, User};
use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use cookie::{Cookie, SameSite};
use model::{RunningTime, TokenHash, WallTime};
use store::{Actor, ActorKind, AuditEntry, Expected, NewSession, UserChange};
use zeroize::Zeroizing;

use super::passwords::{MAX_PASSWORD, validate_and_hash};
use super::user_sessions::{cookie_session, end_replaced};
use crate::auth::{COOKIE, PasswordCheck, SessionSecret, is_cross_origin};
use crate::clock::{self, rfc3339};
use crate::http::caller::Caller;
use crate::http::client_address::Client;
use crate::http::context::Context;
use crate::http::problem::ApiError;
use crate::http::request::Body;

/// Lifetime of a console session and its cookie: a working day plus a margin.
const CONSOLE_LIFETIME: Duration = Duration::from_secs(14 * 3600);
/// Lifetime of a CLI session.
const TOKEN_LIFETIME: Duration = Duration::from_secs(30 * 86_400);
/// Maximum username length, in bytes.
const MAX_NAME: usize = 256;

/// Logs in. For a user with a second factor, returns 401 `totp-required`; continue with `POST /sign-in/totp`.
#[utoipa::path(post, path = "/session", operation_id = "log_in", tag = "access", request_body = Login, security(()),
    responses((status = OK, description = "The session. Sets the cookie unless a token was requested.",
        body = Session)))]
pub(super) async fn log_in(
    State(context): State<Context>,
    client: Client,
    headers: HeaderMap,
    Body(login): Body<Login>,
) -> Result<Response, ApiError> {
    log_in_locally(&context, client, &headers, login, None).await
}

/// Checks a password and, if the user has a second factor, its code.
pub(crate) async fn log_in_locally(
    context: &Context,
    client: Client,
    headers: &HeaderMap,
    login: Login,
    code: Option<&str>,
) -> Result<Response, ApiError> {
    // Prevents login CSRF: another site must not log a browser in as a different user.
    if is_cross_origin(headers, &context.info.public_url) {
        return Err(ApiError::cross_origin());
    }
    let Login { username, password, want_token } = login;
    let password = Zeroizing::new(password);
    for (field, text, max) in
        [("username", username.as_str(), MAX_NAME), ("password", password.as_str(), MAX_PASSWORD)]
    {
        if text.is_empty() || text.len() > max {
            let detail = format!("{field} must have 1 to {max} bytes");
            return Err(ApiError::unprocessable(Some(field.to_owned()), detail));
        }
    }
    if !context.store.password_login().await? {
        return Err(ApiError::forbidden("password login is off; use single sign-on"));
    }
    let user = verify(context, client, &username, password).await?;
    crate::auth::sign_in::totp::require(context, user.id, code).await?;
    if !want_token {
        end_replaced(context, cookie_session(headers)).await?;
    }
    let (cookie, session) = begin_session(context, client, user, want_token).await?;
    Ok((cookie, Json(session)).into_response())
}

/// Starts a session for an authenticated user. Returns the cookie header unless a token was requested.
pub async fn begin_session(
    context: &Context,
    client: Client,
    user: model::User,
    want_token: bool,
) -> Result<(HeaderMap, Session), ApiError> {
    let secret = SessionSecret::generate().map_err(|error| ApiError::internal(&error))?;
    let lifetime = if want_token { TOKEN_LIFETIME } else { CONSOLE_LIFETIME };
    let created_at = clock::now();
    let expires_at = clock::wall().after(lifetime);
    let csrf_hash = TokenHash::of(&secret.csrf());
    let session = NewSession { hash: secret.hash(), user: user.id, csrf_hash, created_at, expires_at };
    context.store.create_session(session, login_audit_entry(client, &user, created_at)).await?;
    tracing::info!(user = %user.name, address = %client.address.ip(), "user {} logged in", user.name);
    let response = Session {
        user: User { name: user.name, role: user.role.as_str().to_owned() },
        csrf: secret.csrf(),
        expires_at: rfc3339(expires_at),
        token: want_token.then(|| secret.as_str().to_owned()),
    };
    // A client that requests a token gets no cookie, which would be a second copy of the credential.
    let cookie = (!want_token).then(|| cookie(context, client, secret.as_str(), lifetime));
    Ok((cookie.unwrap_or_default(), response))
}

/// Builds the audit entry for a login, which has no `Caller` yet.
pub(super) fn login_audit_entry(client: Client, user: &model::User, at: RunningTime) -> AuditEntry {
    AuditEntry {
        at,
        actor: Actor { kind: ActorKind::User, name: user.name.clone() },
        address: client.address.ip().to_string(),
        action: "session.begin",
        object: format!("user/{}", user.name),
        before: None,
        after: None,
        event: None,
    }
}

/// Applies the login throttle, then verifies the password.
async fn verify(
    context: &Context,
    client: Client,
    username: &str,
    password: Zeroizing<String>,
) -> Result<model::User, ApiError> {
    let address = client.address.ip();
    let attempt =
        context.throttle.take(address, username, clock::now()).map_err(ApiError::too_many_attempts)?;
    let user = context.store.user_by_name(username).await?.filter(model::User::is_local);
    let hash = user.as_ref().map(|user| user.password_hash.clone());
    match (context.passwords.verify(password, hash).await, user) {
        // Never reveal that a user is disabled, even with the correct password.
        (PasswordCheck::Valid, Some(user)) if user.disabled_at.is_none() => {
            context.throttle.succeeded(attempt, clock::now());
            Ok(user)
        }
        (PasswordCheck::Busy, _) => Err(ApiError::too_many_attempts(Duration::from_secs(2))),
        _ => {
            // Do not log the username: it may be a password typed into the wrong field.
            context.logins_failed.fetch_add(1, Ordering::Relaxed);
            tracing::warn!(%address, "failed login from {address}");
            Err(ApiError::invalid_credentials())
        }
    }
}

/// Checks the caller's own password, sent in `field`.
pub(crate) async fn verify_caller_password(
    context: &Context,
    client: Client,
    caller: &Caller,
    field: &str,
    password: Zeroizing<String>,
) -> Result<(), ApiError> {
    if password.is_empty() || password.len() > MAX_PASSWORD {
        let detail = format!("{field} must have 1 to {MAX_PASSWORD} bytes");
        return Err(ApiError::unprocessable(Some(field.to_owned()), detail));
    }
    if context.store.user_by_name(caller.user_name()).await?.is_some_and(|user| !user.is_local()) {
        return Err(ApiError::conflict(
            "you sign in through the identity provider and have no password here",
        ));
    }
    // Throttled like a login, so that an unattended console cannot be used to guess the password.
    let verified = verify(context, client, caller.user_name(), password).await;
    verified.map(drop).map_err(|error| error.or_wrong_password(field))
}

fn cookie(context: &Context, client: Client, value: &str, lifetime: Duration) -> HeaderMap {
    let cookie = Cookie::build((COOKIE, value))
        .path("/")
        .http_only(true)
        .same_site(SameSite::Strict)
        .max_age(lifetime.try_into().unwrap_or_default())
        .secure(context.info.secure || client.secure);
    let value = HeaderValue::try_from(cookie.to_string()).ok();
    value.into_iter().map(|value| (header::SET_COOKIE, value)).collect()
}

/// Shows the current session.
#[utoipa::path(get, path = "/session", operation_id = "show_session", tag = "access",
    responses((status = OK, description = "The session.", body = Session)))]
pub(super) async fn show(caller: Caller) -> Json<Session> {
    let expiry = match caller.api_token() {
        None => caller.session().ok().map(|session| session.expires_at),
        Some(token) => token.expires_at,
    };
    Json(Session {
        user: User { name: caller.user_name().to_owned(), role: caller.role().as_str().to_owned() },
        csrf: caller.presented().secret().csrf(),
        // An API token without expiry reports the latest representable time.
        expires_at: rfc3339(expiry.unwrap_or(WallTime(i64::MAX))),
        token: None,
    })
}

/// Logs out.
#[utoipa::path(delete, path = "/session", operation_id = "log_out", tag = "access",
    responses((status = NO_CONTENT, description = "Logged out.")))]
pub(super) async fn log_out(
    State(context): State<Context>,
    client: Client,
    caller: Caller,
) -> Result<Response, ApiError> {
    let hash = caller.session()?.hash;
    let entry = caller.entry("session.end", format!("user/{}", caller.user_name()));
    context.store.delete_session(hash, entry).await?;
    context.notify_access_changed();
    Ok((StatusCode::NO_CONTENT, cookie(&context, client, "", Duration::ZERO)).into_response())
}

/// Changes the caller's password and revokes their other sessions.
#[utoipa::path(post, path = "/session/password", operation_id = "change_own_password", tag = "access",
    request_body = PasswordChange,
    responses((status = NO_CONTENT, description = "Password changed.")))]
pub(super) async fn change_password(
    State(context): State<Context>,
    client: Client,
    caller: Caller,
    Body(change): Body<PasswordChange>,
) -> Result<StatusCode, ApiError> {
    let (session, name) = (caller.session()?, caller.user_name());
    let PasswordChange { current, new } = change;
    let (current, new) = (Zeroizing::new(current), Zeroizing::new(new));
    verify_caller_password(&context, client, &caller, "current", current).await?;
    let change = UserChange {
        password_hash: Some(validate_and_hash(&context, "new", new).await?),
        keep_session: Some(session.hash),
        ..UserChange::default()
    };
    let entry = caller.entry("user.change-password", format!("user/{name}"));
    context.store.change_user(name, change, Expected::Any, entry).await?;
    context.notify_access_changed();
    Ok(StatusCode::NO_CONTENT)
}
