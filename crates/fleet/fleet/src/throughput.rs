//! The route for the fleet's throughput chart.

use axum::Json;
use axum::extract::State;
use fleet_api::telemetry::{FleetThroughput, ThroughputPoint};
use fleet_core::telemetry::Rates;
use server_base::charts::{INTERVAL, TOTAL};
use server_base::http::caller::Caller;

use crate::context::Context;

/// Shows the export throughput over time of all Collectors that report their own metrics.
#[utoipa::path(get, path = "/throughput", operation_id = "fleet_throughput", tag = "agents",
    responses((status = OK, description = "The samples.", body = FleetThroughput)))]
pub(crate) async fn show(State(context): State<Context>, _: Caller) -> Json<FleetThroughput> {
    let point =
        |at, [traces, metrics, logs, lost]: Rates| ThroughputPoint { at, traces, metrics, logs, lost };
    let points = context.configs.telemetry.chart.points(TOTAL, point);
    Json(FleetThroughput { interval_seconds: INTERVAL.as_secs(), points })
}
