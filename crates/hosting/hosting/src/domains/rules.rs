//! Routes for access rules. No response or audit entry contains a password hash.

mod change;

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use host_proto::desired::AccessRules;
use hosting_api::ingress::{
    Domain, DomainRules, DomainRulesChange, DomainRulesList, ForwardAuth, NewDomainWithRules,
};
use hosting_core::domains::Ingress;
use hosting_core::domains::snapshot::Snapshot;
use hosting_model::hosting::ingress::{Claim, Rules, name_covers};
use hosting_model::service::domain;
use hosting_store::ingress::{IngressRows, IngressWrite};
use model::{Role, Scope};
use scheduler::exposure::{Cause, ClosedPort};
use serde_json::{Value, json};
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, Parameters, PathParam};
use server_base::routes;
use utoipa_axum::router::OpenApiRouter;

use super::{Changes, views};
use crate::context::Context;

/// Maximum number of paths with rules: per name, and in total.
const MAX_RULES: (usize, usize) = (32, 4096);
/// The share of the total that one scope can use.
const MAX_RULES_PER_SCOPE: usize = 1024;

pub(super) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new().routes(routes!(list, add)).routes(routes!(set, remove))
}

/// Returns the domains that a name's rules apply to.
fn affected<'a>(claims: &[Claim<'a>], name: &str) -> Vec<Claim<'a>> {
    let is_claimed = claims.iter().any(|it| it.domain.name == name);
    let applies_to = |it: &&Claim<'a>| {
        name_covers(name, &it.domain.name) || (!is_claimed && name_covers(&it.domain.name, name))
    };
    claims.iter().filter(applies_to).copied().collect()
}

/// A scoped caller needs an exact name that only its projects serve. `adding` means that the caller is about to claim
/// the name.
pub(super) fn authorize(
    caller: &Caller,
    rows: &IngressRows,
    name: &str,
    adding: bool,
) -> Result<(), ApiError> {
    if name.starts_with('*') {
        return caller.require_unscoped("changing the rules of a wildcard");
    }
    let affected = affected(&rows.domains.claims(), name);
    let is_own = affected.iter().all(|it| caller.can_access_project(&it.project.project.name));
    if is_own && (adding || !affected.is_empty()) {
        return Ok(());
    }
    caller.require_unscoped("changing the rules of a name that is not served by your projects alone")
}

/// A scoped caller sees the rules that apply to its projects.
pub(crate) fn is_visible(caller: &Caller, claims: &[Claim<'_>], rules: &Rules) -> bool {
    caller.scope().is_none()
        || affected(claims, &rules.name)
            .iter()
            .map(|it| &it.project.project.name)
            .any(|project| caller.can_access_project(project) && rules.applies_to(project))
}

/// Lists access rules.
#[utoipa::path(get, path = "/domain-rules", operation_id = "list_domain_rules", tag = "ingress",
    responses((status = OK, description = "By name and path.", body = DomainRulesList)))]
async fn list(State(context): State<Context>, caller: Caller) -> Result<Json<DomainRulesList>, ApiError> {
    let ingress = &context.services.ingress;
    let snapshot = ingress.snapshot().await?;
    let claims = snapshot.rows.domains.claims();
    let items = snapshot
        .rows
        .rules
        .iter()
        .filter(|rules| is_visible(&caller, &claims, rules))
        .map(|it| with_warnings(ingress, &snapshot, &claims, it));
    Ok(Json(DomainRulesList { items: items.collect() }))
}

/// Adds a domain together with its access rules, so that it is never served without them. Requires the operator role.
#[utoipa::path(post, path = "/domain-rules", operation_id = "add_domain_with_rules", tag = "ingress",
    request_body = NewDomainWithRules, responses((status = CREATED, description = "The domain.", body = Domain)))]
async fn add(
    State(context): State<Context>,
    caller: Caller,
    Body(NewDomainWithRules { domain, mut rules }): Body<NewDomainWithRules>,
) -> Result<(StatusCode, Json<Domain>), ApiError> {
    caller.require(Role::Operator)?;
    let users = change::hash(rules.users.take()).await?;
    let outdated =
        context.services.ingress.hosts_without_access_rules(&*context.services.ingress.snapshot().await?);
    let add_rules = |rows: &IngressRows, new: &domain::Domain, (mut writes, entry): Changes| {
        authorize(&caller, rows, &new.name, true)?;
        let rules = change::apply(editable(&caller, rows, new), rules, users)?;
        writes.push(write(rows, &rules, &outdated)?);
        let mut after = entry.as_ref().and_then(|it| it.after.clone()).unwrap_or_default();
        after["rules"] = audit_details(&rules, &stored(rows, new));
        Ok((writes, entry.map(|it| it.with(None, Some(after)))))
    };
    super::add_domain(&context, &caller, &domain, add_rules).await
}

