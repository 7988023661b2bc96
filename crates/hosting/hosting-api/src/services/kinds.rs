//! What a project is for, and the login of one that is locked.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;

/// Body of `PUT /projects/{project}/kind`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetKind {
    /// `production` or `staging`.
    #[schema(value_type = states::SettableProjectKind)]
    pub kind: String,
    /// For a staging, the project whose access rules it inherits. Default: the one that it has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub production: Option<String>,
}

/// The login of a project that holds production's data without being production. Such a project has no cron jobs,
/// outbound traffic or published ports.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProjectLock {
    /// The user that its domains ask for.
    pub user: String,
    /// `null` for viewers.
    #[schema(required)]
    pub password: Option<String>,
}
