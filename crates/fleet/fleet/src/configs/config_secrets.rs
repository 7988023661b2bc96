//! /api/v1/config-secrets: write-only secrets that configurations reference. The rules are in
//! `fleet_core::configs::secrets`.

use std::collections::BTreeSet;

use agent_config::layers::VARIABLES_FILE;
use agent_config::secret::{MAX_VALUE_BYTES, NAME_RULE};
use agent_config::{ConfigFile, ConfigFiles};
use api_base::secrets::SetSecret;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fleet_api::config_secrets::{ConfigSecret, ConfigSecretList, SetConfigSecret, StagedValue};
use fleet_api::impact::Impact;
use fleet_core::assignments::NewRollout;
use fleet_core::preview::change::Change;
use fleet_model::assignment::{DEFAULT_BATCH_PERCENT, Strategy};
use fleet_model::{AssignmentState, Slot};
use fleet_plan::Plan;
use fleet_plan::staged_secret::{SUFFIX, layer_text, staged_name};
use fleet_store::RevisionRow;
use model::Role;
use redact::reference::is_name;
use serde_json::json;
use server_base::clock::rfc3339;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{LargeBody, Parameters, PathParam};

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
    let is_next_value = |name: &str| name.strip_suffix(SUFFIX).is_some_and(|of| !plan.staging(of).is_empty());
    let visible = visible.filter(|row| !is_next_value(&row.name));
    let items = visible.map(|row| json(&plan, row, users.remove(&row.name))).collect();
    Ok(Json(ConfigSecretList { items }))
}

/// Sets a secret to at most 64 KiB of UTF-8 text. If agents use it, the value goes out in stages, with one rollout for
/// each selector. If a gate fails, they all roll back; once they have passed, the value becomes the secret's. Requires
/// the operator role.
#[utoipa::path(put, path = "/config-secrets/{name}", operation_id = "set_config_secret", tag = "configs",
    params(("name" = String, Path, description = "The secret's name."), SetConfigSecret), request_body = SetSecret,
    responses((status = OK, description = "The secret, without its value.", body = ConfigSecret)))]
pub(super) async fn set(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    parameters: Parameters,
    LargeBody(body): LargeBody<SetSecret>,
) -> Result<Json<ConfigSecret>, ApiError> {
    let value = checked_value(&caller, &name, &body)?;
    let parameters = parameters.only(&["at_once"])?;
    if parameters.parse("at_once", "true or false", |text| text.parse().ok())?.unwrap_or(false) {
        return set_at_once(&context, &caller, name, value).await.map(Json);
    }
    set_in_stages(&context, &caller, name, value).await.map(Json)
}

async fn set_at_once(
    context: &Context,
    caller: &Caller,
    name: String,
    value: String,
) -> Result<ConfigSecret, ApiError> {
    unstage(context, caller, &name).await?;
    let entry = caller.entry("secret.set", format!("config-secret/{name}"));
    let planned = context.plan(caller, Change::Secret(&name, &value)).await?;
    let row = context.configs.set_secret(&context.server, name, value.into(), entry).await?;
    let effects = context.confirm(caller, planned, None).await?;
    Ok(ConfigSecret { effects, ..describe(context, caller, &row).await? })
}

async fn unstage(context: &Context, caller: &Caller, name: &str) -> Result<(), ApiError> {
    let entry = caller.entry("secret.unstage", format!("config-secret/{name}"));
    Ok(context.configs.unstage_secret(&context.server, name, entry).await?)
}

/// Like `PUT /config-secrets/{name}` without `at_once`. Requires the operator role.
#[utoipa::path(post, path = "/config-secrets/{name}/rollouts", operation_id = "stage_config_secret", tag = "configs",
    params(("name" = String, Path, description = "The secret's name.")), request_body = SetSecret,
    responses((status = OK, description = "The secret, with its rollouts.", body = ConfigSecret)))]
pub(super) async fn stage(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    LargeBody(body): LargeBody<SetSecret>,
) -> Result<Json<ConfigSecret>, ApiError> {
    let value = checked_value(&caller, &name, &body)?;
    set_in_stages(&context, &caller, name, value).await.map(Json)
}

