//! /api/v1/alerts, /alert-rules and /alert-silences. A scoped caller can see and silence only the alerts in their
//! scope.

use std::time::Duration;

use api_base::alerts::{
    self as json, AlertList, AlertRule, AlertRuleChange, AlertRuleList, NewSilence, SilenceList,
};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use model::Role;
use model::alert::{Alert, Rule, Rules, Silence, notify};
use utoipa_axum::router::OpenApiRouter;

use crate::auth::scope_to_api;
use crate::clock::{self, rfc3339};
use crate::http::caller::Caller;
use crate::http::context::Context;
use crate::http::problem::ApiError;
use crate::http::request::{Body, Parameters, PathParam};
use crate::routes;

const DAY: u64 = 86_400;
const MAX_SILENCES: usize = 1_000;
/// Number of resolved alerts read per query.
const PAGE_SIZE: u32 = 500;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(list))
        .routes(routes!(history))
        .routes(routes!(list_rules))
        .routes(routes!(change_rule))
        .routes(routes!(list_silences, create_silence))
        .routes(routes!(delete_silence))
}

/// Lists the firing and pending alerts.
#[utoipa::path(get, path = "/alerts", operation_id = "list_alerts", tag = "server",
    responses((status = OK, description = "Firing alerts first, then by severity, then newest first.", body = AlertList)))]
async fn list(State(context): State<Context>, caller: Caller) -> Result<Json<AlertList>, ApiError> {
    let (mut open, now) = (context.store.current_alerts().await?, clock::now());
    open.retain(|it| it.resolved_at.is_none() && it.condition.owner.is_in(caller.scope()));
    open.sort_by_key(|it| std::cmp::Reverse((it.state(), it.condition.rule.severity(), it.id)));
    let silences = context.store.silences(now).await?;
    let item = |it: &Alert| {
        let mut item = alert_json(it);
        let matching = silences.iter().filter(|silence| silence.matches(&it.condition, now));
        item.silenced_until = matching.map(|silence| silence.until).max().map(rfc3339);
        item.inhibited_by = it.condition.cause.as_ref().and_then(|(rule, subject)| {
            Some(
                open.iter()
                    .find(|cause| cause.condition.rule == *rule && cause.condition.subject == *subject)?
                    .id,
            )
        });
        item
    };
    Ok(Json(AlertList { items: open.iter().map(item).collect() }))
}

/// Lists the alerts that resolved in the last 30 days.
#[utoipa::path(get, path = "/alerts/history", operation_id = "list_alert_history", tag = "server",
    params(("limit" = Option<u32>, Query, description = "Page size, 1 to 500; 100 by default."),
        ("before" = Option<i64>, Query, description = "Only alerts with a lower number.")),
    responses((status = OK, description = "The alerts, newest first.", body = AlertList)))]
async fn history(
    State(context): State<Context>,
    caller: Caller,
    parameters: Parameters,
) -> Result<Json<AlertList>, ApiError> {
    let parameters = parameters.only(&["limit", "before"])?;
    let mut before = parameters.parse("before", "a number", |it| it.parse().ok())?.unwrap_or(i64::MAX);
    let (limit, mut items) = (parameters.limit()? as usize, Vec::new());
    while items.len() < limit {
        let page = context.store.resolved_alerts(before, PAGE_SIZE).await?;
        let Some(last) = page.last() else { break };
        before = last.id;
        items.extend(page.iter().filter(|it| it.condition.owner.is_in(caller.scope())).map(alert_json));
    }
    items.truncate(limit);
    Ok(Json(AlertList { items }))
}

/// Lists the alert rules.
#[utoipa::path(get, path = "/alert-rules", operation_id = "list_alert_rules", tag = "server",
    responses((status = OK, description = "The rules.", body = AlertRuleList)))]
async fn list_rules(State(context): State<Context>, _: Caller) -> Result<Json<AlertRuleList>, ApiError> {
    let rules = context.store.alert_rules().await?;
    Ok(Json(AlertRuleList { items: Rule::ALL.map(|rule| rule_json(&rules, rule)).to_vec() }))
}

