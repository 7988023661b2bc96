//! An OpAMP server library: WebSocket and plain HTTP on one path, built on `opamp_proto`'s server session.
//!
//! Implement `Handler` to authenticate agents and receive their reports. Then mount `Server::service` in any tower or
//! axum application, or listen with `Server::serve`. This crate has no storage and no notion of desired state: the
//! application sets offers with `Agent::offer_config`, `Agent::offer_connection_settings` and `Agent::offer_packages`.
//!
//! ```no_run

#![doc = include_str!("../examples/minimal_server.rs")]
//! ```
//!
//! Reading order: [`handler`] (what an application implements), [`server`] and [`settings`], [`agent`] and
//! [`agents`] (the live sessions); then, inside, `service` (one HTTP request), `exchange` (one message), `http`
//! and `websocket` (the two transports), `listener` (sockets and TLS).

#![warn(missing_docs)]

mod admission;
pub mod agent;
pub mod agents;
mod budget;
mod clock;
mod exchange;
mod fallback;
mod gzip;
pub mod handler;
mod http;
mod listener;
mod log_throttle;
mod offer_history;
mod outbox;
mod pollers;
pub mod proxy_protocol;
mod requests;
pub mod server;
mod service;
pub mod settings;
mod tls;
pub mod traffic;
mod upload;
mod visit;
mod websocket;

pub use admission::Admission;
pub use agent::{Agent, CloseReason, Disconnect, Peer};
pub use agents::Agents;
pub use fallback::FallbackBody;
pub use handler::{
    ConnectRequest, Direction, Forwarding, Handler, Overload, Refusal, Rejection, StatusReport,
};
pub use listener::TlsSource;
pub use log_throttle::Seldom;
pub use opamp_proto;
pub use opamp_proto::server::Transport;
pub use server::Server;
pub use service::OpampService;
pub use settings::Settings;
pub use upload::{UploadRefusal, UploadSink};
