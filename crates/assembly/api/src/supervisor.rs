//! /api/v1/supervisor: installing `muster supervisor` on a machine.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Response of `GET /supervisor/install`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SupervisorInstall {
    /// A shell command that installs the supervisor and its systemd unit. Run it as root, with an enrolment token in
    /// the exported variable `OPAMP_TOKEN`.
    pub command: String,
}
