//! Builds an agent list row from the stored row and live session state.

use fleet_api::agents::{AgentConfig, AgentSummary, RemoteConfig};
use fleet_model::{AgentFacts, ConnectionState};
use model::RunningTime;
use server_base::clock::rfc3339;

use super::sessions::Session;
use crate::configs::Plan;

/// Builds an agent's summary. `live` is its session, if connected.
pub(super) fn summary(row: fleet_model::AgentSummary, live: Option<&Session>) -> AgentSummary {
    let fleet_model::AgentSummary {
        uid,
        facts,
        state: _,
        transport,
        peer_address,
        connected_since: _,
        last_seen,
        disconnected_at: _,
        healthy,
        health_status,
        remote_config,
        capabilities,
        replaced_by,
        replaces,
        labels,
    } = row;
    let AgentFacts { name, namespace, version, instance_id, host, host_id: _, os } = facts;
    let peer_address =
        live.and_then(|agent| agent.address).map_or(peer_address, |address| address.to_string());
    // The last reported health is meaningless for a disconnected agent.
    let healthy = live.and(healthy);
    AgentSummary {
        instance_uid: uid.to_string(),
        name: non_empty(name),
        namespace: non_empty(namespace),
        version: non_empty(version),
        instance_id: non_empty(instance_id),
        host: non_empty(host),
        os: non_empty(os),
        state: state(live).as_str().to_owned(),
        transport: Some(live.map_or(transport, |agent| agent.transport).as_str().to_owned()),
        peer_address: non_empty(peer_address),
        connected_since: live.map(|agent| rfc3339(agent.since)),
        last_seen: Some(rfc3339(latest_seen(last_seen, live))),
        healthy,
        health_status: healthy.and(non_empty(health_status)),
        remote_config: remote_config.map(|state| RemoteConfig {
            status: state.status.as_str().to_owned(),
            error: non_empty(state.error),
        }),
        capabilities: capabilities.names().map(str::to_owned).collect(),
        replaced_by: replaced_by.map(|uid| uid.to_string()),
        replaces: replaces.map(|uid| uid.to_string()),
        labels,
        config: AgentConfig::default(),
        conditions: Vec::new(),
        failing_exporters: Vec::new(),
    }
}

/// Masks the free text in a row.
pub(super) fn mask(row: &mut fleet_model::AgentSummary, plan: &Plan) {
    row.health_status = plan.secrets.mask(&row.health_status);
    if let Some(state) = &mut row.remote_config {
        state.error = plan.secrets.mask(&state.error);
    }
}

fn state(live: Option<&Session>) -> ConnectionState {
    match live {
        Some(agent) if agent.silent => ConnectionState::Silent,
        Some(_) => ConnectionState::Connected,
        None => ConnectionState::Disconnected,
    }
}

/// Heartbeats are not persisted, so the live session may have a later time.
fn latest_seen(stored: RunningTime, live: Option<&Session>) -> RunningTime {
    live.map_or(stored, |agent| agent.last_seen.max(stored))
}

/// Maps an empty string to `None`.
pub(super) fn non_empty(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}
