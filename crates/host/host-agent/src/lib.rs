//! The host agent: connects out to the control plane (JOIN-1), caches the desired state and applies it. `host-proto`
//! makes the protocol decisions and `reconcile` the host decisions; this crate provides the tasks, files and sockets.
//!
//! Reading order: `options`, `identity`, `cache`; `join`; `dial`, `trust` and `socket` (the server connection); `run`
//! (task setup); `link` and `worker` (the two main tasks); `net`, `images`, `logs`, `telemetry`; `boot`,
//! `units`, `status` and `leave`.

mod atomic;
mod backup_notes;
mod blobs;
pub mod boot;
pub mod cache;
mod clock;
mod dial;
pub mod doctor;
mod domains;
mod download;
mod handles;
mod hostlog;
pub mod identity;
mod images;
pub mod join;
pub mod leave;
mod link;
mod logs;
mod machine;
mod masking;
mod net;
pub mod options;
mod otlp;
mod published;
mod records;
mod registry;
pub mod run;
mod socket;
pub mod status;
mod streams;
mod tasks;
mod telemetry;
pub mod trust;
pub mod units;
pub mod upgrade;
mod volume_check;
mod worker;

pub use boot::{BootReport, boot, serve_net};
pub use identity::{Identity, IdentityError, Joined, WireFormat};
pub use join::{Admitted, Consent, JoinFailure, JoinOptions, join, join_with};
pub use leave::{LeaveError, LeaveSummary, leave, stop_net_if_idle};
pub use options::{Options, Setting};
pub use run::{RunError, run};
pub use status::{AgentRuntimeStatus, Status, status};

/// Returns the agent's `User-Agent` header.
pub(crate) fn user_agent() -> String {
    format!("muster-agent/{}", env!("CARGO_PKG_VERSION"))
}
