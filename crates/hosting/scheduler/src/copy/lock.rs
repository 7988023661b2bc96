//! The lock of a project that holds production's data: what it cannot cover, and whether hosts enforce it.

use std::fmt;

use host_proto::desired::ReplicaSpec;
use hosting_model::hosting::{Ability, Project, ProjectSnapshot};
use hosting_model::service::ServiceSpec;

use super::isolate::{outside_network_mode, remove_resolvers};
use crate::blocks::is_attached;
use crate::host_view::{HostView, Presence};

/// What a lock does, for plans.
pub const EFFECTS: &str =
    "its domains ask for a login, and it has no cron jobs, outbound traffic or published ports";

/// Why a service could not be cut off.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    NetworkMode {
        service: String,
        mode: String,
    },
    /// Cutting it off would also cut off the other projects on it.
    SharedNetwork {
        service: String,
        network: String,
    },
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NetworkMode { service, mode } => {
                write!(f, "{service} has network_mode: {mode}; put it on a network of its project")
            }
            Self::SharedNetwork { service, network } => write!(
                f,
                "{service} is on the network {network}, which other projects can share; remove that network's \
                 name and external"
            ),
        }
    }
}

pub fn obstacle(project: &str, service: &str, spec: &ServiceSpec) -> Option<Obstacle> {
    let service = service.to_owned();
    if let Some(mode) = outside_network_mode(spec) {
        return Some(Obstacle::NetworkMode { service, mode: mode.to_owned() });
    }
    let shared =
        spec.shared.networks.iter().find(|network| network.external || network.shared_name.is_some())?;
    Some(Obstacle::SharedNetwork { service, network: shared.global_name(project) })
}

/// An obstacle in what a project runs or is about to run.
pub fn obstacle_in(snapshot: &ProjectSnapshot) -> Option<Obstacle> {
    snapshot.releases.values().find_map(|release| {
        let service = snapshot.services.iter().find(|service| service.id == release.service_id)?;
        obstacle(&snapshot.project.name, &service.name, &release.spec)
    })
}

/// Keeps a replica from resolving external names. A host acts on this without recreating the container.
pub(crate) fn apply(project: &Project, spec: &mut ReplicaSpec) {
    if !project.may(Ability::OutboundTraffic) && spec.engine.network_mode().is_none() {
        remove_resolvers(&mut spec.engine);
    }
}

/// A host that has yet to confirm that the project's containers are cut off. An offline one cannot be waited for.
pub fn unconfirmed_host<'a>(snapshot: &ProjectSnapshot, hosts: &'a [HostView]) -> Option<&'a HostView> {
    hosts.iter().filter(|view| view.presence != Presence::Offline).find(|view| {
        let local = snapshot.networks.iter().filter(|network| network.host_id == view.host.id);
        let mut used =
            local.filter(|network| snapshot.containers().any(|replica| is_attached(replica, network)));
        used.any(|network| !view.isolated.contains(network.engine_id()))
    })
}
