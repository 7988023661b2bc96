//! Test support: scripted peers, which can also misbehave in ways that no library allows.
//!
//! `raw` is a raw-socket client for testing servers. `SimAgent` is an agent built on it, `Operator` is an API client,
//! and `SimHost` is a host without a Docker engine. `FakeServer` is a raw-socket server for testing clients, and `Peer`
//! is one of its connections, with minimal HTTP and WebSocket implementations. `deadline` has the wait helpers.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test that cannot go on has failed"
)]

pub mod certificates;
pub mod deadline;
pub mod fake_server;
pub mod forge;
pub mod gateway;
pub mod git;
pub mod net;
pub mod operator;
pub mod peer;
pub mod postgres;
pub mod raw;
pub mod signing;
pub mod sim_agent;
pub mod sim_host;
pub mod websocket;

pub use certificates::TestCa;
pub use deadline::{DEADLINE, poll_until_some, until, until_async, until_some, with_deadline, within};
pub use fake_server::FakeServer;
pub use operator::Operator;
pub use peer::{Peer, Request};
pub use postgres::Postgres;
pub use sim_agent::SimAgent;
pub use sim_host::{HelloOptions, ImageBehavior, Machine, SimHost};
pub use websocket::{Frame, opcode};
