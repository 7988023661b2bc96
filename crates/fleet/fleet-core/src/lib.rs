//! The logic of fleet management; `fleet` adds the routes. `fleet-plan` holds the desired state, `configs` delivers it,
//! `assignments` changes it, `preview` shows a change's effect, and `rollouts` releases it in stages. `opamp` is the
//! protocol handler, and `runtime` assembles the features.

pub mod agents;
pub mod assignments;
pub mod attestation;
mod cluster;
mod components;
pub mod configs;
pub mod custom_messages;
pub mod enrolment;
pub mod metrics;
pub mod opamp;
mod package_download;
pub mod peers;
pub mod preview;
pub mod restarts;
pub mod revocation;
mod rollouts;
pub mod runtime;
pub mod telemetry;
mod throughput;
pub mod trust;
pub mod usage;
