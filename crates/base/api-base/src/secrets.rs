//! Request body for setting a project secret or a configuration secret.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Body of `PUT /projects/{project}/secrets/{name}`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetSecret {
    /// The content (at most 512 KiB), base64-encoded.
    pub content: String,
}

impl std::fmt::Debug for SetSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SetSecret { .. }")
    }
}
