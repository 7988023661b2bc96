//! Black-box tests of the endpoint over loopback sockets, with a scripted client. One module per topic. Test names
//! start with the ID of the requirement that they cover.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on has failed")]

mod admission;
mod application;
mod attestation;
mod closing;
mod commands;
mod duplicates;
mod gateways;
mod library;
mod limits;
mod plain_http;
mod throttling;
mod websocket;
