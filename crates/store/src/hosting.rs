//! Hosts and their workloads. Each decision about a project is written in one transaction with its consequences; host
//! reports are written when they change.
//!
//! Reading order: [`hosts`] and [`join`], [`links`] (host tokens and sessions), [`loads`] (inputs to decisions),
//! [`projects`], [`deploy`], [`steps`], [`files`], [`host_logs`], [`counts`].

mod adoption;
pub mod backups;
pub mod counts;
pub mod deploy;
mod failover;
pub mod files;
pub mod git_sources;
pub mod host_logs;
pub mod hosts;
mod image_checks;
pub mod ingress;
pub mod join;
mod json;
pub mod links;
pub mod loads;
pub mod mesh;
pub mod project_sources;
pub mod projects;
pub mod registry;
pub mod registry_grants;
pub mod sealed;
pub mod steps;
pub mod tasks;
pub mod upgrades;
