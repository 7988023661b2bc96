//! Tests the client against a scripted server: wire traffic, application events, and regressions known from other
//! implementations. Test names start with the ID of the requirement or case.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test that cannot go on has failed"
)]

mod archives;
mod attestation;
mod commands;
mod connecting;
mod connection_settings;
mod downloads;
mod example;
mod http_requests;
mod http_retries;
mod package_hooks;
mod package_support;
mod proxy;
mod redirects;
mod remote_config;
mod stopping;
mod storage;
mod support;
mod tls;
mod websocket;