async fn set_in_stages(
    context: &Context,
    caller: &Caller,
    name: String,
    value: String,
) -> Result<ConfigSecret, ApiError> {
    let selectors = context.configs.secret_selectors(&name);
    let plan = context.configs.plan();
    let Some((current, _)) =
        plan.secrets.get(&name).filter(|(_, old)| **old != value && !selectors.is_empty())
    else {
        return set_at_once(context, caller, name, value).await;
    };
    if caller.scope().is_some_and(|scope| !selectors.iter().all(|selector| scope.allows_selector(selector))) {
        return Err(ApiError::forbidden(format!(
            "a rollout that reaches beyond your scope uses {name}; ask an operator without a scope to set it"
        )));
    }
    let staged = staged_name(&name);
    let earlier = plan.staging(&name);
    let is_repeat = plan.secrets.get(&staged).is_some_and(|(_, next)| **next == value);
    if is_repeat && !earlier.is_empty() && earlier.iter().all(|rollout| rollout.pause.is_none()) {
        return describe(context, caller, current).await;
    }
    // This also refuses a value that a configuration could not take.
    let planned = context.plan_change(caller, Change::Secret(&name, &value), 0).await?;
    // Agents that have an earlier staged value use the secret too, although the plan does not change them.
    if !planned.changes_unpinned && earlier.is_empty() {
        return set_at_once(context, caller, name, value).await;
    }
    if !is_name(&staged) {
        let detail = format!("it is too long to be staged as {staged}; set it with --at-once");
        return Err(ApiError::parameter("name", detail));
    }
    unstage(context, caller, &name).await?;
    let entry = caller.entry("secret.set", format!("config-secret/{staged}"));
    context.configs.set_secret(&context.server, staged.clone(), value.into(), entry).await?;
    let row = staging_layer(context, caller, &name).await?;
    let mut effects = Vec::new();
    for selector in selectors {
        let details = json!({ "config": staged, "selector": selector.to_string() });
        let rollout = NewRollout {
            config: row.config,
            slot: Slot::Layer(row.config),
            revision: row.id,
            selector,
            priority: 0,
            batch_percent: DEFAULT_BATCH_PERCENT,
            strategy: Strategy::default(),
            author: caller.name(),
        };
        effects.extend(super::assignments::start(context, caller, &row, rollout, details).await?.1);
    }
    Ok(ConfigSecret { effects, ..describe(context, caller, current).await? })
}

/// The revision that substitutes a secret's next value for it.
async fn staging_layer(context: &Context, caller: &Caller, secret: &str) -> Result<RevisionRow, ApiError> {
    let name = staged_name(secret);
    let files = ConfigFiles::try_new([ConfigFile::new(VARIABLES_FILE, None, layer_text(secret))]);
    let files = files.map_err(|error| ApiError::internal(&error))?;
    match context.store.config(name.as_str()).await? {
        Some(existing) if existing.latest.hash == files.hash() => return Ok(existing.latest),
        Some(_) => {
            return Err(ApiError::conflict(format!(
                "remove the configuration {name}; staging needs its name"
            )));
        }
        None => {}
    }
    let revision = super::revisions::revision(caller, String::new(), &files);
    let entry = caller.entry("config.create", format!("config/{name}"));
    let description = format!("Stages the next value of the secret {secret}");
    let created = context.store.create_config(&name, description, revision, entry).await?;
    context.hub.configs_changed([name]);
    Ok(created.latest)
}

async fn describe(
    context: &Context,
    caller: &Caller,
    row: &fleet_store::ConfigSecret,
) -> Result<ConfigSecret, ApiError> {
    let mut users = context.configs.secret_users().await?.remove(&row.name);
    users.iter_mut().for_each(|names| names.retain(|name| caller.can_access_config(name)));
    Ok(json(&context.configs.plan(), row, users))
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
    if !context.configs.secret_users().await?.contains_key(&name) {
        unstage(&context, &caller, &name).await?;
    }
    let entry = caller.entry("secret.remove", format!("config-secret/{name}"));
    match context.configs.remove_secret(&name, entry).await? {
        true => Ok(StatusCode::NO_CONTENT),
        false => Err(ApiError::not_found(format!("secret {name:?} not found"))),
    }
}

fn json(plan: &Plan, row: &fleet_store::ConfigSecret, users: Option<BTreeSet<String>>) -> ConfigSecret {
    ConfigSecret {
        name: row.name.clone(),
        version: row.version,
        used_by: users.into_iter().flatten().collect(),
        created_by: row.created_by.clone(),
        created_at: rfc3339(row.created_at),
        effects: Vec::new(),
        rollouts: plan.staging(&row.name).iter().map(|rollout| rollout.id.to_string()).collect(),
        staged: staged_value(plan, &row.name),
    }
}

fn staged_value(plan: &Plan, secret: &str) -> Option<StagedValue> {
    let worst = plan.staging(secret).into_iter().min_by_key(|rollout| {
        let rank = match rollout.state {
            AssignmentState::RollingBack => 0,
            AssignmentState::RolledBack => 1,
            AssignmentState::Aborted | AssignmentState::Clearing => 2,
            AssignmentState::Paused => 3,
            AssignmentState::Rolling => 4,
            AssignmentState::Done => 5,
        };
        (rank, rollout.id)
    })?;
    let value = |name: &str| plan.secrets.get(name).map(|(_, value)| value);
    Some(StagedValue {
        rollout: worst.id.to_string(),
        state: worst.state.as_str().to_owned(),
        reason: worst.pause.as_ref().map(|fault| plan.secrets.mask(&fault.text)),
        is_adopted: value(secret) == value(&staged_name(secret)),
    })
}
