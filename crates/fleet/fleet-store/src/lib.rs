//! Fleet queries and the attribute index.

pub mod agents;
pub mod assignments;
mod config_secrets;
pub mod configs;
pub mod credentials;
pub mod outlines;
mod packages;
mod rejections;
mod restarts;
pub mod samples;
mod token_rotations;
pub mod trust;
pub mod usage;
mod value;
pub mod views;
mod writer;

pub use agents::cursor::Cursor;
pub use agents::enrol::{EnrolOutcome, Enrolment};
pub use agents::forget::ForgetOutcome;
pub use agents::labels::{LabelReport, LabelTarget};
pub use agents::placements::{AgentName, AssignmentCount};
pub use agents::precedence::MatchCounts;
pub use agents::preview::{AssignmentPreview, PreviewAgent, PreviewOutcome, PreviewQuery};
pub use agents::query::{AgentCounts, AgentPage, AgentQuery, AgentSort, HealthFilter, SortKey};
pub use agents::row::AgentBinding;
pub use agents::stats::VersionCount;
pub use agents::write::{AgentWrite, PresenceChange, Replaced, SessionStart, WriteReport};
pub use assignments::{AssignmentChange, Override};
pub use config_secrets::ConfigSecret;
pub use configs::types::{
    AddRevisionOutcome, ChangeOutcome, ConfigPage, ConfigRow, HistoryRow, NewRevision, RevisionBase,
    RevisionRow, StoredFile,
};
pub use credentials::NewCredential;
pub use packages::{PackageFile, PackageRow};
pub use rejections::Rejection;
pub use restarts::{CommandId, DueRestart, RestartReport, RestartRow, RestartStages, RestartTarget};
pub use token_rotations::TokenRotation;
pub use views::{CreateViewOutcome, NewView, ViewRow};

/// The shared store, extended with the fleet queries.
#[derive(Debug, Clone)]
pub struct Store(store::Store);

impl Store {
    /// Like [`store::Store::open`], with the writer state that the attribute index needs.
    pub fn open(options: store::OpenOptions, now: model::WallTime) -> Result<Self, store::StoreError> {
        store::Store::open_with(options, now, Box::<writer::AgentIndex>::default()).map(Self)
    }

    /// Returns a handle to the shared store.
    pub fn base(&self) -> store::Store {
        self.0.clone()
    }
}

impl std::ops::Deref for Store {
    type Target = store::Store;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}
