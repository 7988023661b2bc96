//! Routes for what each source sends and what a rollout has saved, and the source of their conditions.

mod json;
mod loss;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use api_base::client::percent_encode;
use axum::Json;
use axum::extract::State;
use fleet_api::usage::{AssignmentUsage, TelemetryUsage};
use fleet_core::usage::now;
use fleet_model::assignment::delivery::Signal;
use fleet_model::usage::catalog::{GroupId, KEPT_ATTRIBUTES, MAX_VALUES, is_kept};
use fleet_model::usage::table::{By, Frames, Period, Query};
use fleet_model::usage::{Dimension, Ledger};
use model::chart::{RETENTION, days};
use model::condition::{ObjectKind, Subject};
use model::selector::LABEL_PREFIX;
use model::{Selector, WallTime};
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Parameters, PathParam};
use server_base::{clock, routes};
use utoipa_axum::router::OpenApiRouter;

use crate::context::{Context, check_selector};

const PARAMETERS: [&str; 7] = ["selector", "since", "until", "by", "signal", "source", "limit"];
const DEFAULT_LIMIT: usize = 50;
const MAX_LIMIT: usize = 1000;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new().routes(routes!(show)).routes(routes!(of_assignment)).merge(loss::router())
}

/// Registers the conditions of sources and scrape targets. Call it on the leader.
pub fn watch_sources(context: &Context) {
    let owned = context.clone();
    server_base::status::watch(context, &[ObjectKind::Telemetry], move || subjects(owned.clone()));
}

async fn subjects(context: Context) -> Result<Vec<Subject>, Infallible> {
    let path = |source: &str, selector: &str| match selector {
        "" => format!("/usage?range=1h&source={}", percent_encode(source)),
        _ => {
            format!("/usage?range=1h&source={}&selector={}", percent_encode(source), percent_encode(selector))
        }
    };
    // Without the ledger, the store is failing, which has a condition of its own.
    let Some(ledger) = context.usage.read().await else { return Ok(Vec::new()) };
    let (now, calendar) = (now(), clock::calendar());
    let mut subjects = ledger.losses.subjects(now, &calendar, loss::path);
    subjects.extend(ledger.subjects(now, &calendar, path));
    Ok(subjects)
}

fn not_loaded() -> ApiError {
    ApiError::unavailable("the server is loading the usage of sources", Duration::from_secs(1))
}

/// The groups of agents that a caller may see and a selector matches.
fn visible_groups(ledger: &Ledger, caller: &Caller, selector: &Selector) -> BTreeSet<GroupId> {
    let in_scope = ledger
        .catalog
        .groups()
        .filter(|(_, tags)| caller.scope().is_none_or(|it| it.allows_agent(&tags.labels)));
    in_scope.filter(|(_, tags)| tags.matches(selector)).map(|(id, _)| id).collect()
}

/// Shows what each source sends.
#[utoipa::path(get, path = "/telemetry/usage", operation_id = "telemetry_usage", tag = "agents",
    params(("selector" = Option<String>, Query, description = "Selects agents by their labels at the time, and by attributes without a dot."),
        ("since" = Option<String>, Query, description = "The start, RFC 3339. Default: a day before the end."),
        ("until" = Option<String>, Query, description = "The end, RFC 3339. Default: now."),
        ("by" = Option<String>, Query, description = "`source` (default), `service`, `host`, `severity`, `exporter`, or `receiver` for what enters the processors."),
        ("signal" = Option<String>, Query, description = "Only `logs`, `traces` or `metrics`."),
        ("source" = Option<String>, Query, description = "Only the sources with this name. Not by host, exporter or receiver."),
        ("limit" = Option<u32>, Query, description = "The number of largest rows, from 1 to 1000. Default: 50.")),
    responses((status = OK, description = "The rows and their chart.", body = TelemetryUsage)))]
async fn show(
    State(context): State<Context>,
    caller: Caller,
    parameters: Parameters,
) -> Result<Json<TelemetryUsage>, ApiError> {
    let (parameters, now) = (parameters.only(&PARAMETERS)?, now());
    let selector = Selector::parse(parameters.get("selector").unwrap_or_default());
    let selector = selector.map_err(|error| ApiError::parameter("selector", error.to_string()))?;
    check_selector(&caller, &selector)?;
    let (mut query, period) = (query(&parameters)?, period(&parameters, now.wall)?);
    let earlier = frames(&context, query.by.dimension(), period.earlier(now.wall)).await?;
    let frames = frames(&context, query.by.dimension(), period).await?;
    let ledger = context.usage.read().await.ok_or_else(not_loaded)?;
    let notes = check_keys(&context, &ledger, &selector)?;
    query.groups = visible_groups(&ledger, &caller, &selector);
    let plan = context.configs.plan();
    let respond = move || {
        let table = ledger.table(&query, &frames, &earlier, now);
        json::usage((&*ledger, &*plan), &query, &frames.period, table, notes)
    };
    server_base::tasks::blocking(respond).await.map(Json).map_err(|error| ApiError::internal(&error))
}

