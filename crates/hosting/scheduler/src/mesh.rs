//! The mesh topology: which hosts are peers, and by which subnet each network segment is reached.
//!
//! New subnets are unique across hosts. A subnet that is fixed in a Compose file, or that an earlier version gave to
//! several hosts, gets a unique alias instead. Its host translates between the two, so no container is renumbered.

mod blocks;
mod peers;
mod state;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use host_proto::id::{HostId, NetworkId, ProjectId};
use host_proto::mesh::{MAX_MTU, MIN_MTU};
use hosting_model::hosting::{Address, MeshHost, ProjectSnapshot, Replica, Segment, Subnet};

use self::peers::EncodedPeer;
use crate::blocks::{FleetSubnets, HostSubnets};

/// The mesh's view of all hosts and networks.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Topology {
    members: BTreeMap<HostId, Member>,
    segments: BTreeMap<NetworkId, Segment>,
    /// The segments that other hosts can reach, and by which subnet.
    routed: BTreeMap<NetworkId, Subnet>,
    subnets: Arc<FleetSubnets>,
    /// The routed segments by host, project and network name, so that a host's state need not visit all of them.
    by_host: BTreeMap<HostId, Vec<NetworkId>>,
    by_project: BTreeMap<ProjectId, Vec<NetworkId>>,
    by_name: BTreeMap<String, Vec<NetworkId>>,
    /// Those of `by_host` whose network is on another host too.
    spanning: BTreeMap<HostId, Vec<NetworkId>>,
    /// One entry for each of `members`, in the same order.
    peers: Vec<EncodedPeer>,
}

/// What a change of the topology affects.
#[derive(Debug, Default)]
pub struct Affected<'a> {
    pub hosts: BTreeSet<&'a HostId>,
    /// Projects whose replicas may have other mesh addresses, which matters to the hosts that route to them.
    pub projects: BTreeSet<&'a ProjectId>,
}

/// A host whose agent supports the mesh.
#[derive(Debug, PartialEq, Eq)]
struct Member {
    public_key: String,
    address: Ipv4Addr,
    mtu: u16,
    endpoint: Option<SocketAddr>,
    observed_ip: Option<IpAddr>,
    own_ips: Vec<IpAddr>,
}

impl Member {
    fn of(MeshHost { host, observed_ip, settings, .. }: &MeshHost) -> Option<Self> {
        let detected = host.facts.wg.as_ref().filter(|it| it.mode != "none")?.mtu;
        let mut own_ips = [host.facts.public_ips.as_slice(), &host.facts.private_ips].concat();
        own_ips.sort_by_key(IpAddr::is_ipv6);
        Some(Self {
            public_key: host.wg_public_key.clone(),
            address: host.mesh_ip,
            mtu: settings.mtu.or(detected).unwrap_or(MAX_MTU).clamp(MIN_MTU, MAX_MTU),
            endpoint: settings.endpoint,
            observed_ip: observed_ip.filter(|it| !it.is_loopback()),
            own_ips,
        })
    }
}

