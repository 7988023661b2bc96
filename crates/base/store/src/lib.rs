//! Persistence in SQLite or PostgreSQL: the engine, the migrations of both products, and the tables that they share.
//! `fleet-store` and `hosting-store` add their queries. All access goes through [`Store`], with one writer thread (group
//! commit) and a few reader threads. Statements are written once, against [`sql`]; `postgres` holds the PostgreSQL
//! specifics. Crates other than the stores never see a row or a connection.

pub mod accounts;
pub mod alerts;
pub mod api_tokens;
pub mod audit;
mod backup;
pub mod blobs;
pub mod channels;
pub mod charts;
pub mod cluster;
pub mod copy;

pub mod clock;
pub mod error;
pub mod history;
pub mod idempotency;
mod in_use;
mod migrate;
mod open;
pub mod options;
pub mod outbox;
mod postgres;
mod queue;
pub mod reader;
mod retention;
pub mod secrets;
pub mod sessions;
pub mod sql;
mod store;
pub mod value;
pub mod vault;
pub mod version;
pub mod writer;

pub use accounts::{NewUser, UserChange};
pub use api_tokens::{ApiAccess, NewApiToken};
pub use audit::{Actor, ActorKind, AuditEntry, AuditOrder, AuditQuery, AuditRecord};
pub use copy::{Counts, DatabaseCopy, RESTORED_AT, RESTORED_FROM};
pub use error::StoreError;
pub use idempotency::{Claim, KeyedRequest};
pub use options::{OpenOptions, Purpose};
pub use postgres::{DatabaseHealth, PostgresError, check_url, database_address, import, inspect, redact_url};
pub use retention::Retention;
pub use secrets::SealedSecret;
pub use sessions::{FIRST_LOGIN, NewSession};
pub use store::Store;
pub use version::Expected;
