//! An OpAMP server: WebSocket and plain HTTP on one path.
//!
//! Implement [`Handler`] to authenticate agents and receive their reports. Then mount [`Server::service`] in a tower or
//! axum application, or listen with [`Server::serve`]. The crate stores nothing: the application sets what each
//! [`Agent`] is offered.
//!
//! A session belongs to an agent, not to its connection. A gateway may carry many agents on one WebSocket, and each is
//! admitted, throttled, moved and ended by itself: see [`Agent::is_behind_gateway`].
//!

#![doc = include_str!("../README.md")]
#![warn(missing_docs)]

mod admission;
pub mod agent;
pub mod agents;
mod budget;
mod clock;
mod duplicates;
mod exchange;
mod expiry;
mod fallback;
mod gzip;
pub mod handler;
mod http;
mod listener;
mod log_throttle;
mod offer_history;
mod outbox;
pub mod proxy_protocol;
mod requests;
pub mod server;
mod service;
pub mod settings;
mod signing;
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
pub use opamp_attestation as attestation;
pub use opamp_proto;
pub use opamp_proto::server::Transport;
pub use server::Server;
pub use service::OpampService;
pub use settings::Settings;
pub use upload::{UploadRefusal, UploadSink};
