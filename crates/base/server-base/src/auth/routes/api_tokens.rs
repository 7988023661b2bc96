//! /api/v1/api-tokens: tokens for API clients. Users see their own; administrators see all.

use api_base::api_tokens::{ApiToken, ApiTokenList, CreatedApiToken, NewApiToken};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use model::duration::parse_duration;
use model::states::ApiTokenState;
use model::{ApiTokenId, ApiTokenText, Role};
use serde_json::json;

use super::scope::{check_role, scope_from_api, scope_to_api};
use super::users::parse_role;
use crate::clock::{self, rfc3339};
use crate::http::caller::Caller;
use crate::http::context::Context;
use crate::http::problem::ApiError;
use crate::http::request::{Body, PathParam, label};

/// Lists the caller's API tokens, or all tokens for administrators.
#[utoipa::path(get, path = "/api-tokens", operation_id = "list_api_tokens", tag = "access",
    responses((status = OK, description = "The tokens, newest first.", body = ApiTokenList)))]
pub(super) async fn list(
    State(context): State<Context>,
    caller: Caller,
) -> Result<Json<ApiTokenList>, ApiError> {
    let owner = (caller.role() < Role::Admin).then(|| caller.user_name().to_owned());
    let mut tokens = context.store.api_tokens(owner).await?;
    tokens.retain(|token| is_visible(&caller, token));
    let now = clock::wall();
    let owners_with_access = context.store.users_with_access(now).await?;
    let items = tokens.into_iter().map(|token| {
        let state = token.state(owners_with_access.contains(&token.owner), now);
        token_to_api(token, state)
    });
    Ok(Json(ApiTokenList { items: items.collect() }))
}

/// Creates an API token with at most the caller's role and scope. Requires a login session, not an API token.
#[utoipa::path(post, path = "/api-tokens", operation_id = "create_api_token", tag = "access",
    request_body = NewApiToken,
    responses((status = CREATED, description = "The token and its secret, which is shown only once.",
        body = CreatedApiToken)))]
pub(super) async fn create(
    State(context): State<Context>,
    caller: Caller,
    Body(new): Body<NewApiToken>,
) -> Result<(StatusCode, Json<CreatedApiToken>), ApiError> {
    caller.require_session()?;
    let NewApiToken { label: raw_label, role: raw_role, expires_in, scope, .. } = new;
    let (label, role) = (label("label", &raw_label)?, parse_role("role", &raw_role)?);
    if role > caller.role() {
        let detail = format!("a token's role cannot exceed that of its creator ({})", caller.role());
        return Err(ApiError::unprocessable(Some("role".to_owned()), detail));
    }
    let scope = scope.as_ref().map(scope_from_api).transpose()?.or_else(|| caller.scope().cloned());
    if caller
        .scope()
        .zip(scope.as_ref())
        .is_some_and(|(caller_scope, requested)| !caller_scope.contains(requested))
    {
        let detail = "a token's scope cannot exceed that of its creator; `muster whoami` shows yours";
        return Err(ApiError::unprocessable(Some("scope".to_owned()), detail));
    }
    check_role(role, scope.as_ref())?;
    let lifetime = expires_in.map(|text| {
        parse_duration(&text).filter(|lifetime| !lifetime.is_zero()).ok_or_else(|| {
            let detail = "expires_in must be a duration such as 90s, 15m, 12h or 90d";
            ApiError::unprocessable(Some("expires_in".to_owned()), detail)
        })
    });
    let (created_at, lifetime) = (clock::now(), lifetime.transpose()?);
    let text = crate::random::bytes().map(ApiTokenText::from_random);
    let text = text.map_err(|error| ApiError::internal(&error))?;
    let expires_at = lifetime.map(|lifetime| clock::to_wall(created_at).after(lifetime));
    let owner = caller.user_name().to_owned();
    let mut details = json!({
        "label": label, "role": role.as_str(), "owner": owner, "expires_at": expires_at.map(rfc3339),
    });
    if let Some(scope) = &scope {
        details["scope"] = json!(scope);
    }
    let entry = caller.entry("api-token.create", "api-token").with(None, Some(details));
    let new = store::NewApiToken { label, role, scope, owner, hash: text.hash(), created_at, expires_at };
    let token = context.store.create_api_token(new, entry).await?;
    tracing::info!(token = token.id.0, by = %caller.name(), "API token {} created", token.id);
    Ok((
        StatusCode::CREATED,
        Json(CreatedApiToken {
            item: token_to_api(token, ApiTokenState::Valid),
            token: text.as_str().to_owned(),
        }),
    ))
}

/// Revokes an API token immediately. Only administrators can revoke other users' tokens.
#[utoipa::path(delete, path = "/api-tokens/{id}", operation_id = "revoke_api_token", tag = "access",
    params(("id" = String, Path, description = "The token's id.")),
    responses((status = NO_CONTENT, description = "Revoked. The token's open streams are closed.")))]
pub(super) async fn revoke(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
) -> Result<StatusCode, ApiError> {
    let number = id.parse().map_err(|_| ApiError::parameter("id", "the token ID must be a number"))?;
    let id = ApiTokenId(number);
    let token = context.store.api_token(id).await?;
    // Report a token that the caller may not see as missing.
    if !token.is_some_and(|token| is_visible(&caller, &token)) {
        return Err(ApiError::not_found(format!("there is no API token {id}")));
    }
    context.store.revoke_api_token(id, caller.entry("api-token.revoke", "api-token")).await?;
    context.notify_access_changed();
    tracing::info!(token = id.0, by = %caller.name(), "API token {id} revoked");
    Ok(StatusCode::NO_CONTENT)
}

/// Whether the caller can see a token. A scoped API token sees only itself, because its owner's other tokens may belong
/// to another team.
fn is_visible(caller: &Caller, token: &model::ApiToken) -> bool {
    match caller.api_token().filter(|own| own.scope.is_some()) {
        Some(own) => own.id == token.id,
        None => caller.role() >= Role::Admin || token.owner == caller.user_name(),
    }
}

fn token_to_api(token: model::ApiToken, state: ApiTokenState) -> ApiToken {
    let model::ApiToken { id, label, role, scope, owner, created_at, expires_at, revoked_at, last_used_at } =
        token;
    ApiToken {
        id: id.to_string(),
        label,
        role: role.as_str().to_owned(),
        state: state.into(),
        created_by: owner,
        created_at: rfc3339(created_at),
        expires_at: expires_at.map(rfc3339),
        revoked_at: revoked_at.map(rfc3339),
        last_used_at: last_used_at.map(rfc3339),
        scope: scope.as_ref().map(scope_to_api),
    }
}
