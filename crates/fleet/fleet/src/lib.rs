//! The fleet routes of `/api/v1`, one module for each feature. The logic is in `fleet-core`.

mod agent_conditions;
mod agents;
mod attestation;
mod cluster;
mod configs;
mod connections;
mod context;
mod custom_messages;
mod editable;
mod enrolment;
pub mod holds;
mod names;
mod packages;
mod plans;
mod recovery;
mod restarts;
mod samples;
mod targets;
mod throughput;
mod trust;
mod usage;

pub use agent_conditions::watch_agents;
pub use configs::strategy::{check_config_name, check_rollout};
pub use configs::watch_rollouts;
pub use context::Context;
pub use editable::editable;
pub use fleet_core::attestation::problem as attestation_problem;
pub use fleet_core::runtime::{OPAMP_PATH, Runtime, Serving, Settings};
pub use samples::exchange::peer_router;
pub use samples::expire_samples;
pub use usage::watch_sources;
use utoipa_axum::router::OpenApiRouter;

/// The fleet routes of `/api/v1`.
pub fn api() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(server_base::routes!(throughput::show))
        .merge(agents::router())
        .merge(attestation::router())
        .merge(cluster::router())
        .merge(configs::router())
        .merge(connections::routes::router())
        .merge(packages::routes::router())
        .merge(enrolment::router())
        .merge(custom_messages::router())
        .merge(restarts::router())
        .merge(samples::routes::router())
        .merge(trust::router())
        .merge(usage::router())
}
