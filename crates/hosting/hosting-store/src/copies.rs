//! Isolated copies of projects, and the records of their rehearsals and restore tests.

use hosting_model::hosting::copy::CopyRecord;
use model::scope::COPY_INFIX;
use store::audit::{self, AuditEntry};
use store::error::StoreError;
use store::writer::Durability;

use super::backups::{Record, Table};
use super::json;
use crate::Store;

/// Selects the IDs of the projects that are copies.
pub(crate) const COPY_IDS: &str = "SELECT project_id FROM project_kind WHERE kind = 'copy'";

/// An SQL condition for rows that outlive their project: the name in `column` is not one that copies get.
pub(crate) fn is_original(column: &str) -> String {
    format!("{column} NOT LIKE '%{COPY_INFIX}%'")
}

impl Record for CopyRecord {
    const TABLE: Table = Table::Copies;

    fn id(&self) -> String {
        self.id.clone()
    }

    fn project(&self) -> &str {
        &self.project
    }

    fn is_active(&self) -> bool {
        self.removed_at.is_none()
    }
}

impl Store {
    /// Adds a record and `entry`, unless there is a record with its ID. Durable.
    pub async fn add_copy(&self, record: CopyRecord, entry: AuditEntry) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql = "INSERT INTO project_copy VALUES (?1, ?2, TRUE, ?3) ON CONFLICT (id) DO NOTHING";
            let row = (&record.id, &record.project, json::encode(&record, "copy")?);
            if db.conn.execute(sql, row)? > 0 { audit::record(db, &entry) } else { Ok(()) }
        })
        .await
    }

    /// The names of the projects that are copies.
    pub async fn copy_names(&self) -> Result<Vec<String>, StoreError> {
        self.read(|reader| {
            let sql = format!("SELECT name FROM project WHERE id IN ({COPY_IDS})");
            json::rows(&mut reader.conn.prepare_cached(&sql)?, [], |row| Ok(row.get(0)?))
        })
        .await
    }
}