/// Changes the access rules of a name and path, which need not be a domain yet. Requires the operator role.
#[utoipa::path(patch, path = "/domain-rules/{name}", operation_id = "change_domain_rules", tag = "ingress",
    params(("name" = String, Path, description = "The DNS name."),
        ("path" = Option<String>, Query, description = "The path prefix; all paths if omitted.")),
    request_body = DomainRulesChange, responses((status = OK, description = "The rules.", body = DomainRules)))]
async fn set(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    query: Parameters,
    Body(mut body): Body<DomainRulesChange>,
) -> Result<Json<DomainRules>, ApiError> {
    caller.require(Role::Operator)?;
    let (target, ingress) = (parse_target(&name, query)?, &context.services.ingress);
    let users = change::hash(body.users.take()).await?;
    let outdated = ingress.hosts_without_access_rules(&*ingress.snapshot().await?);
    let decide = |rows: &IngressRows| {
        authorize(&caller, rows, &target.name, false)?;
        let old = stored(rows, &target);
        let new = change::apply(editable(&caller, rows, &target), body, users)?;
        let entry = caller
            .entry("domain-rules.change", format!("domain/{target}"))
            .with(Some(audit_details(&old, &old)), Some(audit_details(&new, &old)));
        Ok::<_, ApiError>((vec![write(rows, &new, &outdated)?], Some(entry)))
    };
    ingress.update(decide).await?;
    let snapshot = ingress.snapshot().await?;
    Ok(Json(with_warnings(
        ingress,
        &snapshot,
        &snapshot.rows.domains.claims(),
        &stored(&snapshot.rows, &target),
    )))
}

/// Removes the access rules of a name and path. Requires the operator role.
#[utoipa::path(delete, path = "/domain-rules/{name}", operation_id = "remove_domain_rules", tag = "ingress",
    params(("name" = String, Path, description = "The DNS name."),
        ("path" = Option<String>, Query, description = "The path prefix; all paths if omitted.")),
    responses((status = NO_CONTENT, description = "Removed. The rules of shorter paths apply.")))]
async fn remove(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    query: Parameters,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Operator)?;
    let target = parse_target(&name, query)?;
    let decide = |rows: &IngressRows| {
        authorize(&caller, rows, &target.name, false)?;
        let old = stored(rows, &target);
        if old.is_empty() {
            return Err(ApiError::not_found(format!(
                "{target} has no rules; see `muster domains rules list`"
            )));
        }
        let entry = caller
            .entry("domain-rules.remove", format!("domain/{target}"))
            .with(Some(audit_details(&old, &old)), None);
        Ok((vec![IngressWrite::Rules(Rules::none(&target))], Some(entry)))
    };
    context.services.ingress.update(decide).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn parse_target(name: &str, query: Parameters) -> Result<domain::Domain, ApiError> {
    super::parse(name, query.only(&["path"])?.get("path"))
        .map_err(|reason| ApiError::unprocessable(None, reason))
}

fn stored(rows: &IngressRows, target: &domain::Domain) -> Rules {
    let found = rows.rules.iter().find(|it| it.name == target.name && it.access.path == target.path);
    found.cloned().unwrap_or_else(|| Rules::none(target))
}

/// Returns the rules that a change starts from, with the caller as their author. Those that another scope left behind
/// are replaced.
fn editable(caller: &Caller, rows: &IngressRows, target: &domain::Domain) -> Rules {
    let old = stored(rows, target);
    let is_foreign = old.scope.is_some() && !share_projects(old.scope.as_ref(), caller.scope());
    Rules { scope: caller.scope().cloned(), ..if is_foreign { Rules::none(target) } else { old } }
}

fn share_projects(one: Option<&Scope>, other: Option<&Scope>) -> bool {
    Scope::intersection(one, other).is_none_or(|both| !both.projects.is_empty())
}

