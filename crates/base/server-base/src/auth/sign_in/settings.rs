//! Sign-in settings: the provider, its groups and password login. Changes require a login session, because each grants
//! access that would outlive an API token.

use std::sync::Arc;
use std::time::Duration;

use api_base::session::sign_in::{
    PasswordLogin, SignInSettings, SignInUser, SsoGroup, SsoIdentity, SsoProvider,
};
use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json};
use model::Role;
use store::StoreError;
use store::accounts::sign_in::{CLIENT_SECRET, Identity, Provider};

use super::issuer::{Issuers, secure_url};
use super::{OidcError, flow, invalid, parse_duration_field, parse_grant, parse_line_field};
use crate::Context;
use crate::auth::scope_to_api;
use crate::clock::{self, rfc3339};
use crate::http::caller::Caller;
use crate::http::problem::ApiError;
use crate::http::request::{Body, PathParam};

const DAY: Duration = Duration::from_secs(86_400);
const DEFAULT_SCOPES: [&str; 4] = ["profile", "email", "groups", "offline_access"];
/// Parameters of the authorization request that the flow depends on.
const RESERVED_PARAMETERS: [&str; 9] = [
    "response_type",
    "response_mode",
    "client_id",
    "redirect_uri",
    "scope",
    "state",
    "nonce",
    "code_challenge",
    "code_challenge_method",
];

/// Shows the sign-in settings and how each user signs in. Requires the admin role.
#[utoipa::path(get, path = "/sign-in/settings", operation_id = "show_sign_in_settings", tag = "access",
    responses((status = OK, description = "The settings.", body = SignInSettings)))]
pub(super) async fn show(
    State(context): State<Context>,
    caller: Caller,
) -> Result<Json<SignInSettings>, ApiError> {
    caller.require(Role::Admin)?;
    settings(&context).await
}

/// Sets the OpenID Connect provider, which must be reachable. Requires an admin login session.
#[utoipa::path(put, path = "/sign-in/provider", operation_id = "set_sso_provider", tag = "access",
    request_body = SsoProvider, responses((status = OK, description = "The settings.", body = SignInSettings)))]
pub(super) async fn set_provider(
    State(context): State<Context>,
    Extension(issuers): Extension<Arc<Issuers>>,
    caller: Caller,
    Body(new): Body<SsoProvider>,
) -> Result<Json<SignInSettings>, ApiError> {
    require_admin_session(&caller)?;
    let provider = validate(&issuers, &new).await?;
    let before = context.store.sso_provider().await?;
    let before = before.filter(|it| it.issuer == provider.issuer && it.client_id == provider.client_id);
    let keeps_access = before.as_ref().is_some_and(|it| {
        let is_kept =
            |name: &str| provider.parameters.get(name).is_none_or(|new| it.parameters.get(name) == Some(new));
        it.groups_claim == provider.groups_claim && ["hd", "acr_values", "max_age"].into_iter().all(is_kept)
    });
    if !keeps_access && !context.store.password_login().await? {
        return Err(would_lock_out());
    }
    let secret = match new.secret.as_deref() {
        None if before.is_some() => context.store.secret(CLIENT_SECRET).await?,
        None | Some("") => None,
        Some(text) => Some(
            context
                .sealer
                .seal(CLIENT_SECRET, text.as_bytes())
                .map_err(|error| ApiError::internal(&error))?,
        ),
    };
    let entry = caller.entry("sso-provider.set", "sso-provider");
    finish_change(&context, context.store.put_sso_provider(Some(provider), secret, entry).await)?;
    settings(&context).await
}

/// Removes the provider. Its users lose access. Requires an admin login session.
#[utoipa::path(delete, path = "/sign-in/provider", operation_id = "delete_sso_provider", tag = "access",
    responses((status = NO_CONTENT, description = "Removed.")))]
pub(super) async fn delete_provider(
    State(context): State<Context>,
    caller: Caller,
) -> Result<StatusCode, ApiError> {
    require_admin_session(&caller)?;
    let entry = caller.entry("sso-provider.delete", "sso-provider");
    finish_change(&context, context.store.put_sso_provider(None, None, entry).await)
}

