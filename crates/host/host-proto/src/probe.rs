//! Domain probes: a host asks its own replicas what a visitor would ask, and reports the results with each replica.
//! Probes bypass the ingress, so they reach replicas that get no traffic yet, and are never counted as requests.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::id::ReplicaId;

/// Feature flag of hosts that run [`crate::DesiredState::probes`].
pub const FEATURE: &str = "domain_probes";
/// Maximum number of probes of one replica.
pub const MAX_PROBES: usize = 16;
/// Separates a domain from the service behind it, in the name of an internal probe.
pub const BEHIND: &str = "/@";
/// Maximum number of listening sockets in a report.
pub const MAX_LISTENERS: usize = 32;
/// Maximum number of sockets that a diagnosis lists.
const MAX_LISTED: usize = 8;

/// A request that a host sends to a replica's first address, for as long as the replica is ready.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct DomainProbe {
    pub replica_id: ReplicaId,
    /// The domain's name and path prefix. The name is the `Host` header.
    pub domain: String,
    /// Container port.
    pub port: u16,
    /// The target of a GET request. Without one, the probe only connects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// Whether `X-Forwarded-Proto` is `https`.
    #[serde(default)]
    pub https: bool,
    /// Changes when the server needs a new result, and is repeated in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub round: Option<String>,
}

/// The latest result of a [`DomainProbe`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ProbeResult {
    pub domain: String,
    pub port: u16,
    pub outcome: ProbeOutcome,
    /// The response's HTTP status. Absent if there was none, and from an older agent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub round: Option<String>,
}

/// What a probe got.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ProbeOutcome {
    Answered,
    /// The port accepts no connection.
    Refused,
    /// The status is 5xx, except 501.
    ServerError,
    TimedOut,
    /// The connection ended without an HTTP response.
    #[serde(other)]
    NoResponse,
}

impl DomainProbe {
    /// The `Host` header: the domain's name, or one that its wildcard matches.
    pub fn host(&self) -> String {
        self.domain.split('/').next().unwrap_or_default().replace('*', "muster-probe")
    }

    pub fn result(&self, outcome: ProbeOutcome) -> ProbeResult {
        let round = self.round.clone();
        ProbeResult { domain: self.domain.clone(), port: self.port, outcome, status: None, round }
    }

    /// The result for an HTTP response.
    pub fn response(&self, status: u16) -> ProbeResult {
        // 501 only says that the app has no use for GET.
        let is_error = status >= 500 && status != 501;
        let outcome = if is_error { ProbeOutcome::ServerError } else { ProbeOutcome::Answered };
        ProbeResult { status: Some(status), ..self.result(outcome) }
    }
}

impl ProbeResult {
    pub fn is_of(&self, probe: &DomainProbe) -> bool {
        self.domain == probe.domain && self.port == probe.port
    }

    pub fn has_failed(&self) -> bool {
        self.outcome != ProbeOutcome::Answered
    }

    /// Whether the status is 4xx. That is no failure by itself: many apps have no public page at `/`.
    pub fn is_rejected(&self) -> bool {
        // A rate limit says nothing about the release.
        self.status.is_some_and(|status| (400..500).contains(&status) && status != 429)
    }
}

/// Names a domain together with the container port that serves it.
pub fn route_key(domain: &impl fmt::Display, port: u16) -> String {
    format!("{domain}:{port}")
}

/// The ports of those sockets that accept connections from outside their container.
pub fn open_ports(listeners: &BTreeSet<SocketAddr>) -> BTreeSet<u16> {
    listeners.iter().filter(|socket| !socket.ip().is_loopback()).map(SocketAddr::port).collect()
}

/// Says that a port is closed, and what its container listens on instead, if that is known.
pub fn describe_closed_port(port: u16, listeners: Option<&BTreeSet<SocketAddr>>) -> String {
    let closed = format!("port {port} accepts no connections");
    let Some(listeners) = listeners else { return closed };
    let (on_port, on_other_ports): (Vec<SocketAddr>, Vec<SocketAddr>) =
        listeners.iter().copied().filter(is_own_listener).partition(|socket| socket.port() == port);
    if on_port.iter().any(|socket| socket.ip() == Ipv4Addr::UNSPECIFIED) {
        return format!("{closed}, although it listens on {}", list(&on_port));
    }
    if !on_port.is_empty() {
        return format!("{closed}: it listens on {}, but must listen on 0.0.0.0:{port}", list(&on_port));
    }
    if !on_other_ports.is_empty() {
        return format!("{closed}: it listens only on {}", list(&on_other_ports));
    }
    format!("{closed}: it listens on no TCP port yet")
}

/// False for Docker's embedded DNS server, which listens in every container of a user-defined network.
pub fn is_own_listener(socket: &SocketAddr) -> bool {
    socket.ip() != Ipv4Addr::new(127, 0, 0, 11)
}

fn list(sockets: &[SocketAddr]) -> String {
    let mut names: Vec<String> = sockets.iter().take(MAX_LISTED).map(ToString::to_string).collect();
    if sockets.len() > MAX_LISTED {
        names.push(format!("and {} more", sockets.len() - MAX_LISTED));
    }
    names.join(", ")
}