/// Builds the write for `new`. A name's first rule is rejected if it would take the name out of service on an
/// `outdated` host.
fn write(rows: &IngressRows, new: &Rules, outdated: &[String]) -> Result<IngressWrite, ApiError> {
    let others = rows.rules.iter().filter(|it| it.name == new.name && it.access.path != new.access.path);
    let is_new = !new.is_empty()
        && !rows.rules.iter().any(|it| it.name == new.name && it.access.path == new.access.path);
    if is_new && (others.count() >= MAX_RULES.0 || rows.rules.len() >= MAX_RULES.1) {
        let reason =
            format!("at most {} paths of a name can have rules, and {} in all", MAX_RULES.0, MAX_RULES.1);
        return Err(ApiError::unprocessable(None, reason));
    }
    let is_same_team =
        |it: &&Rules| it.scope.is_some() && share_projects(it.scope.as_ref(), new.scope.as_ref());
    if is_new && new.scope.is_some() && rows.rules.iter().filter(is_same_team).count() >= MAX_RULES_PER_SCOPE
    {
        let reason =
            format!("a scope can have rules for at most {MAX_RULES_PER_SCOPE} paths; remove some first");
        return Err(ApiError::unprocessable(None, reason));
    }
    let is_first = is_new && !rows.rules.iter().any(|it| name_covers(&it.name, &new.name));
    match views::outdated_warning(outdated).filter(|_| is_first) {
        Some(reason) => Err(ApiError::conflict(reason)),
        None => Ok(IngressWrite::Rules(new.clone())),
    }
}

fn audit_details(rules: &Rules, old: &Rules) -> Value {
    let users = rules.access.users.iter();
    let changed: Vec<_> =
        users.filter(|(name, hash)| old.access.users.get(*name) != Some(hash)).map(|it| it.0).collect();
    let DomainRules { inherit, redirect, allow, users, forward_auth, headers, .. } = view(rules);
    json!({"inherit": inherit, "redirect": redirect, "allow": allow, "users": users, "new_passwords": changed,
        "forward_auth": forward_auth, "headers": headers})
}

pub(super) fn view(rules: &Rules) -> DomainRules {
    let AccessRules { path, redirect, allow, users, forward_auth, headers } = rules.access.clone();
    DomainRules {
        name: rules.name.clone(),
        path: if path.is_empty() { "/".to_owned() } else { path },
        inherit: rules.inherit,
        redirect,
        allow,
        headers,
        users: users.into_keys().collect(),
        forward_auth: forward_auth.map(|it| ForwardAuth {
            address: format!("{}{}", it.name, it.target),
            copy_headers: it.copy_headers,
            sign_in: it.sign_in,
        }),
        ..DomainRules::default()
    }
}

fn with_warnings(ingress: &Ingress, snapshot: &Snapshot, claims: &[Claim<'_>], rules: &Rules) -> DomainRules {
    let mut view = view(rules);
    if rules.is_empty() {
        return view;
    }
    let (affected, warnings) = (affected(claims, &rules.name), &mut view.warnings);
    warnings.extend(views::outdated_warning(&ingress.hosts_without_access_rules(snapshot)));
    let offline = snapshot.hosts.iter().filter(|it| !snapshot.is_reachable(&it.id));
    warnings.extend(
        offline.map(|it| format!("{} is offline, and keeps its last rules until it reconnects", it.name)),
    );
    if affected.is_empty() {
        warnings.push("no domain has this name; the rules apply once one does".to_owned());
    }
    if affected.iter().any(|it| !rules.applies_to(&it.project.project.name)) {
        let text =
            "the rules were set within a scope, and do not apply to the other projects that serve this name";
        warnings.push(text.to_owned());
    }
    if !rules.access.users.is_empty() && affected.iter().any(|it| !it.domain.https) {
        warnings.push("the domain is served without HTTPS, so passwords travel unencrypted".to_owned());
    }
    let mut closed = BTreeSet::new();
    for claim in affected.iter().filter(|_| scheduler::access::restricts(&rules.access)) {
        for ClosedPort { service, port, cause } in snapshot.closed_ports(claim.project).into_values() {
            if service.id == claim.service.id && cause != Cause::Database {
                closed.insert(format!(
                    "{}: only its host reaches port {}, which {cause}",
                    claim.owner(),
                    port.host
                ));
            }
        }
    }
    warnings.extend(closed);
    if let Some(problem) =
        scheduler::access::forward_auth_problem(&rules.access, claims, &snapshot.rows.rules)
    {
        warnings.push(problem.to_string());
    }
    view
}
