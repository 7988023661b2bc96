//! The server as a whole, in this process, on ports that the kernel chooses: agents on bare sockets on one side, the
//! API on the other. One file for each thing that an operator relies on; `world` starts the server.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on has failed")]

mod access;
mod adoption;
mod api_errors;
mod archive;
mod audit;
mod blocks;
mod bridge;
mod compose;
mod config_secrets;
mod configs;
mod connections;
mod console;
mod domains;
mod enrolment;
mod events;
mod excess;
mod fleet;
mod guards;
mod history;
mod hosting;
mod hosts;
mod idempotency;
mod inventory;
mod labels;
mod large;
mod limits;
mod login;
mod lost_hosts;
mod metrics;
mod networks;
mod offers;
mod openapi;
mod packages;
mod persistence;
mod proxies;
mod recovery;
mod restore;
mod revisions;
mod rollout_gates;
mod rollout_status;
mod routes;
mod settling;
mod setup;
mod spread;
mod streams;
mod tasks;
mod telemetry_gate;
mod trust;
mod upgrades;
mod versions;
mod webhooks;
mod words;
mod world;
