//! Mesh health: what each host reports about its tunnels, with causes and fixes.

pub(crate) mod clones;
pub(crate) mod routes;

use std::collections::BTreeMap;

use host_proto::id::HostId;
use host_proto::mesh::{LinkState, LinkStatus, MIN_MTU, MeshStatus, PORT};
use hosting_api::mesh::{Mesh, MeshHost, MeshLink, MeshNetwork, MeshSettings};
use hosting_core::services::Services;
use hosting_model::hosting as stored;
use hosting_model::states::{MeshHostState, MeshLinkState};
use scheduler::mesh::Topology;
use store::StoreError;

/// A member of the mesh, as its peers' links refer to it.
struct Member<'a> {
    name: &'a str,
    online: bool,
}

type Members<'a> = BTreeMap<&'a HostId, Member<'a>>;

/// Describes the host with the name or ID `only`, or all hosts.
async fn health(services: &Services, only: Option<&str>, with_links: bool) -> Result<Mesh, StoreError> {
    let (hosts, topology) = (services.store.mesh_hosts().await?, services.topology.get());
    let members = hosts.iter().map(|it| &it.host).filter(|it| topology.is_member(&it.id));
    let members: Members<'_> = members
        .map(|it| (&it.id, Member { name: &it.name, online: services.live.status(&it.id).online }))
        .collect();
    let hosts =
        hosts.iter().filter(|it| only.is_none_or(|only| it.host.name == only || it.host.id.as_str() == only));
    let hosts = hosts.map(|it| host_health(services, it, &members, &topology, with_links)).collect();
    Ok(Mesh { range: services.mesh.to_string(), mtu: topology.mtu(), hosts })
}

fn host_health(
    services: &Services,
    stored: &stored::MeshHost,
    members: &Members<'_>,
    topology: &Topology,
    with_links: bool,
) -> MeshHost {
    let host = &stored.host;
    let live = services.live.status(&host.id);
    let metrics = live.metrics.filter(|_| live.online);
    let netd_down = metrics.as_ref().is_some_and(|it| it.mesh.is_none());
    let with_tunnels = |it| MeshStatus { links: services.live.tunnels(&host.id), ..it };
    let mut status = metrics.and_then(|it| it.mesh.clone()).map(with_tunnels).unwrap_or_default();
    let state =
        if !live.online {
            MeshHostState::Offline
        } else if host.facts.wg.is_none() {
            status.problems.push("the agent is too old for the mesh; upgrade it".to_owned());
            MeshHostState::Unsupported
        } else if members.keys().all(|it| **it == host.id) {
            MeshHostState::Standalone
        } else {
            status
                .problems
                .extend(netd_down.then(|| "netd is not running; see `journalctl -u muster-netd`".to_owned()));
            let unrouted = stored.segments.iter().filter(|it| topology.lacks_alias(&it.network.id));
            status.problems.extend(unrouted.map(|it| {
                format!("no subnet is left to route network {}; enlarge --network-range", it.name)
            }));
            let blocked = live.items.iter().filter(|it| it.id == host_proto::mesh::FORWARDING);
            status.problems.extend(blocked.filter_map(|it| it.error.clone()));
            summary(&host.id, &status, members)
        };
    status.problems.extend(clones::problem(services, &host.id));
    let network = |it: &stored::Segment| MeshNetwork {
        name: it.name.clone(),
        subnet: it.network.subnet.to_string(),
        mesh_subnet: topology.routed_subnet(&it.network.id).map(|it| it.to_string()),
    };
    let tunnels: Vec<_> =
        status.links.iter().filter_map(|it| Some((it, members.get(&it.host_id)?))).collect();
    let mut links: Vec<_> = tunnels.iter().filter(|_| with_links).map(|(it, peer)| link(it, peer)).collect();
    links.sort_by(|a, b| a.peer.cmp(&b.peer));
    MeshHost {
        id: host.id.to_string(),
        name: host.name.clone(),
        address: host.mesh_ip.to_string(),
        public_key: host.wg_public_key.clone(),
        state: state.into(),
        backend: status.backend,
        problems: status.problems,
        settings: settings_json(stored.settings),
        networks: stored.segments.iter().map(network).collect(),
        links,
        links_total: tunnels.len(),
        links_up: tunnels.iter().filter(|(it, _)| it.state == LinkState::Up).count(),
    }
}

/// Links to offline peers do not count against a host.
fn summary(host: &HostId, status: &MeshStatus, members: &Members<'_>) -> MeshHostState {
    let reported: BTreeMap<_, _> = status.links.iter().map(|it| (&it.host_id, it.state)).collect();
    let peers = members.iter().filter(|(id, it)| **id != host && it.online);
    let states: Vec<_> =
        peers.map(|(id, _)| reported.get(id).copied().unwrap_or(LinkState::Connecting)).collect();
    let (has_problems, any_down) = (!status.problems.is_empty(), states.contains(&LinkState::Down));
    if (has_problems && status.backend.is_none())
        || (any_down && states.iter().all(|it| *it == LinkState::Down))
    {
        MeshHostState::Failed
    } else if has_problems || any_down || states.contains(&LinkState::Degraded) {
        MeshHostState::Degraded
    } else if states.contains(&LinkState::Connecting) {
        MeshHostState::Connecting
    } else {
        MeshHostState::Healthy
    }
}

fn link(status: &LinkStatus, peer: &Member<'_>) -> MeshLink {
    let name = peer.name;
    let (state, problem) = match status.state {
        LinkState::Up => (MeshLinkState::Up, None),
        LinkState::Connecting => (MeshLinkState::Connecting, None),
        LinkState::Degraded => (
            MeshLinkState::Degraded,
            Some(format!("large packets to {name} are lost; try `muster mesh set {name} --mtu {MIN_MTU}`")),
        ),
        LinkState::Down if !peer.online => (MeshLinkState::Down, Some(format!("{name} is offline"))),
        LinkState::Down => (
            MeshLinkState::Down,
            Some(format!(
                "no reply from {name}; allow UDP port {PORT} between the hosts. If both are behind NAT, forward the port \
             and run `muster mesh set {name} --endpoint IP:PORT`"
            )),
        ),
    };
    MeshLink {
        peer_id: status.host_id.to_string(),
        peer: name.to_owned(),
        state: state.into(),
        endpoint: status.endpoint.map(|it| it.to_string()),
        rtt_ms: status.rtt_us.map(|it| f64::from(it) / 1000.0),
        rx_bytes: status.rx_bytes,
        tx_bytes: status.tx_bytes,
        problem,
    }
}

fn settings_json(settings: stored::MeshSettings) -> MeshSettings {
    MeshSettings { endpoint: settings.endpoint.map(|it| it.to_string()), mtu: settings.mtu }
}
