//! Queries for hosts and their workloads. Each decision about a project is written in one transaction with its
//! consequences; host reports are written when they change.

mod adoption;
pub mod backups;
mod blobs;
mod cache;
mod consent;
mod copies;
pub mod counts;
mod data_steps;
pub mod deploy;
mod failover;
pub mod files;
pub mod git_sources;
pub mod host_holds;
pub mod host_logs;
pub mod hosts;
mod image_checks;
pub mod ingress;
pub mod join;
mod json;
mod kinds;
pub mod lan_access;
pub mod links;
pub mod loads;
pub mod mesh;
mod moves;
pub mod past_replicas;
mod project_lists;
pub mod project_records;
pub mod project_sources;
pub mod projects;
pub mod recovery;
pub mod registry;
pub mod registry_grants;
pub mod removed_services;
pub mod sealed;
pub mod sent;
pub mod steps;
pub mod tasks;
mod transitions;
pub mod trash;
pub mod upgrades;
mod usage;
pub mod usage_marks;

pub use consent::Consent;
pub use counts::HostSummary;
pub use deploy::{NewDeployment, PlanRecord};
pub use files::NewFile;
pub use host_logs::LogBudget;
pub use hosts::{HostChange, HostRemovalOutcome, RemovalGuard};
pub use join::{JoinAttempt, JoinOutcome, NewJoinToken};
pub use links::{HostLink, HostSession};
pub use loads::{HostLoad, HostPorts, HostRows};
pub use steps::{ProjectWrite, TimedReport};

/// The shared store, extended with the hosting queries. Clones share a cache.
#[derive(Debug, Clone)]
pub struct Store {
    base: store::Store,
    cache: std::sync::Arc<cache::Cache>,
}

impl From<store::Store> for Store {
    fn from(store: store::Store) -> Self {
        Self { base: store, cache: Default::default() }
    }
}

impl std::ops::Deref for Store {
    type Target = store::Store;

    fn deref(&self) -> &Self::Target {
        &self.base
    }
}
