//! Exchanges a CI job's OIDC token for a short-lived API token, under an administrator's rule.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use api_base::session::sign_in::{CiLogin, CiRule, CiRuleList, CiToken};
use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json};
use model::{ApiTokenText, Role};
use serde_json::{Value, json};
use store::AuditEntry;
use store::accounts::sign_in as stored;

use super::issuer::{Issuers, secure_url};
use super::settings::require_admin_session;
use super::{invalid, parse_duration_field, parse_grant, parse_line_field, quoted, sign_in_failed};
use crate::Context;
use crate::auth::scope_to_api;
use crate::clock::{self, rfc3339};
use crate::http::caller::Caller;
use crate::http::client_address::Client;
use crate::http::problem::ApiError;
use crate::http::request::{Body, PathParam};

const MAX_LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// Issuers at which anyone can create a repository and run a job.
const PUBLIC_ISSUERS: [&str; 2] = ["https://token.actions.githubusercontent.com", "https://gitlab.com"];
/// Claims of the public issuers that identify an owner or a repository. `job_workflow_ref` does not, because anyone can
/// call a public workflow.
const OWNER_CLAIMS: [&str; 10] = [
    "sub",
    "repository",
    "repository_id",
    "repository_owner",
    "repository_owner_id",
    "workflow_ref",
    "project_path",
    "project_id",
    "namespace_path",
    "namespace_id",
];

/// Exchanges a CI job's OIDC token for an API token.
#[utoipa::path(post, path = "/sign-in/ci", operation_id = "log_in_from_ci", tag = "access", security(()),
    request_body = CiLogin, responses((status = OK, description = "The API token.", body = CiToken)))]
pub(super) async fn exchange(
    State(context): State<Context>,
    Extension(issuers): Extension<Arc<Issuers>>,
    client: Client,
    Body(login): Body<CiLogin>,
) -> Result<Json<CiToken>, ApiError> {
    let address = client.address.ip();
    let (rule, subject) = verify(&context, &issuers, &login).await.inspect_err(|error| {
        context.logins_failed.fetch_add(1, Ordering::Relaxed);
        tracing::warn!(%address, "failed CI login from {address}: {}", error.detail());
    })?;
    let text = ApiTokenText::from_random(crate::random::bytes().map_err(|error| ApiError::internal(&error))?);
    let mut entry = AuditEntry::system(clock::now(), "api-token.create", "api-token");
    let expires_at = rfc3339(entry.at.after(rule.lifetime));
    entry.address = address.to_string();
    entry.after = Some(json!({
        "ci_rule": rule.name, "issuer": rule.issuer, "subject": subject, "role": rule.role.as_str(),
        "scope": rule.scope, "expires_at": expires_at,
    }));
    if !context.store.issue_ci_token(rule, text.hash(), entry).await? {
        return Err(sign_in_failed(
            "the user who created this rule has no access; an admin must create it again",
        ));
    }
    Ok(Json(CiToken { token: text.as_str().to_owned(), expires_at }))
}

/// Verifies the token against its rule. Returns the rule and the token's subject.
async fn verify(
    context: &Context,
    issuers: &Issuers,
    login: &CiLogin,
) -> Result<(stored::CiRule, Value), ApiError> {
    let rule = context.store.ci_rules().await?.into_iter().find(|it| it.name == login.rule);
    let unknown =
        || sign_in_failed(format!("there is no CI rule {}; see muster ci-rules list", quoted(&login.rule)));
    let rule = rule.ok_or_else(unknown)?;
    let claims = issuers.verify(&rule.issuer, &rule.audience, login.token.trim()).await?;
    for (name, pattern) in &rule.claims {
        let value = match &claims[name] {
            Value::String(text) => text.clone(),
            scalar @ (Value::Bool(_) | Value::Number(_)) => scalar.to_string(),
            _ => {
                return Err(sign_in_failed(format!(
                    "the token has no claim {name}, which rule {} requires",
                    rule.name
                )));
            }
        };
        if !matches(pattern, &value) {
            let (value, rule) = (quoted(&value), &rule.name);
            return Err(sign_in_failed(format!(
                "the token's claim {name} is {value}, which rule {rule} does not allow"
            )));
        }
    }
    Ok((rule, claims["sub"].clone()))
}

/// Whether a text matches a pattern in which `*` stands for any text.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == text };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = text.strip_prefix(first).and_then(|text| text.strip_suffix(last));
    inner
        .and_then(|text| middle.split('*').try_fold(text, |text, part| Some(text.split_once(part)?.1)))
        .is_some()
}

