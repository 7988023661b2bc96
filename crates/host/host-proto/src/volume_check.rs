//! Asks a host about the disk of its volumes, and optionally about one volume.

use serde::{Deserialize, Serialize};

use crate::id::DataSetId;
use crate::limits::MAX_TEXT_CHARS;
use crate::task::backup::MAX_NOTED_BACKUPS;
use crate::trim::{Trim, sanitize_line};

/// A request for hosts with the feature [`crate::task::sync::FEATURE`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct VolumeCheck {
    /// Repeated in the response.
    pub check_id: u64,
    /// The volume's name in the engine.
    #[serde(default)]
    pub volume: Option<String>,
    /// Whether to count the volume's size, which takes time.
    #[serde(default)]
    pub measure: bool,
    /// Asks for the backups that the host has noted under this data set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_set: Option<DataSetId>,
}

/// Response to `VolumeCheck`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct VolumeChecked {
    pub check_id: u64,
    /// Free space on the disk of the engine's volumes.
    pub free_bytes: Option<u64>,
    /// The space that the volume occupies; a lower bound if counting took too long.
    pub bytes: Option<u64>,
    /// Whether a running container mounts the volume; absent while the engine does not respond.
    pub in_use: Option<bool>,
    /// Whether a container with a network mounts it, even a stopped one. One that loads a dump has no network.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub is_served: Option<bool>,
    /// Why the volume cannot be read.
    pub error: Option<String>,
    /// The IDs of the noted backups, the oldest first; absent if they cannot be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub noted_backups: Option<Vec<String>>,
}

impl Trim for VolumeChecked {
    fn trim(&mut self) {
        self.error.iter_mut().for_each(|it| sanitize_line(it, MAX_TEXT_CHARS));
        self.noted_backups.iter_mut().for_each(|noted| noted.truncate(MAX_NOTED_BACKUPS));
    }
}
