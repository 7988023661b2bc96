//! A client for /api/v1, with request and response types and problem details.
//!
//! This crate is frozen so that programs written against a release keep compiling. It ignores fields that newer servers
//! add. The server's tests use it; the binary does not.

#![warn(missing_docs)]

pub mod adoption;
pub mod agents;
pub mod alerts;
pub mod api_tokens;
pub mod assignments;
pub mod audit;
pub mod availability;
pub mod builds;
pub mod client;
pub mod cluster;
pub mod commands;
pub mod components;
pub mod config_secrets;
pub mod configs;
pub mod connections;
pub mod history;
pub mod hosts;
pub mod impact;
pub mod ingress;
pub mod jobs;
pub mod labels;
pub mod layers;
pub mod mesh;
pub mod overview;
pub mod packages;
pub mod problem;
pub mod registry;
pub mod scopes;
pub mod services;
pub mod session;
pub mod shown;
mod states;
pub mod streams;
pub mod supervisor;
pub mod tasks;
pub mod telemetry;
pub mod tokens;
pub mod trust;
pub mod upgrades;
pub mod uploads;
pub mod users;
pub mod views;
pub mod volumes;
pub mod webhooks;

pub use client::{Answer, Client, ClientError, Hints, Trust};
pub use problem::Problem;
pub use shown::without_user;