/// Rejects conditions that every job of the issuer, or a third party's job, could satisfy.
fn check_claims(issuer: &str, claims: &BTreeMap<String, String>) -> Result<(), ApiError> {
    let is_public = PUBLIC_ISSUERS.contains(&issuer.trim_end_matches('/'));
    let is_restrictive = |(name, pattern): (&String, &String)| {
        if is_public {
            let has_owner = pattern.split_once('*').is_none_or(|(prefix, _)| prefix.contains('/'));
            return OWNER_CLAIMS.contains(&name.as_str()) && has_owner;
        }
        !matches!(name.as_str(), "iss" | "aud") && pattern.contains(|c| c != '*')
    };
    for (name, pattern) in claims {
        parse_line_field("claims", name).and(parse_line_field("claims", pattern))?;
    }
    if claims.iter().any(is_restrictive) {
        return Ok(());
    }
    Err(invalid(
        "claims",
        "this rule would admit other people's jobs; add a claim that names your repository or its owner, such as \
         repository=acme/shop (GitHub) or project_path=acme/* (GitLab)",
    ))
}

/// Lists CI rules. Requires the admin role.
#[utoipa::path(get, path = "/sign-in/ci-rules", operation_id = "list_ci_rules", tag = "access",
    responses((status = OK, description = "The rules.", body = CiRuleList)))]
pub(super) async fn list(
    State(context): State<Context>,
    caller: Caller,
) -> Result<Json<CiRuleList>, ApiError> {
    caller.require(Role::Admin)?;
    Ok(Json(CiRuleList { items: context.store.ci_rules().await?.into_iter().map(rule_to_api).collect() }))
}

/// Creates a CI rule. Its tokens belong to the caller. Requires an admin login session.
#[utoipa::path(post, path = "/sign-in/ci-rules", operation_id = "create_ci_rule", tag = "access",
    request_body = CiRule, responses((status = CREATED, description = "The rule.", body = CiRule)))]
pub(super) async fn create(
    State(context): State<Context>,
    caller: Caller,
    Body(new): Body<CiRule>,
) -> Result<(StatusCode, Json<CiRule>), ApiError> {
    require_admin_session(&caller)?;
    if !model::name::is_user_name(&new.name) {
        return Err(invalid("name", "the name must be 1 to 63 lowercase letters, digits, '.', '_' or '-'"));
    }
    secure_url(&new.issuer).map_err(|error| invalid("issuer", error.to_string()))?;
    check_claims(&new.issuer, &new.claims)?;
    let (role, scope) = parse_grant(&new.role, new.scope.as_ref())?;
    let rule = stored::CiRule {
        name: new.name,
        issuer: parse_line_field("issuer", &new.issuer)?,
        audience: parse_line_field(
            "audience",
            new.audience.as_deref().unwrap_or(context.info.public_url.trim_end_matches('/')),
        )?,
        claims: new.claims,
        role,
        scope,
        lifetime: parse_duration_field("lifetime", new.lifetime.as_deref().unwrap_or("1h"), MAX_LIFETIME)?,
        owner: caller.user_name().to_owned(),
    };
    let response = rule_to_api(rule.clone());
    let entry =
        caller.entry("ci-rule.create", format!("ci-rule/{}", rule.name)).with(None, Some(json!(response)));
    context.store.create_ci_rule(rule, entry).await?;
    Ok((StatusCode::CREATED, Json(response)))
}

/// Removes a CI rule and revokes its tokens. Requires the admin role.
#[utoipa::path(delete, path = "/sign-in/ci-rules/{name}", operation_id = "delete_ci_rule", tag = "access",
    params(("name" = String, Path, description = "The rule's name.")),
    responses((status = NO_CONTENT, description = "Removed.")))]
pub(super) async fn delete(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Admin)?;
    let entry = caller.entry("ci-rule.delete", format!("ci-rule/{name}"));
    context.store.delete_ci_rule(name, entry).await?;
    context.notify_access_changed();
    Ok(StatusCode::NO_CONTENT)
}

fn rule_to_api(rule: stored::CiRule) -> CiRule {
    CiRule {
        name: rule.name,
        issuer: rule.issuer,
        audience: Some(rule.audience),
        claims: rule.claims,
        role: rule.role.to_string(),
        scope: rule.scope.as_ref().map(scope_to_api),
        lifetime: Some(model::duration::to_text(rule.lifetime)),
        created_by: rule.owner,
    }
}
