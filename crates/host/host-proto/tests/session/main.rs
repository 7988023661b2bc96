//! Runs the agent and server state machines against each other on a virtual clock, over unreliable connections.
//! `world.rs` simulates the network; `control.rs` and `host.rs` drive the two sides.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on has failed")]

mod admission;
mod chaos;
mod connect;
mod control;
mod fixture;
mod host;
mod queue;
mod state;
mod token;
