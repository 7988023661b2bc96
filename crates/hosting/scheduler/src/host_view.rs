//! Scheduler inputs besides the project: the current state of hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use host_proto::desired::Protocol;
use host_proto::id::{HostId, NetworkId, ReplicaId, RouteId};
use host_proto::inventory::Inventory;
use host_proto::message::{Metrics, OrphanedVolume};
use host_proto::report::ItemResult;
use hosting_model::hosting::{Host, Replica};
use model::RunningTime;

use crate::blocks::HostSubnets;

/// A host's connection status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// Connected, or disconnected only recently (OFF-1).
    Online,
    /// The server has just started and the host may be reconnecting (OFF-4), so no decision is made about it yet.
    Awaited,
    /// Offline for an unknown duration.
    Offline,
}

impl Presence {
    /// Explains why the state of a host's replicas is unknown; `None` if it is known. `engine_down` means that its
    /// container engine is unreachable.
    pub fn unknown_reason(self, host: &str, engine_down: bool) -> Option<String> {
        match self {
            Self::Offline => Some(format!("host {host} is offline")),
            Self::Awaited => Some(format!("host {host} has not connected since the server started")),
            Self::Online => {
                engine_down.then(|| format!("the container engine on host {host} is not responding"))
            }
        }
    }
}

/// The upstream replicas of each of a host's routes.
pub type Routes = BTreeMap<RouteId, BTreeSet<ReplicaId>>;

/// Replicas that a host's DNS and routes no longer point to, with the time at which the host confirmed it.
pub type Drained = BTreeMap<ReplicaId, RunningTime>;

/// A host's networks that have no external access.
pub type IsolatedNetworks = BTreeSet<NetworkId>;

/// A host's memory in its latest metrics.
#[derive(Debug)]
pub struct HostMemory {
    pub available_bytes: u64,
    /// What each measured replica uses.
    pub replica_bytes: BTreeMap<ReplicaId, u64>,
}

impl HostMemory {
    /// `None` if the host could not measure its memory.
    pub fn of(metrics: &Metrics) -> Option<Self> {
        if metrics.host.mem_total_bytes == 0 {
            return None;
        }
        let measured = metrics.replicas.iter().filter(|replica| replica.mem_bytes > 0);
        Some(Self {
            available_bytes: metrics.host.mem_available_bytes,
            replica_bytes: measured.map(|replica| (replica.replica_id.clone(), replica.mem_bytes)).collect(),
        })
    }
}

/// The current state of a host.
#[derive(Debug, Clone)]
pub struct HostView {
    pub host: Host,
    pub presence: Presence,
    /// Although it is held, it removes the known replicas that a deployment replaces.
    pub retires: bool,
    /// It has been offline long enough that its stateless replicas run elsewhere (OFF-2).
    pub failed_over: bool,
    /// It has peers and reaches none of them through the mesh.
    pub mesh_failed: bool,
    /// It is connected, but its container engine is unreachable.
    pub engine_down: bool,
    /// Number of replicas on the host, across all projects.
    pub replicas: usize,
    pub memory: Option<Arc<HostMemory>>,
    /// Ports that services of other projects publish on it, with the service's name as `project/service`.
    pub ports: BTreeMap<(u16, Protocol), String>,
    /// Ports on which a process outside Muster listens.
    pub foreign_ports: BTreeSet<u16>,
    /// Subnet usage, for allocating networks.
    pub subnets: HostSubnets,
    /// Number of containers on the host that the server does not know.
    pub unknown: usize,
    /// Volumes on the host that the server does not know; `None` until the host reports them.
    pub leftover_volumes: Option<Vec<OrphanedVolume>>,
    /// Its named volumes and foreign containers; `None` if its agent has never reported them.
    pub inventory: Option<Inventory>,
    /// Items of its desired state that are not in the `Applied` state.
    pub items: Vec<ItemResult>,
    /// Routes in the last applied state, with their upstream replicas. Failed routes are listed in `items`.
    pub routes: Routes,
    /// Networks that are isolated in the last applied state.
    pub isolated: IsolatedNetworks,
    /// Draining replicas that the last applied state routes no traffic to.
    pub drained: Drained,
    /// Those of them that no client uses or can still reach, except through the ingress of another host.
    pub idle: BTreeSet<ReplicaId>,
}

/// Looks up a host.
pub fn find_view<'a>(hosts: &'a [HostView], id: &HostId) -> Option<&'a HostView> {
    hosts.iter().find(|view| view.host.id == *id)
}

/// Returns the name of a replica's host if that host is offline.
pub(crate) fn offline_host<'a>(hosts: &'a [HostView], replica: &Replica) -> Option<&'a str> {
    let view = find_view(hosts, &replica.host_id)?;
    (view.presence == Presence::Offline).then_some(view.host.name.as_str())
}
