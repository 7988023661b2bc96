//! Time-based one-time passwords (RFC 6238: SHA-1, six digits, 30 seconds) and recovery codes for local users.

use std::sync::atomic::Ordering;

use api_base::session::sign_in::{RecoveryCodes, TotpCode, TotpLogin, TotpRequest, TotpSecret, TotpStatus};
use api_base::session::{Login, Session};
use aws_lc_rs::hmac;
use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use data_encoding::BASE32;
use model::{TokenHash, UserId};
use store::accounts::sign_in::{Totp, TotpProof, TotpVerdict};
use subtle::ConstantTimeEq;
use url::form_urlencoded::byte_serialize;
use zeroize::Zeroizing;

use super::invalid;
use super::settings::require_admin_session;
use crate::auth::routes::session::{log_in_locally, verify_caller_password};
use crate::http::caller::Caller;
use crate::http::client_address::Client;
use crate::http::problem::ApiError;
use crate::http::request::{Body, PathParam};
use crate::{Context, clock, random};

const RECOVERY_CODE_COUNT: usize = 10;
const INVALID_CODE: &str =
    "the code is incorrect or was already used; wait for the next one, and check your device's clock";

/// Logs in with a password and a second factor.
#[utoipa::path(post, path = "/sign-in/totp", operation_id = "log_in_with_totp", tag = "access", security(()),
    request_body = TotpLogin,
    responses((status = OK, description = "The session. Sets the cookie unless a token was requested.",
        body = Session)))]
pub(super) async fn log_in(
    State(context): State<Context>,
    client: Client,
    headers: HeaderMap,
    Body(TotpLogin { username, password, code, want_token }): Body<TotpLogin>,
) -> Result<Response, ApiError> {
    log_in_locally(&context, client, &headers, Login { username, password, want_token }, Some(&code)).await
}

/// Requires a valid code if the user has a second factor.
pub(crate) async fn require(context: &Context, user: UserId, code: Option<&str>) -> Result<(), ApiError> {
    let Some(totp) = context.store.totp(user).await?.filter(|it| it.enabled) else { return Ok(()) };
    let detail =
        "this user has a second factor; enter the code from the authenticator app or a recovery code";
    let code = code.ok_or_else(|| ApiError::unauthorized("totp-required", detail))?;
    match consume_code(context, user, &totp, code).await? {
        true => Ok(()),
        false => Err(ApiError::unauthorized("wrong-code", INVALID_CODE)),
    }
}

/// Shows whether the caller has a second factor. Requires a login session.
#[utoipa::path(get, path = "/session/totp", operation_id = "show_totp", tag = "access",
    responses((status = OK, description = "The status.", body = TotpStatus)))]
pub(super) async fn show(
    State(context): State<Context>,
    caller: Caller,
) -> Result<Json<TotpStatus>, ApiError> {
    let totp = context.store.totp(caller.session()?.user).await?.filter(|it| it.enabled);
    let local = context.store.user_by_name(caller.user_name()).await?.is_some_and(|it| it.is_local());
    Ok(Json(TotpStatus {
        local,
        required: local && context.store.totp_required().await?,
        enabled: totp.is_some(),
        recovery_codes_left: totp.map_or(0, |it| it.recovery_codes),
    }))
}

/// Creates a secret for the caller's authenticator app. Logins need it only after it is confirmed.
#[utoipa::path(post, path = "/session/totp", operation_id = "begin_totp", tag = "access", request_body = TotpRequest,
    responses((status = OK, description = "The secret, which is shown only once.", body = TotpSecret)))]
pub(super) async fn begin(
    State(context): State<Context>,
    client: Client,
    caller: Caller,
    Body(TotpRequest { password }): Body<TotpRequest>,
) -> Result<Json<TotpSecret>, ApiError> {
    let user = caller.session()?.user;
    verify_caller_password(&context, client, &caller, "password", Zeroizing::new(password)).await?;
    let key = random::bytes::<20>().map_err(|error| ApiError::internal(&error))?;
    let sealed = context.sealer.seal(&seal_name(user), &key).map_err(|error| ApiError::internal(&error))?;
    context.store.begin_totp(user, sealed.ciphertext).await?;
    let public_url = url::Url::parse(&context.info.public_url).ok();
    let account = format!(
        "{}@{}",
        caller.user_name(),
        public_url.as_ref().and_then(url::Url::host_str).unwrap_or("muster")
    );
    let (secret, account) = (BASE32.encode(&key), byte_serialize(account.as_bytes()).collect::<String>());
    Ok(Json(TotpSecret {
        otpauth_uri: format!("otpauth://totp/Muster:{account}?secret={secret}&issuer=Muster"),
        secret,
    }))
}

/// Enables the caller's second factor with a first code, and ends the caller's other sessions.
#[utoipa::path(post, path = "/session/totp/confirm", operation_id = "confirm_totp", tag = "access",
    request_body = TotpCode,
    responses((status = OK, description = "The recovery codes, which are shown only once.", body = RecoveryCodes)))]
