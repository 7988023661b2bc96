//! JSON types and client calls for the fleet routes.

pub mod agents;
pub mod assignments;
pub mod attestation;
pub mod client;
pub mod commands;
pub mod components;
pub mod config_secrets;
pub mod configs;
pub mod connections;
pub mod data_diff;
pub mod history;
pub mod impact;
pub mod labels;
pub mod layers;
pub mod loss;
pub mod overview;
pub mod packages;
pub mod samples;
mod states;
pub mod strategy;
pub mod telemetry;
pub mod tokens;
pub mod trust;
pub mod upgrades;
pub mod usage;
pub mod views;

pub use client::Client;
