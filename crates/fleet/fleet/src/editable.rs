//! The editable resources of the fleet routes; see `server_base::http::editable`.

use fleet_model::assignment::slot::CONNECTION_PREFIX;
use fleet_plan::staged_secret::staged_name;
use model::AssignmentId;
use model::Role::{Admin, Operator};
use serde_json::json;
use server_base::http::editable::{Editable, Lookup, Resource, States, only};
use server_base::http::problem::ApiError;

use crate::context::Context;
use crate::{configs, packages};

const SECRET_WRITES: &[&str] =
    &["PUT /config-secrets/{name}", "POST /config-secrets/{name}/rollouts", "DELETE /config-secrets/{name}"];

pub fn editable() -> Vec<Editable<Context>> {
    vec![
        Resource::named(
            "connection profile",
            Operator,
            &["PUT /connections/{name}", "DELETE /connections/{name}"],
        )
        .read_at("/connections/{name}")
        .listed_at("/connections", "/items", "ConnectionProfile")
        .loaded_by(|context, _| Box::pin(connections(context))),
        Resource::named("secret", Operator, SECRET_WRITES)
            .listed_at("/config-secrets", "/items", "ConfigSecret")
            .loaded_by(|context, lookup| Box::pin(secrets(context, lookup))),
        // A rollout's `ETag` also changes with each batch, because an approval is for the stage that was shown.
        Resource::setting("rollout", Operator, &["PATCH /assignments/{id}"])
            .listed_at("/assignments/{id}", "", "Assignment")
            .loaded_by(|context, lookup| Box::pin(rollout(context, lookup))),
        Resource::setting("pin", Operator, &["PUT /agents/{uid}/config", "DELETE /agents/{uid}/config"])
            .read_at("/agents/{uid}")
            .loaded_by(|context, lookup| Box::pin(pin(context, lookup))),
        Resource::setting("trust policy", Admin, &["PATCH /trust/policy"])
            .read_at("/trust")
            .loaded_by(|context, _| Box::pin(trust_policy(context))),
        Resource::setting("rollout policy", Admin, &["PUT /rollout-policy"])
            .read_at("/rollout-policy")
            .loaded_by(|context, _| Box::pin(setting(context, configs::policy::SETTING))),
        Resource::setting("package key", Admin, &["PUT /package-key"])
            .read_at("/package-key")
            .loaded_by(|context, _| Box::pin(setting(context, packages::signing::KEY_SETTING))),
    ]
}

async fn connections(context: Context) -> Result<States, ApiError> {
    let mut states = States::new();
    for row in context.store.connection_profiles().await? {
        let name = row.name.strip_prefix(CONNECTION_PREFIX).unwrap_or(&row.name);
        states.insert(name.to_owned(), json!([row.latest.number, row.latest.hash]));
    }
    Ok(states)
}

/// A secret's state is the value that was set last, so the end of its rollout is no change.
async fn secrets(context: Context, lookup: Lookup) -> Result<States, ApiError> {
    let plan = context.configs.plan();
    let mut states = States::new();
    for row in plan.secrets.current().filter(|row| lookup.caller.can_access_config(&row.name)) {
        let is_staged = !plan.staging(&row.name).is_empty();
        let name = if is_staged { staged_name(&row.name) } else { row.name.clone() };
        states.insert(row.name.clone(), json!(plan.secrets.get(&name).map(|(_, value)| value.as_str())));
    }
    Ok(states)
}

async fn rollout(context: Context, lookup: Lookup) -> Result<States, ApiError> {
    let plan = context.configs.plan();
    let found = lookup.fields.get("id").parse().ok().and_then(|id| plan.assignment(AssignmentId(id)));
    Ok(only(found.map(|rollout| {
        json!([rollout.selector.to_string(), rollout.priority, rollout.batch_percent, rollout.strategy])
    })))
}

async fn pin(context: Context, lookup: Lookup) -> Result<States, ApiError> {
    let plan = context.configs.plan();
    let found = lookup.fields.get("uid").parse().ok().and_then(|uid| plan.pinned(uid));
    Ok(only(found.map(|pin| json!(pin.revision.0))))
}

async fn trust_policy(context: Context) -> Result<States, ApiError> {
    let mut policy = context.store.trust_policy().await?;
    // The rules have their own routes.
    policy.rules.clear();
    Ok(only(Some(json!(policy))))
}

async fn setting(context: Context, name: &'static str) -> Result<States, ApiError> {
    let value = context.store.setting(name).await?.filter(|value| !value.is_empty());
    Ok(only(value.map(|value| json!(value))))
}
