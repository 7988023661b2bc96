//! Helpers that encode and decode JSON and ID columns.

use std::str::FromStr;

use serde::Serialize;
use serde::de::DeserializeOwned;
use store::error::StoreError;
use store::sql::Row;

pub(super) fn encode<T: Serialize>(value: &T, label: &'static str) -> Result<String, StoreError> {
    serde_json::to_string(value).map_err(|_| StoreError::Corrupt(label))
}

pub(super) fn read<T: DeserializeOwned>(
    row: &Row<'_>,
    column: usize,
    label: &'static str,
) -> Result<T, StoreError> {
    let text: String = row.get(column)?;
    serde_json::from_str(&text).map_err(|_| StoreError::Corrupt(label))
}

pub(super) fn read_optional<T: DeserializeOwned>(
    row: &Row<'_>,
    column: usize,
    label: &'static str,
) -> Result<Option<T>, StoreError> {
    let text: Option<String> = row.get(column)?;
    text.map(|text| serde_json::from_str(&text).map_err(|_| StoreError::Corrupt(label))).transpose()
}

/// Parses a text column with `FromStr`.
pub(super) fn parsed<T: FromStr>(row: &Row<'_>, column: usize, label: &'static str) -> Result<T, StoreError> {
    let text: String = row.get(column)?;
    text.parse().map_err(|_| StoreError::Corrupt(label))
}

pub(super) fn parsed_optional<T: FromStr>(
    row: &Row<'_>,
    column: usize,
    label: &'static str,
) -> Result<Option<T>, StoreError> {
    let text: Option<String> = row.get(column)?;
    text.map(|text| text.parse().map_err(|_| StoreError::Corrupt(label))).transpose()
}

/// Maps every row of a statement with a function that returns `StoreError`.
pub(super) fn rows<T>(
    statement: &mut store::sql::Statement<'_>,
    params: impl store::sql::Params,
    mut read: impl FnMut(&Row<'_>) -> Result<T, StoreError>,
) -> Result<Vec<T>, StoreError> {
    let mut rows = statement.query(params)?;
    let mut all = Vec::new();
    while let Some(row) = rows.next_row()? {
        all.push(read(&row)?);
    }
    Ok(all)
}

/// Maps the first row of a statement.
pub(super) fn first<T>(
    statement: &mut store::sql::Statement<'_>,
    params: impl store::sql::Params,
    read: impl FnOnce(&Row<'_>) -> Result<T, StoreError>,
) -> Result<Option<T>, StoreError> {
    let mut rows = statement.query(params)?;
    match rows.next_row()? {
        Some(row) => read(&row).map(Some),
        None => Ok(None),
    }
}
