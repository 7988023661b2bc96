//! Live session state of agents, fetched from whichever server holds the session.

use std::collections::HashMap;
use std::net::SocketAddr;

use fleet_model::ConfigPlacement;
use model::RunningTime;
use opamp_proto::InstanceUid;
use opamp_server::Server;
use serde::{Deserialize, Serialize};
use server_base::clock;

use crate::opamp::{Endpoint, transport_of};
use crate::peers::{Uid, route, wrap};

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