pub(super) async fn confirm(
    State(context): State<Context>,
    caller: Caller,
    Body(TotpCode { code }): Body<TotpCode>,
) -> Result<Json<RecoveryCodes>, ApiError> {
    let session = caller.session()?;
    let totp = context.store.totp(session.user).await?.filter(|it| !it.enabled);
    let totp = totp
        .ok_or_else(|| ApiError::conflict("there is no second factor to confirm; create a secret first"))?;
    let step =
        matching_step(&context, session.user, &totp, &code)?.ok_or_else(|| invalid("code", INVALID_CODE))?;
    let codes: Result<Vec<_>, _> = (0..RECOVERY_CODE_COUNT).map(|_| random::password()).collect();
    let recovery_codes = codes.map_err(|error| ApiError::internal(&error))?;
    let hashes = recovery_codes.iter().map(|it| recovery_hash(it)).collect();
    let entry = caller.entry("user.enable-totp", format!("user/{}", caller.user_name()));
    context.store.enable_totp(session, (totp.secret, step), hashes, entry).await?;
    context.notify_access_changed();
    Ok(Json(RecoveryCodes { recovery_codes }))
}

/// Removes the caller's second factor.
#[utoipa::path(post, path = "/session/totp/disable", operation_id = "disable_totp", tag = "access",
    request_body = TotpCode, responses((status = OK, description = "The status.", body = TotpStatus)))]
pub(super) async fn disable(
    State(context): State<Context>,
    caller: Caller,
    Body(TotpCode { code }): Body<TotpCode>,
) -> Result<Json<TotpStatus>, ApiError> {
    let user = caller.session()?.user;
    let totp = context.store.totp(user).await?.filter(|it| it.enabled);
    if !consume_code(
        &context,
        user,
        &totp.ok_or_else(|| ApiError::conflict("you have no second factor"))?,
        &code,
    )
    .await?
    {
        return Err(invalid("code", INVALID_CODE));
    }
    context
        .store
        .remove_totp(user, caller.entry("user.disable-totp", format!("user/{}", caller.user_name())))
        .await?;
    show(State(context), caller).await
}

/// Removes a user's second factor. Requires an admin login session.
#[utoipa::path(delete, path = "/users/{name}/totp", operation_id = "reset_totp", tag = "access",
    params(("name" = String, Path, description = "The user's name.")),
    responses((status = NO_CONTENT, description = "The user has no second factor.")))]
pub(super) async fn reset(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<StatusCode, ApiError> {
    require_admin_session(&caller)?;
    let user = context
        .store
        .user_by_name(&name)
        .await?
        .ok_or_else(|| ApiError::not_found("there is no such user"))?;
    context.store.remove_totp(user.id, caller.entry("user.disable-totp", format!("user/{name}"))).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Verifies and consumes a TOTP code or a recovery code.
async fn consume_code(context: &Context, user: UserId, totp: &Totp, code: &str) -> Result<bool, ApiError> {
    let proof = matching_step(context, user, totp, code)?
        .map_or_else(|| TotpProof::Other(recovery_hash(code)), TotpProof::Step);
    match context.store.verify_totp(user, proof, clock::now()).await? {
        TotpVerdict::Accepted => Ok(true),
        TotpVerdict::Locked(wait) => Err(ApiError::too_many_attempts(wait)),
        TotpVerdict::Rejected => {
            context.logins_failed.fetch_add(1, Ordering::Relaxed);
            tracing::warn!(user = user.0, "wrong second factor");
            Ok(false)
        }
    }
}

/// Returns the time step that a code matches: the current one or an adjacent one.
fn matching_step(context: &Context, user: UserId, totp: &Totp, code: &str) -> Result<Option<i64>, ApiError> {
    let key = context.sealer.open_ciphertext(&seal_name(user), totp.secret.clone());
    let key = hmac::Key::new(
        hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        &key.map_err(|error| ApiError::internal(&error))?,
    );
    let (now, code) = (clock::wall().0 / 30_000, code.split_whitespace().collect::<String>());
    Ok((now - 1..=now + 1).rev().find(|step| code_at(&key, *step).as_bytes().ct_eq(code.as_bytes()).into()))
}

/// Computes the code for a time step (RFC 4226, section 5.3).
fn code_at(key: &hmac::Key, step: i64) -> String {
    let tag = hmac::sign(key, &step.to_be_bytes());
    let offset = usize::from(tag.as_ref()[19] & 0x0f);
    let number = tag.as_ref()[offset..offset + 4].iter().fold(0, |all, byte| all << 8 | u32::from(*byte));
    format!("{:06}", (number & 0x7fff_ffff) % 1_000_000)
}

fn recovery_hash(code: &str) -> TokenHash {
    TokenHash::of(code.trim())
}

fn seal_name(user: UserId) -> String {
    format!("totp/{}", user.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_match_the_vectors_of_rfc_6238() {
        let secret = b"12345678901234567890";
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret);
        for (seconds, code) in [(59, "287082"), (1_111_111_109, "081804"), (20_000_000_000, "353130")] {
            assert_eq!(code_at(&key, seconds / 30), code);
        }
        assert_eq!(BASE32.encode(secret), "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ");
    }
}
