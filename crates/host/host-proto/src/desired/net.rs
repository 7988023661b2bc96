//! Network, firewall, peer, DNS and route sections of the desired state.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::id::{CertificateId, HostId, NetworkId, ProjectId, ReplicaId, RouteId, RuleId, ServiceId};
use crate::secret::Secret;

/// A project network on this host, backed by one engine bridge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Network {
    /// Stored as a label. Changes whenever a field that the engine stores changes (R35), i.e. any field except
    /// `egress`.
    pub id: NetworkId,
    /// Network name in the engine.
    pub name: String,
    /// Bridge interface name, at most 15 bytes.
    pub bridge: String,
    pub project_id: ProjectId,
    /// Project name as used in DNS.
    pub project: String,
    /// Subnet in CIDR notation, such as `10.208.4.0/24`.
    pub subnet: String,
    /// Bridge address, which containers use as their DNS server.
    #[cfg_attr(test, schema(value_type = String))]
    pub gateway: Ipv4Addr,
    /// MTU in bytes. Defaults to the engine's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mtu: Option<u32>,
    /// Egress policy for the network's containers.
    #[serde(default)]
    pub egress: Egress,
    /// Host interface that the engine trusts to route directly to containers (R47).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trusted_interface: Option<String>,
    /// Whether the host serves DNS on the gateway address.
    #[serde(default = "default_true")]
    pub internal_dns: bool,
}

fn default_true() -> bool {
    true
}

/// Whether containers may connect to addresses outside their project.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Egress {
    /// Allows external traffic, except to other projects and host services.
    #[default]
    Allow,
    /// Blocks all external traffic.
    Deny,
    /// A value from a newer version, treated as `Deny`.
    #[serde(other)]
    Unknown,
}

/// A firewall rule in addition to those implied by the networks. Unmatched traffic is rejected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct FirewallRule {
    pub id: RuleId,
    pub chain: Chain,
    pub action: Action,
    /// Matches all protocols if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proto: Option<Protocol>,
    pub src: AddressMatch,
    pub dst: AddressMatch,
    /// Destination ports. Matches all ports if empty.
    #[serde(default)]
    pub ports: Vec<PortRange>,
    /// Human-readable purpose of the rule.
    #[serde(default)]
    pub comment: String,
}

/// The chain that a rule belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Chain {
    /// From the mesh into networks.
    MeshIn,
    /// Into a network of this host.
    NetIn,
    /// Out of a network of this host.
    NetOut,
    /// From networks to the host itself.
    HostIn,
    /// A value from a newer version. The rule is reported as not applied.
    #[serde(other)]
    Unknown,
}

/// The verdict of a rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Action {
    Accept,
    /// Rejects with a response, so that the sender fails fast.
    Reject,
    /// A value from a newer version, treated as `Reject`.
    #[serde(other)]
    Unknown,
}

/// A transport protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Protocol {
    Tcp,
    Udp,
}

/// Source or destination of a rule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum AddressMatch {
    Any,
    /// A CIDR block, such as `10.208.4.0/24`.
    Cidr(String),
    /// A network of this host.
    Network(NetworkId),
}

/// An inclusive port range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct PortRange {
    pub first: u16,
    pub last: u16,
}

/// Another host of the mesh.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Peer {
    pub host_id: HostId,
    /// WireGuard public key in base64. Peers are matched by the full key (R55).
    pub public_key: String,
    /// Addresses routed to this peer.
    pub allowed_ips: Vec<String>,
    /// Candidate endpoints, in order of preference.
    #[serde(default)]
    #[cfg_attr(test, schema(value_type = Vec<String>))]
    pub endpoints: Vec<SocketAddr>,
    /// NAT keepalive interval in seconds; 0 disables it.
    #[serde(default)]
    pub keepalive_s: u16,
    /// The host that relays to it (R54).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub via_host_id: Option<HostId>,
    /// WireGuard pre-shared key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub psk: Option<Secret>,
}

