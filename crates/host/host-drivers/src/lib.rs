//! The only crate that touches a host: its container engine, firewall, files, DNS and published ports. It observes the
//! host and executes what `reconcile` plans, and makes no decisions itself.

pub mod bridges;
pub mod dns;
pub mod docker;
pub mod domain_probes;
pub mod drivers;
pub mod facts;
pub mod files;
pub mod forward;
pub mod health;
pub mod listeners;
pub mod mesh;
pub mod metrics;
pub mod netd;
pub mod nft;
pub mod postgres_dump;
pub mod ready_ports;
pub mod uploads;
pub mod used_subnets;
