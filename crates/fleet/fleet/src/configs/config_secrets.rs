//! /api/v1/config-secrets: write-only secrets that configurations reference. The rules are in
//! `fleet_core::configs::secrets`.

use std::collections::BTreeSet;

use agent_config::secret::{MAX_VALUE_BYTES, NAME_RULE};
use api_base::secrets::SetSecret;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fleet_api::config_secrets::{ConfigSecret, ConfigSecretList};
use fleet_api::impact::Impact;
use fleet_core::preview::change::Change;
use model::Role;
use redact::reference::is_name;
use server_base::clock::rfc3339;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{LargeBody, PathParam};

use crate::context::Context;

/// Lists the secrets that configurations can reference, without their values.
#[utoipa::path(get, path = "/config-secrets", operation_id = "list_config_secrets", tag = "configs",
    responses((status = OK, description = "The secrets, by name.", body = ConfigSecretList)))]
pub(super) async fn list(
    State(context): State<Context>,
    caller: Caller,
) -> Result<Json<ConfigSecretList>, ApiError> {
    let (plan, mut users) = (context.configs.plan(), context.configs.secret_users().await?);
    users.values_mut().for_each(|names| names.retain(|name| caller.can_access_config(name)));
    let visible = plan.secrets.current().filter(|row| caller.can_access_config(&row.name));
    let items = visible.map(|row| json(row, users.remove(&row.name))).collect();
    Ok(Json(ConfigSecretList { items }))
}

/// Sets a secret to at most 64 KiB of UTF-8 text. All agents that use it are offered the new value at
/// once. Requires the operator role.
#[utoipa::path(put, path = "/config-secrets/{name}", operation_id = "set_config_secret", tag = "configs",
    params(("name" = String, Path, description = "The secret's name.")), request_body = SetSecret,
    responses((status = OK, description = "The secret, without its value.", body = ConfigSecret)))]
pub(super) async fn set(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    LargeBody(body): LargeBody<SetSecret>,
) -> Result<Json<ConfigSecret>, ApiError> {
    let value = checked_value(&caller, &name, &body)?;
    let entry = caller.entry("secret.set", format!("config-secret/{name}"));
    let mut users = context.configs.secret_users().await?.remove(&name);
    users.iter_mut().for_each(|names| names.retain(|name| caller.can_access_config(name)));
    let planned = context.plan(&caller, Change::Secret(&name, &value)).await?;
    let row = context.configs.set_secret(&context.server, name, value.into(), entry).await?;
    let effects = context.confirm(&caller, planned, None).await?;
    Ok(Json(ConfigSecret { effects, ..json(&row, users) }))
}

/// Previews what setting a secret would change. Changes nothing. Requires the operator role.
#[utoipa::path(post, path = "/config-secrets/{name}/preview", operation_id = "preview_config_secret", tag = "configs",
    params(("name" = String, Path, description = "The secret's name.")), request_body = SetSecret,
    responses((status = OK, description = "What would change.", body = Impact)))]
pub(super) async fn preview(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    LargeBody(body): LargeBody<SetSecret>,
) -> Result<Json<Impact>, ApiError> {
    let value = checked_value(&caller, &name, &body)?;
    Ok(Json(context.preview(&caller, Change::Secret(&name, &value)).await?))
}

/// Decodes a value that the caller may give a secret.
fn checked_value(caller: &Caller, name: &str, body: &SetSecret) -> Result<String, ApiError> {
    caller.require(Role::Operator)?;
    if !is_name(name) {
        return Err(ApiError::parameter("name", NAME_RULE));
    }
    super::scope::require_name(caller, name)?;
    let invalid = |detail: &str| ApiError::unprocessable(Some("content".to_owned()), detail);
    let bytes = STANDARD.decode(&body.content).map_err(|_| invalid("content must be base64"))?;
    let value = String::from_utf8(bytes).map_err(|_| invalid("the value must be UTF-8 text"))?;
    if value.trim().is_empty() || value.len() > MAX_VALUE_BYTES {
        return Err(invalid(&format!("the value must not be blank or longer than {MAX_VALUE_BYTES} bytes")));
    }
    Ok(value)
}

/// Removes a secret that no configuration uses. Requires the operator role.
#[utoipa::path(delete, path = "/config-secrets/{name}", operation_id = "remove_config_secret", tag = "configs",
    params(("name" = String, Path, description = "The secret's name.")),
    responses((status = NO_CONTENT, description = "Deleted. The secret can no longer be referenced.")))]
pub(super) async fn remove(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Operator)?;
    super::scope::require_name(&caller, &name)?;
    let entry = caller.entry("secret.remove", format!("config-secret/{name}"));
    match context.configs.remove_secret(&name, entry).await? {
        true => Ok(StatusCode::NO_CONTENT),
        false => Err(ApiError::not_found(format!("secret {name:?} not found"))),
    }
}

fn json(row: &fleet_store::ConfigSecret, users: Option<BTreeSet<String>>) -> ConfigSecret {
    ConfigSecret {
        name: row.name.clone(),
        version: row.version,
        used_by: users.into_iter().flatten().collect(),
        created_by: row.created_by.clone(),
        created_at: rfc3339(row.created_at),
        effects: Vec::new(),
    }
}
