//! Agents come in: who they are, whether they may stay, and what becomes of what they report. The protocol itself
//! is `opamp-server`'s; reading the fleet is `agents`'.

mod endpoint;
mod origin;
mod outgoing;
pub(crate) mod polls;
pub(crate) mod scrub;
mod state;
mod watched;
mod write_behind;

pub(crate) use endpoint::{Census, Endpoint, LiveAgent, transport_of};

pub(crate) use origin::{OfferedCredential, Origin};
pub(crate) use watched::{Look, Passed, Watched};
pub(crate) use write_behind::{WriteBehind, end_session};