impl Topology {
    /// Builds the topology. The aliases that it allocates from `pool` are returned, and must be stored before it is
    /// used. `foreign` are subnets that hosts use for something else.
    pub fn build(
        hosts: Vec<MeshHost>,
        pool: Subnet,
        mesh_range: Subnet,
        foreign: Vec<Subnet>,
    ) -> (Self, Vec<(NetworkId, Subnet)>) {
        let members: BTreeMap<_, _> =
            hosts.iter().filter_map(|it| Some((it.host.id.clone(), Member::of(it)?))).collect();
        let mut segments: Vec<Segment> = hosts.into_iter().flat_map(|it| it.segments).collect();
        let ambiguous = ambiguous(&segments, mesh_range);
        let mut subnets = HostSubnets::new(pool);
        let allocated =
            segments.iter().flat_map(|it| it.alias.into_iter().chain([it.network.subnet])).collect();
        subnets.fleet = Arc::new(FleetSubnets {
            allocated,
            foreign,
            mesh_range: Some(mesh_range),
            ..FleetSubnets::default()
        });
        // Projects that share a network on a host each have a segment for it, and all need the same alias.
        let bridge = |it: &Segment| (it.network.host_id.clone(), it.network.subnet);
        let mut aliases: BTreeMap<_, _> =
            segments.iter().filter_map(|it| Some((bridge(it), it.alias?))).collect();
        let fixed: BTreeSet<_> =
            segments.iter().filter(|it| it.network.spec.subnet.is_some()).map(bridge).collect();
        let (mut new, mut routed) = (Vec::new(), BTreeMap::new());
        for segment in
            segments.iter_mut().filter(|it| members.len() > 1 && members.contains_key(&it.network.host_id))
        {
            let (key, id, subnet) = (bridge(segment), segment.network.id.clone(), segment.network.subnet);
            let is_unique =
                pool.contains(subnet.base) && !ambiguous.contains(&subnet) && !fixed.contains(&key);
            if !is_unique && !aliases.contains_key(&key) {
                let Some(alias) = subnets.next() else { continue };
                Arc::make_mut(&mut subnets.fleet).allocated.push(alias);
                aliases.insert(key.clone(), alias);
            }
            if segment.alias.is_none() {
                segment.alias = aliases.get(&key).copied();
                new.extend(segment.alias.map(|alias| (id.clone(), alias)));
            }
            routed.insert(id, segment.alias.unwrap_or(subnet));
        }
        let segments = segments.into_iter().map(|it| (it.network.id.clone(), it)).collect();
        let mut topology = Self { members, segments, routed, subnets: subnets.fleet, ..Self::default() };
        if topology.members.len() > 1 {
            let blocks = topology.assign_blocks(pool, mesh_range);
            let fleet = Arc::make_mut(&mut topology.subnets);
            fleet.routed = topology.routed.values().copied().chain([mesh_range]).collect();
            fleet.blocks = blocks;
        }
        (topology.indexed(), new)
    }

    /// Returns whose desired states may differ from those of an `old` topology.
    pub fn affected_since<'a>(&'a self, old: &'a Self) -> Affected<'a> {
        if self.members != old.members || self.peers != old.peers {
            return Affected { hosts: self.members().chain(old.members()).collect(), ..Affected::default() };
        }
        let mut affected = Affected::default();
        for (one, other) in [(self, old), (old, self)] {
            let differs = |(id, segment): &(&NetworkId, &Segment)| {
                other.segments.get(*id) != Some(*segment) || other.routed.get(*id) != one.routed.get(*id)
            };
            for (_, Segment { name, network, .. }) in one.segments.iter().filter(differs) {
                let sharing = one.routes(one.by_name.get(name)).map(|(it, _)| &it.network.host_id);
                affected.hosts.extend(sharing.chain([&network.host_id]));
                affected.projects.insert(&network.project_id);
            }
        }
        affected
    }

    fn indexed(mut self) -> Self {
        for Segment { name, network, .. } in self.routed.keys().filter_map(|id| self.segments.get(id)) {
            self.by_host.entry(network.host_id.clone()).or_default().push(network.id.clone());
            self.by_project.entry(network.project_id.clone()).or_default().push(network.id.clone());
            self.by_name.entry(name.clone()).or_default().push(network.id.clone());
        }
        for ids in self.by_name.values() {
            let networks: Vec<_> =
                ids.iter().filter_map(|id| Some(&self.segments.get(id)?.network)).collect();
            if networks.windows(2).any(|pair| pair[0].host_id != pair[1].host_id) {
                for network in networks {
                    self.spanning.entry(network.host_id.clone()).or_default().push(network.id.clone());
                }
            }
        }
        self.peers = self.encode_peers();
        self
    }

    /// The hosts whose agents support the mesh.
    pub fn members(&self) -> impl ExactSizeIterator<Item = &HostId> {
        self.members.keys()
    }

    /// Whether a host's agent supports the mesh.
    pub fn is_member(&self, host: &HostId) -> bool {
        self.members.contains_key(host)
    }

