//! Tracks the free subnets (CIDR blocks) of a host and what conflicts with them: foreign engine networks, interfaces
//! and routes. An engine rejects overlapping networks, so another network's subnet is unusable; a subnet that is only
//! routed is avoided while any other is free.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use host_proto::desired::Section;
use host_proto::id::{HostId, ProjectId, ServiceId};
pub(crate) use host_proto::message::{SubnetUser, UsedSubnet};
use host_proto::report::{ItemResult, ItemState};
use hosting_model::hosting::{NetworkPlacement, Phase, ProjectSnapshot, Replica, Subnet};

use crate::address::free_subnet;
use crate::host_view::{HostView, Presence};

/// After the engine has refused this many subnets in a row, the subnet is assumed not to be the cause.
const MAX_REFUSALS: usize = 8;

/// Subnet usage on one host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostSubnets {
    /// The range to allocate from.
    pub range: Subnet,
    /// Subnets of Muster's networks on the host.
    pub managed: Vec<Subnet>,
    /// The blocks that the mesh routes to the host.
    pub blocks: Vec<Subnet>,
    /// Subnets around the host's own addresses.
    pub local: Vec<Subnet>,
    /// Subnets that the host reports as in use.
    pub taken: Arc<[OccupiedSubnet]>,
    /// Subnets that the engine has refused since the host connected.
    pub refused: Vec<Subnet>,
    pub shared: OtherNetworks,
    /// Number of addresses that a plan has reserved for earlier services, by network name.
    pub planned: BTreeMap<String, usize>,
    /// Subnets in use across all hosts.
    pub fleet: Arc<FleetSubnets>,
}

/// The networks of other projects on a host. Few steps ask for one, so they are not indexed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OtherNetworks {
    /// Those of all projects, oldest first, each with the name under which it can be joined.
    pub on_host: Arc<Vec<(String, NetworkPlacement)>>,
    pub own_project: Option<ProjectId>,
}

impl OtherNetworks {
    /// If several networks share a name, the oldest is joined.
    pub fn get(&self, name: &str) -> Option<&Subnet> {
        self.iter().find(|(other, _)| other == name).map(|(_, network)| &network.subnet)
    }

    pub fn contains_key(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// Whether a network that can be joined has this subnet.
    pub fn has_subnet(&self, subnet: Subnet) -> bool {
        self.iter().any(|(name, network)| network.subnet == subnet && self.get(name) == Some(&subnet))
    }

    fn iter(&self) -> impl Iterator<Item = &(String, NetworkPlacement)> {
        self.on_host.iter().filter(|(_, network)| Some(&network.project_id) != self.own_project.as_ref())
    }
}

/// The subnets in use on any host.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FleetSubnets {
    /// Subnets of networks, and their aliases.
    pub allocated: Vec<Subnet>,
    /// Subnets that mesh hosts use for other purposes. They are avoided while any other is free.
    pub foreign: Vec<Subnet>,
    /// Subnets routed through the mesh, which a fixed subnet must not shadow.
    pub routed: Vec<Subnet>,
    /// The range of hosts' mesh addresses.
    pub mesh_range: Option<Subnet>,
    /// The blocks that the mesh routes to each host. Other hosts avoid them while any other subnet is free.
    pub blocks: BTreeMap<HostId, Vec<Subnet>>,
}

impl FleetSubnets {
    /// The blocks that the mesh routes to a host.
    pub fn blocks_of(&self, host: &HostId) -> &[Subnet] {
        self.blocks.get(host).map_or(&[], Vec::as_slice)
    }
}

/// A subnet that is in use, and what uses it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OccupiedSubnet {
    pub subnet: Subnet,
    pub by: SubnetUser,
    /// The name of the network or interface.
    pub name: String,
}

impl OccupiedSubnet {
    /// Parses a host's report, skipping invalid entries.
    pub fn from_report(reported: &[UsedSubnet]) -> Arc<[Self]> {
        let parse = |used: &UsedSubnet| {
            let subnet = used.block.parse().ok()?;
            Some(Self { subnet, by: used.by, name: used.name.clone() })
        };
        reported.iter().take(host_proto::limits::MAX_USED_SUBNETS).filter_map(parse).collect()
    }

    /// Whether the engine cannot create a network in this subnet.
    fn is_blocking(&self) -> bool {
        self.by == SubnetUser::Network
    }
}

impl fmt::Display for OccupiedSubnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { subnet, by, name } = self;
        match by {
            SubnetUser::Network => write!(f, "{subnet} of the engine's network {name}"),
            SubnetUser::Interface => write!(f, "{subnet} of the interface {name}"),
            SubnetUser::Route => write!(f, "{subnet}, which is routed to {name}"),
            SubnetUser::Unknown => write!(f, "{subnet} of {name}"),
        }
    }
}