/// Enables or disables a rule, or changes its delay or resolve time. Requires the admin role.
#[utoipa::path(patch, path = "/alert-rules/{name}", operation_id = "change_alert_rule", tag = "server",
    params(("name" = String, Path, description = "The rule's name.")), request_body = AlertRuleChange,
    responses((status = OK, description = "The rule.", body = AlertRule)))]
async fn change_rule(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    Body(change): Body<AlertRuleChange>,
) -> Result<Json<AlertRule>, ApiError> {
    caller.require(Role::Admin)?;
    let rule = Rule::of(&name).ok_or_else(|| ApiError::not_found(unknown_rule(&name)))?;
    let times =
        [("delay_seconds", change.delay_seconds), ("resolve_after_seconds", change.resolve_after_seconds)];
    if let Some((field, _)) = times.into_iter().find(|(_, seconds)| *seconds > Some(30 * DAY)) {
        return Err(invalid(field, "the time must be at most 30 days"));
    }
    let mut rules = context.store.alert_rules().await?;
    let before = rule_json(&rules, rule);
    let mut settings = rules.0.remove(&rule).unwrap_or_default();
    settings.disabled = !change.enabled.unwrap_or(before.enabled);
    settings.delay_seconds = change.delay_seconds.or(settings.delay_seconds);
    settings.resolve_after_seconds = change.resolve_after_seconds.or(settings.resolve_after_seconds);
    rules.0.insert(rule, settings);
    let after = rule_json(&rules, rule);
    let entry = caller.entry("alert-rule.set", format!("alert-rule/{name}"));
    let entry = entry.with(Some(serde_json::json!(before)), Some(serde_json::json!(after)));
    context.store.set_alert_rule(rule, settings, entry).await?;
    context.status.rules_changed.send_replace(());
    context.hub.alerts_changed();
    Ok(Json(after))
}

/// Lists the silences that have not ended.
#[utoipa::path(get, path = "/alert-silences", operation_id = "list_silences", tag = "server",
    responses((status = OK, description = "The silences.", body = SilenceList)))]
async fn list_silences(
    State(context): State<Context>,
    caller: Caller,
) -> Result<Json<SilenceList>, ApiError> {
    let silences = context.store.silences(clock::now()).await?;
    Ok(Json(SilenceList {
        items: silences.into_iter().filter(|it| is_within_scope(&caller, it)).map(silence_json).collect(),
    }))
}

/// Silences alerts for a time. Requires the operator role.
#[utoipa::path(post, path = "/alert-silences", operation_id = "create_silence", tag = "server",
    request_body = NewSilence, responses((status = CREATED, description = "The silence.", body = json::Silence)))]
async fn create_silence(
    State(context): State<Context>,
    caller: Caller,
    Body(new): Body<NewSilence>,
) -> Result<(StatusCode, Json<json::Silence>), ApiError> {
    caller.require(Role::Operator)?;
    if new.project.as_ref().is_some_and(|it| !caller.can_access_project(it)) {
        return Err(ApiError::forbidden("the project is outside your scope; `muster whoami` shows it"));
    }
    // Such a silence would match nothing.
    if new
        .project
        .as_ref()
        .is_some_and(|project| project.strip_suffix('*').unwrap_or(project).contains(['*', '?', ',', ' ']))
    {
        return Err(invalid("project", "give one project, or the start of their names followed by *"));
    }
    let rule = new.rule.map(|name| Rule::of(&name).ok_or_else(|| invalid("rule", unknown_rule(&name))));
    if !(1..=366 * DAY).contains(&new.duration_seconds) {
        return Err(invalid("duration_seconds", "a silence must last between 1 second and 366 days"));
    }
    let now = clock::now();
    // Scoped and unscoped silences are counted apart, so that neither can use up the other's limit.
    let is_own =
        |it: &&Silence| it.scope.is_some() == caller.scope().is_some() && is_within_scope(&caller, it);
    if context.store.silences(now).await?.iter().filter(is_own).count() >= MAX_SILENCES {
        return Err(ApiError::conflict(format!("there are already {MAX_SILENCES} silences; end one first")));
    }
    let mut silence = Silence {
        id: 0,
        rule: rule.transpose()?,
        project: new.project,
        subject: new.subject,
        scope: caller.scope().cloned(),
        comment: notify::sanitize_line(&new.comment),
        created_by: caller.name(),
        created_at: now,
        until: now.after(Duration::from_secs(new.duration_seconds)),
    };
    let entry = caller.entry("silence.create", "silence/").with(None, Some(audit_details(&silence)));
    silence.id = context.store.add_silence(silence.clone(), entry).await?;
    context.hub.alerts_changed();
    Ok((StatusCode::CREATED, Json(silence_json(silence))))
}

