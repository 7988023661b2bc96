//! The drain request and its response (REQ-7). The desired state stops the replicas; the response confirms it from the
//! host's engine, so "drained" never relies on a stale report.

use serde::{Deserialize, Serialize};

use crate::id::ReplicaId;
use crate::report::ReplicaReport;

/// The feature that an agent announces if it answers [`Maintenance`].
pub const FEATURE: &str = "maintenance";
/// Maximum number of replicas in a `MaintenanceStatus`.
pub const MAX_REMAINING: usize = 4096;

/// A drain request.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct Maintenance {
    /// Echoed in the response.
    pub maintenance_id: u64,
    /// Replicas that keep running. All others leave the host or stop.
    pub keep: Vec<ReplicaId>,
}

/// Drain progress.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct MaintenanceStatus {
    /// The id of the request.
    pub maintenance_id: u64,
    /// Replicas that should stop and still run; absent while the engine does not respond.
    pub remaining: Option<Vec<ReplicaId>>,
}

impl Maintenance {
    /// Builds the response from the host's replica reports.
    pub fn status(&self, replicas: Option<&[ReplicaReport]>) -> MaintenanceStatus {
        let remains = |it: &&ReplicaReport| it.state.is_active() && !self.keep.contains(&it.replica_id);
        let remaining =
            replicas.map(|all| all.iter().filter(remains).map(|it| it.replica_id.clone()).collect());
        MaintenanceStatus { maintenance_id: self.maintenance_id, remaining }
    }
}
