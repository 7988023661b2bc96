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

/// An engine network. Projects that share it each have a segment for it, and all need the same alias.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Bridge {
    host: HostId,
    subnet: Subnet,
}

impl Bridge {
    fn of(segment: &Segment) -> Self {
        Self { host: segment.network.host_id.clone(), subnet: segment.network.subnet }
    }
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
        let detected = host.facts.wg.as_ref().filter(|wireguard| wireguard.mode != "none")?.mtu;
        let mut own_ips = [host.facts.public_ips.as_slice(), &host.facts.private_ips].concat();
        own_ips.sort_by_key(IpAddr::is_ipv6);
        Some(Self {
            public_key: host.wg_public_key.clone(),
            address: host.mesh_ip,
            mtu: settings.mtu.or(detected).unwrap_or(MAX_MTU).clamp(MIN_MTU, MAX_MTU),
            endpoint: settings.endpoint,
            observed_ip: observed_ip.filter(|ip| !ip.is_loopback()),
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
        let mut topology = Self::default();
        let mut segments = Vec::new();
        for host in hosts {
            if let Some(member) = Member::of(&host) {
                topology.members.insert(host.host.id, member);
            }
            segments.extend(host.segments);
        }
        let mut allocated = Vec::new();
        for segment in &segments {
            allocated.extend(segment.alias);
            allocated.push(segment.network.subnet);
        }
        topology.subnets = Arc::new(FleetSubnets {
            allocated,
            foreign,
            mesh_range: Some(mesh_range),
            ..FleetSubnets::default()
        });
        let has_peers = topology.members.len() > 1;
        let new_aliases =
            if has_peers { topology.route_segments(&mut segments, pool, mesh_range) } else { Vec::new() };
        topology.segments =
            segments.into_iter().map(|segment| (segment.network.id.clone(), segment)).collect();
        if has_peers {
            let blocks = topology.assign_blocks(pool, mesh_range);
            let fleet = Arc::make_mut(&mut topology.subnets);
            fleet.routed = topology.routed.values().copied().chain([mesh_range]).collect();
            fleet.blocks = blocks;
        }
        (topology.indexed(), new_aliases)
    }

    /// Decides by which subnet each member's segments are reached, and returns the aliases that are new.
    fn route_segments(
        &mut self,
        segments: &mut [Segment],
        pool: Subnet,
        mesh_range: Subnet,
    ) -> Vec<(NetworkId, Subnet)> {
        let ambiguous = ambiguous(segments, mesh_range);
        let mut aliases = BTreeMap::new();
        let mut fixed = BTreeSet::new();
        for segment in segments.iter() {
            if let Some(alias) = segment.alias {
                aliases.insert(Bridge::of(segment), alias);
            }
            if segment.network.spec.subnet.is_some() {
                fixed.insert(Bridge::of(segment));
            }
        }
        let mut allocator =
            HostSubnets { fleet: std::mem::take(&mut self.subnets), ..HostSubnets::new(pool) };
        let mut new_aliases = Vec::new();
        for segment in segments {
            if !self.is_member(&segment.network.host_id) {
                continue;
            }
            let bridge = Bridge::of(segment);
            let subnet = bridge.subnet;
            let is_unique =
                pool.contains(subnet.base()) && !ambiguous.contains(&subnet) && !fixed.contains(&bridge);
            if !is_unique && !aliases.contains_key(&bridge) {
                // If the pool is exhausted, the segment stays unrouted, which `lacks_alias` reports.
                let Some(alias) = allocator.next() else { continue };
                Arc::make_mut(&mut allocator.fleet).allocated.push(alias);
                aliases.insert(Bridge::of(segment), alias);
            }
            if segment.alias.is_none()
                && let Some(&alias) = aliases.get(&bridge)
            {
                segment.alias = Some(alias);
                new_aliases.push((segment.network.id.clone(), alias));
            }
            self.routed.insert(segment.network.id.clone(), segment.alias.unwrap_or(subnet));
        }
        self.subnets = allocator.fleet;
        new_aliases
    }

    /// Returns whose desired states may differ from those of an `old` topology.
    pub fn affected_since<'a>(&'a self, old: &'a Self) -> Affected<'a> {
        if self.members != old.members || self.peers != old.peers {
            return Affected { hosts: self.members().chain(old.members()).collect(), ..Affected::default() };
        }
        let mut affected = Affected::default();
        self.add_differences(old, &mut affected);
        old.add_differences(self, &mut affected);
        affected
    }

    /// Adds whoever shares a network with a segment that `other` lacks, or has in another form.
    fn add_differences<'a>(&'a self, other: &Self, affected: &mut Affected<'a>) {
        for (id, segment) in &self.segments {
            if other.segments.get(id) == Some(segment) && other.routed.get(id) == self.routed.get(id) {
                continue;
            }
            affected.projects.insert(&segment.network.project_id);
            affected.hosts.insert(&segment.network.host_id);
            for (sharing, _) in self.routes(self.by_name.get(&segment.name)) {
                affected.hosts.insert(&sharing.network.host_id);
            }
        }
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
        self.members.values().map(|member| member.mtu).min().unwrap_or(MAX_MTU)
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
        let is_meshed = |known: &Segment| self.members.len() > 1 && self.is_member(&known.network.host_id);
        !self.routed.contains_key(segment) && self.segments.get(segment).is_some_and(is_meshed)
    }

