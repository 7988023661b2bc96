//! Live session state of agents, fetched from whichever server holds the session.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

use fleet_model::ConfigPlacement;
use model::RunningTime;
use opamp_proto::wire::AgentCapabilities as Bit;
use opamp_proto::{InstanceUid, Part};
use opamp_server::Server;
use serde::{Deserialize, Serialize};
use server_base::clock;

use crate::opamp::{Endpoint, LiveAgent, transport_of};
use crate::peers::{Uid, route, wrap};

/// How long a new session's full state is awaited. It is longer than the default poll interval.
const REPORT_TIMEOUT: Duration = Duration::from_secs(45);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Session {
    pub(super) transport: fleet_model::Transport,
    pub(super) address: Option<SocketAddr>,
    pub(super) since: RunningTime,
    #[serde(rename = "heard")]
    pub(super) last_seen: RunningTime,
    pub(super) silent: bool,
    pub(super) sequence_num: Option<u64>,
    #[serde(rename = "place")]
    pub(super) placement: ConfigPlacement,
    #[serde(default)]
    pub(super) effective_config: EffectiveConfig,
}

/// Whether an agent has reported what it runs in its present session.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum EffectiveConfig {
    Reported,
    /// It has only just connected.
    Awaited,
    #[default]
    Unreported,
}

fn effective_config(agent: &LiveAgent) -> EffectiveConfig {
    let (is_reported, is_capable) = agent.read(|session| {
        (
            session.part(Part::EffectiveConfig).is_some(),
            session.capabilities().has(Bit::ReportsEffectiveConfig),
        )
    });
    if is_reported {
        EffectiveConfig::Reported
    } else if is_capable && agent.data().connected_for() < REPORT_TIMEOUT {
        EffectiveConfig::Awaited
    } else {
        EffectiveConfig::Unreported
    }
}

/// Returns the session on this server, unless its credential was revoked. A polling agent's session lingers after
/// revocation.
pub(crate) fn local(server: &Server<Endpoint>, uid: InstanceUid) -> Option<Session> {
    let agent = server.agents().get(uid)?;
    let data = agent.data();
    let placement = data
        .config_tracker()
        .as_ref()
        .map_or(ConfigPlacement::UNMANAGED, |tracker| tracker.placement().clone());
    (data.session() != 0 && !agent.principal().credential.is_revoked()).then(|| Session {
        transport: transport_of(agent.transport()),
        address: agent.principal().address,
        since: data.since(),
        last_seen: clock::ago(agent.idle_time(), agent.last_heard()),
        silent: data.is_silent(),
        sequence_num: agent.read(|session| session.sequence_num()),
        placement,
        effective_config: effective_config(&agent),
    })
}

/// Returns the newest session of each given agent that has one.
pub async fn find(server: &Server<Endpoint>, uids: Vec<InstanceUid>) -> HashMap<InstanceUid, Session> {
    let uids = wrap(uids);
    let remote: Vec<Vec<(Uid, Session)>> =
        server.handler().peers.call_reachable(route::SESSIONS, &uids).await;
    let mut all: Vec<_> = uids.iter().filter_map(|uid| Some((uid.0, local(server, uid.0)?))).collect();
    all.extend(remote.into_iter().flatten().map(|(uid, session)| (uid.0, session)));
    all.sort_by_key(|(_, session)| session.since);
    all.into_iter().collect()
}
