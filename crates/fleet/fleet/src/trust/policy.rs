//! The trust policy, auto-approval rules and client CAs.

use axum::Json;
use axum::extract::State;
use fleet_api::trust::{ApprovalRule, ClientAuthority, TrustPolicy, TrustPolicyChange, TrustStatus};
use fleet_core::trust::changes;
use fleet_model::trust::{Kind, Origin, Policy, Rule};
use model::{Role, Selector};
use server_base::ca::BootstrapCas;
use server_base::clock::{self, rfc3339};
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, Parameters, PathParam};

use super::detached;
use crate::context::Context;

const MAX_RULES: usize = 100;
const NO_TLS: &str = "client certificates need TLS on the OpAMP port; use tokens, or remove --insecure-http";

type Status = Result<Json<TrustStatus>, ApiError>;

/// Shows the trust policy, the client CAs and the progress of rotations.
#[utoipa::path(get, path = "/trust", operation_id = "show_trust", tag = "trust",
    responses((status = OK, description = "The status.", body = TrustStatus)))]
pub(super) async fn status(State(context): State<Context>, _: Caller) -> Status {
    let Policy { trust_on_first_use, require_approval, issue, lifetime_seconds, bootstrap_ca, rules } =
        context.store.trust_policy().await?;
    let counts = context.store.trust_counts(clock::wall()).await?;
    let cas = context.store.client_cas().await?.into_iter().enumerate().map(|(index, ca)| ClientAuthority {
        id: ca.id.to_string(),
        current: index == 0,
        certificate: ca.certificate,
        created_at: rfc3339(ca.created_at),
        agents: counts.by_ca.get(&ca.id).copied().unwrap_or(0),
    });
    let rule =
        |Rule { name, origin, selector }| ApprovalRule { name, origin: origin.as_str().to_owned(), selector };
    let issue = issue.map_or(Kind::NONE, Kind::as_str).to_owned();
    Ok(Json(TrustStatus {
        policy: TrustPolicy { trust_on_first_use, require_approval, issue, lifetime_seconds, bootstrap_ca },
        rules: rules.into_iter().map(rule).collect(),
        authorities: cas.collect(),
        pending: counts.pending,
        registered: counts.registered,
        on_old_credential: counts.old,
    }))
}

/// Changes the trust policy. Requires the admin role.
#[utoipa::path(patch, path = "/trust/policy", operation_id = "change_trust_policy", tag = "trust",
    request_body = TrustPolicyChange, responses((status = OK, description = "The new status.", body = TrustStatus)))]
pub(super) async fn change(
    State(context): State<Context>,
    caller: Caller,
    Body(change): Body<TrustPolicyChange>,
) -> Status {
    caller.require(Role::Admin)?;
    validate(&change, context.certificates.is_some())?;
    let entry = caller.entry("trust.update", "trust");
    detached(changes::change_policy(context.server.clone(), entry, move |policy| {
        policy.trust_on_first_use = change.trust_on_first_use.unwrap_or(policy.trust_on_first_use);
        policy.require_approval = change.require_approval.unwrap_or(policy.require_approval);
        policy.issue = change.issue.as_deref().map_or(policy.issue, Kind::of);
        policy.lifetime_seconds = change.lifetime_seconds.unwrap_or(policy.lifetime_seconds);
        if let Some(pem) = change.bootstrap_ca {
            policy.bootstrap_ca = pem;
        }
        Ok(())
    }))
    .await?;
    status(State(context), caller).await
}

fn validate(change: &TrustPolicyChange, tls: bool) -> Result<(), ApiError> {
    let invalid = |field, detail| Err(ApiError::parameter(field, detail));
    if change.lifetime_seconds.is_some_and(|seconds| !(10..=366 * 86_400).contains(&seconds)) {
        return invalid("lifetime_seconds", "the lifetime must be between 10 seconds and 366 days");
    }
    match change.issue.as_deref() {
        Some(name) if Kind::of(name) == Some(Kind::Certificate) && !tls => return invalid("issue", NO_TLS),
        None | Some(Kind::NONE) => {}
        Some(name) if Kind::of(name).is_some() => {}
        Some(_) => return invalid("issue", "issue must be none, certificate or token"),
    }
    match change.bootstrap_ca.as_deref().filter(|pem| !pem.is_empty()) {
        Some(_) if !tls => invalid("bootstrap_ca", NO_TLS),
        Some(pem) if pem.contains("PRIVATE KEY") => {
            invalid("bootstrap_ca", "the bootstrap CA must not contain a private key")
        }
        Some(pem) if BootstrapCas::parse(pem).is_none() => {
            invalid("bootstrap_ca", "the bootstrap CA must be one or more PEM certificates")
        }
        _ => Ok(()),
    }
}

