//! The server side of OpAMP fleet management. One module is one feature, with its logic, routes and background task.
//! `runtime` and `context` assemble the features, and `opamp` is the protocol handler that passes reports to them.

mod agents;
mod configs;
mod context;
mod enrolment;
pub mod metrics;
mod opamp;
mod runtime;

use utoipa_axum::router::OpenApiRouter;

pub use context::Context;
pub use runtime::{OPAMP_PATH, Runtime, Serving, Settings};

/// The fleet routes of `/api/v1`.
pub fn api() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .merge(agents::routes::router())
        .merge(configs::routes::router())
        .merge(enrolment::routes::router())
}
