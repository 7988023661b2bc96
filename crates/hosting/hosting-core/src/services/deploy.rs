//! Plans and starts deployments. Only `io` awaits, or uses the store, the live hosts or the clock. Every other module is
//! a pure function of what `io` has loaded, so a preview and a real deployment decide alike.
//!
//! 1. `validate` combines a request with the project's `intent`, and decides which `overrides` hold.
//! 2. `draft` chooses each service's release. Without files, `rollback`, `lifecycle`, `undo` or `trash` does.
//! 3. `placement` chooses hosts.
//! 4. `review` adds risks, warnings and refusals, and `render` turns them into text.
//!
//! Each stage's inputs are loaded just before it, because the previous stage says which hosts and rows matter.

mod binds;
mod build_arguments;
mod copy;
mod draft;
mod error;
mod generated;
mod history;
mod host_access;
mod ids;
mod intent;
mod io;
mod lifecycle;
mod missing_inputs;
mod overrides;
mod passwords;
mod pending_commit;
mod placement;
mod plan;
mod preview;
mod refusal;
mod rejected;
mod releases;
mod renames;
mod render;
mod request;
mod review;
mod rollback;
mod sqlite_files;
#[cfg(test)]
mod tests;
mod trash;
mod undo;
mod validate;
mod warning;

pub use error::DeployError;
pub use history::release_changes;
use hosting_model::states::ServiceChange as Change;
pub use intent::ProjectIntent;
pub use io::{current_request, new_databases, origin, stays_rolled_back, stored_choices};
pub use lifecycle::ProjectAction;
pub use overrides::is_removed;
pub use pending_commit::PendingCommit;
pub use plan::{DeploymentPlan, ServicePlan};
pub use refusal::{PlanRefusal, ScopeRefusal, TelemetryRefusal, TrashedName};
pub use render::render;
pub use request::{SuppliedFile, ValidatedDeployment};
pub use undo::{Undo, UndoRequest};
pub use warning::{HostWarning, PlanWarning};