fn query(parameters: &Parameters) -> Result<Query, ApiError> {
    let by = parameters
        .parse("by", "source, service, host, severity, exporter or receiver", By::of)?
        .unwrap_or(By::Source);
    let name = parameters.get("source").map(str::to_owned);
    if name.is_some() && by.dimension() != Dimension::Sources {
        let detail = format!("a source's counts are not kept by {}; leave out one of the two", by.as_str());
        return Err(ApiError::parameter("source", detail));
    }
    let limit = |text: &str| text.parse().ok().filter(|limit| (1..=MAX_LIMIT).contains(limit));
    Ok(Query {
        by,
        groups: BTreeSet::new(),
        signal: parameters.parse("signal", "logs, traces or metrics", Signal::of)?,
        name,
        limit: parameters.parse("limit", "a number from 1 to 1000", limit)?.unwrap_or(DEFAULT_LIMIT),
    })
}

fn period(parameters: &Parameters, now: WallTime) -> Result<Period, ApiError> {
    let until = parameters.parse("until", "an RFC 3339 timestamp", clock::parse)?.unwrap_or(now);
    let since =
        parameters.parse("since", "an RFC 3339 timestamp", clock::parse)?.unwrap_or(until.before(days(1)));
    if since > until {
        return Err(ApiError::parameter(
            "since",
            "since must not be later than until, which defaults to now",
        ));
    }
    let until = until.min(now);
    Ok(Period::new(since.clamp(until.before(RETENTION), until), until, now))
}

async fn frames(context: &Context, dimension: Dimension, period: Period) -> Result<Frames, ApiError> {
    let stored = context.store.usage_frames(dimension, period.tier, period.range.clone()).await?;
    Ok(Frames { period, stored })
}

/// Refuses a key that counts are not kept by, since it would match nothing. Returns notes on those that lack values.
fn check_keys(context: &Context, ledger: &Ledger, selector: &Selector) -> Result<Vec<String>, ApiError> {
    let mut notes = Vec::new();
    for key in selector.requirements().iter().map(|requirement| requirement.key()) {
        let was_label = || ledger.catalog.groups().any(|(_, tags)| tags.labels.contains_key(key));
        if !is_kept(key) && context.configs.plan().label_values(key).next().is_none() && !was_label() {
            let detail = format!(
                "usage is kept by labels, by attributes without a dot and by {}, and not by {key:.100}; \
                 list it by host, or give the agents a label",
                KEPT_ATTRIBUTES.join(", ")
            );
            return Err(ApiError::parameter("selector", detail));
        }
        if ledger.catalog.is_truncated(key.strip_prefix(LABEL_PREFIX).unwrap_or(key)) {
            notes.push(format!(
                "Usage is kept for {MAX_VALUES} values of {key}. Agents with others count as lacking it."
            ));
        }
    }
    Ok(notes)
}

/// Shows what an assignment's last rollout has saved.
#[utoipa::path(get, path = "/assignments/{id}/usage", operation_id = "assignment_usage", tag = "assignments",
    params(("id" = String, Path, description = "The assignment's id.")),
    responses((status = OK, description = "The rollout.", body = AssignmentUsage)))]
async fn of_assignment(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
) -> Result<Json<AssignmentUsage>, ApiError> {
    let plan = context.configs.plan();
    let assignment = crate::configs::find(&plan, &id)?;
    let ledger = context.usage.read().await.ok_or_else(not_loaded)?;
    let groups = visible_groups(&ledger, &caller, &Selector::default());
    let last = ledger.marks().rfind(|mark| mark.rollout.assignment == assignment.id);
    let last = last.filter(|mark| Some(mark.rollout.revision) == assignment.goal());
    Ok(Json(AssignmentUsage {
        rollout: last.and_then(|mark| json::rollout((&*ledger, &*plan), mark, &groups)),
    }))
}
