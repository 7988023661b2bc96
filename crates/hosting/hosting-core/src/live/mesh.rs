//! Mesh health as an input to placement.

use host_proto::id::HostId;
use host_proto::mesh::LinkState;
use server_base::lock;

use super::LiveHosts;

impl LiveHosts {
    /// Whether a host reports that it has no interface, or that its tunnels to all connected peers are down.
    pub fn is_mesh_failed(&self, id: &HostId) -> bool {
        let hosts = lock(&self.hosts);
        let Some(status) = hosts.get(id).and_then(|it| it.state.metrics.as_ref()?.mesh.as_ref()) else {
            return false;
        };
        let is_connected = |peer: &HostId| hosts.get(peer).is_some_and(|it| it.link.is_some());
        let mut links = status.links.iter().filter(|it| is_connected(&it.host_id)).peekable();
        (status.backend.is_none() && !status.problems.is_empty())
            || (links.peek().is_some() && links.all(|it| it.state == LinkState::Down))
    }
}
