//! An OpAMP client: sockets, timers and storage around the agent session of `opamp-proto`. Start with [`Builder`],
//! [`Client`] and [`Events`]. [`Storage`] and [`HeadersProvider`] are the extension points.
//!

#![doc = include_str!("../README.md")]
// The features share small helpers. A build with the default features finds those that nothing uses.
#![cfg_attr(not(feature = "default"), allow(dead_code))]
#![warn(missing_docs)]

#[cfg(feature = "attestation")]
mod attestation_check;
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
#[cfg(feature = "packages")]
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
#[cfg(feature = "attestation")]
pub use opamp_attestation as attestation;
pub use opamp_proto as proto;
pub use opamp_proto::agent::{CommandLog, ConnectionState, CustomMessageError, Saved, SavedConfig, Timing};
#[cfg(feature = "own-telemetry")]
pub use opentelemetry;
#[cfg(feature = "packages")]
pub use packages::{InvalidPackageKey, Package, PackageFetcher, PackageHook, PackageLimits, Packages};
pub use storage::{FileStorage, MemoryStorage, Storage};
#[cfg(feature = "own-telemetry")]
pub use telemetry::{OwnTelemetry, TelemetryError};
pub use tls::{InvalidTls, SpkiPin, Tls};