    /// The tunnel MTU: the smallest of any host, so that no tunnel depends on path MTU discovery.
    pub fn mtu(&self) -> u16 {
        self.members.values().map(|it| it.mtu).min().unwrap_or(MAX_MTU)
    }

    /// Returns the subnets that new ones must avoid.
    pub fn subnets(&self) -> Arc<FleetSubnets> {
        self.subnets.clone()
    }

    /// The subnet by which other hosts reach a segment.
    pub fn routed_subnet(&self, segment: &NetworkId) -> Option<Subnet> {
        self.routed.get(segment).copied()
    }

    /// Whether a member's segment is not routed, although there are peers, because the pool is exhausted.
    pub fn lacks_alias(&self, segment: &NetworkId) -> bool {
        let is_meshed = |it: &Segment| self.members.len() > 1 && self.is_member(&it.network.host_id);
        !self.routed.contains_key(segment) && self.segments.get(segment).is_some_and(is_meshed)
    }

    /// The address at which a process on host `from` reaches a replica; `None` if there is no path.
    pub fn replica_ip(&self, from: &HostId, replica: &Replica) -> Option<Ipv4Addr> {
        let address = replica.addresses.first()?;
        if replica.host_id == *from {
            return Some(address.ip);
        }
        self.mesh_ip(address).filter(|_| self.is_member(from))
    }

    /// The address that other hosts use for a container. An alias keeps the last byte.
    pub fn mesh_ip(&self, address: &Address) -> Option<Ipv4Addr> {
        let subnet = self.routed_subnet(&address.network_id)?;
        let aliased = Ipv4Addr::from(subnet.first() | u32::from(address.ip.octets()[3]));
        Some(if subnet.contains(address.ip) { address.ip } else { aliased })
    }

    /// Whether this has all of a project's segments under their current names.
    pub fn is_current(&self, project: &ProjectSnapshot) -> bool {
        project.networks.iter().all(|placement| {
            self.segments
                .get(&placement.id)
                .is_some_and(|it| it.name == placement.global_name(&project.project))
        })
    }

    /// The hosts that resolve a project's names through the mesh.
    pub fn hosts_sharing_with(&self, project: &ProjectId) -> BTreeSet<&HostId> {
        let hosts: BTreeSet<_> =
            self.connected(self.by_project.get(project)).map(|it| &it.network.host_id).collect();
        if hosts.len() > 1 { hosts } else { BTreeSet::new() }
    }

    /// The projects on the networks that a host shares with others. It resolves their names too.
    pub fn projects_sharing_with(&self, host: &HostId) -> BTreeSet<&ProjectId> {
        self.connected(self.spanning.get(host)).map(|it| &it.network.project_id).collect()
    }

    /// Returns the routed segments that share a network with one of these.
    fn connected<'a>(&'a self, ids: Option<&'a Vec<NetworkId>>) -> impl Iterator<Item = &'a Segment> {
        let names: BTreeSet<_> = self.routes(ids).map(|(it, _)| &it.name).collect();
        names.into_iter().flat_map(|name| self.routes(self.by_name.get(name))).map(|(it, _)| it)
    }

    /// Looks up the segments of an index entry, each with its routed subnet.
    fn routes<'a>(&'a self, ids: Option<&'a Vec<NetworkId>>) -> impl Iterator<Item = (&'a Segment, Subnet)> {
        ids.into_iter().flatten().filter_map(|id| Some((self.segments.get(id)?, *self.routed.get(id)?)))
    }
}

/// The subnets that overlap one on another host, or the mesh range.
fn ambiguous(segments: &[Segment], mesh_range: Subnet) -> BTreeSet<Subnet> {
    let bridges = segments.iter().map(|it| (it.network.subnet, Some(&it.network.host_id)));
    // In this order, a subnet comes right before those that it contains.
    let sorted: BTreeSet<_> = bridges.chain([(mesh_range, None)]).collect();
    let (mut found, mut outer) = (BTreeSet::new(), None::<Subnet>);
    for (subnet, _) in sorted {
        match outer {
            Some(outer) if outer.overlaps(subnet) => found.extend([outer, subnet]),
            _ => outer = Some(subnet),
        }
    }
    found
}
