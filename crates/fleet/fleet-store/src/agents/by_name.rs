//! Fast path for the most common list, a plain selector sorted by name. It avoids the agent table: the selected set
//! gives the total, and the page comes from walking the name index.

use rusqlite::types::Value;
use store::error::StoreError;
use store::sql::{Connection, params_from_iter};
use store::value::unsigned;

use super::cursor::SortValue;
use super::posting::IdSet;
use super::query::AgentQuery;
use super::select::Selected;

/// The walk is expected to visit `limit * last_id / selected` entries. For few agents, direct lookups are cheaper.
pub(super) fn is_cheaper_than_sorting(selected: &Selected, last_id: usize, limit: usize) -> bool {
    match selected {
        Selected::Only(ids) => ids.len().saturating_pow(2) > limit * last_id / 4,
        Selected::AllBut(_) => true,
    }
}

/// Returns the number of selected agents, and the first `limit` after the cursor.
pub(super) fn page(
    conn: &Connection,
    mut selected: Selected,
    query: &AgentQuery,
    (last_id, limit): (usize, usize),
) -> Result<(u64, Vec<(SortValue, i64)>), StoreError> {
    if !query.include_replaced {
        selected.restrict(false, agents_where(conn, "a.replaced_by IS NOT NULL")?);
    }
    let total = match &selected {
        Selected::Only(ids) => ids.len() as u64,
        Selected::AllBut(ids) => {
            let all = unsigned(conn.query_row("SELECT count(*) FROM agent", [], |row| row.get(0))?);
            all.saturating_sub(ids.len() as u64)
        }
    };
    let (comparison, order) = if query.sort.descending { ("<", "DESC") } else { (">", "ASC") };
    let (mut filter, mut values) = ("TRUE".to_owned(), Vec::new());
    if let Some(cursor) = &query.cursor {
        let SortValue::Text(name) = &cursor.position else { return Err(StoreError::Cursor) };
        filter = format!("(name, id) {comparison} (?1, ?2)");
        values = vec![Value::Text(name.clone()), Value::Integer(cursor.id)];
    }
    // SQLite yields rows lazily; PostgreSQL needs an explicit limit.
    let mut end = String::new();
    if conn.is_postgres() {
        let (bitmap, test) = super::pushdown::bitmap(&selected, last_id);
        values.push(bitmap);
        filter = format!("{filter} AND get_bit(?{}, id) {test}", values.len());
        end = format!("LIMIT {limit}");
    }
    let sql = format!("SELECT id, name FROM agent WHERE {filter} ORDER BY name {order}, id {order} {end}");
    let mut statement = conn.prepare_cached(&sql)?;
    let (mut rows, mut positions) = (statement.query(params_from_iter(values))?, Vec::new());
    while positions.len() < limit
        && let Some(row) = rows.next_row()?
    {
        let id = row.get(0)?;
        if selected.contains(id) {
            positions.push((SortValue::Text(row.get(1)?), id));
        }
    }
    Ok((total, positions))
}

/// Returns the agents that match a condition on `agent a`.
pub(super) fn agents_where(conn: &Connection, condition: &str) -> Result<IdSet, StoreError> {
    let mut select = conn.prepare_cached(&format!("SELECT a.id FROM agent a WHERE {condition}"))?;
    let mut ids = IdSet::default();
    for id in select.query_map([], |row| row.get(0))? {
        ids.insert(id?);
    }
    Ok(ids)
}
