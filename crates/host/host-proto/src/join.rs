//! Host enrolment: one HTTPS request (JOIN-2) and its response (JOIN-4).

pub mod handover;

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::id::HostId;
use crate::message::Facts;
use crate::secret::Secret;

/// Path of the join endpoint (POST).
pub const JOIN_PATH: &str = "/api/agent/v1/join";
/// Path of the WebSocket endpoint (GET with upgrade).
pub const CONNECT_PATH: &str = "/api/agent/v1/connect";
/// The header in which a connecting agent names its host. It grants nothing, and identifies a clone with an expired token.
pub const HOST_ID_HEADER: &str = "muster-host-id";
/// Path prefix for blob downloads, followed by `/` and the blob's SHA-256.
pub const BLOBS_PATH: &str = "/api/agent/v1/blobs";
/// The WebSocket sub-protocol.
pub const SUBPROTOCOL: &str = "hostagent.v1";
/// Maximum size of a join request in bytes.
pub const MAX_JOIN_BYTES: usize = 256 * 1024;

/// A machine's request to join as a host.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct JoinRequest {
    /// Single-use token issued by an operator (JOIN-3).
    pub join_token: Secret,
    /// `/etc/machine-id`, unchanged.
    pub machine_id: String,
    /// Random id that the agent generates once.
    pub instance_id: String,
    /// The host's WireGuard key in base64; the private half never leaves the host.
    pub wg_public_key: String,
    /// Candidate WireGuard endpoints of the host.
    #[serde(default)]
    #[cfg_attr(test, schema(value_type = Vec<String>))]
    pub wg_endpoints: Vec<SocketAddr>,
    pub facts: Facts,
    /// Defaults to the hostname.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requested_name: Option<String>,
    /// Set by a machine that runs containers for another server, and is going to hand them over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<handover::PreviousHost>,
}

/// Response to a successful join.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct JoinResponse {
    pub host_id: HostId,
    pub name: String,
    /// The host's credential, returned only once (JOIN-6).
    pub host_token: Secret,
    pub mesh: MeshAddress,
    /// The control plane's image registry.
    #[serde(default)]
    pub registry: RegistryAddress,
    /// The `wss://` URL to connect to.
    pub connect_url: String,
    /// Trust anchors for verifying the server's certificate on later connections.
    #[serde(default)]
    pub trust_anchors: Vec<TrustAnchor>,
}

/// A host's mesh address. Never changes for a host id (R55).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct MeshAddress {
    /// The host's own address.
    #[cfg_attr(test, schema(value_type = String))]
    pub ip: std::net::IpAddr,
    /// Mesh subnet, such as `10.98.0.0/16`.
    pub subnet: String,
    /// The UDP port of WireGuard.
    pub listen_port: u16,
    /// Upper bound for the MTU (R51).
    pub mtu_max: u32,
}

/// The control plane's image registry.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct RegistryAddress {
    /// Host and port; none when there is no such registry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// CA certificate, if the registry uses a private CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_pem: Option<String>,
}

/// A trust anchor for the server's certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum TrustAnchor {
    /// SHA-256 of the public key of the CA that the chain must end in.
    Spki {
        /// 64 hexadecimal digits.
        sha256: String,
    },
    /// A CA certificate.
    Ca { pem: String },
    /// The host's system trust store.
    System,
    /// A value from a newer version, ignored.
    #[serde(other)]
    Unknown,
}

/// Why a join failed. Sent as the `code` of a problem document.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum JoinError {
    /// 401: the token is unknown or revoked, or its host was removed.
    JoinTokenInvalid,
    /// 410: the token has expired.
    JoinTokenExpired,
    /// 409: the token or the machine belongs to another host (JOIN-7).
    DuplicateHost,
    /// 422: this machine cannot be a host.
    UnsupportedOs,
    /// 507: no addresses left.
    SubnetExhausted,
    /// 429: too many attempts (JOIN-9).
    RateLimited,
    /// A value from a newer version.
    #[serde(other)]
    Unknown,
}

impl JoinError {
    /// Returns the HTTP status code.
    pub const fn status(self) -> u16 {
        match self {
            Self::JoinTokenInvalid | Self::Unknown => 401,
            Self::JoinTokenExpired => 410,
            Self::DuplicateHost => 409,
            Self::UnsupportedOs => 422,
            Self::SubnetExhausted => 507,
            Self::RateLimited => 429,
        }
    }
}