/// Adds an auto-approval rule, which also applies to agents that are already waiting. Requires the admin role.
#[utoipa::path(post, path = "/trust/rules", operation_id = "add_approval_rule", tag = "trust",
    request_body = ApprovalRule, responses((status = OK, description = "The new status.", body = TrustStatus)))]
pub(super) async fn add_rule(
    State(context): State<Context>,
    caller: Caller,
    Body(rule): Body<ApprovalRule>,
) -> Status {
    caller.require(Role::Admin)?;
    let ApprovalRule { name, origin, selector } = rule;
    if !(1..=63).contains(&name.len())
        || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    {
        return Err(ApiError::parameter(
            "name",
            "a rule name has 1 to 63 letters, digits, hyphens or underscores",
        ));
    }
    let origin = Origin::of(&origin)
        .ok_or_else(|| ApiError::parameter("origin", "origin must be token, bootstrap or anonymous"))?;
    let selector =
        Selector::parse(&selector).map_err(|error| ApiError::parameter("selector", error.to_string()))?;
    let entry = caller.entry("approval-rule.create", format!("approval-rule/{name}"));
    detached(changes::change_policy(context.server.clone(), entry, move |policy| {
        match policy.rules.binary_search_by(|rule| rule.name.cmp(&name)) {
            Ok(_) => Err(ApiError::conflict(format!("rule {name:?} already exists"))),
            Err(_) if policy.rules.len() >= MAX_RULES => {
                Err(ApiError::conflict(format!("there can be at most {MAX_RULES} rules")))
            }
            Err(index) => {
                policy.rules.insert(index, Rule { name, origin, selector: selector.to_string() });
                Ok(())
            }
        }
    }))
    .await?;
    status(State(context), caller).await
}

/// Removes an auto-approval rule. Agents that it approved stay approved. Requires the admin role.
#[utoipa::path(delete, path = "/trust/rules/{name}", operation_id = "remove_approval_rule", tag = "trust",
    params(("name" = String, Path, description = "The rule's name.")),
    responses((status = OK, description = "The new status.", body = TrustStatus)))]
pub(super) async fn remove_rule(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Status {
    caller.require(Role::Admin)?;
    let entry = caller.entry("approval-rule.delete", format!("approval-rule/{name}"));
    detached(changes::change_policy(context.server.clone(), entry, move |policy| {
        let index = policy.rules.iter().position(|rule| rule.name == name);
        policy.rules.remove(index.ok_or_else(|| ApiError::not_found(format!("rule {name:?} not found")))?);
        Ok(())
    }))
    .await?;
    status(State(context), caller).await
}

/// Creates a new client CA and reissues all certificates from it. Requires the admin role.
#[utoipa::path(post, path = "/trust/authorities", operation_id = "rotate_client_ca", tag = "trust",
    responses((status = OK, description = "The new status.", body = TrustStatus)))]
pub(super) async fn rotate_ca(State(context): State<Context>, caller: Caller) -> Status {
    caller.require(Role::Admin)?;
    detached(changes::rotate_ca(context.server.clone(), caller.entry("client-ca.create", "client-ca")))
        .await?;
    status(State(context), caller).await
}

/// Stops accepting the certificates of a previous client CA. Requires the admin role.
#[utoipa::path(delete, path = "/trust/authorities/{id}", operation_id = "retire_client_ca", tag = "trust",
    params(("id" = String, Path, description = "The CA's id."),
        ("force" = Option<bool>, Query, description = "Retire it even if agents still use it.")),
    responses((status = OK, description = "The new status.", body = TrustStatus)))]
pub(super) async fn retire_ca(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
    parameters: Parameters,
) -> Status {
    caller.require(Role::Admin)?;
    let force = parameters.only(&["force"])?.parse("force", "true or false", |text| text.parse().ok())?;
    let id: i64 = id.parse().map_err(|_| ApiError::parameter("id", "the id of a client CA is a number"))?;
    let entry = caller.entry("client-ca.retire", format!("client-ca/{id}"));
    detached(changes::retire_ca(context.server.clone(), id, force.unwrap_or(false), entry)).await?;
    status(State(context), caller).await
}
