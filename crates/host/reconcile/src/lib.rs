//! Pure reconciliation logic: `plan` computes the steps that bring one host to its desired state. `host-drivers`
//! observes the host and executes them.
//!
//! Reading order: `actual` (observed state), `item` and `action` (subjects and operations), `retry` (failures and
//! backoff), `allowed` (removal safeguards), `adoption` (unclaimed workloads), `plan` (the printable result) and `run`
//! (step scheduling), then one module per resource kind.

pub mod action;
pub mod actual;
pub mod adoption;
pub mod allowed;
mod containers;
pub mod data_sets;
pub mod domain_probes;
pub mod early_check;
pub mod executor;
mod files;
pub mod firewall;
pub mod images;
pub mod item;
pub mod mesh_link;
mod networks;
pub mod plan;
pub mod probe;
pub mod ready_ports;
mod received;
pub mod report;
pub mod reporter;
pub mod retry;
pub mod run;
pub mod takeover;
pub mod uploads;
pub mod volumes;

pub use action::Action;
pub use actual::{
    Actual, Container, ContainerState, Details, EngineObjects, FileStatus, Observed, OtherHostObject,
};
pub use allowed::{AllowedActions, RefusedRemovals};
pub use item::{Item, Phase};
pub use plan::{Held, HoldReason, Plan, Refusal, Step, plan};
pub use received::ReceivedState;
pub use retry::{Attempts, RetryState, StepError, StepErrorKind};
pub use run::{Run, has_capacity};
