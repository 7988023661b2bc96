//! Statistics for the agents of one scope.

use std::collections::BTreeMap;

use crate::value;
use crate::value::unsigned;
use fleet_model::ConfigState;
use model::{Scope, Selector};
use opamp_proto::InstanceUid;
use store::cluster::LiveEpochs;
use store::error::StoreError;
use store::sql::{Connection, params_from_iter};

use super::VersionCount;
use crate::Store;
use crate::agents::list::{connected, last_id};
use crate::agents::posting::Chunk;
use crate::agents::query::FleetStats;
use crate::agents::select::Selected;

impl Store {
    /// Returns the statistics of a scope.
    pub async fn scope_stats(&self, scope: Scope) -> Result<FleetStats, StoreError> {
        self.read_snapshot(move |reader| {
            let selected = Selected::within(&reader.conn, &Selector::everything(), Some(&scope))?;
            Ok(FleetStats {
                failures: failures(&reader.conn, &selected)?,
                ..count_agents(&reader.conn, &selected)?
            })
        })
        .await
    }

    /// Returns those of `keys` that an agent in the scope has as an attribute or label.
    pub async fn keys_in(&self, scope: Scope, keys: Vec<String>) -> Result<Vec<String>, StoreError> {
        self.read_snapshot(move |reader| {
            let selected = Selected::within(&reader.conn, &Selector::everything(), Some(&scope))?;
            let mut select = reader.conn.prepare_cached(
                "SELECT a.chunk, a.ids FROM attribute_key k JOIN agent_attribute a ON a.key_id = k.id
                 WHERE k.name = ?1 LIMIT 4096",
            )?;
            let mut found = Vec::new();
            for key in keys {
                let mut rows = select.query([&key])?;
                while let Some(row) = rows.next_row()? {
                    let chunk = Chunk::decode(&row.get::<_, Vec<u8>>(1)?)?;
                    if chunk.members(row.get(0)?).any(|id| selected.contains(id)) {
                        found.push(key.clone());
                        break;
                    }
                }
            }
            Ok(found)
        })
        .await
    }
}

fn count_agents(conn: &Connection, selected: &Selected) -> Result<FleetStats, StoreError> {
    let live = connected(&LiveEpochs::load(conn)?);
    let columns = format!(
        "CASE WHEN NOT ({live}) THEN 2 WHEN a.silent_since IS NULL THEN 0 ELSE 1 END,
         CASE WHEN {live} AND a.healthy = 0 THEN 1 ELSE 0 END, coalesce(c.state, 0), a.name, a.version"
    );
    let from = "FROM agent a LEFT JOIN agent_config c ON c.agent_id = a.id WHERE a.replaced_by IS NULL";
    // PostgreSQL filters and counts; SQLite returns every row.
    let (sql, values) = if conn.is_postgres() {
        let (bitmap, test) = crate::agents::pushdown::bitmap(selected, last_id(conn)?);
        let rest = format!("AND get_bit(?1, a.id) {test} GROUP BY 3, 4, 5, 6, 7");
        (format!("SELECT min(a.id), count(*), {columns} {from} {rest}"), vec![bitmap])
    } else {
        (format!("SELECT a.id, 1, {columns} {from}"), Vec::new())
    };
    let (mut stats, mut versions) = (FleetStats::default(), BTreeMap::<(String, String), u64>::new());
    let mut statement = conn.prepare_cached(&sql)?;
    let mut rows = statement.query(params_from_iter(values))?;
    while let Some(row) = rows.next_row()? {
        if !selected.contains(row.get(0)?) {
            continue;
        }
        let (count, agents) = (unsigned(row.get(1)?), &mut stats.agents);
        match row.get::<_, i64>(2)? {
            0 => agents.connected += count,
            1 => agents.silent += count,
            _ => agents.disconnected += count,
        }
        agents.total += count;
        agents.unhealthy += count * unsigned(row.get(3)?);
        let state = ConfigState::from_number(row.get(4)?).unwrap_or(ConfigState::Unmanaged);
        *stats.configs.entry(state).or_default() += count;
        *versions.entry((row.get(5)?, row.get(6)?)).or_default() += count;
    }
    stats.versions.extend(versions.into_iter().map(|((name, version), agents)| VersionCount {
        name,
        version,
        agents,
    }));
    stats.versions.sort_by_key(|it| std::cmp::Reverse(it.agents));
    Ok(stats)
}

fn failures(
    conn: &Connection,
    selected: &Selected,
) -> Result<BTreeMap<String, (u64, InstanceUid)>, StoreError> {
    let mut statement = conn.prepare_cached(&format!(
        "SELECT a.id, a.uid, c.reason FROM agent_config c JOIN agent a ON a.id = c.agent_id
         WHERE c.state = {} AND a.replaced_by IS NULL",
        ConfigState::Failed.number()
    ))?;
    let (mut rows, mut found) = (statement.query([])?, BTreeMap::new());
    while let Some(row) = rows.next_row()? {
        if selected.contains(row.get(0)?) {
            let uid = value::uid(&row.get::<_, [u8; 16]>(1)?)?;
            found.entry(row.get::<_, Option<String>>(2)?.unwrap_or_default()).or_insert((0, uid)).0 += 1;
        }
    }
    Ok(found)
}