/// What a fixed subnet overlaps with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SubnetOverlap {
    /// Something outside Muster.
    Occupied(OccupiedSubnet),
    /// Another of Muster's networks on the host.
    Managed(Subnet),
    /// A route of the mesh.
    Routed(Subnet),
}

impl fmt::Display for SubnetOverlap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Occupied(occupied) => write!(f, "{occupied}"),
            Self::Managed(subnet) => write!(f, "{subnet} of another network"),
            Self::Routed(subnet) => write!(f, "{subnet}, which the mesh routes"),
        }
    }
}

/// A range without a free subnet. Its text completes "has no free subnet".
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExhaustedRange {
    range: Subnet,
    overlap: Option<OccupiedSubnet>,
}

impl fmt::Display for ExhaustedRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.overlap {
            Some(occupied) => write!(f, "in {}, which overlaps with {occupied}", self.range),
            None => write!(f, "in {}", self.range),
        }
    }
}

/// Why a network must leave its subnet.
#[derive(Debug)]
pub enum SubnetConflict<'a> {
    Overlaps { subnet: Subnet, occupied: &'a OccupiedSubnet },
    RefusedByEngine { subnet: Subnet, error: Option<&'a str> },
}

impl fmt::Display for SubnetConflict<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Overlaps { subnet, occupied } => write!(f, "{subnet} overlaps with {occupied}"),
            Self::RefusedByEngine { subnet, error: Some(error) } => write!(f, "{subnet}: {error}"),
            Self::RefusedByEngine { subnet, error: None } => write!(f, "{subnet} is refused"),
        }
    }
}

impl HostSubnets {
    /// Creates a state with no subnets in use.
    pub fn new(range: Subnet) -> Self {
        Self {
            range,
            managed: Vec::new(),
            blocks: Vec::new(),
            local: Vec::new(),
            taken: Arc::default(),
            refused: Vec::new(),
            shared: OtherNetworks::default(),
            planned: BTreeMap::new(),
            fleet: Arc::default(),
        }
    }

    /// Returns the subnet for a new network, or `None` if none is free.
    pub fn next(&self) -> Option<Subnet> {
        let mut used = self.used(|_| true);
        used.extend(&self.fleet.foreign);
        // A network within its host's block changes no peer of the mesh.
        if let Some(subnet) = self.blocks.iter().find_map(|block| self.next_in(*block, &used)) {
            return Some(subnet);
        }
        // A network in another host's block would take that block out of the mesh's routes.
        let used_or_reserved: Vec<Subnet> =
            self.fleet.blocks.values().flatten().chain(&used).copied().collect();
        if let Some(subnet) = self.next_in(self.range, &used_or_reserved) {
            return Some(subnet);
        }
        if let Some(subnet) = self.next_in(self.range, &used) {
            return Some(subnet);
        }
        // The engine accepts a subnet that only overlaps a route or an interface.
        self.next_in(self.range, &self.used(OccupiedSubnet::is_blocking))
    }

    /// The next free subnet of a range, after the highest one that was allocated there.
    fn next_in(&self, range: Subnet, used: &[Subnet]) -> Option<Subnet> {
        let allocated = self.managed.iter().chain(&self.refused).chain(&self.fleet.allocated);
        let highest = allocated.copied().filter(|subnet| range.contains(subnet.base())).max();
        free_subnet(range, used, highest)
    }

    fn used(&self, include: impl Fn(&OccupiedSubnet) -> bool) -> Vec<Subnet> {
        let taken = self.taken.iter().filter(|occupied| include(occupied)).map(|occupied| occupied.subnet);
        let fleet = self.fleet.allocated.iter().chain(&self.fleet.mesh_range);
        self.managed
            .iter()
            .chain(&self.local)
            .chain(&self.refused)
            .chain(fleet)
            .copied()
            .chain(taken)
            .collect()
    }

    /// Returns the strongest conflict with a subnet.
    fn find_overlap(&self, block: Subnet) -> Option<&OccupiedSubnet> {
        let overlapping = self.taken.iter().filter(|occupied| occupied.subnet.overlaps(block));
        overlapping.min_by_key(|occupied| (occupied.by, occupied.subnet.prefix()))
    }

