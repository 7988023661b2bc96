//! Pure scheduling logic: where replicas run, how an update proceeds, and what each host should run. The control plane
//! stores and sends these decisions. They depend only on stored state and on the hosts' latest reports.
//!
//! Reading order: `host_view` (inputs), `place` (host selection), `leftover` (existing data for new volumes), `spread`
//! (spreading replicas), `verdict` (whether a release works), `decide` (a project's next changes), `step` (the
//! updater), `watch` (failures of ready replicas), `migration` (whether data allows a rollback), `address` (address
//! allocation), `blocks` (subnet conflicts), `desired` (a host's desired state), `hash`.

pub mod access;
pub mod address;
pub mod adoption;
pub mod anonymous;
pub mod blocks;
pub mod canary;
pub mod capacity;
pub mod certificates;
pub mod conditions;
pub mod copy;
pub mod data_steps;
mod decide;
pub mod describe;
pub mod desired;
pub mod evacuation;
pub mod exposure;
pub mod failover;
pub mod global;
pub mod hash;
pub mod host_view;
pub mod ingress;
pub mod jobs;
pub mod leftover;
pub mod mesh;
pub mod migration;
pub mod mobility;
pub mod moves;
pub mod place;
pub mod platform;
pub mod published;
pub mod readiness;
pub mod reindex;
pub mod restore;
pub mod running;
pub mod size;
pub mod spread;
pub mod stable;
pub mod step;
pub mod storage;
pub mod telemetry;
pub mod traffic;
pub mod trash;
pub mod verdict;
pub mod watch;

pub use blocks::{HostSubnets, OccupiedSubnet};
pub use decide::{Decision, Input, Observed, RehearsalGate, decide};
pub use desired::{FileContent, HostInputs, desired_state};
pub use host_view::{Drained, HostMemory, HostView, IsolatedNetworks, Presence, Routes};
pub use place::{PlacementResult, Refusal, place};
pub use step::{Change, Step, unconfirmed};
