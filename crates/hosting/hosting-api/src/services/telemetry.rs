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
}

/// Body of `PATCH /app-telemetry`. Omitted or `null` fields are unchanged.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetAppTelemetry {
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
