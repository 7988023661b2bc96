//! The mesh's part of a host's desired state: peers, remote subnets, aliases, and names of replicas on other hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use host_proto::desired::Network;
use host_proto::encoded::Shared;
use host_proto::id::{HostId, NetworkId};
use host_proto::mesh::Mesh;
use hosting_model::hosting::{Address, NetworkPlacement, ProjectSnapshot, Segment};

use super::{Member, Topology};
use crate::desired::names::{self, Answer, Names};

impl Topology {
    fn member_with_peers(&self, host: &HostId) -> Option<&Member> {
        self.members.get(host).filter(|_| self.members.len() > 1)
    }

    /// The segments by which a host with these networks shares them with other hosts.
    pub(crate) fn spanning_segments(&self, host: &HostId, networks: &[Network]) -> Vec<&Segment> {
        let Some(ids) = self.spanning.get(host) else { return Vec::new() };
        let bridges: BTreeSet<&NetworkId> = networks.iter().map(|network| &network.id).collect();
        self.routes(Some(ids))
            .map(|(segment, _)| segment)
            .filter(|segment| bridges.contains(segment.network.engine_id()))
            .collect()
    }

    /// The mesh of a host with peers, without aliases. The peers and their addresses go to `shared`.
    pub(crate) fn mesh(&self, host: &HostId, spanning: &[&Segment], shared: &mut Shared) -> Option<Mesh> {
        self.add_peers(self.member_with_peers(host)?, shared);
        Some(Mesh { mtu: self.mtu(), remote_subnets: self.remote_subnets(host, spanning), ..Mesh::default() })
    }

    /// A project's names on a host. They leave out the replicas on other hosts that are not reachable.
    pub(crate) fn names(
        &self,
        project: &ProjectSnapshot,
        host: &HostId,
        spanning: &[&Segment],
        is_reachable: impl Fn(&HostId) -> bool,
    ) -> Names {
        if self.member_with_peers(host).is_none() {
            return names::local(project, host);
        }
        let placements: BTreeMap<_, _> =
            project.networks.iter().map(|network| (&network.id, network)).collect();
        let is_visible = |other: &HostId| other == host || (self.is_member(other) && is_reachable(other));
        let answer = |address: &Address| {
            let placement = placements.get(&address.network_id)?;
            if placement.host_id == *host {
                return Some(Answer { ip: address.ip, network_id: placement.engine_id().clone() });
            }
            self.remote_answer(address, placement, spanning)
        };
        Names::new(project, host, is_visible, answer)
    }

    /// A replica on another host is found from the local segment of its network, preferably its own project's.
    fn remote_answer(
        &self,
        address: &Address,
        remote: &NetworkPlacement,
        spanning: &[&Segment],
    ) -> Option<Answer> {
        let name = &self.segments.get(&remote.id)?.name;
        let same_network = spanning.iter().filter(|segment| segment.name == *name);
        let local = same_network.max_by_key(|segment| segment.network.project_id == remote.project_id)?;
        Some(Answer { ip: self.mesh_ip(address)?, network_id: local.network.engine_id().clone() })
    }

    fn remote_subnets(&self, host: &HostId, local: &[&Segment]) -> BTreeMap<NetworkId, Vec<String>> {
        let mut remote: BTreeMap<&NetworkId, BTreeSet<String>> = BTreeMap::new();
        for local_segment in local {
            let segments = self.routes(self.by_name.get(&local_segment.name));
            for (_, subnet) in segments.filter(|(segment, _)| segment.network.host_id != *host) {
                remote.entry(local_segment.network.engine_id()).or_default().insert(subnet.to_string());
            }
        }
        remote.into_iter().map(|(id, subnets)| (id.clone(), subnets.into_iter().collect())).collect()
    }

    /// The addresses of a project's containers on a host that other hosts know by an alias, with that alias.
    pub(crate) fn aliases(&self, project: &ProjectSnapshot, host: &HostId) -> Vec<(Ipv4Addr, Ipv4Addr)> {
        let mut aliases = Vec::new();
        let local = project.containers().filter(|replica| replica.host_id == *host);
        for address in local.flat_map(|replica| &replica.addresses) {
            if let Some(alias) = self.mesh_ip(address)
                && alias != address.ip
            {
                aliases.push((address.ip, alias));
            }
        }
        aliases
    }
}
