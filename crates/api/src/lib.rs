//! The HTTP API under /api/v1: request and response types, problem details and a typed client.
//!
//! This crate defines only the wire format. `control-plane` implements the behaviour, and `model` defines the state
//! names. The JSON is stable: fields are added, never renamed.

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
