//! The canary stages of a deployment.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;

/// Response of `GET /deployments/{id}/canary`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct CanaryStageList {
    /// By service, in order.
    pub items: Vec<CanaryStage>,
}

/// A period in which a service's new release gets a share of its requests.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct CanaryStage {
    /// The service's name.
    pub service: String,
    /// The new release's share.
    pub percent: u8,
    /// Stage state.
    #[schema(value_type = states::CanaryState)]
    pub state: String,
    /// RFC 3339.
    #[schema(required)]
    pub started_at: Option<String>,
    /// Who approved it.
    #[schema(required)]
    pub approved_by: Option<String>,
    /// The old release's requests in this stage.
    pub old: ReleaseTraffic,
    /// The new release's requests in this stage.
    pub new: ReleaseTraffic,
}

/// The requests for one release.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ReleaseTraffic {
    /// Number of requests.
    pub requests: u64,
    /// Number of requests with a 5xx status, or without a response from the first replica that was tried.
    pub errors: u64,
    /// An upper bound of the 95th percentile of the time to the response headers.
    #[schema(required)]
    pub p95_ms: Option<u64>,
}
