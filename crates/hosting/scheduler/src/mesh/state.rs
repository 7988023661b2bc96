//! The mesh's part of a host's desired state: peers, remote subnets, aliases, and names of replicas on other hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use host_proto::desired::{DesiredState, Peer};
use host_proto::id::{HostId, NetworkId};
use host_proto::mesh::Mesh;
use hosting_model::hosting::{Address, Phase, ProjectSnapshot, Replica, Segment};

use super::{Member, Topology};
use crate::desired::names;

/// Below the UDP timeout of common NATs.
const KEEPALIVE_S: u16 = 25;

impl Topology {
    /// Adds the mesh to a host's state. `projects` are those on the host and [`Topology::projects_sharing_with`] it.
    /// Replicas on hosts that are not reachable are left out of DNS. A host without peers keeps its state as it is.
    pub fn extend(
        &self,
        state: &mut DesiredState,
        host: &HostId,
        projects: &[&ProjectSnapshot],
        is_reachable: impl Fn(&HostId) -> bool,
    ) {
        let Some(member) = self.members.get(host).filter(|_| self.members.len() > 1) else { return };
        let bridges: BTreeSet<&NetworkId> = state.networks.iter().map(|it| &it.id).collect();
        let local: Vec<&Segment> =
            self.routes().map(|(it, _)| it).filter(|it| bridges.contains(it.network.engine_id())).collect();
        let others = self.members.iter().filter(|(id, _)| *id != host);
        state.peers = self.peers(host, member);
        state.mesh = Some(Mesh {
            mtu: self.mtu(),
            addresses: others.map(|(id, it)| (id.clone(), it.address)).collect(),
            remote_subnets: self.remote_subnets(host, &local),
            aliases: self.aliases(host, projects),
        });
        state.dns.records.clear();
        state.dns.service_addresses.clear();
        for project in projects {
            let answer = |address: &Address| {
                let placement = project.networks.iter().find(|it| it.id == address.network_id)?;
                if placement.host_id == *host {
                    return Some((address.ip, placement.engine_id().clone()));
                }
                let name = &self.segments.get(&placement.id)?.name;
                let local_segment = local
                    .iter()
                    .filter(|it| it.name == *name)
                    .max_by_key(|it| it.network.project_id == placement.project_id)?;
                Some((self.mesh_ip(address)?, local_segment.network.engine_id().clone()))
            };
            let is_visible = |it: &&Replica| {
                it.phase != Phase::Removing
                    && (it.host_id == *host || (self.is_member(&it.host_id) && is_reachable(&it.host_id)))
            };
            let replicas: Vec<&Replica> = project.replicas.iter().filter(is_visible).collect();
            names::add_with(project, &replicas, answer, &mut state.dns.records);
            let resolve = |address: &Address| Some(answer(address)?.0);
            crate::stable::add(project, host, &replicas, resolve, &mut state.dns.service_addresses);
        }
    }

    fn peers(&self, host: &HostId, from: &Member) -> Vec<Peer> {
        let mut subnets: BTreeMap<&HostId, BTreeSet<String>> = BTreeMap::new();
        for (segment, subnet) in self.routes() {
            subnets.entry(&segment.network.host_id).or_default().insert(subnet.to_string());
        }
        let peers = self.members.iter().filter(|(id, _)| *id != host).map(|(id, member)| Peer {
            host_id: id.clone(),
            public_key: member.public_key.clone(),
            allowed_ips: std::iter::once(format!("{}/32", member.address))
                .chain(subnets.remove(id).unwrap_or_default())
                .collect(),
            endpoints: member.endpoints(from),
            keepalive_s: KEEPALIVE_S,
            via_host_id: None,
            psk: None,
        });
        peers.collect()
    }

    fn remote_subnets(&self, host: &HostId, local: &[&Segment]) -> BTreeMap<NetworkId, Vec<String>> {
        let mut remote: BTreeMap<&NetworkId, BTreeSet<String>> = BTreeMap::new();
        for (segment, subnet) in self.routes().filter(|(it, _)| it.network.host_id != *host) {
            for local_segment in local.iter().filter(|it| it.name == segment.name) {
                remote.entry(local_segment.network.engine_id()).or_default().insert(subnet.to_string());
            }
        }
        remote.into_iter().map(|(id, subnets)| (id.clone(), subnets.into_iter().collect())).collect()
    }

    fn aliases(&self, host: &HostId, projects: &[&ProjectSnapshot]) -> BTreeMap<Ipv4Addr, Ipv4Addr> {
        let replicas = projects.iter().flat_map(|it| it.containers()).filter(|it| it.host_id == *host);
        let pairs = replicas.flat_map(|it| &it.addresses).filter_map(|it| Some((it.ip, self.mesh_ip(it)?)));
        pairs.filter(|(local, alias)| local != alias).collect()
    }
}