    /// The address at which a process on host `from` reaches a replica; `None` if there is no path.
    pub fn replica_ip(&self, from: &HostId, replica: &Replica) -> Option<Ipv4Addr> {
        let address = replica.addresses.first()?;
        if replica.host_id == *from {
            return Some(address.ip);
        }
        if !self.is_member(from) {
            return None;
        }
        self.mesh_ip(address)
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
                .is_some_and(|segment| segment.name == placement.global_name(&project.project))
        })
    }

    /// The hosts that resolve a project's names through the mesh.
    pub fn hosts_sharing_with(&self, project: &ProjectId) -> BTreeSet<&HostId> {
        let hosts: BTreeSet<_> =
            self.connected(self.by_project.get(project)).map(|segment| &segment.network.host_id).collect();
        if hosts.len() > 1 { hosts } else { BTreeSet::new() }
    }

    /// The projects on the networks that a host shares with others. It resolves their names too.
    pub fn projects_sharing_with(&self, host: &HostId) -> BTreeSet<&ProjectId> {
        self.connected(self.spanning.get(host)).map(|segment| &segment.network.project_id).collect()
    }

    /// Returns the routed segments that share a network with one of these.
    fn connected<'a>(&'a self, ids: Option<&'a Vec<NetworkId>>) -> impl Iterator<Item = &'a Segment> {
        let names: BTreeSet<_> = self.routes(ids).map(|(segment, _)| &segment.name).collect();
        names.into_iter().flat_map(|name| self.routes(self.by_name.get(name))).map(|(segment, _)| segment)
    }

    /// Looks up the segments of an index entry, each with its routed subnet.
    fn routes<'a>(&'a self, ids: Option<&'a Vec<NetworkId>>) -> impl Iterator<Item = (&'a Segment, Subnet)> {
        ids.into_iter().flatten().filter_map(|id| Some((self.segments.get(id)?, *self.routed.get(id)?)))
    }
}

/// The subnets that overlap one on another host, or the mesh range.
fn ambiguous(segments: &[Segment], mesh_range: Subnet) -> BTreeSet<Subnet> {
    let bridges = segments.iter().map(|segment| (segment.network.subnet, Some(&segment.network.host_id)));
    // In this order, a subnet comes right before those that it contains.
    let sorted: BTreeSet<_> = bridges.chain([(mesh_range, None)]).collect();
    let mut found = BTreeSet::new();
    let mut outer: Option<Subnet> = None;
    for (subnet, _) in sorted {
        match outer {
            Some(outer) if outer.overlaps(subnet) => found.extend([outer, subnet]),
            _ => outer = Some(subnet),
        }
    }
    found
}