    /// Returns what a fixed subnet would overlap with.
    pub(crate) fn conflict(&self, subnet: Subnet) -> Option<SubnetOverlap> {
        if let Some(occupied) = self.find_overlap(subnet) {
            // A wider route, such as a VPN's 10.0.0.0/8, leaves room for a more specific one.
            let is_wider_route =
                occupied.by == SubnetUser::Route && occupied.subnet.prefix() < subnet.prefix();
            if !is_wider_route {
                return Some(SubnetOverlap::Occupied(occupied.clone()));
            }
        }
        if let Some(managed) = self.managed.iter().find(|managed| managed.overlaps(subnet)) {
            return Some(SubnetOverlap::Managed(*managed));
        }
        let routed = self.fleet.routed.iter().find(|routed| routed.overlaps(subnet))?;
        Some(SubnetOverlap::Routed(*routed))
    }

    /// Explains why no subnet is free.
    pub(crate) fn exhausted_range(&self) -> ExhaustedRange {
        ExhaustedRange { range: self.range, overlap: self.find_overlap(self.range).cloned() }
    }
}

/// Returns a network's placement on a host, if it has a usable one.
pub fn usable_network<'a>(
    snapshot: &'a ProjectSnapshot,
    view: &HostView,
    name: &str,
) -> Option<&'a NetworkPlacement> {
    let placement = existing_network(snapshot, &view.host.id, name)?;
    subnet_conflict(snapshot, view, placement).is_none().then_some(placement)
}

/// Returns a network's placement on a host, regardless of what releases specify: changes are applied in place, so that
/// all its users stay connected. If older versions created several, returns the one with the most replicas.
pub fn existing_network<'a>(
    snapshot: &'a ProjectSnapshot,
    host: &HostId,
    name: &str,
) -> Option<&'a NetworkPlacement> {
    let candidates =
        snapshot.networks.iter().filter(|network| network.spec.name == name && network.host_id == *host);
    candidates.min_by_key(|network| {
        let active = attached_replicas(snapshot, network).filter(|replica| replica.is_active());
        (Reverse(active.count()), &network.id)
    })
}

pub(crate) fn is_attached(replica: &Replica, network: &NetworkPlacement) -> bool {
    replica.addresses.iter().any(|address| address.network_id == network.id)
}

fn attached_replicas<'a>(
    snapshot: &'a ProjectSnapshot,
    network: &'a NetworkPlacement,
) -> impl Iterator<Item = &'a Replica> {
    snapshot.replicas.iter().filter(move |replica| is_attached(replica, network))
}

/// Whether a network has no external access, according to the releases of the attached replicas. While they disagree
/// during an update, it stays open for those that need access.
pub fn is_internal(snapshot: &ProjectSnapshot, placement: &NetworkPlacement) -> bool {
    if !snapshot.project.may(hosting_model::hosting::Ability::OutboundTraffic) {
        return true;
    }
    // Whether all releases of each group declare it internal; `None` for an empty group.
    let mut by_running = None;
    let mut by_stopped = None;
    for replica in attached_replicas(snapshot, placement) {
        let Some(release) = snapshot.release_of(replica) else { continue };
        let Some(declared) = release.spec.shared.network(&placement.spec.name) else { continue };
        let all_internal = match replica.phase {
            Phase::Starting | Phase::Serving | Phase::Draining => by_running.get_or_insert(true),
            Phase::Preparing | Phase::Removing => by_stopped.get_or_insert(true),
        };
        *all_internal &= declared.internal;
    }
    by_running.or(by_stopped).unwrap_or(placement.spec.internal)
}

/// Returns the first network on which some of a service's replicas use a different placement than new ones would, and
/// so cannot reach them.
pub fn split_network<'a>(snapshot: &'a ProjectSnapshot, service: &ServiceId) -> Option<&'a str> {
    let active = snapshot.replicas_of(service).filter(|replica| replica.is_active());
    for address in active.flat_map(|replica| &replica.addresses) {
        let Some(network) = snapshot.networks.iter().find(|network| network.id == address.network_id) else {
            continue;
        };
        let preferred = existing_network(snapshot, &network.host_id, &network.spec.name);
        if preferred.is_some_and(|preferred| preferred.id != network.id) {
            return Some(&network.spec.name);
        }
    }
    None
}

