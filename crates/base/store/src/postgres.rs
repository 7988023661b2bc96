//! PostgreSQL support: connections, SQL translation, and transfer to and from SQLite.
//!
//! Each store thread drives its own connection on its own single-threaded runtime.

mod certificate;
mod commits;
mod connect;
mod defaults;
mod dialect;
mod error;
mod health;
mod link;
mod prefetch;
pub(crate) mod schema;
mod session;
mod tls;
pub(crate) mod transfer;
mod url;
mod value;

pub(crate) use connect::SessionRole;
pub(crate) use error::ErrorKind;
pub use error::PostgresError;
pub use health::{DatabaseHealth, inspect};
pub(crate) use session::Session;
pub use transfer::import;
pub(crate) use url::Target;
pub use url::{check_url, database_address, redact_url};
pub(crate) use value::Table;

/// Takes the write lock of this schema. Later statements see all that its previous holder committed.
pub(crate) const BEGIN_WRITE: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; SELECT pg_advisory_xact_lock(1836282994, hashtext(current_schema()))";

/// The database clock, in milliseconds since 1970.
pub(crate) const NOW: &str = "CAST(extract(epoch FROM clock_timestamp()) * 1000 AS BIGINT)";

/// Runs blocking work on a thread of its own: a session's runtime cannot be used from within the caller's.
pub(crate) fn off_runtime<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| scope.spawn(work).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
