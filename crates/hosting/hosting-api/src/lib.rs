//! JSON types and client calls for the hosting routes.

pub mod adoption;
pub mod availability;
pub mod backup_data;
pub mod builds;
pub mod client;
pub mod hosts;
pub mod ingress;
pub mod jobs;
pub mod mesh;
pub mod moves;
pub mod project_backups;
pub mod registry;
pub mod rehearsals;
pub mod services;
mod states;
pub mod streams;
pub mod supervisor;
pub mod tasks;
pub mod trash;
pub mod upgrades;
pub mod uploads;
pub mod volumes;

pub use client::Client;
