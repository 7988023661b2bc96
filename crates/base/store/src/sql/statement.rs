//! A prepared statement on either database.

use super::row::MappedRows;
use super::{Error, Params, Result, Row, Rows, work};
use crate::postgres::Session;

pub enum Statement<'c> {
    Sqlite(rusqlite::CachedStatement<'c>),
    /// The session and the SQL text. The session prepares it again after each reconnect.
    Postgres(&'c Session, String),
}

impl Statement<'_> {
    /// Returns the number of changed rows.
    pub fn execute(&mut self, params: impl Params) -> Result<usize> {
        work::count(1, 0);
        match self {
            Self::Sqlite(statement) => {
                params.bind_sqlite(statement)?;
                Ok(statement.raw_execute()?)
            }
            Self::Postgres(session, sql) => Ok(session.execute(sql, &params.into_values()?)?),
        }
    }

    /// Executes in order within a transaction, without waiting for PostgreSQL. A later statement or the commit reports
    /// a failure.
    pub fn submit(&mut self, params: impl Params) -> Result<()> {
        match self {
            Self::Sqlite(_) => self.execute(params).map(drop),
            Self::Postgres(session, sql) => Ok(session.submit(sql, &params.into_values()?)?),
        }
    }

    /// Like [`Statement::submit`], for an `INSERT … VALUES` or a plain `UPDATE`. PostgreSQL gets all rows as one
    /// statement, just before the next one that is neither batched nor prefetched. Until then, calls must not depend on
    /// each other or write the same columns of a row twice.
    pub fn submit_batched(&mut self, params: impl Params) -> Result<()> {
        match self {
            Self::Sqlite(_) => self.execute(params).map(drop),
            Self::Postgres(session, sql) => Ok(session.submit_batched(sql, params.into_values()?)?),
        }
    }

    /// On PostgreSQL, runs this query for all `keys` in one round trip. Until the store call ends, queries with one of
    /// these keys get that result: [`Statement::invalidate`] a key whose rows change and are read again. On SQLite
    /// `keys` is not even iterated.
    pub fn prefetch<P: Params>(&mut self, keys: impl IntoIterator<Item = P>) -> Result<()> {
        let Self::Postgres(session, sql) = self else { return Ok(()) };
        let keys = keys.into_iter().map(Params::into_values).collect::<Result<Vec<_>>>()?;
        Ok(session.prefetch(sql, keys)?)
    }

    /// Drops the prefetched result for one key.
    pub fn invalidate(&mut self, key: impl Params) -> Result<()> {
        if let Self::Postgres(session, sql) = self {
            session.prefetched().remove(sql, &key.into_values()?);
        }
        Ok(())
    }

    pub fn query(&mut self, params: impl Params) -> Result<Rows<'_>> {
        work::count(1, 0);
        match self {
            Self::Sqlite(statement) => {
                params.bind_sqlite(statement)?;
                Ok(Rows::Sqlite(statement.raw_query()))
            }
            Self::Postgres(session, sql) => {
                Ok(Rows::Postgres(session.query(sql, &params.into_values()?)?, 0))
            }
        }
    }

    /// Reads the first row; see [`super::OptionalExtension`] for queries that may have none.
    pub fn query_row<T>(
        &mut self,
        params: impl Params,
        read: impl FnOnce(&Row<'_>) -> Result<T>,
    ) -> Result<T> {
        match self.query(params)?.next_row()? {
            Some(row) => read(&row),
            None => Err(rusqlite::Error::QueryReturnedNoRows.into()),
        }
    }

    pub fn exists(&mut self, params: impl Params) -> Result<bool> {
        Ok(self.query(params)?.next_row()?.is_some())
    }

    pub fn query_map<T, F>(&mut self, params: impl Params, read: F) -> Result<MappedRows<'_, F>>
    where
        F: FnMut(&Row<'_>) -> Result<T>,
    {
        self.query_and_then(params, read)
    }

    pub fn query_and_then<T, E, F>(&mut self, params: impl Params, read: F) -> Result<MappedRows<'_, F>>
    where
        E: From<Error>,
        F: FnMut(&Row<'_>) -> Result<T, E>,
    {
        Ok(MappedRows(self.query(params)?, read))
    }
}
