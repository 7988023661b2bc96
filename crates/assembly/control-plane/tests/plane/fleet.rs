//! Tests of fleet management, and their helpers: operator logins, and agents that apply every offer.

mod after_restore;
pub(crate) mod agent_conditions;
mod attestation;
mod automatic_rollback;
mod bridge;
mod config_secrets;
pub(crate) mod configs;
mod connections;
mod cost;
mod data_gate;
mod effects;
mod enrolment;
mod flapping_and_drift;
mod gateways;
mod history;
mod inventory;
mod labels;
mod late_statuses;
mod layers;
mod limits;
mod loss;
pub(crate) mod offers;
mod packages;
mod pairings;
mod pairs;
mod persistence;
mod polling;
mod restart_results;
mod revisions;
mod rollback;
pub(crate) mod rollout_conditions;
pub(crate) mod rollout_gates;
mod rollout_status;
pub(crate) mod samples;
mod staged_secrets;
mod stages;
pub(crate) mod telemetry_gate;
mod trust;
mod usage;

use testkit::{Operator, SimAgent};

use crate::fixture::TestServer;

/// Logs in as the administrator.
pub(crate) async fn operator(server: &TestServer, password: &str) -> Operator {
    Operator::log_in(server.console, "admin", password).await
}

/// Logs in as the administrator with the first-start password.
pub(crate) async fn first_admin(server: &TestServer) -> Operator {
    operator(server, &server.first_start.admin_password.clone().unwrap()).await
}

/// Starts an agent that applies every offer.
pub(crate) fn agent(server: &TestServer, token: &str, number: u32) -> SimAgent {
    SimAgent::start(server.opamp, token, number, None)
}
