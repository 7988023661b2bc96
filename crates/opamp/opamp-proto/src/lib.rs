//! Sans-I/O OpAMP 0.21.0: the wire messages, and state machines for both sides of the protocol. It has no dependency on
//! sockets, clocks, files or Muster; `opamp-client` and `opamp-server` supply I/O and time.
//!
//! Reading order: [`wire`] (messages), [`raw`] (the server's fast decoder), [`frame`], [`envelope`] and [`limits`], the small types
//! [`uid`], [`capabilities`], [`hash`], [`moment`]; then the sessions [`agent`] and [`server`].
//!

#![doc = include_str!("../README.md")]
#![warn(missing_docs)]

pub mod agent;
pub mod capabilities;
pub mod envelope;
pub mod frame;
pub mod glance;
pub mod hash;
pub mod limits;
pub mod moment;
pub mod raw;
pub mod server;
pub mod uid;
pub mod wire;

pub use capabilities::{AgentCapabilities, ServerCapabilities};
pub use moment::Moment;
pub use raw::{Part, PartSet, RawAgentToServer};
pub use uid::InstanceUid;
