//! Pure hosting model: hosts, projects, services and releases.

#[macro_use]
extern crate model;

pub mod dump;
pub mod hosting;
pub mod lineage;
pub mod schedule;
pub mod service;
pub mod states;
pub mod wal;

pub use service::image::ImageRef;
pub use service::{ContainerSpec, ServiceSpec};
