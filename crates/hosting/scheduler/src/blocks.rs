//! Tracks the free subnets (CIDR blocks) of a host and what conflicts with them: foreign engine networks, interfaces
//! and routes. An engine rejects overlapping networks, so another network's subnet is unusable; a subnet that is only
//! routed is avoided while any other is free.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use host_proto::desired::Section;
use host_proto::id::{HostId, ServiceId};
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
    /// Networks of other projects on it, by the name under which they can be joined.
    pub shared: BTreeMap<String, Subnet>,
    /// Number of addresses that a plan has reserved for earlier services, by network name.
    pub planned: BTreeMap<String, usize>,
    /// Subnets in use across all hosts.
    pub fleet: Arc<FleetSubnets>,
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
        let parse = |it: &UsedSubnet| {
            let subnet = it.block.parse().ok()?;
            Some(Self { subnet, by: it.by, name: it.name.clone() })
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
            shared: BTreeMap::new(),
            planned: BTreeMap::new(),
            fleet: Arc::default(),
        }
    }

    /// Returns the subnet for a new network, or `None` if none is free.
    pub fn next(&self) -> Option<Subnet> {
        let mut all = self.used(|_| true);
        all.extend(&self.fleet.foreign);
        let free = |range: Subnet, used: &[Subnet]| {
            let allocated = self.managed.iter().chain(&self.refused).chain(&self.fleet.allocated);
            free_subnet(range, used, allocated.copied().filter(|it| range.contains(it.base)).max())
        };
        (self.blocks.iter().find_map(|block| free(*block, &all)))
            .or_else(|| {
                let blocks = self.fleet.blocks.values().flatten();
                free(self.range, &blocks.chain(&all).copied().collect::<Vec<_>>())
            })
            .or_else(|| free(self.range, &all))
            .or_else(|| free(self.range, &self.used(OccupiedSubnet::is_blocking)))
    }

    fn used(&self, include: impl Fn(&OccupiedSubnet) -> bool) -> Vec<Subnet> {
        let taken = self.taken.iter().filter(|it| include(it)).map(|it| it.subnet);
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
        let overlapping = self.taken.iter().filter(|it| it.subnet.overlaps(block));
        overlapping.min_by_key(|it| (it.by, it.subnet.prefix))
    }

    /// Describes what a fixed subnet would overlap with.
    pub(crate) fn conflict(&self, subnet: Subnet) -> Option<String> {
        // A wider route, such as a VPN's 10.0.0.0/8, leaves room for a more specific one.
        let taken = self
            .find_overlap(subnet)
            .filter(|it| it.by != SubnetUser::Route || it.subnet.prefix >= subnet.prefix);
        let managed = || {
            self.managed.iter().find(|it| it.overlaps(subnet)).map(|it| format!("{it} of another network"))
        };
        let routed = || {
            self.fleet
                .routed
                .iter()
                .find(|it| it.overlaps(subnet))
                .map(|it| format!("{it}, which the mesh routes"))
        };
        taken.map(ToString::to_string).or_else(managed).or_else(routed)
    }

    /// Explains why no subnet is free, as a suffix for `has no block of addresses left`.
    pub(crate) fn exhaustion_reason(&self) -> String {
        match self.find_overlap(self.range) {
            Some(taken) => format!("in {}, which overlaps with {taken}", self.range),
            None => format!("in {}", self.range),
        }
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
    let candidates = snapshot.networks.iter().filter(|it| it.spec.name == name && it.host_id == *host);
    candidates.min_by_key(|placement| {
        let is_attached = |it: &&Replica| {
            it.is_active() && it.addresses.iter().any(|address| address.network_id == placement.id)
        };
        (Reverse(snapshot.replicas.iter().filter(is_attached).count()), &placement.id)
    })
}

/// Whether a network has no external access, according to the releases of the attached replicas. While they disagree
/// during an update, it stays open for those that need access.
pub fn is_internal(snapshot: &ProjectSnapshot, placement: &NetworkPlacement) -> bool {
    let attached = || {
        snapshot
            .replicas
            .iter()
            .filter(|it| it.addresses.iter().any(|address| address.network_id == placement.id))
    };
    let wants_internal = |replica: &Replica| {
        let spec = snapshot.release_of(replica)?.spec.shared.network(&placement.spec.name)?;
        Some(spec.internal)
    };
    let is_running = |it: &&Replica| matches!(it.phase, Phase::Starting | Phase::Serving | Phase::Draining);
    let running: Vec<bool> = attached().filter(is_running).filter_map(wants_internal).collect();
    let flags = if running.is_empty() { attached().filter_map(wants_internal).collect() } else { running };
    if flags.is_empty() { placement.spec.internal } else { flags.into_iter().all(|it| it) }
}

/// Returns the first network on which some of a service's replicas use a different placement than new ones would, and
/// so cannot reach them.
pub fn split_network<'a>(snapshot: &'a ProjectSnapshot, service: &ServiceId) -> Option<&'a str> {
    snapshot.replicas_of(service).filter(|it| it.is_active()).find_map(|replica| {
        let mut split = replica.addresses.iter().filter_map(|address| {
            let placement = snapshot.networks.iter().find(|it| it.id == address.network_id)?;
            let preferred = existing_network(snapshot, &placement.host_id, &placement.spec.name)?;
            (preferred.id != placement.id).then_some(placement.spec.name.as_str())
        });
        split.next()
    })
}

/// Explains why a network must leave its subnet: the engine refuses it, or it has no containers yet and something else
/// uses the subnet. A network with a container never moves.
pub fn subnet_conflict(
    snapshot: &ProjectSnapshot,
    view: &HostView,
    placement: &NetworkPlacement,
) -> Option<String> {
    let mut users = snapshot
        .replicas
        .iter()
        .filter(|it| it.addresses.iter().any(|address| address.network_id == placement.id));
    let is_fixed =
        placement.spec.subnet.is_some() || view.subnets.shared.values().any(|it| *it == placement.subnet);
    if is_fixed || view.presence != Presence::Online || users.clone().any(|it| it.has_container()) {
        return None;
    }
    let taken = view.subnets.find_overlap(placement.subnet);
    let subnet = placement.subnet;
    if let Some(item) = view.items.iter().find(|it| is_refusal(it, placement, taken)) {
        return Some(match (taken, &item.error) {
            (Some(taken), _) => format!("{subnet} overlaps with {taken}"),
            (None, Some(error)) => format!("{subnet}: {error}"),
            (None, None) => format!("{subnet} is refused"),
        });
    }
    // A pending replica may be creating the network right now; wait for the host to report the result.
    if users.any(|it| it.phase != Phase::Removing) {
        return None;
    }
    let is_free = |next: Subnet| view.subnets.find_overlap(next).is_none();
    let taken = taken.filter(|it| it.is_blocking() || view.subnets.next().is_some_and(is_free))?;
    Some(format!("{subnet} overlaps with {taken}"))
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
    let is_subnet_error = || {
        let error = item.error.as_deref().unwrap_or_default();
        taken.is_some_and(OccupiedSubnet::is_blocking)
            || OVERLAP_ERRORS.iter().any(|message| error.contains(message))
    };
    item.section == Section::Networks
        && item.id == placement.id.as_str()
        && matches!(item.state, ItemState::Failed | ItemState::Refused)
        && is_subnet_error()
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
        assert_eq!(whole.exhaustion_reason(), reason);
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
