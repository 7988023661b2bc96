//! The route for what Collectors receive, send and lose.

use api_base::client::percent_encode;
use axum::Json;
use axum::extract::State;
use fleet_api::loss::{AgentLoss, ComponentLoss, LossFigures, TelemetryLoss};
use fleet_core::usage::now;
use fleet_model::assignment::delivery::{Role, Signal};
use fleet_model::usage::catalog::Tags;
use fleet_model::usage::loss::{CollectorTotals, Step, Summary, Totals};
use fleet_model::usage::table::Period;
use model::{Selector, WallTime};
use opamp_proto::InstanceUid;
use server_base::clock::rfc3339;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::Parameters;
use server_base::routes;
use server_base::tasks::blocking;
use utoipa_axum::router::OpenApiRouter;

use super::{DEFAULT_LIMIT, MAX_LIMIT, check_keys, not_loaded, period};
use crate::context::{Context, check_selector};

const PARAMETERS: [&str; 6] = ["selector", "agent", "since", "until", "signal", "limit"];

pub(super) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new().routes(routes!(show))
}

/// The console's page for the losses of the agents that match a selector.
pub(super) fn path(selector: &str) -> String {
    match selector {
        "" => "/usage?range=1h".to_owned(),
        _ => format!("/usage?range=1h&selector={}", percent_encode(selector)),
    }
}

/// Shows what Collectors have received, sent and lost, with their CPU and memory.
#[utoipa::path(get, path = "/telemetry/loss", operation_id = "telemetry_loss", tag = "agents",
    params(("selector" = Option<String>, Query, description = "Selects agents by their latest labels, and by attributes without a dot."),
        ("agent" = Option<String>, Query, description = "Only the agent with this instance_uid."),
        ("since" = Option<String>, Query, description = "The start, RFC 3339. Default: a day before the end."),
        ("until" = Option<String>, Query, description = "The end, RFC 3339. Default: now."),
        ("signal" = Option<String>, Query, description = "Only `logs`, `traces` or `metrics`."),
        ("limit" = Option<u32>, Query, description = "The number of components and of agents, from 1 to 1000. Default: 50.")),
    responses((status = OK, description = "The figures and their charts.", body = TelemetryLoss)))]
async fn show(
    State(context): State<Context>,
    caller: Caller,
    parameters: Parameters,
) -> Result<Json<TelemetryLoss>, ApiError> {
    let (parameters, now) = (parameters.only(&PARAMETERS)?, now());
    let selector = Selector::parse(parameters.get("selector").unwrap_or_default());
    let selector = selector.map_err(|error| ApiError::parameter("selector", error.to_string()))?;
    check_selector(&caller, &selector)?;
    let agent = parameters.parse("agent", "an instance_uid", |text| text.parse::<InstanceUid>().ok())?;
    let signal = parameters.parse("signal", "logs, traces or metrics", Signal::of)?;
    let read_limit = |text: &str| text.parse::<usize>().ok().filter(|limit| (1..=MAX_LIMIT).contains(limit));
    let limit = parameters.parse("limit", "a number from 1 to 1000", read_limit)?.unwrap_or(DEFAULT_LIMIT);
    let period = period(&parameters, now.wall)?;
    let mut tally = {
        let ledger = context.usage.read().await.ok_or_else(not_loaded)?;
        check_keys(&context, &ledger, &selector)?;
        let is_visible = |tags: &Tags| {
            caller.scope().is_none_or(|scope| scope.allows_agent(&tags.labels)) && tags.matches(&selector)
        };
        ledger.losses.tally(
            period.clone(),
            (agent.map(|uid| *uid.as_bytes()), signal),
            is_visible,
            now.running,
        )
    };
    for shard in tally.shards() {
        let frames = context.store.flow_frames(shard, period.tier, period.range.clone()).await?;
        let add = move || {
            tally.add(shard, &frames);
            tally
        };
        tally = blocking(add).await.map_err(|error| ApiError::internal(&error))?;
    }
    let respond = move || response(&tally.finish(), &period, limit, now.wall);
    blocking(respond).await.map(Json).map_err(|error| ApiError::internal(&error))
}

fn response(summary: &Summary, period: &Period, limit: usize, now: WallTime) -> TelemetryLoss {
    let components = summary.components.iter().take(limit).map(|(component, totals)| ComponentLoss {
        role: component.role.into(),
        id: component.id.clone(),
        signal: component.signal.into(),
        figures: figures(totals, component.role, now),
    });
    let agent = |collector: &CollectorTotals| AgentLoss {
        instance_uid: InstanceUid::try_from_slice(&collector.uid)
            .map(|uid| uid.to_string())
            .unwrap_or_default(),
        host: collector.host.clone(),
        figures: figures(&collector.totals, Role::Exporter, now),
        cpu_cores: collector.resources.cpu_cores(),
        memory_bytes: collector.resources.memory_bytes(),
    };
    TelemetryLoss {
        start: period.range.start.0 / 1000,
        interval_seconds: period.tier.step.as_secs(),
        reporting: summary.collectors.len() as u64,
        total: figures(&summary.totals, Role::Exporter, now),
        components: components.collect(),
        agents: summary.collectors.iter().take(limit).map(agent).collect(),
        lost_points: summary.steps.iter().map(|step| step.is_reported.then_some(step.lost)).collect(),
        cpu_points: summary.steps.iter().map(Step::cpu_cores).collect(),
        memory_points: summary.steps.iter().map(Step::memory_bytes).collect(),
    }
}

fn figures(totals: &Totals, role: Role, now: WallTime) -> LossFigures {
    let figures = totals.figures;
    LossFigures {
        received: figures.received,
        refused: figures.refused,
        sent: figures.sent,
        returned: figures.returned,
        queued: figures.queued,
        lost: figures.lost(),
        lost_share: figures.lost_share(role),
        failed: figures.failed,
        overflowed: figures.overflowed,
        discarded: figures.discarded,
        abandoned: figures.abandoned,
        dropped: figures.dropped,
        cause: figures.main_cause().map(str::to_owned),
        lost_from: totals.lost_between.map(|(from, _)| rfc3339(from)),
        lost_until: totals.lost_between.map(|(_, until)| rfc3339(until.min(now))),
        losing_since: totals.losing_since.map(rfc3339),
    }
}
