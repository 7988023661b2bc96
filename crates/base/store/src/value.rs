//! Conversions between columns and numbers, timestamps and IDs.

use model::{CredentialId, RunningTime, TokenHash, WallTime};

use crate::sql::{self, Row};

/// Reinterprets the bits as signed, because SQL has no unsigned 64-bit type.
pub const fn signed(number: u64) -> i64 {
    number.cast_signed()
}

/// The inverse of `signed`.
pub const fn unsigned(number: i64) -> u64 {
    number.cast_unsigned()
}

pub fn millis(row: &Row<'_>, column: usize) -> sql::Result<RunningTime> {
    row.get(column).map(RunningTime)
}

pub fn optional_millis(row: &Row<'_>, column: usize) -> sql::Result<Option<RunningTime>> {
    Ok(row.get::<_, Option<i64>>(column)?.map(RunningTime))
}

pub fn wall_time(row: &Row<'_>, column: usize) -> sql::Result<WallTime> {
    row.get(column).map(WallTime)
}

pub fn optional_wall_time(row: &Row<'_>, column: usize) -> sql::Result<Option<WallTime>> {
    Ok(row.get::<_, Option<i64>>(column)?.map(WallTime))
}

pub fn credential_id(row: &Row<'_>, column: usize) -> sql::Result<CredentialId> {
    row.get(column).map(CredentialId)
}

pub fn hash(row: &Row<'_>, column: usize) -> sql::Result<TokenHash> {
    row.get(column).map(TokenHash)
}

/// Returns a `LIKE` pattern, with `\` as escape, that matches `text` anywhere in `lower(column)`.
pub fn like_pattern(text: &str) -> String {
    let mut pattern = String::from("%");
    for c in text.chars().take(256) {
        if matches!(c, '%' | '_' | '\\') {
            pattern.push('\\');
        }
        pattern.push(c.to_ascii_lowercase());
    }
    pattern.push('%');
    pattern
}
