//! The core of hosting. `live` tracks the connected hosts, `domains` computes ingress routes and certificates, and
//! `services` plans deployments and decides what each host runs.

pub mod domains;
pub mod guard;
pub mod live;
pub mod services;