/// Sets the role and scope of a group's members, with immediate effect. Requires an admin login session.
#[utoipa::path(put, path = "/sign-in/groups", operation_id = "set_sso_group", tag = "access",
    request_body = SsoGroup, responses((status = OK, description = "The settings.", body = SignInSettings)))]
pub(super) async fn set_group(
    State(context): State<Context>,
    caller: Caller,
    Body(group): Body<SsoGroup>,
) -> Result<Json<SignInSettings>, ApiError> {
    require_admin_session(&caller)?;
    let (name, grant) =
        (parse_line_field("name", &group.name)?, parse_grant(&group.role, group.scope.as_ref())?);
    let entry = caller.entry("sso-group.set", format!("sso-group/{name}"));
    finish_change(&context, context.store.put_sso_group(name, Some(grant), entry).await)?;
    settings(&context).await
}

/// Removes the access that a group gives, with immediate effect. Requires an admin login session.
#[utoipa::path(delete, path = "/sign-in/groups/{name}", operation_id = "delete_sso_group", tag = "access",
    params(("name" = String, Path, description = "The group's name.")),
    responses((status = NO_CONTENT, description = "Removed.")))]
pub(super) async fn delete_group(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<StatusCode, ApiError> {
    require_admin_session(&caller)?;
    let entry = caller.entry("sso-group.delete", format!("sso-group/{name}"));
    finish_change(&context, context.store.put_sso_group(name, None, entry).await)
}

/// Switches password login on or off, or sets whether it requires a second factor. Switching it off ends the sessions
/// of local users, and requires an admin who signed in through the provider.
#[utoipa::path(put, path = "/sign-in/password", operation_id = "set_password_login", tag = "access",
    request_body = PasswordLogin, responses((status = OK, description = "The settings.", body = SignInSettings)))]
pub(super) async fn set_password_login(
    State(context): State<Context>,
    caller: Caller,
    Body(PasswordLogin { enabled, require_totp }): Body<PasswordLogin>,
) -> Result<Json<SignInSettings>, ApiError> {
    require_admin_session(&caller)?;
    let is_local = context.store.user_by_name(caller.user_name()).await?.is_none_or(|it| it.is_local());
    if require_totp == Some(true)
        && is_local
        && !context.store.totp_users().await?.contains(&caller.user_id())
    {
        return Err(ApiError::conflict("add your own second factor first, with muster totp enable"));
    }
    if enabled == Some(false) && is_local {
        return Err(ApiError::conflict(
            "only an admin who signed in through the provider can switch password login off; map a group to the \
             admin role and sign in with single sign-on first",
        ));
    }
    let entry = caller.entry("password-login.set", "password-login");
    if let Some(enabled) = enabled {
        finish_change(&context, context.store.set_password_login(enabled, entry.clone()).await)?;
    }
    if let Some(required) = require_totp {
        finish_change(&context, context.store.set_totp_required(required, entry).await)?;
    }
    settings(&context).await
}

pub(super) fn require_admin_session(caller: &Caller) -> Result<(), ApiError> {
    caller.require(Role::Admin)?;
    caller.require_session()
}

fn finish_change(context: &Context, result: Result<(), StoreError>) -> Result<StatusCode, ApiError> {
    result.map_err(
        |error| if matches!(error, StoreError::LastAdmin) { would_lock_out() } else { error.into() },
    )?;
    context.notify_access_changed();
    Ok(StatusCode::NO_CONTENT)
}

fn would_lock_out() -> ApiError {
    ApiError::conflict(
        "password login is off, so this could lock every administrator out; run muster sso password-login on first",
    )
}

