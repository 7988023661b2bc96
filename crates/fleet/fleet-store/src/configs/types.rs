//! Row and result types for configurations.

use fleet_model::Slot;
use model::{ConfigId, RevisionId, RunningTime};
use store::version::Expected;

/// A configuration with its latest revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigRow {
    pub id: ConfigId,
    /// The slot that its assignments fill.
    pub slot: Slot,
    /// Unique name.
    pub name: String,
    pub description: String,
    pub created_at: RunningTime,
    /// Incremented by each description change and new revision.
    pub version: u64,
    pub latest: RevisionRow,
    /// Number of assignments.
    pub assignments: u64,
    /// Number of agents whose desired revision belongs to it.
    pub agents: u64,
}

/// A revision without its files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RevisionRow {
    /// Unique across configurations.
    pub id: RevisionId,
    pub config: ConfigId,
    /// Its number within its configuration, from 1.
    pub number: u32,
    pub author: String,
    pub message: String,
    pub created_at: RunningTime,
    /// The `config_hash` of its files.
    pub hash: Vec<u8>,
}

/// An entry in a configuration's revision history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryRow {
    pub revision: RevisionRow,
    /// Name, content type and size of each file.
    pub files: Vec<(String, String, u64)>,
    /// Number of assignments that have it as settled or target revision.
    pub assignments: u64,
}

/// One file of a revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredFile {
    /// Empty for a single unnamed file.
    pub name: String,
    /// Its MIME type.
    pub content_type: String,
    pub body: Vec<u8>,
}

/// A revision to create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewRevision {
    pub author: String,
    pub message: String,
    pub created_at: RunningTime,
    /// The `config_hash` of the files.
    pub hash: Vec<u8>,
    pub files: Vec<StoredFile>,
}

/// The state of a configuration that a new revision is based on.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RevisionBase {
    /// The expected latest revision number; `None` skips the check.
    pub revision: Option<u32>,
    /// The expected configuration versions.
    pub versions: Expected,
}

/// The result of adding a revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AddRevisionOutcome {
    /// The revision was created.
    Revision(RevisionRow),
    /// The latest revision has the same files; nothing was written.
    Unchanged(RevisionRow),
    /// It was not based on the latest revision, which is returned.
    Outdated(RevisionRow),
}

/// The result of a versioned change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChangeOutcome<T> {
    Done(T),
    /// Version conflict; nothing was changed.
    Conflict,
    /// The object does not exist.
    Unknown,
    /// Not deleted, because this many assignments and overrides use it.
    InUse(u64),
}

/// A page of configurations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigPage {
    /// Sorted by name.
    pub items: Vec<ConfigRow>,
    /// The name after which the next page starts.
    pub next: Option<String>,
    /// Number of matches across all pages.
    pub total: u64,
}
