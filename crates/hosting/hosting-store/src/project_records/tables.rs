//! The rows that make up a project's record. Columns that change by themselves, such as reports, are left out.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rusqlite::types::{ToSql, ToSqlOutput, ValueRef};
use serde::{Deserialize, Serialize};
use store::error::StoreError;
use store::sql::{Connection, Row, params_from_iter};

use crate::json;

pub(super) type Rows = Vec<Vec<Cell>>;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Cell {
    Null,
    Integer(i64),
    Text(String),
    Blob { base64: String },
}

impl ToSql for Cell {
    fn to_sql(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        match self {
            Self::Null => Ok(ToSqlOutput::Borrowed(ValueRef::Null)),
            Self::Integer(number) => number.to_sql(),
            Self::Text(text) => text.to_sql(),
            Self::Blob { base64 } => STANDARD
                .decode(base64)
                .map(Into::into)
                .map_err(|error| rusqlite::Error::ToSqlConversionFailure(error.into())),
        }
    }
}

pub(super) struct Table {
    pub(super) name: &'static str,
    key: &'static str,
    columns: &'static str,
    /// Selects the rows of the project `?1`.
    filter: &'static str,
    /// A required column that starts at 0 in an imported row.
    counter: Option<&'static str>,
    /// Whether an import deletes the rows that the record lacks.
    is_exact: bool,
}

const OWN: Table =
    Table { name: "", key: "id", columns: "", filter: "project_id = ?1", counter: None, is_exact: true };

/// Makes the project's domains available to a filter.
const DOMAINS: &str = "own_domain AS (
    SELECT name, path FROM project_domain WHERE project_id = ?1 UNION
    SELECT m.name, m.path FROM manual_domain m JOIN service s ON s.id = m.service_id WHERE s.project_id = ?1),
    own_certificate AS (SELECT c.sealed_as FROM own_domain d JOIN ingress_certificate c
    ON c.names LIKE '%\"' || d.name || '\"%' OR c.names LIKE '%*%')";

/// Each table comes after those that it references. A change to one needs a new `FORMAT`.
pub(super) const TABLES: [Table; 15] = [
    Table {
        name: "project",
        columns: "name, networks, volumes, source, created_at",
        filter: "id = ?1",
        counter: Some("version"),
        ..OWN
    },
    Table {
        name: "project_kind",
        key: "project_id",
        columns: "kind, production, password_hash, exemption, has_unlocked_data",
        ..OWN
    },
    Table {
        name: "service",
        columns: "project_id, name, current, created_at",
        filter: "project_id = ?1 AND removed_at IS NULL",
        ..OWN
    },
    Table {
        name: "service_release",
        columns: "service_id, number, spec, files, container_hash, author, message, created_at, key_id, \
                  ciphertext",
        filter: "id IN (SELECT r.id FROM service s JOIN service_release r ON r.service_id = s.id
                 WHERE s.project_id = ?1 AND s.removed_at IS NULL AND (r.id = s.current
                 OR r.number + 3 > (SELECT max(number) FROM service_release WHERE service_id = s.id))
                 UNION SELECT release_id FROM replica WHERE project_id = ?1)",
        is_exact: false,
        ..OWN
    },
    Table {
        name: "project_file",
        columns: "project_id, kind, name, number, sha256, size_bytes, key_id, ciphertext, created_by, \
                  created_at, removed_at",
        is_exact: false,
        ..OWN
    },
    Table {
        name: "project_variable",
        key: "project_id, name",
        columns: "key_id, ciphertext, updated_by, updated_at",
        ..OWN
    },
    Table { name: "network_place", columns: "project_id, host_id, spec, subnet, mesh_alias", ..OWN },
    Table { name: "volume_place", columns: "project_id, host_id, spec, doomed, created_at", ..OWN },
    Table {
        name: "replica",
        columns: "service_id, project_id, release_id, host_id, number, phase, addresses, created_at",
        filter: "project_id = ?1 AND job IS NULL",
        counter: Some("phase_since"),
        ..OWN
    },
    Table { name: "adoption", key: "project_id", columns: "host_id, spec", ..OWN },
    Table {
        name: "trash",
        columns: "project_id, host_id, purging, document",
        counter: Some("age_ms"),
        ..OWN
    },
    Table {
        name: "manual_domain",
        key: "name, path",
        columns: "service_id, spec",
        filter: "service_id IN (SELECT id FROM service WHERE project_id = ?1)",
        ..OWN
    },
    Table {
        name: "domain_rules",
        key: "name, path",
        columns: "spec",
        filter: "(name, path) IN (SELECT name, path FROM own_domain)",
        is_exact: false,
        ..OWN
    },
    Table {
        name: "secret",
        key: "name",
        columns: "key_id, ciphertext, updated_at",
        filter: "name IN (SELECT sealed_as FROM own_certificate)",
        is_exact: false,
        ..OWN
    },
    Table {
        name: "ingress_certificate",
        columns: "names, chain_pem, issuer, acme_directory, not_before, not_after, created_at, sealed_as",
        filter: "sealed_as IN (SELECT sealed_as FROM own_certificate)",
        is_exact: false,
        ..OWN
    },
];

