//! Agent lists on PostgreSQL. SQLite returns every row to `list`; over a network, the database must filter, search,
//! count and sort itself.

use rusqlite::types::Value;
use store::cluster::LiveEpochs;
use store::error::StoreError;
use store::sql::{Connection, params_from_iter};
use store::value::unsigned;

use super::cursor::SortValue;
use super::list::{Condition, owned, sort_expression};
use super::query::AgentQuery;
use super::search::Search;
use super::select::Selected;

/// Returns the number of matching agents, and the first `limit` after the cursor.
pub(super) fn page(
    conn: &Connection,
    live: &LiveEpochs,
    (selected, mut condition): (&Selected, Condition),
    query: &AgentQuery,
    (last_id, limit): (usize, usize),
) -> Result<(u64, Vec<(SortValue, i64)>), StoreError> {
    // One pass that keeps its matches is best for few of them. For most of the table, counting and then walking an
    // index is better.
    let mut is_narrow = false;
    match selected {
        Selected::Only(ids) if ids.len() <= (last_id / 32).max(2000) => {
            let list: Vec<_> = ids.iter().map(|id| id.to_string()).collect();
            let list = condition.bind(Value::Text(format!("{{{}}}", list.join(","))));
            // The subquery hides the elements from the planner, which would estimate each.
            condition.and(&format!(
                "a.id = ANY (CAST((SELECT CAST(CAST({list} AS TEXT) AS BIGINT[])) AS BIGINT[]))"
            ));
            is_narrow = true;
        }
        Selected::AllBut(ids) if ids.len() == 0 => {}
        _ => {
            let (bitmap, test) = bitmap(selected, last_id);
            let bitmap = condition.bind(bitmap);
            condition.and(&format!("get_bit({bitmap}, a.id) {test}"));
            is_narrow = matches!(selected, Selected::Only(ids) if ids.len() < last_id / 3);
        }
    }
    if let Some(search) = Search::of(query) {
        search.restrict(&mut condition);
        is_narrow = true;
    }
    let (comparison, order) = if query.sort.descending { ("<", "DESC") } else { (">", "ASC") };
    let after = query.cursor.as_ref().map_or_else(
        || "TRUE".to_owned(),
        |cursor| {
            let position = match &cursor.position {
                SortValue::Text(text) => condition.bind(Value::Text(text.clone())),
                SortValue::Number(number) => {
                    format!("CAST({} AS BIGINT)", condition.bind(Value::Integer(*number)))
                }
            };
            format!("(place, id) {comparison} ({position}, {})", condition.bind(Value::Integer(cursor.id)))
        },
    );
    let sql = format!(
        "WITH matched AS {} (SELECT a.id, {} AS place FROM agent a WHERE {})
         SELECT total, id, place FROM (SELECT count(*) AS total FROM matched) counted
         LEFT JOIN (SELECT * FROM matched WHERE {after} ORDER BY place {order}, id {order} LIMIT {limit}) page ON TRUE
         ORDER BY place {order}, id {order}",
        if is_narrow { "MATERIALIZED" } else { "NOT MATERIALIZED" },
        sort_expression(query.sort.key, live),
        condition.text,
    );
    let mut statement = conn.prepare_cached(&sql)?;
    let mut rows = statement.query(params_from_iter(&condition.values))?;
    let (mut total, mut positions) = (0, Vec::new());
    while let Some(row) = rows.next_row()? {
        total = unsigned(row.get(0)?);
        if let Some(id) = row.get::<_, Option<i64>>(1)? {
            positions.push((owned(row.get_ref(2)?)?, id));
        }
    }
    Ok((total, positions))
}

/// Returns a bitmap of all IDs in `get_bit` order, and the SQL comparison that a selected agent's bit passes.
pub(super) fn bitmap(selected: &Selected, last_id: usize) -> (Value, &'static str) {
    // The planner takes the first test as rarely true and the second as mostly true.
    let (ids, test) = match selected {
        Selected::Only(ids) => (ids, "= 1"),
        Selected::AllBut(ids) => (ids, "<> 1"),
    };
    let mut bytes = vec![0_u8; last_id / 8 + 1];
    for id in ids.iter().filter_map(|id| usize::try_from(id).ok()).filter(|id| *id <= last_id) {
        bytes[id / 8] |= 1 << (id % 8);
    }
    (Value::Blob(bytes), test)
}
