//! The settings for projects with `x-muster.telemetry`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Response of `GET /app-telemetry`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AppTelemetry {
    /// The backend's OTLP/HTTP URL; `null` until it is set.
    #[schema(required)]
    pub endpoint: Option<String>,
    /// Names of the headers that are sent to the backend.
    pub headers: Vec<String>,
    /// The Collector's image.
    pub image: String,
    /// The Collector's path in that image.
    pub executable: String,
    /// The projects that have a Collector.
    pub projects: Vec<String>,
    /// The projects with settings of their own.
    #[serde(default)]
    pub backends: Vec<ProjectBackend>,
}

/// Where one project sends its telemetry.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProjectBackend {
    /// The project.
    pub project: String,
    /// The backend's OTLP/HTTP URL.
    pub endpoint: String,
    /// Names of the headers that are sent to the backend.
    pub headers: Vec<String>,
}

/// Body of `PATCH /app-telemetry`. Omitted or `null` fields are unchanged.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetAppTelemetry {
    /// Change the settings of this project alone. It never gets the server's headers or token. A project in a team's scope
    /// needs such settings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// The backend's OTLP/HTTP URL, without `/v1/traces`. Required the first time.
    pub endpoint: Option<String>,
    /// All headers for the backend.
    pub headers: Option<BTreeMap<String, String>>,
    /// The Collector's image.
    pub image: Option<String>,
    /// The Collector's path in that image.
    pub executable: Option<String>,
    /// The token that the Collectors enrol with. Required the first time.
    pub enrolment_token: Option<String>,
}

impl std::fmt::Debug for SetAppTelemetry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SetAppTelemetry").finish_non_exhaustive()
    }
}
