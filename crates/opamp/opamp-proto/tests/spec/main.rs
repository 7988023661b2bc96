//! OpAMP conformance tests for messages, frames and basic types, with one module per clause. Each test name starts with
//! its requirement ID from docs/CONFORMANCE.md. No test sleeps or uses the network.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on has failed")]

mod agent_attestation;
mod agent_commands;
mod agent_connection;
mod agent_connection_settings;
mod agent_custom_messages;
mod agent_driver;
mod agent_heartbeats;
mod agent_messages;
mod agent_packages;
mod agent_remote_config;
mod agent_status_compression;
mod agent_status_reports;
mod capability_bits;
mod content_hash;
mod convergence;
mod error_responses;
mod generators;
mod instance_uid;
mod message_decoding;
mod remote_config_offers;
mod reports;
mod schema_stability;
mod server_offers;
mod websocket_message_format;
mod websocket_message_size_limits;