/// Runs `SELECT columns rest` for a project, and sorts the rows.
pub(super) fn select(
    conn: &Connection,
    columns: &str,
    rest: &str,
    project: &str,
) -> Result<Rows, StoreError> {
    let cell = |row: &Row<'_>, column| match row.get_ref(column)? {
        ValueRef::Null => Ok(Cell::Null),
        ValueRef::Integer(number) => Ok(Cell::Integer(number)),
        ValueRef::Text(_) => Ok(Cell::Text(row.get(column)?)),
        ValueRef::Blob(bytes) => Ok(Cell::Blob { base64: STANDARD.encode(bytes) }),
        ValueRef::Real(_) => Err(StoreError::Corrupt("project record")),
    };
    let mut statement = conn.prepare_cached(&format!("WITH {DOMAINS} SELECT {columns} {rest}"))?;
    let count = columns.split(", ").count();
    let mut rows: Rows =
        json::rows(&mut statement, [project], |row| (0..count).map(|column| cell(row, column)).collect())?;
    rows.sort_unstable();
    Ok(rows)
}

fn placeholders(count: usize) -> String {
    Vec::from_iter((1..=count).map(|number| format!("?{number}"))).join(", ")
}

impl Table {
    pub(super) fn read(&self, conn: &Connection, project: &str) -> Result<Rows, StoreError> {
        let Self { name, key, columns, filter, .. } = self;
        select(conn, &format!("{key}, {columns}"), &format!("FROM {name} WHERE {filter}"), project)
    }

    /// Makes `rows` the project's rows. A row that belongs to another project is an error.
    pub(super) fn write(&self, conn: &Connection, project: &str, rows: &Rows) -> Result<(), StoreError> {
        let Self { name, key, columns, .. } = self;
        let old = self.read(conn, project)?;
        let key_len = key.split(", ").count();
        let is_among =
            |row: &[Cell], all: &Rows| all.iter().any(|other| other.get(..key_len) == row.get(..key_len));
        for row in old.iter().filter(|row| self.is_exact && !is_among(row, rows)) {
            let sql = format!("DELETE FROM {name} WHERE ({key}) = ({})", placeholders(key_len));
            conn.execute(&sql, params_from_iter(&row[..key_len]))?;
        }
        let updates =
            Vec::from_iter(columns.split(", ").map(|column| format!("{column} = excluded.{column}")))
                .join(", ");
        let (counter, zero) = self.counter.map(|column| (format!(", {column}"), ", 0")).unwrap_or_default();
        for row in rows.iter().filter(|row| !old.contains(row)) {
            let mut sql = format!(
                "INSERT INTO {name} ({key}, {columns}{counter}) VALUES ({}{zero})",
                placeholders(row.len())
            );
            if !self.is_exact || is_among(row, &old) {
                sql = format!("{sql} ON CONFLICT ({key}) DO UPDATE SET {updates}");
            }
            conn.execute(&sql, params_from_iter(row))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