/// Explains why a network must leave its subnet: the engine refuses it, or it has no containers yet and something else
/// uses the subnet. A network with a container never moves.
pub fn subnet_conflict<'a>(
    snapshot: &ProjectSnapshot,
    view: &'a HostView,
    placement: &NetworkPlacement,
) -> Option<SubnetConflict<'a>> {
    let subnet = placement.subnet;
    // The Compose file or another project chose this subnet.
    if placement.spec.subnet.is_some() || view.subnets.shared.has_subnet(subnet) {
        return None;
    }
    // The host's last report may be out of date.
    if view.presence != Presence::Online {
        return None;
    }
    if attached_replicas(snapshot, placement).any(Replica::has_container) {
        return None;
    }
    let overlap = view.subnets.find_overlap(subnet);
    if let Some(item) = view.items.iter().find(|item| is_refusal(item, placement, overlap)) {
        return Some(match overlap {
            Some(occupied) => SubnetConflict::Overlaps { subnet, occupied },
            None => SubnetConflict::RefusedByEngine { subnet, error: item.error.as_deref() },
        });
    }
    let occupied = overlap?;
    // A pending replica may be creating the network right now; wait for the host to report the result.
    if attached_replicas(snapshot, placement).any(|replica| replica.phase != Phase::Removing) {
        return None;
    }
    // An overlap that the engine accepts is given up only for a subnet that has none.
    let is_clear = |next: Subnet| view.subnets.find_overlap(next).is_none();
    if !occupied.is_blocking() && !view.subnets.next().is_some_and(is_clear) {
        return None;
    }
    Some(SubnetConflict::Overlaps { subnet, occupied })
}

/// Whether a host can try another subnet after one was refused.
pub(crate) fn can_move(view: &HostView) -> bool {
    view.subnets.refused.len() < MAX_REFUSALS && view.subnets.next().is_some()
}

/// Engine error messages for a subnet that another network uses: an overlapping one, and an identical one.
const OVERLAP_ERRORS: [&str; 2] = ["overlap", "failed to allocate gateway"];

/// Whether a host reports that its engine failed to create a network because of the subnet, judging by the error
/// message or by another network using it.
fn is_refusal(item: &ItemResult, placement: &NetworkPlacement, taken: Option<&OccupiedSubnet>) -> bool {
    if item.section != Section::Networks || item.id != placement.id.as_str() {
        return false;
    }
    if !matches!(item.state, ItemState::Failed | ItemState::Refused) {
        return false;
    }
    if taken.is_some_and(OccupiedSubnet::is_blocking) {
        return true;
    }
    let error = item.error.as_deref().unwrap_or_default();
    OVERLAP_ERRORS.iter().any(|message| error.contains(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn blocks(taken: &[(&str, SubnetUser)]) -> HostSubnets {
        let reported = taken.iter().map(|(block, by)| UsedSubnet {
            by: *by,
            block: (*block).to_owned(),
            name: "corp".to_owned(),
        });
        let taken = OccupiedSubnet::from_report(&reported.collect::<Vec<_>>());
        HostSubnets { taken, ..HostSubnets::new("10.208.0.0/22".parse().unwrap()) }
    }

    fn next(blocks: &HostSubnets) -> Option<String> {
        blocks.next().map(|it| it.to_string())
    }

    #[test]
    fn avoids_used_subnets_of_any_size() {
        let cases = [
            (&[][..], Some("10.208.0.0/24")),
            (&[("10.208.0.0/23", SubnetUser::Network)], Some("10.208.2.0/24")),
            (&[("10.208.0.77/32", SubnetUser::Interface)], Some("10.208.1.0/24")),
            (&[("10.208.0.0/16", SubnetUser::Network)], None),
            (
                &[("10.0.0.0/8", SubnetUser::Unknown), ("nonsense", SubnetUser::Network)],
                Some("10.208.0.0/24"),
            ),
        ];
        for (taken, expected) in cases {
            assert_eq!(next(&blocks(taken)).as_deref(), expected, "{taken:?}");
        }
    }

    #[test]
    fn routed_range_is_usable_but_network_range_is_not() {
        let routed = blocks(&[("10.0.0.0/8", SubnetUser::Route), ("10.208.0.0/24", SubnetUser::Network)]);
        assert_eq!(next(&routed).as_deref(), Some("10.208.1.0/24"));
        let whole = blocks(&[("10.0.0.0/8", SubnetUser::Route), ("10.192.0.0/10", SubnetUser::Network)]);
        assert_eq!(next(&whole), None);
        let reason = "in 10.208.0.0/22, which overlaps with 10.192.0.0/10 of the engine's network corp";
        assert_eq!(whole.exhausted_range().to_string(), reason);
    }

    #[test]
    fn refused_subnet_is_not_reused() {
        let mut blocks = blocks(&[]);
        blocks.managed.push("10.208.0.0/24".parse().unwrap());
        while let Some(next) = blocks.next() {
            blocks.refused.push(next);
        }
        let texts: Vec<String> = blocks.refused.iter().map(ToString::to_string).collect();
        assert_eq!(texts, ["10.208.1.0/24", "10.208.2.0/24", "10.208.3.0/24"]);
    }
}
