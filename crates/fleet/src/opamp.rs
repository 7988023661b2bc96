//! The OpAMP handler: authenticates and admits agents and persists their reports. `opamp-server` implements the
//! protocol, and `agents` reads the fleet.

mod endpoint;
mod origin;
mod outgoing;
pub(crate) mod polls;
pub(crate) mod scrub;
mod state;
mod watched;
mod write_behind;

pub(crate) use endpoint::{AgentQuota, Endpoint, LiveAgent, transport_of};

pub(crate) use origin::{OfferedCredential, Origin};
pub(crate) use watched::{CaptureSnapshot, CapturedMessage, MessageCaptures};
pub(crate) use write_behind::{WriteBehind, end_session};
