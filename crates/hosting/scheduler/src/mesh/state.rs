//! The mesh's part of a host's desired state: peers, remote subnets, aliases, and names of replicas on other hosts.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use host_proto::desired::DesiredState;
use host_proto::encoded::Shared;
use host_proto::id::{HostId, NetworkId};
use host_proto::mesh::Mesh;
use hosting_model::hosting::{Address, Phase, ProjectSnapshot, Replica, Segment};

use super::{Member, Topology};
use crate::desired::{self, HostInputs, names};

impl Topology {
    /// Like [`desired::desired_state`], but without the names that [`Topology::extend`] would replace.
    pub fn base_state<P: Borrow<ProjectSnapshot>>(&self, inputs: &HostInputs<'_, P>) -> DesiredState {
        desired::build(inputs, self.member_with_peers(&inputs.host.id).is_none())
    }

    fn member_with_peers(&self, host: &HostId) -> Option<&Member> {
        self.members.get(host).filter(|_| self.members.len() > 1)
    }

    /// Adds the mesh to a host's state. `projects` are those on the host and [`Topology::projects_sharing_with`] it.
    /// Replicas on hosts that are not reachable are left out of DNS. A host without peers keeps its state as it is.
    /// The peers and their addresses go to `shared`.
    pub fn extend(
        &self,
        state: &mut DesiredState,
        shared: &mut Shared,
        host: &HostId,
        projects: &[&ProjectSnapshot],
        is_reachable: impl Fn(&HostId) -> bool,
    ) {
        let Some(member) = self.member_with_peers(host) else { return };
        let bridges: BTreeSet<&NetworkId> = state.networks.iter().map(|it| &it.id).collect();
        let segments = self.routes(self.by_host.get(host)).map(|(it, _)| it);
        let local: Vec<&Segment> = segments.filter(|it| bridges.contains(it.network.engine_id())).collect();
        self.add_peers(member, shared);
        state.mesh = Some(Mesh {
            mtu: self.mtu(),
            addresses: BTreeMap::new(),
            remote_subnets: self.remote_subnets(host, &local),
            aliases: self.aliases(host, projects),
        });
        state.dns.records.clear();
        state.dns.service_addresses.clear();
        for project in projects {
            let placements: BTreeMap<_, _> = project.networks.iter().map(|it| (&it.id, it)).collect();
            let answer = |address: &Address| {
                let placement = placements.get(&address.network_id)?;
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

    fn remote_subnets(&self, host: &HostId, local: &[&Segment]) -> BTreeMap<NetworkId, Vec<String>> {
        let mut remote: BTreeMap<&NetworkId, BTreeSet<String>> = BTreeMap::new();
        for local_segment in local {
            let segments = self.routes(self.by_name.get(&local_segment.name));
            for (_, subnet) in segments.filter(|(it, _)| it.network.host_id != *host) {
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