/// DNS configuration for containers. Each snapshot replaces it entirely; there is no other writer (R60).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct Dns {
    /// Parent zone of project names: `web.<project>.<domain>`.
    pub domain: String,
    /// Record TTL in seconds (R59: 2 to 5).
    pub ttl_s: u32,
    pub records: Vec<DnsRecord>,
    /// Upstream resolvers for other names. Defaults to the host's resolvers if empty (R58).
    #[cfg_attr(test, schema(value_type = Vec<String>))]
    pub upstreams: Vec<SocketAddr>,
    /// Stable addresses that replace those in `records`. Only sent to hosts with the `SERVICE_ADDRESSES` feature.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub service_addresses: Vec<ServiceAddress>,
}

impl Default for Dns {
    fn default() -> Self {
        Self {
            domain: "internal".to_owned(),
            ttl_s: 2,
            records: Vec::new(),
            upstreams: Vec::new(),
            service_addresses: Vec::new(),
        }
    }
}

/// Feature flag of hosts that support `ServiceAddress`.
pub const SERVICE_ADDRESSES: &str = "service-addresses";

/// An address of a service that outlives its replicas. The host translates it for the containers of one network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ServiceAddress {
    /// The address, in the network's subnet.
    #[cfg_attr(test, schema(value_type = String))]
    pub ip: Ipv4Addr,
    pub network_id: NetworkId,
    /// The service. Its replicas resolve each other to their own addresses.
    pub service_id: ServiceId,
    /// Replica addresses that it replaces, in DNS answers and as the source address.
    #[cfg_attr(test, schema(value_type = Vec<String>))]
    pub replicas: Vec<Ipv4Addr>,
    /// Where new connections go, round robin. Without backends they are refused.
    #[cfg_attr(test, schema(value_type = Vec<String>))]
    pub backends: Vec<Ipv4Addr>,
    /// Whether the replicas keep their own addresses through updates. Such services reach each other directly.
    #[serde(default)]
    pub stateful: bool,
}

/// A DNS record within a project.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct DnsRecord {
    /// The project that can resolve it.
    pub project_id: ProjectId,
    /// Name without the project and zone suffix: `web`, `web-1`.
    pub name: String,
    #[serde(rename = "type")]
    pub kind: RecordType,
    pub values: Vec<DnsValue>,
    #[serde(default)]
    pub policy: DnsPolicy,
    /// Whether reverse lookups ignore this name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forward_only: bool,
}

/// DNS record type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub enum RecordType {
    /// IPv4 addresses.
    A,
    /// IPv6 addresses.
    #[serde(rename = "AAAA")]
    Aaaa,
    /// A value from a newer version. The record is not served.
    #[serde(other)]
    Unknown,
}

/// One address of a DNS record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct DnsValue {
    #[cfg_attr(test, schema(value_type = String))]
    pub ip: IpAddr,
    /// The network of the address. Only its containers receive this answer.
    pub network_id: NetworkId,
    /// The host that has the address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_id: Option<HostId>,
}

/// Order of the addresses in a DNS response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum DnsPolicy {
    /// Shuffled for each response.
    #[default]
    Shuffle,
    /// Addresses on this host first.
    Nearest,
    /// A value from a newer version, treated as `Shuffle`.
    #[serde(other)]
    Unknown,
}

/// An ingress port or hostname. Published service ports are routes of kind `tcp` or `udp`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Route {
    pub id: RouteId,
    pub kind: RouteKind,
    /// Listen address for `tcp` and `udp`. Defaults to all addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schema(value_type = Option<String>))]
    pub listen_ip: Option<IpAddr>,
    /// Listen port. Required for `tcp` and `udp`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listen_port: Option<u16>,
    /// Hostnames, for `http`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hosts: Vec<String>,
    /// Backends. If empty, connections are refused.
    pub upstreams: Vec<Upstream>,
}

/// The protocol of a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum RouteKind {
    /// HTTP, routed by hostname.
    Http,
    /// TCP connections.
    Tcp,
    /// UDP packets.
    Udp,
    /// A value from a newer version. The route is reported as not applied.
    #[serde(other)]
    Unknown,
}

/// A backend replica of a route.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Upstream {
    pub replica_id: ReplicaId,
    #[cfg_attr(test, schema(value_type = String))]
    pub ip: IpAddr,
    pub port: u16,
}

/// A certificate for routes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Certificate {
    pub id: CertificateId,
    /// DNS names that the certificate covers.
    pub names: Vec<String>,
    /// Certificate and intermediates.
    pub chain_pem: String,
    pub key_pem: Secret,
}
