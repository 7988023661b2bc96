//! Result rows. SQLite's are read in place; PostgreSQL's were received in full.

use std::sync::Arc;

use rusqlite::types::{FromSql, Value, ValueRef};

use super::{Error, Result};
use crate::postgres::Table;

#[derive(Clone, Copy)]
pub enum Row<'r> {
    Sqlite(&'r rusqlite::Row<'r>),
    Postgres(&'r [Value]),
}

/// Columns are addressed by position only.
pub trait Column {
    fn position(self) -> usize;
}

impl Column for usize {
    fn position(self) -> usize {
        self
    }
}

impl<'r> Row<'r> {
    #[inline]
    pub fn get<I: Column, T: FromSql>(&self, column: I) -> Result<T> {
        let column = column.position();
        match self {
            Self::Sqlite(row) => Ok(row.get(column)?),
            Self::Postgres(_) => {
                let value = self.get_ref(column)?;
                T::column_result(value).map_err(|error| {
                    rusqlite::Error::FromSqlConversionFailure(column, value.data_type(), error.into()).into()
                })
            }
        }
    }

    #[inline]
    pub fn get_ref(&self, column: usize) -> Result<ValueRef<'r>> {
        match *self {
            Self::Sqlite(row) => Ok(row.get_ref(column)?),
            Self::Postgres(values) => match values.get(column) {
                Some(value) => Ok(value.into()),
                None => Err(rusqlite::Error::InvalidColumnIndex(column).into()),
            },
        }
    }
}

pub enum Rows<'s> {
    Sqlite(rusqlite::Rows<'s>),
    /// A result table and the number of rows already returned.
    Postgres(Arc<Table>, usize),
}

impl Rows<'_> {
    #[inline]
    pub fn next_row(&mut self) -> Result<Option<Row<'_>>> {
        let row = match self {
            Self::Sqlite(rows) => rows.next()?.map(Row::Sqlite),
            Self::Postgres(table, returned) => {
                *returned += 1;
                table.row(*returned - 1).map(Row::Postgres)
            }
        };
        super::work::count(0, row.is_some().into());
        Ok(row)
    }
}

/// Rows converted by a function.
pub struct MappedRows<'s, F>(pub(super) Rows<'s>, pub(super) F);

impl<T, E: From<Error>, F: FnMut(&Row<'_>) -> Result<T, E>> Iterator for MappedRows<'_, F> {
    type Item = Result<T, E>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.0.next_row() {
            Ok(row) => row.map(|row| (self.1)(&row)),
            Err(error) => Some(Err(error.into())),
        }
    }
}
