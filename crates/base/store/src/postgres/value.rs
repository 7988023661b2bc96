//! Converts between SQLite's five value types and the column and parameter types that PostgreSQL infers.
//!
//! PostgreSQL's text cannot hold NUL, which agents can send. U+0000 is stored as U+0001 U+0001, and U+0001 as
//! U+0001 U+0002. That is reversible and keeps the order.

use std::borrow::Cow;
use std::fmt;

use bytes::BytesMut;
use rusqlite::types::{Value, ValueRef};
use tokio_postgres::types::{FromSql, IsNull, ToSql, Type, to_sql_checked};

use super::PostgresError;

type ConversionResult<T> = Result<T, Box<dyn std::error::Error + Sync + Send>>;

/// A query result.
#[derive(Default)]
pub struct Table {
    width: usize,
    values: Vec<Value>,
}

impl Table {
    /// Appends the first `width` columns of a row.
    pub(super) fn push(&mut self, row: &tokio_postgres::Row, width: usize) -> Result<(), PostgresError> {
        self.width = width;
        for column in 0..width {
            self.values.push(row.try_get::<_, Cell>(column)?.0);
        }
        Ok(())
    }

    pub(crate) fn row(&self, index: usize) -> Option<&[Value]> {
        self.values.get(index * self.width..(index + 1) * self.width).filter(|row| !row.is_empty())
    }
}

/// A parameter or a result value.
pub(super) struct Cell(pub(super) Value);

pub(super) fn cells(values: &[Value]) -> Vec<Cell> {
    values.iter().cloned().map(Cell).collect()
}

/// One array per column.
pub(super) fn arrays(rows: Vec<Vec<Value>>) -> Vec<Vec<Cell>> {
    let mut arrays: Vec<Vec<Cell>> = rows.first().into_iter().flatten().map(|_| Vec::new()).collect();
    for row in rows {
        arrays.iter_mut().zip(row).for_each(|(array, value)| array.push(Cell(value)));
    }
    arrays
}

/// The driver logs parameters at debug level, and they can be secrets.
impl fmt::Debug for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0.data_type())
    }
}

impl ToSql for Cell {
    fn to_sql(&self, ty: &Type, out: &mut BytesMut) -> ConversionResult<IsNull> {
        match (&self.0, ty) {
            (Value::Null, _) => Ok(IsNull::Yes),
            (Value::Integer(number), &Type::BOOL) => (*number != 0).to_sql(ty, out),
            (Value::Integer(number), &Type::INT4) => i32::try_from(*number)?.to_sql(ty, out),
            (Value::Integer(number), _) => number.to_sql_checked(ty, out),
            (Value::Real(number), _) => number.to_sql_checked(ty, out),
            (Value::Text(text), _) => escape(text).as_ref().to_sql_checked(ty, out),
            (Value::Blob(bytes), _) => bytes.to_sql_checked(ty, out),
        }
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    to_sql_checked!();
}

impl<'a> FromSql<'a> for Cell {
    fn from_sql(ty: &Type, raw: &'a [u8]) -> ConversionResult<Self> {
        Ok(Self(match *ty {
            Type::INT8 => Value::Integer(i64::from_sql(ty, raw)?),
            Type::INT4 => Value::Integer(i32::from_sql(ty, raw)?.into()),
            Type::BOOL => Value::Integer(bool::from_sql(ty, raw)?.into()),
            Type::FLOAT8 => Value::Real(f64::from_sql(ty, raw)?),
            Type::TEXT => Value::Text(unescape(str::from_utf8(raw)?)),
            Type::BYTEA => Value::Blob(raw.to_vec()),
            _ => return Err(format!("unsupported column type {ty}").into()),
        }))
    }

    fn from_sql_null(_: &Type) -> ConversionResult<Self> {
        Ok(Self(Value::Null))
    }

    fn accepts(_: &Type) -> bool {
        true
    }
}

fn escape(text: &str) -> Cow<'_, str> {
    if text.bytes().all(|byte| byte > 1) {
        return text.into();
    }
    text.replace('\u{1}', "\u{1}\u{2}").replace('\0', "\u{1}\u{1}").into()
}

fn unescape(text: &str) -> String {
    if !text.contains('\u{1}') {
        return text.to_owned();
    }
    let (mut plain, mut chars) = (String::with_capacity(text.len()), text.chars());
    while let Some(next) = chars.next() {
        plain.push(if next == '\u{1}' && chars.next() == Some('\u{1}') { '\0' } else { next });
    }
    plain
}

/// An unambiguous encoding of a row, for map keys and checksums.
pub(super) fn encode(values: &[Value]) -> Vec<u8> {
    let mut out = Vec::new();
    for value in values {
        let (tag, head, body): (u8, _, &[u8]) = match ValueRef::from(value) {
            ValueRef::Null => (0, [0; 8], &[]),
            ValueRef::Integer(number) => (1, number.to_le_bytes(), &[]),
            ValueRef::Real(number) => (2, number.to_le_bytes(), &[]),
            ValueRef::Text(bytes) => (3, (bytes.len() as u64).to_le_bytes(), bytes),
            ValueRef::Blob(bytes) => (4, (bytes.len() as u64).to_le_bytes(), bytes),
        };
        out.push(tag);
        out.extend_from_slice(&head);
        out.extend_from_slice(body);
    }
    out
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn escaping_removes_nul_and_keeps_content_and_order(a in "[\\x00-\\x03é]{0,6}", b in "[\\x00-\\x03é]{0,6}") {
            prop_assert!(!escape(&a).contains('\0'));
            prop_assert_eq!(&unescape(&escape(&a)), &a);
            prop_assert_eq!(escape(&a).cmp(&escape(&b)), a.cmp(&b));
        }
    }
}
