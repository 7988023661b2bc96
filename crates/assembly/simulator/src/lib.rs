//! A deterministic simulation of the whole product. The real server runs on a paused clock, against models of hosts,
//! agents and a chat service that know the ground truth. A seed generates a [`script::Script`] of user actions and
//! faults, [`run`] checks the invariants while it plays, and [`shrink`] reduces a failure to a regression script.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a panic is a finding")]

mod alerts;
mod api;
pub mod apps;
mod bucket;
pub mod campaign;
mod faults;
mod fleet;
mod hosting;
pub mod models;
pub mod operation;
pub mod replay;
pub mod routes;
pub mod run;
pub mod scramble;
pub mod script;
mod server;
pub mod shrink;
mod sources;
mod teams;
pub mod violation;
mod world;