/// Ends a silence. Requires the operator role.
#[utoipa::path(delete, path = "/alert-silences/{id}", operation_id = "delete_silence", tag = "server",
    params(("id" = i64, Path, description = "The silence's number.")),
    responses((status = NO_CONTENT, description = "Ended.")))]
async fn delete_silence(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Operator)?;
    let silences = context.store.silences(clock::now()).await?;
    let silence = silences.iter().find(|it| it.id.to_string() == id && is_within_scope(&caller, it));
    let silence = silence.ok_or_else(|| {
        ApiError::not_found(format!("silence {id:?} not found; see `muster alerts silences`"))
    })?;
    let entry =
        caller.entry("silence.delete", format!("silence/{id}")).with(Some(audit_details(silence)), None);
    context.store.delete_silence(silence.id, entry).await?;
    context.hub.alerts_changed();
    Ok(StatusCode::NO_CONTENT)
}

/// Whether a silence can match only alerts in the caller's scope.
fn is_within_scope(caller: &Caller, silence: &Silence) -> bool {
    caller.scope().is_none_or(|caller_scope| {
        silence.scope.as_ref().is_some_and(|it| caller_scope.contains(it))
            || silence.project.as_ref().is_some_and(|it| caller_scope.allows_project(it))
    })
}

fn invalid(field: &str, detail: impl Into<String>) -> ApiError {
    ApiError::unprocessable(Some(field.to_owned()), detail)
}

fn unknown_rule(name: &str) -> String {
    format!("rule {:?} not found; see `muster alerts rules`", notify::sanitize_line(name))
}

fn audit_details(Silence { rule, project, subject, comment, until, .. }: &Silence) -> serde_json::Value {
    serde_json::json!({"rule": rule, "project": project, "subject": subject, "comment": comment, "until": rfc3339(*until)})
}

fn alert_json(alert: &Alert) -> json::Alert {
    let (mut item, condition) = (json::Alert::default(), &alert.condition);
    item.id = alert.id;
    item.state = alert.state().into();
    item.count = condition.count;
    item.rule = condition.rule.into();
    item.severity = condition.rule.severity().into();
    item.subject = condition.subject.clone();
    item.summary = condition.summary.clone();
    item.project = condition.owner.project().map(str::to_owned);
    item.host = condition.owner.host().map(str::to_owned);
    item.next_step = condition.next_step.clone();
    item.path = condition.path.clone();
    item.started_at = rfc3339(alert.started_at);
    item.fired_at = alert.fired_at.map(rfc3339);
    item.clear_since = alert.clear_since.map(rfc3339);
    item.resolved_at = alert.resolved_at.map(rfc3339);
    item
}

fn rule_json(rules: &Rules, rule: Rule) -> AlertRule {
    AlertRule {
        name: rule.into(),
        description: rule.description().to_owned(),
        severity: rule.severity().into(),
        enabled: rules.is_enabled(rule),
        delay_seconds: rules.delay(rule).as_secs(),
        resolve_after_seconds: rules.resolve_after(rule).as_secs(),
    }
}

fn silence_json(silence: Silence) -> json::Silence {
    json::Silence {
        id: silence.id,
        rule: silence.rule.map(Into::into),
        project: silence.project,
        subject: silence.subject,
        scope: silence.scope.as_ref().map(scope_to_api),
        comment: silence.comment,
        created_by: silence.created_by,
        created_at: rfc3339(silence.created_at),
        until: rfc3339(silence.until),
    }
}
