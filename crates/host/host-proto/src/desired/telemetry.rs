//! Settings for exporting a project's logs and request metrics to that project's Collector.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use serde::{Deserialize, Serialize};

/// The Collector's port for OTLP over HTTP.
pub const OTLP_HTTP_PORT: u16 = 4318;
/// Path of the host's `muster` binary inside a Collector container.
pub const BINARY_PATH: &str = "/.muster";

/// A replica's role in its project's telemetry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(tag = "role", rename_all = "snake_case")]
pub enum Telemetry {
    /// Its output goes to the project's Collector on the same host.
    Source {
        /// The attributes of its resource.
        resource: BTreeMap<String, String>,
    },
    /// The replica is the project's Collector.
    Collector,
    /// A role from a newer version.
    #[serde(other)]
    Unknown,
}

/// Where an ingress host reports the requests for a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct RequestExport {
    /// The project's Collectors, in the order in which they are tried.
    #[cfg_attr(test, schema(value_type = Vec<String>))]
    pub collectors: Vec<Ipv4Addr>,
    /// The attributes of the service's resource.
    pub resource: BTreeMap<String, String>,
    /// The release number of each backend.
    #[cfg_attr(test, schema(value_type = BTreeMap<String, u32>))]
    pub releases: BTreeMap<IpAddr, u32>,
}
