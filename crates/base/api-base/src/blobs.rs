//! Requests to the blob store.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Largest blob in bytes. Longer content is split (R25).
pub const MAX_BLOB: usize = 2 << 20;

/// Body and response of `POST /blobs/missing`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BlobList {
    /// SHA-256 of each blob, in lowercase hexadecimal.
    pub items: Vec<String>,
}
