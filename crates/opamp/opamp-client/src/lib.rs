//! An OpAMP client: sockets, timers and storage around the agent session of `opamp-proto`.
//!
//! Send commands through [`Client`] and receive events from [`Events`]. Both transports are supported: `ws://` and
//! `wss://` open a WebSocket, while `http://` and `https://` poll. The client handles reconnects, backoff,
//! retransmission and status reports as specified; the application sets its status and handles the server's requests.
//!
//! Connection settings, client certificates, [`Packages`], custom messages and own telemetry (cargo feature
//! `own-telemetry`) are enabled on the [`Builder`] and reported through [`Events::next_notification`].
//!
//! TLS connections go through the HTTP proxy in `HTTPS_PROXY`, unless the server is on loopback or in `NO_PROXY`.
//!

#![doc = "```no_run"]
#![doc = include_str!("../examples/minimal.rs")]
#![doc = "```"]
//! Reading order: [`Builder`], [`Client`], [`Events`] and [`Event`]. [`Storage`] and [`HeadersProvider`] are the
//! extension points. Internally, `runner.rs` is the task that owns the session, and `ws.rs` and `http.rs` are the two
//! transports, built on `dial.rs` and `tls.rs`.

#![warn(missing_docs)]

mod builder;
mod client;
mod connections;
mod dial;
mod endpoint;
mod events;
mod flows;
mod headers;
mod hook;
mod http;
mod packages;
mod runner;
mod storage;
#[cfg(feature = "own-telemetry")]
mod telemetry;
mod tls;
mod ws;

pub use builder::{BuildError, Builder};
pub use client::Client;
pub use connections::{OtherConnections, TelemetrySettings};
pub use endpoint::{Endpoint, InvalidEndpoint};
pub use events::{Event, Events, Notification, RemoteConfig};
pub use headers::{HeadersFuture, HeadersProvider};
pub use hook::HookFuture;
pub use opamp_proto as proto;
pub use opamp_proto::agent::{ConnectionState, CustomMessageError, Saved, SavedConfig, Timing};
#[cfg(feature = "own-telemetry")]
pub use opentelemetry;
pub use packages::{InvalidPackageKey, Package, PackageHook, PackageLimits, Packages};
pub use storage::{FileStorage, MemoryStorage, Storage};
#[cfg(feature = "own-telemetry")]
pub use telemetry::{OwnTelemetry, TelemetryError};
pub use tls::{InvalidTls, SpkiPin, Tls};
