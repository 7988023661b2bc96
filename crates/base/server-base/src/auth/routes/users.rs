//! /api/v1/users: user management, for administrators.

use api_base::users::{
    Account, AccountChange, AccountList, CreatedAccess, CreatedAccessList, NewAccount, NewPassword,
};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use model::{Role, User};
use store::{NewUser, StoreError, UserChange};
use zeroize::Zeroizing;

use super::passwords::{generate_password, validate_and_hash};
use super::scope::{check_role, scope_from_api, scope_to_api};
use crate::clock::{self, rfc3339};
use crate::http::caller::Caller;
use crate::http::context::Context;
use crate::http::problem::ApiError;
use crate::http::request::{Body, PathParam};
use crate::http::version::{IfMatch, WithEtag};

/// Lists users. Requires the admin role.
#[utoipa::path(get, path = "/users", operation_id = "list_users", tag = "access",
    responses((status = OK, description = "All users, sorted by name.", body = AccountList)))]
pub(super) async fn list(
    State(context): State<Context>,
    caller: Caller,
) -> Result<Json<AccountList>, ApiError> {
    caller.require(Role::Admin)?;
    let users = context.store.users().await?;
    Ok(Json(AccountList { items: users.into_iter().map(|user| user_to_api(&context, user, None)).collect() }))
}

/// Shows a user. Requires the admin role.
#[utoipa::path(get, path = "/users/{name}", operation_id = "show_user", tag = "access",
    params(("name" = String, Path, description = "The user's name.")),
    responses((status = OK, description = "The user, with its version as ETag.", body = Account)))]
pub(super) async fn show(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<WithEtag<Json<Account>>, ApiError> {
    caller.require(Role::Admin)?;
    let user = context.store.user_by_name(name).await?.ok_or_else(user_not_found)?;
    Ok(WithEtag(user.version, Json(user_to_api(&context, user, None))))
}

/// Creates a user. Requires an admin login session.
#[utoipa::path(post, path = "/users", operation_id = "create_user", tag = "access", request_body = NewAccount,
    responses((status = CREATED, description = "The user. A generated password is shown only once.",
        body = Account)))]
pub(super) async fn create(
    State(context): State<Context>,
    caller: Caller,
    Body(new): Body<NewAccount>,
) -> Result<(StatusCode, WithEtag<Json<Account>>), ApiError> {
    caller.require(Role::Admin)?;
    caller.require_session()?;
    let NewAccount { name, role: requested_role, password, scope, .. } = new;
    let (role, scope) =
        (parse_role("role", &requested_role)?, scope.as_ref().map(scope_from_api).transpose()?);
    check_role(role, scope.as_ref())?;
    if !model::name::is_user_name(&name) {
        let detail = "name must have 1 to 63 characters of a-z, 0-9, dot, underscore, @ and hyphen, \
            and begin with a letter or digit";
        return Err(ApiError::unprocessable(Some("name".to_owned()), detail));
    }
    let (generated_password, password_hash) = match password {
        Some(password) => (None, validate_and_hash(&context, "password", Zeroizing::new(password)).await?),
        None => generate_password(&context).await.map(|(password, hash)| (Some(password), hash))?,
    };
    let entry = caller.entry("user.create", format!("user/{name}"));
    let new = NewUser { name, role, scope, password_hash, created_at: clock::now() };
    let user = context.store.create_user(new, entry).await?;
    tracing::info!(user = %user.name, by = %caller.name(), "user {} created", user.name);
    Ok((StatusCode::CREATED, WithEtag(user.version, Json(user_to_api(&context, user, generated_password)))))
}

/// Updates a user. Requires an admin login session; an API token can only disable.
#[utoipa::path(patch, path = "/users/{name}", operation_id = "change_user", tag = "access",
    request_body = AccountChange,
    params(("name" = String, Path, description = "The user's name.")),
    responses((status = OK, description = "The user. A generated password is shown only once.",
        body = Account)))]
