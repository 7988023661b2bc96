//! The server side of OpAMP fleet management. One module is one feature, with its logic, routes and background task.
//! `runtime` and `context` assemble the features, and `opamp` is the protocol handler that passes reports to them.

mod agents;
mod alerts;
mod cluster;
mod components;
mod configs;
mod connections;
mod context;
mod custom_messages;
mod enrolment;
pub mod metrics;
mod opamp;
mod packages;
mod peers;
mod restarts;
mod revocation;
mod runtime;
mod targets;
mod telemetry;
mod throughput;
mod trust;

use utoipa_axum::router::OpenApiRouter;

pub use context::Context;
pub use runtime::{OPAMP_PATH, Runtime, Serving, Settings};

/// The fleet routes of `/api/v1`.
// This and each `router` are inline so that the caller compiles the handlers. A release build optimises it for size, and
// this crate for speed.
#[inline]
pub fn api() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(utoipa_axum::routes!(throughput::show))
        .merge(agents::routes::router())
        .merge(cluster::routes::router())
        .merge(configs::routes::router())
        .merge(connections::routes::router())
        .merge(packages::routes::router())
        .merge(enrolment::routes::router())
        .merge(custom_messages::routes::router())
        .merge(restarts::routes::router())
        .merge(trust::routes::router())
}
