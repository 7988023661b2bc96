//! Persistence in SQLite or PostgreSQL; the only crate that contains SQL. All access goes through [`Store`], with one
//! writer thread (group commit) and a few reader threads. Other crates see `model` types and the request and result
//! types declared here, never a row or a connection. Statements are written once, against `sql`; `postgres` holds the
//! PostgreSQL specifics.
//!
//! Reading order: [`options`], `store` (the handle), `writer` and `reader`, `migrate`, [`cluster`]; then the data:
//! [`agents`], [`configs`], [`assignments`], [`credentials`], [`accounts`] and [`sessions`], [`api_tokens`], [`audit`],
//! [`idempotency`], [`secrets`], [`views`]; [`hosting`] (hosts and their workloads).

pub mod accounts;
pub mod agents;
pub mod alerts;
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
pub mod idempotency;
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
    Cursor, EnrolOutcome, Enrolment, ForgetOutcome, HealthFilter, LabelReport, LabelTarget, Mark,
    MatchCounts, Preview, PreviewAgent, PreviewOutcome, PreviewQuery, Replaced, SessionStart, SortKey,
    VersionCount, WriteReport,
};
pub use api_tokens::{ApiAccess, NewApiToken};
pub use assignments::{AssignmentChange, Override};
pub use audit::{Actor, ActorKind, AuditEntry, AuditOrder, AuditQuery, AuditRecord};
pub use config_secrets::ConfigSecret;
pub use configs::{
    AddRevisionOutcome, ChangeOutcome, ConfigPage, ConfigRow, HistoryRow, NewRevision, RevisionBase,
    RevisionRow, StoredFile,
};
pub use copy::{Counts, DatabaseCopy, RESTORED_AT, RESTORED_FROM};
pub use credentials::NewCredential;
pub use error::StoreError;
pub use hosting::counts::{HostSummary, ServiceCounts};
pub use hosting::deploy::NewDeployment;
pub use hosting::files::NewFile;
pub use hosting::host_logs::LogBudget;
pub use hosting::hosts::{HostChange, HostRemoved, RemovalGuard};
pub use hosting::join::{JoinAttempt, JoinOutcome, NewJoinToken};
pub use hosting::links::{HostLink, HostSession};
pub use hosting::loads::{HostLoad, HostPorts, HostRows};
pub use hosting::steps::{ProjectWrite, TimedReport};
pub use idempotency::{Claim, KeyedRequest};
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
pub use views::{CreateViewOutcome, NewView, ViewRow};
