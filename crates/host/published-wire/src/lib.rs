//! Translates between `host_proto`'s messages and the host protocol's published wire format, at the edge of a
//! connection. Sessions, the scheduler and the reconciler see only their own messages.
//!
//! [`server::ServerEdge`] serves an agent of the published format, and [`agent::AgentEdge`] joins such a server.
//! Reading order: `format` (the types), `mirror` (their counterparts), `channel`, `streams`, then the two sides.

pub mod agent;
mod channel;
mod format;
mod ids;
pub mod join;
pub mod limits;
mod log_filter;
mod metrics;
mod mirror;
pub mod server;
mod streams;

pub use channel::{Channel, Data, Edge};

/// The header in which an agent of the published format names its version.
pub const VERSION_HEADER: &str = "x-5050-agent-version";

/// The error names the field or the setting, and never its value.
type Result<T = ()> = std::result::Result<T, String>;

/// Conversions that need a crate with a clock or with cryptography. Times are Unix milliseconds.
#[derive(Debug, Clone, Copy)]
pub struct Codecs {
    /// To RFC 3339.
    pub format_time: fn(u64) -> String,
    pub parse_time: fn(&str) -> Option<u64>,
    /// When a certificate expires, from its chain and key in PEM.
    pub expiry: fn(&str, &host_proto::Secret) -> Option<u64>,
}
