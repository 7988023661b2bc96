//! Records that a host keeps for the server, which imports them if its database has fallen behind. They are sealed, so
//! the host can neither read nor forge them.

pub mod server_backups;

use serde::{Deserialize, Serialize};

use self::server_backups::{ServerBackups, ServerBackupsKept};
use crate::limits::{MAX_ITEMS, MAX_SHORT_TEXT_CHARS, MAX_TEXT_CHARS};
use crate::trim::{Trim, sanitize_line};

/// The feature of an agent that answers `records_request`, and removes a state's `retired_replica_ids`.
pub const FEATURE: &str = "records";
/// The largest content of a record, in bytes.
pub const MAX_RECORD: usize = 4 << 20;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct KeptRecord {
    /// Letters, digits, `_` and `-`.
    pub name: String,
    pub content: String,
}

/// Writes, deletes and reads, in that order. An empty request only lists the records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct RecordsRequest {
    /// Repeated in the response.
    pub request_id: u64,
    pub write: Option<KeptRecord>,
    pub delete: Vec<String>,
    pub read: Option<String>,
    /// Asks for this alone, and needs [`server_backups::FEATURE`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server_backups: Option<Box<ServerBackups>>,
}

/// Response to `RecordsRequest`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct RecordsResult {
    pub request_id: u64,
    /// All records that the host has now.
    pub names: Vec<String>,
    /// The record that was to be read.
    pub content: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server_backups: Option<ServerBackupsKept>,
    pub error: Option<String>,
}

/// Whether a record may have this name, which is safe as that of a file.
pub fn is_name(name: &str) -> bool {
    (1..=MAX_SHORT_TEXT_CHARS).contains(&name.len())
        && name.bytes().all(|it| it.is_ascii_alphanumeric() || b"_-".contains(&it))
}

impl Trim for RecordsResult {
    fn trim(&mut self) {
        self.names.retain(|it| is_name(it));
        self.names.truncate(MAX_ITEMS);
        self.content.take_if(|it| it.len() > MAX_RECORD);
        self.error.iter_mut().for_each(|it| sanitize_line(it, MAX_TEXT_CHARS));
    }
}
