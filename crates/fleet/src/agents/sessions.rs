//! What only an agent's live session knows, from whichever server holds it.

use std::collections::HashMap;
use std::net::SocketAddr;

use model::{Place, UnixMillis};
use opamp_proto::InstanceUid;
use opamp_server::Server;
use serde::{Deserialize, Serialize};
use server_base::clock::of_system;

use crate::opamp::{Endpoint, transport_of};
use crate::peers::{Uid, route, wrap};

/// A snapshot of a session.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Session {
    pub(super) transport: model::Transport,
    pub(super) address: Option<SocketAddr>,
    pub(super) since: UnixMillis,
    pub(super) heard: UnixMillis,
    pub(super) silent: bool,
    pub(super) sequence_num: Option<u64>,
    pub(super) place: Place,
}

/// The session on this server, unless its credential was revoked: a polling agent's session then only waits to end.
pub(crate) fn local(server: &Server<Endpoint>, uid: InstanceUid) -> Option<Session> {
    let agent = server.agents().get(uid)?;
    let data = agent.data();
    let place = data.placed().as_ref().map_or(Place::UNMANAGED, |placed| placed.place().clone());
    (data.session() != 0 && !agent.principal().credential.is_revoked()).then(|| Session {
        transport: transport_of(agent.transport()),
        address: agent.principal().address,
        since: data.since(),
        heard: of_system(agent.last_heard()),
        silent: data.is_silent(),
        sequence_num: agent.read(|session| session.sequence_num()),
        place,
    })
}

/// The newest session of each of these agents that has one.
pub(crate) async fn find(server: &Server<Endpoint>, uids: Vec<InstanceUid>) -> HashMap<InstanceUid, Session> {
    let uids = wrap(uids);
    let remote: Vec<Vec<(Uid, Session)>> = server.handler().peers.ask(route::SESSIONS, &uids).await;
    let mut all: Vec<_> = uids.iter().filter_map(|uid| Some((uid.0, local(server, uid.0)?))).collect();
    all.extend(remote.into_iter().flatten().map(|(uid, session)| (uid.0, session)));
    all.sort_by_key(|(_, session)| session.since);
    all.into_iter().collect()
}
