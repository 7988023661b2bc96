//! The only crate that speaks SQL: agents, credentials, accounts, sealed secrets, settings, in SQLite or PostgreSQL.
//! Everything goes through [`Store`]: one thread writes (group commit), a few threads read. Other crates see
//! types of `model` and the requests and answers declared here, never a row or a connection. Statements are
//! written once, against `sql`; `postgres` has what is specific to that database.
//!
//! Reading order: [`options`], `store` (the handle), `writer` and `reader`, `migrate`, [`cluster`]; then what is stored:
//! [`agents`], [`configs`], [`assignments`], [`credentials`], [`accounts`] and [`sessions`], [`api_tokens`], [`audit`],
//! [`answers`], [`secrets`], [`views`]; [`hosting`] (hosts and what runs on them).

pub mod accounts;
pub mod agents;
pub mod alerts;
pub mod answers;
pub mod api_tokens;
pub mod assignments;
pub mod audit;
mod backup;
mod blobs;
mod charts;
pub mod cluster;
mod config_secrets;
pub mod configs;
mod copy;
pub mod credentials;
pub mod hosting;

mod error;
mod migrate;
mod open;
pub mod options;
mod packages;
mod postgres;
mod queue;
mod reader;
mod rejections;
mod restarts;
mod retention;
pub mod secrets;
pub mod sessions;
mod sql;
mod store;
mod token_rotations;
pub mod trust;
mod value;
mod version;
pub mod views;
pub mod webhooks;
mod writer;

pub use accounts::{NewUser, UserChange};
pub use agents::{
    AgentBinding, AgentCounts, AgentName, AgentPage, AgentQuery, AgentSort, AgentWrite, AssignmentCount,
    Cursor, EnrolOutcome, Enrolment, Forgotten, HealthFilter, LabelReport, LabelTarget, Mark, MatchCounts,
    Preview, PreviewAgent, PreviewOutcome, PreviewQuery, Replaced, SessionStart, SortKey, VersionCount,
    WriteReport,
};
pub use answers::{Claim, KeyedRequest};
pub use api_tokens::{ApiAccess, NewApiToken};
pub use assignments::{AssignmentChange, Override};
pub use audit::{Actor, ActorKind, AuditEntry, AuditOrder, AuditQuery, AuditRecord};
pub use config_secrets::ConfigSecret;
pub use configs::{
    Added, Changed, ConfigPage, ConfigRow, HistoryRow, NewRevision, RevisionRow, Seen, StoredFile,
};
pub use copy::{Counts, DatabaseCopy, RESTORED_AT, RESTORED_FROM};
pub use credentials::NewCredential;
pub use error::StoreError;
pub use hosting::counts::{HostMark, ServiceMark};
pub use hosting::deploy::NewDeployment;
pub use hosting::files::NewFile;
pub use hosting::host_logs::LinesAllowed;
pub use hosting::hosts::{HostChange, HostRemoved, Unless};
pub use hosting::join::{JoinAttempt, Joined, NewJoinToken};
pub use hosting::links::{HostLink, HostSession};
pub use hosting::loads::{HostLoad, HostPorts, HostRows};
pub use hosting::steps::{ProjectWrite, Reported};
pub use options::{OpenOptions, Purpose};
pub use packages::{PackageFile, PackageRow};
pub use postgres::{DatabaseHealth, PostgresError, check_url, database_address, import, inspect, redact_url};
pub use rejections::Rejection;
pub use restarts::RestartRow;
pub use retention::Retention;
pub use secrets::SealedSecret;
pub use sessions::{FIRST_LOGIN, NewSession};
pub use store::Store;
pub use token_rotations::TokenRotation;
pub use version::Expected;
pub use views::{NewView, ViewAdded, ViewRow};
