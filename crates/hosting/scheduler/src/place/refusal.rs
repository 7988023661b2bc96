//! The reasons why a replica cannot be placed, and their messages.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;

use hosting_model::hosting::Subnet;
use hosting_model::service::Protocol;

use crate::blocks::{ExhaustedRange, SubnetOverlap};
use crate::leftover::VolumeBlocked;

/// Why a replica has no host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PlacementFailure {
    Blocked(Blocker),
    NoHosts,
    /// Each host's refusal, by host name.
    NoEligibleHost(BTreeMap<String, Refusal>),
}

impl fmt::Display for PlacementFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Blocked(blocker) => write!(f, "{blocker}"),
            Self::NoHosts => f.write_str("no hosts yet; add one with muster hosts add"),
            Self::NoEligibleHost(refusals) => {
                let each: Vec<String> =
                    refusals.iter().map(|(host, refusal)| format!("{host} {refusal}")).collect();
                write!(f, "no eligible host: {}", each.join("; "))
            }
        }
    }
}

/// What prevents placement before any single host is checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Blocker {
    UndefinedReference(UndefinedReference),
    Volume(Box<VolumeBlocked>),
    NoHostInScope { label_sets: Vec<String> },
}

impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UndefinedReference(reference) => write!(f, "{reference}"),
            Self::Volume(volume) => write!(f, "{volume}"),
            Self::NoHostInScope { label_sets } => {
                write!(f, "no eligible host has the labels of its scope ({})", label_sets.join(" or "))
            }
        }
    }
}

/// A network, volume or file that a release uses but does not define.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UndefinedReference {
    /// 0 for a release that is only planned.
    pub(super) release_number: u32,
    /// Its kind and name, as in `volume data`.
    pub(super) resource: String,
}

impl fmt::Display for UndefinedReference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.release_number {
            0 => f.write_str("it")?,
            number => write!(f, "its release {number}")?,
        }
        write!(f, " references the undefined {}; deploy files that define it", self.resource)
    }
}

/// Why a host cannot take a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// The host is not connected.
    Offline,
    /// The server has just started, and the host has not connected yet.
    Awaited,
    /// The host accepts no new replicas.
    Cordoned,
    /// The service is pinned to another host.
    NotNamed { wanted: String },
    /// The host's labels do not match the selector.
    Labels { selector: String },
    /// A volume of the service is on another host.
    VolumeElsewhere {
        volume: String,
        /// The host that has the volume.
        host: String,
    },
    /// Another service publishes the port on this host.
    PortTaken {
        port: u16,
        protocol: Protocol,
        /// The service that publishes it.
        by: String,
    },
    /// The host does not allow that path.
    PathNotAllowed { path: String },
    /// The host has less memory than the service reserves.
    Memory {
        /// The reservation, in bytes.
        requested: u64,
        /// The host's total memory, in bytes.
        total: u64,
    },
    /// Its free memory is left to production.
    NoRoomForPreview { available: u64, needed: u64 },
    /// The service needs host access, which the host does not permit.
    NoHostAccess,
    /// Its agent is older than the previous release.
    AgentOutdated,
    /// Its agent speaks the published wire format, which lacks a setting of the service.
    WireFormat { key: String },
    /// The service joins a namespace of one that runs elsewhere.
    PeerElsewhere { service: String },
    /// A network cannot have the subnet or address that the service requests.
    Network { network: String, reason: NetworkConflict },
    /// A network of the service has no free address on this host.
    NetworkFull {
        network: String,
        /// Maximum number of containers on the network.
        capacity: usize,
    },
    /// Its CPU cannot run the image.
    Platform {
        /// The image's platform.
        needed: String,
    },
    /// The host's container engine is unreachable.
    NoEngine,
    /// A network of the service has no subnet on this host, and none is free.
    NoSubnet { network: String, reason: ExhaustedRange },
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Offline => f.write_str("is offline"),
            Self::Awaited => f.write_str("has not connected since the server started"),
            Self::Cordoned => f.write_str("is cordoned"),
            Self::NotNamed { wanted } => write!(f, "is not the required host {wanted}"),
            Self::Labels { selector } => write!(f, "does not match the selector {selector}"),
            Self::VolumeElsewhere { volume, host } => {
                write!(f, "does not have the volume {volume}, which is on {host}")
            }
            Self::PortTaken { port, protocol, by } => write!(f, "has port {port}/{protocol} in use by {by}"),
            Self::PathNotAllowed { path } => {
                write!(f, "does not allow the path {path} (muster hosts set NAME --allow-path {path})")
            }
            Self::Memory { requested, total } => {
                write!(f, "has {} MiB of memory, but reservations need {} MiB", total >> 20, requested >> 20)
            }
            Self::NoRoomForPreview { available, needed } => {
                write!(
                    f,
                    "has {} MiB of free memory, and a preview starts only with {}",
                    available >> 20,
                    needed >> 20
                )
            }
            Self::NoSubnet { network, reason } => {
                write!(f, "has no free subnet for the network {network} {reason}")
            }
            Self::NoHostAccess => f.write_str(
                "does not permit host access (run on that host: sudo muster agent host-access allow)",
            ),
            Self::AgentOutdated => f.write_str("runs an agent that is too old (see muster hosts upgrade)"),
            Self::WireFormat { key } => {
                write!(f, "uses the published wire format, which cannot express {key}")
            }
            Self::PeerElsewhere { service } => write!(f, "does not run {service}, whose namespace it joins"),
            Self::Network { network, reason } => write!(f, "cannot provide network {network}: {reason}"),
            Self::NetworkFull { network, capacity } => write!(
                f,
                "has room for only {capacity} containers on network {network}, including one during a start-first update \
                 (use fewer replicas, more hosts, or a new network with a larger ipam subnet)"
            ),
            Self::Platform { needed } => write!(
                f,
                "does not run {needed} images (to use emulation, name the host in x-muster.placement.host)"
            ),
            Self::NoEngine => f.write_str("has no reachable container engine"),
        }
    }
}

/// Why a host cannot provide a network as a release requests it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NetworkConflict {
    /// The project has its own network of that name, and now declares it external.
    SeparateFromShared,
    SubnetChanged {
        existing: Subnet,
    },
    SubnetOverlaps {
        requested: Subnet,
        other: SubnetOverlap,
    },
    /// Two fixed addresses would have the same mesh alias.
    AmbiguousAlias {
        ip: Ipv4Addr,
        other: Ipv4Addr,
    },
    AddressOutsideSubnet {
        ip: Ipv4Addr,
    },
}

impl fmt::Display for NetworkConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const RENAME: &str = "a network cannot change in place, so give it another key under networks:";
        match self {
            Self::SeparateFromShared => {
                write!(f, "it already exists separately from the shared network of that name; {RENAME}")
            }
            Self::SubnetChanged { existing } => write!(f, "it has subnet {existing}; {RENAME}"),
            Self::SubnetOverlaps { requested, other } => {
                write!(f, "subnet {requested} overlaps with {other}; choose another subnet")
            }
            Self::AmbiguousAlias { ip, other } => {
                write!(f, "other hosts cannot tell {ip} from {other}; give them different last bytes")
            }
            Self::AddressOutsideSubnet { ip } => write!(
                f,
                "{ip} is outside its subnet; set one under ipam: in the project that creates the network"
            ),
        }
    }
}
