//! Saved views: named agent list queries. The query is opaque API text.

use model::RunningTime;
use serde_json::Value;
use store::audit::AuditEntry;
use store::error::StoreError;
use store::sql::{OptionalExtension, Row};
use store::writer::Durability;
use store::{audit, sql, value};

use crate::Store;

/// A view to create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewView {
    /// Unique name.
    pub name: String,
    /// The query, as JSON.
    pub query: String,
    pub created_by: String,
    pub created_at: RunningTime,
}

/// A saved view.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ViewRow {
    pub id: i64,
    pub view: NewView,
}

/// The result of creating a view.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CreateViewOutcome {
    View(ViewRow),
    /// Another view has this name.
    NameTaken,
    /// `MAX_VIEWS` was reached.
    Full,
}

/// Maximum number of views per author. Views are listed without pagination.
pub const MAX_VIEWS: i64 = 500;

impl Store {
    /// Every view, by name.
    pub async fn views(&self) -> Result<Vec<ViewRow>, StoreError> {
        self.read(|reader| {
            let sql = "SELECT id, name, query, created_by, created_at FROM saved_view ORDER BY name";
            let mut statement = reader.conn.prepare_cached(sql)?;
            let rows = statement.query_map([], row)?;
            Ok(rows.collect::<Result<_, _>>()?)
        })
        .await
    }

    /// Creates a view and records `entry`. Durable.
    pub async fn create_view(
        &self,
        view: NewView,
        entry: AuditEntry,
    ) -> Result<CreateViewOutcome, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql = "SELECT count(*) FROM saved_view WHERE created_by = ?1";
            let count: i64 = db.conn.query_row(sql, [&view.created_by], |row| row.get(0))?;
            if count >= MAX_VIEWS {
                return Ok(CreateViewOutcome::Full);
            }
            let NewView { name, query, created_by, created_at } = &view;
            let mut insert = db.conn.prepare_cached(
                "INSERT INTO saved_view (name, query, created_by, created_at) VALUES (?1, ?2, ?3, ?4)
                 ON CONFLICT (name) DO NOTHING RETURNING id",
            )?;
            let id =
                insert.query_row((name, query, created_by, created_at.0), |row| row.get(0)).optional()?;
            let Some(id) = id else { return Ok(CreateViewOutcome::NameTaken) };
            audit::record(db, &entry.with_object(format!("view/{name}")).with(None, audit_state(&view)))?;
            Ok(CreateViewOutcome::View(ViewRow { id, view: view.clone() }))
        })
        .await
    }

    /// Deletes a view, records `entry`, and returns the view. Durable.
    pub async fn delete_view(&self, id: i64, entry: AuditEntry) -> Result<Option<ViewRow>, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql =
                "DELETE FROM saved_view WHERE id = ?1 RETURNING id, name, query, created_by, created_at";
            let removed = db.conn.prepare_cached(sql)?.query_row([id], row).optional()?;
            if let Some(ViewRow { view, .. }) = &removed {
                audit::record(
                    db,
                    &entry.with_object(format!("view/{}", view.name)).with(audit_state(view), None),
                )?;
            }
            Ok(removed)
        })
        .await
    }
}

/// Returns a view's state for the audit log.
fn audit_state(view: &NewView) -> Option<Value> {
    serde_json::from_str(&view.query).ok()
}

fn row(row: &Row<'_>) -> sql::Result<ViewRow> {
    let view = NewView {
        name: row.get(1)?,
        query: row.get(2)?,
        created_by: row.get(3)?,
        created_at: value::millis(row, 4)?,
    };
    Ok(ViewRow { id: row.get(0)?, view })
}