pub(super) async fn change(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    IfMatch(expected): IfMatch,
    Body(change): Body<AccountChange>,
) -> Result<WithEtag<Json<Account>>, ApiError> {
    caller.require(Role::Admin)?;
    let AccountChange { role: requested_role, disabled, password, scope, unscoped, .. } = change;
    if unscoped && scope.is_some() {
        return Err(ApiError::unprocessable(Some("scope".to_owned()), "give either scope or unscoped"));
    }
    let scope = scope.as_ref().map(scope_from_api).transpose()?.map(Some).or(unscoped.then_some(None));
    if requested_role.is_some() || scope.is_some() || password.is_some() || disabled == Some(false) {
        caller.require_session()?;
    }
    let role = requested_role.map(|requested_role| parse_role("role", &requested_role)).transpose()?;
    if let Some(before) = context.store.user_by_name(&name).await? {
        if !before.is_local() && (role.is_some() || scope.is_some() || password.is_some()) {
            return Err(ApiError::conflict(
                "this user signs in through the identity provider and has no password; change the user's groups \
                 there, or their roles with muster sso map",
            ));
        }
        check_role(role.unwrap_or(before.role), scope.as_ref().unwrap_or(&before.scope).as_ref())?;
    }
    let (generated_password, password_hash) = match password {
        // A reset ends the session that would show the new password.
        Some(NewPassword::Make(true)) if name == caller.user_name() => {
            return Err(ApiError::conflict(
                "you cannot reset your own password; change it in the console's settings, or with muster passwd",
            ));
        }
        None | Some(NewPassword::Make(false)) => (None, None),
        Some(NewPassword::Make(true)) => {
            generate_password(&context).await.map(|(password, hash)| (Some(password), Some(hash)))?
        }
        Some(NewPassword::Is(text)) => {
            (None, Some(validate_and_hash(&context, "password", Zeroizing::new(text)).await?))
        }
    };
    let entry = caller.entry("user.change", format!("user/{name}"));
    let change = UserChange { role, scope, disabled, password_hash, keep_session: None };
    let changed = context.store.change_user(name, change, expected, entry).await;
    let user = changed.map_err(map_missing_user)?;
    context.notify_access_changed();
    tracing::info!(user = %user.name, by = %caller.name(), "user {} updated", user.name);
    Ok(WithEtag(user.version, Json(user_to_api(&context, user, generated_password))))
}

/// Removes a user. Sessions, API tokens, unused join tokens and CI rules end, and Git sources and silences are
/// suspended. The caller inherits the user's other objects. Requires the admin role.
#[utoipa::path(delete, path = "/users/{name}", operation_id = "delete_user", tag = "access",
    params(("name" = String, Path, description = "The user's name.")),
    responses((status = NO_CONTENT, description = "Deleted.")))]
pub(super) async fn delete(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    IfMatch(expected): IfMatch,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Admin)?;
    let entry = caller.entry("user.delete", format!("user/{name}"));
    context.store.delete_user(&name, expected, entry).await.map_err(map_missing_user)?;
    context.notify_access_changed();
    tracing::info!(user = %name, by = %caller.name(), "user {name} removed");
    Ok(StatusCode::NO_CONTENT)
}

/// Lists what a user made or owns that keeps acting or grants access. Also works for a removed user. Requires the admin
/// role.
#[utoipa::path(get, path = "/users/{name}/access", operation_id = "list_created_access", tag = "access",
    params(("name" = String, Path, description = "The user's name.")),
    responses((status = OK, description = "What to review.", body = CreatedAccessList)))]
pub(super) async fn created_access(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<Json<CreatedAccessList>, ApiError> {
    caller.require(Role::Admin)?;
    let mut list = CreatedAccessList::default();
    for (object, label) in context.store.access_created_by(name).await? {
        let (kind, name) = object.split_once('/').unwrap_or_default();
        let item = CreatedAccess { kind: kind.to_owned(), name: name.to_owned(), label };
        list.items.push(item);
    }
    Ok(Json(list))
}

/// Makes the caller the owner of a user's objects, which resumes suspended Git sources and silences. Tokens for the API
/// and for joining, hosts and passwords stay with the user, who may already be removed. Requires an admin login session.
#[utoipa::path(post, path = "/users/{name}/access/take-over", operation_id = "take_over_access", tag = "access",
    params(("name" = String, Path, description = "The user's name.")),
    responses((status = NO_CONTENT, description = "Taken over.")))]
pub(super) async fn take_over(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Admin)?;
    caller.require_session()?;
    if context.store.access_created_by(name.clone()).await?.is_empty() {
        return Err(ApiError::not_found(format!("{name:.64} owns nothing; see muster users access")));
    }
    let entry = caller.entry("user.take-over", format!("user/{name}"));
    context.store.take_over(name, entry).await?;
    context.notify_access_changed();
    Ok(StatusCode::NO_CONTENT)
}

fn user_not_found() -> ApiError {
    ApiError::not_found("there is no such user")
}

fn map_missing_user(error: StoreError) -> ApiError {
    match error {
        StoreError::Missing(_) => user_not_found(),
        other => other.into(),
    }
}

/// Parses a role from a request body.
pub(super) fn parse_role(field: &str, text: &str) -> Result<Role, ApiError> {
    let unprocessable =
        |error: model::user::UnknownRole| ApiError::unprocessable(Some(field.to_owned()), error.to_string());
    text.parse().map_err(unprocessable)
}

fn user_to_api(context: &Context, user: User, password: Option<String>) -> Account {
    let invite_url = password.is_some().then(|| super::invites::link(context, &user));
    let User { id: _, name, role, scope, password_hash: _, created_at, disabled_at, version: _ } = user;
    Account {
        name,
        role: role.as_str().to_owned(),
        created_at: rfc3339(created_at),
        disabled: disabled_at.is_some(),
        password,
        invite_url,
        scope: scope.as_ref().map(scope_to_api),
    }
}
