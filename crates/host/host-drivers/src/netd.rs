//! netd, the process that serves DNS and published ports on a host. It is separate from the agent, so that an agent
//! upgrade or crash interrupts no connection (R41). It makes no decisions: the agent sends a configuration over a
//! socket and receives the status of each item.

mod client;
mod config;
mod control;
mod item;
mod proxy;
mod serve;
mod wire;

pub use client::{Client, ClientError};
pub(crate) use config::protocol;
pub use config::{Config, DNS_PORT, Network};
pub use item::ItemStatus;
pub use serve::{NetdError, Options, run, serve};
pub use wire::Status;
