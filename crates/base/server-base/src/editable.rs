//! The editable resources of the shared routes; see `http::editable`.

use model::Role::Admin;
use model::alert::Rule;
use model::alert::channel::Namespace;
use serde_json::json;
use store::accounts::sign_in::CLIENT_SECRET;

use crate::Context;
use crate::http::editable::{Editable, Resource, States, only};
use crate::http::problem::ApiError;

const GROUP_WRITES: &[&str] = &["PUT /sign-in/groups", "DELETE /sign-in/groups/{name}"];
const SIGN_IN_WRITES: &[&str] = &[
    "PUT /sign-in/provider",
    "DELETE /sign-in/provider",
    "PUT /sign-in/password",
    "PUT /sign-in/groups",
    "DELETE /sign-in/groups/{name}",
];

pub fn editable() -> Vec<Editable<Context>> {
    vec![
        Resource::named("user", Admin, &["PATCH /users/{name}", "DELETE /users/{name}"])
            .listed_at("/users", "/items", "Account")
            .loaded_by(|context, _| Box::pin(users(context))),
        Resource::named(
            "alert channel",
            Admin,
            &["PATCH /alert-channels/{name}", "DELETE /alert-channels/{name}"],
        )
        .listed_at("/alert-channels", "/items", "AlertChannel")
        .loaded_by(|context, _| Box::pin(channels(context))),
        Resource::named("alert rule", Admin, &["PATCH /alert-rules/{name}"])
            .listed_at("/alert-rules", "/items", "AlertRule")
            .loaded_by(|context, _| Box::pin(alert_rules(context))),
        // A group's JSON is also a request body, which allows no `etag`. Its version is that of the settings.
        Resource::named("group", Admin, GROUP_WRITES).loaded_by(|context, _| Box::pin(groups(context))),
        Resource::setting("sign-in configuration", Admin, SIGN_IN_WRITES)
            .read_at("/sign-in/settings")
            .loaded_by(|context, _| Box::pin(sign_in(context))),
    ]
}

async fn users(context: Context) -> Result<States, ApiError> {
    let mut states = States::new();
    for user in context.store.users().await? {
        states.insert(
            user.name,
            json!([user.id.0, user.role.as_str(), user.scope, user.disabled_at.is_some()]),
        );
    }
    Ok(states)
}

async fn channels(context: Context) -> Result<States, ApiError> {
    let mut states = States::new();
    for channel in context.store.channels().await? {
        if channel.namespace == Namespace::Channel {
            let endpoint = context.store.secret(store::channels::secret_name(&channel.key())).await?;
            states.insert(channel.name, json!([channel.settings, endpoint.map(|sealed| sealed.ciphertext)]));
        }
    }
    Ok(states)
}

async fn alert_rules(context: Context) -> Result<States, ApiError> {
    let rules = context.store.alert_rules().await?;
    let state = |rule: Rule| json!(rules.0.get(&rule).copied().unwrap_or_default());
    Ok(Rule::ALL.into_iter().map(|rule| (String::from(rule), state(rule))).collect())
}

async fn groups(context: Context) -> Result<States, ApiError> {
    let groups = context.store.sso_groups().await?;
    Ok(groups.into_iter().map(|group| (group.name, json!([group.role.as_str(), group.scope]))).collect())
}

async fn sign_in(context: Context) -> Result<States, ApiError> {
    let provider = context.store.sso_provider().await?;
    let secret = context.store.secret(CLIENT_SECRET).await?.map(|sealed| sealed.ciphertext);
    let password_login = context.store.password_login().await?;
    let require_totp = context.store.totp_required().await?;
    let groups = groups(context).await?;
    Ok(only(Some(json!([provider, secret, password_login, require_totp, groups]))))
}
