//! Tests the two edges against each other, and the agent's against a scripted server.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on has failed")]

mod agent;
mod fixture;
mod round_trip;
mod server;
