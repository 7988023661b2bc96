//! The host side of the protocol, as a sans-I/O state machine. A `Session` lasts for the agent's lifetime, across any
//! number of connections. It uses no sockets, clocks or files; `host-agent` supplies bytes and time.
//!
//! `Input` and `Output` are the interface, `session.rs` is the connection lifecycle, `inbox.rs` handles server
//! messages, and `reconnect.rs` decides when to reconnect.

mod backoff;
mod inbox;
mod input;
mod outbox;
mod output;
mod reconnect;
mod session;

pub use input::{Failure, Input};
pub use output::{Event, OfflineCause, Output, TokenChoice};
pub use session::{Position, Session, Settings};
