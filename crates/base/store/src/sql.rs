//! One synchronous interface to SQLite and PostgreSQL, shaped like rusqlite's, whose value types it uses.
//!
//! A statement is written once, with `?1` placeholders; `postgres::dialect` lists what is translated. Loops over many
//! agents avoid a round trip per row with [`Statement::prefetch`], [`Statement::submit`] and
//! [`Statement::submit_batched`].

mod error;
pub mod params;
mod row;
pub mod scopes;
mod statement;
mod work;

pub use error::{Error, OptionalExtension, Result};
pub use params::{Params, params_from_iter};
pub use row::{Row, Rows};
pub use rusqlite::params;
pub use statement::Statement;
pub(crate) use work::Meter;
pub use work::Work;

use crate::postgres::{self, Session};

/// A connection that belongs to one thread.
pub enum Connection {
    Sqlite(rusqlite::Connection),
    Postgres(Box<Session>),
}

impl Connection {
    /// An empty SQLite database, for tests.
    pub fn in_memory() -> Result<Self> {
        Ok(Self::Sqlite(rusqlite::Connection::open_in_memory()?))
    }

    pub const fn is_postgres(&self) -> bool {
        matches!(self, Self::Postgres(_))
    }

    /// Picks the SQL for this database, where no single statement works or performs well on both.
    pub const fn dialect<'a>(&self, sqlite: &'a str, postgres: &'a str) -> &'a str {
        if self.is_postgres() { postgres } else { sqlite }
    }

    pub fn prepare_cached(&self, sql: &str) -> Result<Statement<'_>> {
        Ok(match self {
            Self::Sqlite(conn) => Statement::Sqlite(conn.prepare_cached(sql)?),
            Self::Postgres(session) => Statement::Postgres(session, sql.to_owned()),
        })
    }

    pub fn execute(&self, sql: &str, params: impl Params) -> Result<usize> {
        self.prepare_cached(sql)?.execute(params)
    }

    pub fn query_row<T>(
        &self,
        sql: &str,
        params: impl Params,
        read: impl FnOnce(&Row<'_>) -> Result<T>,
    ) -> Result<T> {
        self.prepare_cached(sql)?.query_row(params, read)
    }

    /// Runs statements without parameters, untranslated.
    pub fn execute_batch(&self, sql: &str) -> Result<()> {
        match self {
            Self::Sqlite(conn) => Ok(conn.execute_batch(sql)?),
            Self::Postgres(session) => Ok(session.execute_batch(sql)?),
        }
    }

    /// Begins a transaction that excludes every other writer, in any process.
    pub fn begin_write(&self) -> Result<()> {
        match self {
            Self::Sqlite(conn) => Ok(control(conn, "BEGIN IMMEDIATE")?),
            Self::Postgres(session) => Ok(session.begin(postgres::BEGIN_WRITE)?),
        }
    }

    /// Until the guard is dropped, every statement sees the same committed state.
    pub fn snapshot(&self) -> Result<Snapshot<'_>> {
        match self {
            Self::Sqlite(conn) => control(conn, "BEGIN")?,
            Self::Postgres(session) => session.begin("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")?,
        }
        Ok(Snapshot(self))
    }

    pub fn commit(&self) -> Result<()> {
        match self {
            Self::Sqlite(conn) => Ok(control(conn, "COMMIT")?),
            Self::Postgres(session) => Ok(session.commit()?),
        }
    }

    /// Ends the open transaction, if there is one.
    pub fn rollback(&self) {
        match self {
            Self::Sqlite(conn) if conn.is_autocommit() => {}
            Self::Sqlite(conn) => {
                if let Err(error) = control(conn, "ROLLBACK") {
                    tracing::error!(error = &error as &dyn std::error::Error, "rollback failed");
                }
            }
            Self::Postgres(session) => session.rollback(),
        }
    }

    /// Drops the results of every [`Statement::prefetch`].
    pub fn clear_prefetched(&self) {
        if let Self::Postgres(session) = self {
            session.prefetched().clear();
        }
    }
}

/// Begins or ends a transaction. Compiling the statement would cost more than a small read.
fn control(conn: &rusqlite::Connection, sql: &str) -> rusqlite::Result<()> {
    conn.prepare_cached(sql)?.raw_execute().map(drop)
}

/// A read-only transaction.
pub struct Snapshot<'c>(&'c Connection);

impl std::ops::Deref for Snapshot<'_> {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        self.0
    }
}

impl Drop for Snapshot<'_> {
    fn drop(&mut self) {
        self.0.rollback();
    }
}
