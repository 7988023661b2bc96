//! Problem details (RFC 9457): the format of every error under /api/v1.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;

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

/// An error or warning in a file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConfigProblem {
    /// The name of the file.
    pub file: String,
    /// Line number, starting at 1; 0 if the problem applies to the whole file.
    pub line: u32,
    /// Column in characters, starting at 1; 0 if the problem applies to the whole line.
    pub column: u32,
    /// `error` (the file is rejected) or `warning`.
    #[schema(value_type = states::Severity)]
    pub severity: String,
    /// Description of the problem.
    pub message: String,
}
