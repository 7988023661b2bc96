//! Problem details (RFC 9457): the format of every error under /api/v1.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::configs::ConfigProblem;

/// The media type of an error body.
pub const CONTENT_TYPE: &str = "application/problem+json";

/// Problem details of a failed request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// A stable name for the kind of problem: `urn:muster:problem:<word>`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Short summary of the problem type, the same for every occurrence.
    pub title: String,
    /// The HTTP status.
    pub status: u16,
    /// Explanation of this occurrence, with the fix if known.
    pub detail: String,
    /// The invalid query parameter, path segment or body field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
    /// Per-file problems, when configuration files were rejected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<ConfigProblem>,
}
