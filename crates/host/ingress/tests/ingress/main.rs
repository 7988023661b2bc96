//! The proxy and the ACME client on loopback.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on has failed")]

mod acme;
mod canary;
mod certificates;
mod dns;
mod failures;
mod gaps;
mod protocols;
mod routing;
mod rules;
mod support;