async fn validate(issuers: &Issuers, new: &SsoProvider) -> Result<Provider, ApiError> {
    let unusable = |error: OidcError| invalid("issuer", error.to_string());
    let host = secure_url(&new.issuer).map_err(unusable)?.host_str().unwrap_or_default().to_owned();
    let mut provider = Provider {
        issuer: parse_line_field("issuer", &new.issuer)?,
        client_id: parse_line_field("client_id", &new.client_id)?,
        label: parse_line_field("label", new.label.as_ref().unwrap_or(&host))?,
        scopes: new.oauth_scopes.clone(),
        groups_claim: parse_line_field("groups_claim", new.groups_claim.as_deref().unwrap_or("groups"))?,
        parameters: new.parameters.clone(),
        check_every: parse_duration_field("check_every", new.check_every.as_deref().unwrap_or("5m"), DAY)?,
        outage_limit: parse_duration_field(
            "outage_limit",
            new.outage_limit.as_deref().unwrap_or("1h"),
            7 * DAY,
        )?,
    };
    if provider.outage_limit < 2 * provider.check_every {
        return Err(invalid("outage_limit", "outage_limit must be at least twice check_every"));
    }
    if let Some(name) = RESERVED_PARAMETERS.iter().find(|name| new.parameters.contains_key(**name)) {
        return Err(invalid("parameters", format!("the parameter {name} is set by the server; remove it")));
    }
    if new.parameters.get("max_age").is_some_and(|it| it.parse::<u32>().is_err()) {
        return Err(invalid("parameters", "max_age must be a number of seconds, such as 3600"));
    }
    let issuer = issuers.get(&new.issuer, Duration::ZERO).await.map_err(unusable)?;
    for endpoint in [&issuer.metadata.authorization_endpoint, &issuer.metadata.token_endpoint] {
        let missing =
            || invalid("issuer", "this issuer does not sign people in; for CI jobs, use muster ci-rules");
        secure_url(endpoint.as_ref().ok_or_else(missing)?).map_err(unusable)?;
    }
    if provider.scopes.is_empty() {
        let supported = issuer.metadata.scopes_supported.clone().unwrap_or_default();
        provider.scopes =
            DEFAULT_SCOPES.map(str::to_owned).into_iter().filter(|it| supported.contains(it)).collect();
    }
    provider.scopes.retain(|it| it != "openid");
    provider.scopes.insert(0, "openid".to_owned());
    Ok(provider)
}

async fn settings(context: &Context) -> Result<Json<SignInSettings>, ApiError> {
    let store = &context.store;
    let provider = store.sso_provider().await?.map(|it| SsoProvider {
        issuer: it.issuer,
        client_id: it.client_id,
        secret: None,
        label: Some(it.label),
        oauth_scopes: it.scopes,
        groups_claim: Some(it.groups_claim),
        parameters: it.parameters,
        check_every: Some(model::duration::to_text(it.check_every)),
        outage_limit: Some(model::duration::to_text(it.outage_limit)),
    });
    let group = |it: store::accounts::sign_in::Group| SsoGroup {
        name: it.name,
        role: it.role.to_string(),
        scope: it.scope.as_ref().map(scope_to_api),
    };
    let (identities, with_totp) = (store.sso_identities().await?, store.totp_users().await?);
    let user = |user: model::User| SignInUser {
        totp: with_totp.contains(&user.id),
        sso: identities.iter().find(|it| it.user == user.id).cloned().map(identity_to_api),
        name: user.name,
    };
    let users = store.users().await?.into_iter().map(user).collect();
    let groups = store.sso_groups().await?.into_iter().map(group).collect();
    let (password_login, redirect_uri) =
        (store.password_login().await?, flow::url(context.console_url(), "callback"));
    let require_totp = store.totp_required().await?;
    Ok(Json(SignInSettings { password_login, require_totp, redirect_uri, provider, groups, users }))
}

fn identity_to_api(identity: Identity) -> SsoIdentity {
    let no_refresh = "the provider issued no refresh token, so the user must sign in again when access ends";
    SsoIdentity {
        issuer: identity.issuer,
        subject: identity.subject,
        groups: identity.groups,
        confirmed_at: rfc3339(identity.confirmed_at),
        access_until: (identity.access_until > clock::wall()).then(|| rfc3339(identity.access_until)),
        error: identity.error.or_else(|| identity.refresh_token.is_none().then(|| no_refresh.to_owned())),
    }
}
