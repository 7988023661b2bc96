//! Integration tests of the whole server, in process on ephemeral ports, with agents on raw sockets and the HTTP API.
//! There is one file per feature; `fixture::TestServer` starts the server.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on has failed")]

mod access;
mod agreement;
mod api_errors;
mod archive;
mod audit;
mod browser_reads;
mod channels;
mod conditional_writes;
mod console;
mod events;
mod fixture;
mod fleet;
mod forms;
mod git_sources;
mod guards;
mod history;
mod holds;
mod hosting;
mod idempotency;
mod judgement;
mod login;
mod metrics;
mod openapi;
mod ordinary_input;
mod ownership;
mod proxies;
mod restore;
mod routes;
mod server_backups;
mod setup;
mod simulation;
mod source_decisions;
mod state_names;
mod status;
mod team_isolation;
mod user_sessions;
mod versions;
mod webhooks;

/// As in the binary. A test's server spends much of its time allocating.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
