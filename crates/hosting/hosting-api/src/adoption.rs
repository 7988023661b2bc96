//! Docker Compose projects on a host, and their adoption.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// In a deploy request: adopt a project that Docker Compose runs. Requires a host that permits host access.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Adopt {
    /// The host's name or id.
    pub host: String,
    /// The project's name under Docker Compose.
    pub project: String,
    /// The project directory on the host. Defaults to the one that its containers record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub directory: Option<String>,
}

/// Response of `GET /projects/{project}/adoption`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Adoption {
    /// The host that the project was adopted on; `null` if it was not adopted.
    #[schema(required)]
    pub host: Option<String>,
    /// Relative bind mounts, such as `./data`, that are used in place. Paths that overlap one are never uploaded.
    pub paths: Vec<String>,
}

/// A project that Docker Compose created on a host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ComposeProject {
    /// Its name.
    pub name: String,
    /// Its directory on the host.
    pub directory: String,
    /// The names of its containers.
    pub containers: Vec<String>,
    /// Number of running containers.
    pub running: usize,
    /// The named volumes that they mount.
    pub volumes: Vec<String>,
    /// The Muster project that adopted it.
    #[schema(required)]
    pub adopted_as: Option<String>,
}

/// Response of `GET /hosts/{host}/compose-projects`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ComposeProjectList {
    /// The projects as the host last reported them, by name.
    pub items: Vec<ComposeProject>,
}
