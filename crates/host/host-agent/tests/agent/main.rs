//! Tests the agent against a scripted control plane: the messages that it sends and the files that it writes. The
//! container engine and the firewall are tested in `host-drivers` and in the lab.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on has failed")]

mod connect;
mod fixture;
mod join;
