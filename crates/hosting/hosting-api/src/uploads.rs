//! /api/v1/blobs, and deploy requests that refer to blobs.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A file or directory as a tar archive whose only top-level entry is `root`. A FIFO entry marks a path to leave
/// unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Upload {
    /// SHA-256 of the blobs that form the archive, in order; at most 128.
    pub chunks: Vec<String>,
    /// How many files and symbolic links it has.
    pub files: u64,
    /// Their total size.
    pub size_bytes: u64,
    /// Whether it is one text file, which two replicas can share during an update.
    #[serde(default)]
    pub text_file: bool,
}
