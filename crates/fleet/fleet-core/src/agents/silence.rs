//! Periodically detects silent agents and their recovery. Also learns each polling agent's usual interval and ends the
//! sessions of long-absent pollers.

use std::sync::Arc;
use std::time::Duration;

use fleet_model::state::Liveness;
use fleet_store::PresenceChange;
use model::UnixMillis;
use opamp_server::{CloseReason, Server, Transport};
use server_base::clock;

use crate::opamp::{Endpoint, LiveAgent, transport_of};

/// Short relative to the 90 s minimum before a polling agent is marked silent.
const SCAN_INTERVAL: Duration = Duration::from_secs(5);
const MIN_HEARTBEAT_INTERVAL: Duration = Duration::from_secs(30);

pub(crate) async fn run(server: Server<Endpoint>) {
    let mut ticker = server_base::tasks::every(SCAN_INTERVAL);
    loop {
        ticker.tick().await;
        let server = server.clone();
        // Scanning 100,000 agents takes several milliseconds, so keep it off the threads that serve requests.
        let scan = tokio::task::spawn_blocking(move || {
            let now = clock::now();
            server.agents().for_each(|agent| check_liveness(&server, agent, now));
            server.sweep_pollers();
            release_pollers(&server);
        });
        if scan.await.is_err() {
            tracing::error!("cannot check for silent agents");
        }
    }
}

/// Ends the sessions of polling agents that belong to another server since the membership changed.
fn release_pollers(server: &Server<Endpoint>) {
    let cluster = &server.handler().peers.cluster;
    if cluster.is_shared() {
        server.agents().for_each(|agent| {
            if agent.transport() == Transport::Http
                && cluster.owner(agent.instance_uid().as_bytes()).is_some()
            {
                server.end(agent, CloseReason::GoingAway);
            }
        });
    }
}

fn check_liveness(server: &Server<Endpoint>, agent: &Arc<LiveAgent>, now: UnixMillis) {
    let (state, changes) = (agent.data(), &server.handler().configs.changes);
    if state.session() == 0 {
        return;
    }
    let last_seen = clock::from_system_time(agent.last_heard());
    let poll_interval = {
        let mut cadence = state.cadence();
        let (before, gap) = (cadence.last_seen, cadence.gap.rounded());
        if before.0 != 0 && last_seen > before {
            cadence.gap.observe(last_seen.since(before));
        }
        cadence.last_seen = last_seen;
        if cadence.gap.rounded() != gap {
            changes.mark(agent.instance_uid());
        }
        cadence.gap.estimate()
    };
    // Only an interval that the agent has applied may be assumed (HB-5). A very short one would make agents flap.
    let heartbeat_interval = server
        .handler()
        .configs
        .heartbeat_interval(agent)
        .map(|interval| interval.max(MIN_HEARTBEAT_INTERVAL));
    let liveness = Liveness { transport: transport_of(agent.transport()), heartbeat_interval, poll_interval };
    let silent = liveness.is_silent(now.since(last_seen));
    if state.set_silent(silent) {
        changes.mark(agent.instance_uid());
        server
            .handler()
            .mark(agent, if silent { PresenceChange::Silent(now) } else { PresenceChange::Resumed });
    }
}
