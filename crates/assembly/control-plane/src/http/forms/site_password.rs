//! Sets a domain's password before anything serves it, so that the site is never public first.

use api_base::client::percent_encode;
use axum::http::Method;
use hosting_api::services::apps::SiteLogin;
use hosting_model::hosting::ingress::Rules;
use hosting_model::service::domain;
use hosting_store::ingress::IngressWrite;
use serde_json::{Value, json};
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use store::StoreError;

use super::{Forms, StepError};

/// Returns the rules that the domain had, for [`restore`].
pub(super) async fn set(forms: &Forms, caller: &Caller, login: &SiteLogin) -> Result<Rules, StepError> {
    let field = || Some("domain".to_owned());
    let target = domain::parse(&login.domain).map_err(|reason| ApiError::unprocessable(field(), reason))?;
    caller.require_unscoped("setting a password before the domain is served")?;
    let rows = forms.hosting.store.ingress().await?;
    // That site would get the password.
    let owner = rows
        .domains
        .claims()
        .iter()
        .find(|claim| claim.domain.key() == target.key())
        .map(|claim| claim.owner());
    if let Some(owner) = owner {
        return Err(ApiError::conflict(format!("domain {target} is already used by {owner}")).into());
    }
    let old = rows.rules.iter().find(|rules| rules.name == target.name && rules.access.path == target.path);
    let old = old.cloned().unwrap_or_else(|| Rules::none(&target));
    let path =
        format!("/domain-rules/{}?path={}", percent_encode(&target.name), percent_encode(&target.path));
    let change = json!({ "users": [{ "name": login.user, "password": login.password }] });
    forms.call::<Value>(caller, Method::PATCH, &path, change).await?;
    Ok(old)
}

pub(super) async fn restore(forms: &Forms, caller: &Caller, old: Rules) -> Result<(), StoreError> {
    let action = if old.is_empty() { "domain-rules.remove" } else { "domain-rules.change" };
    let entry = caller.entry(action, format!("domain/{}{}", old.name, old.access.path));
    forms.hosting.services.ingress.update(|_| Ok((vec![IngressWrite::Rules(old)], Some(entry)))).await
}
