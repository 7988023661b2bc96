//! The sans-I/O host agent protocol: the messages between a host and the control plane, the desired state document, and
//! a state machine for each end of the connection. It has no dependency on sockets, clocks, engines or the store;
//! `host-agent` and `hosting` provide I/O and time.
//!
//! Reading order: `id`, `secret`, `moment` and `limits`; `desired` (the document), `report` (host status), `join`,
//! `message`, `frame` (framing), `encoded` and `delta` (how a state travels) and `trim` (size limits). `generation` and
//! `version` hold logic shared by both state machines: `server` for the control plane and `agent` for the host.

pub mod agent;
pub mod ansi;
pub mod canary;
pub mod cidr;
pub mod delta;
pub mod desired;
pub mod encoded;
pub mod fake;
pub mod frame;
pub mod generation;
pub mod id;
pub mod image_check;
pub mod inventory;
pub mod join;
pub mod limits;
mod liveness;
pub mod log_stream;
pub mod maintenance;
pub mod mesh;
pub mod message;
pub mod moment;
pub mod net;
pub mod probe;
pub mod records;
pub mod report;
#[cfg(test)]
mod schema;
pub mod secret;
pub mod server;
pub mod stream;
mod strikes;
pub mod task;
pub mod trim;
pub mod upgrade;
pub mod version;
pub mod volume_check;

pub use desired::DesiredState;
pub use frame::{DecodeError, Frame};
pub use generation::StateVersion;
pub use message::{ToAgent, ToServer};
pub use moment::Moment;
pub use secret::Secret;
pub use trim::Trim;
