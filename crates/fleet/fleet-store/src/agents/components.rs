//! The cache of available components by hash, and the search for agents by component or capability.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use bytes::Bytes;
use opamp_proto::InstanceUid;
use opamp_proto::wire::{AgentCapabilities, AvailableComponents, Message};
use store::error::StoreError;
use store::sql::{Connection, OptionalExtension};
use store::writer::Durability;

use super::preview::PreviewQuery;
use super::select::Selected;
use crate::Store;
use crate::value;

/// Maximum number of cached component sets; the oldest is evicted.
const MAX_SETS: i64 = 1000;

/// Agents that lack components.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ComponentGaps {
    pub total: u64,
    /// Number of agents whose components are unknown.
    pub unchecked: u64,
    /// The first agents that lack components, up to the query's limit.
    pub agents: Vec<ComponentGap>,
}

/// One agent's missing components.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ComponentGap {
    pub uid: InstanceUid,
    /// `service.name`.
    pub name: Option<String>,
    /// `host.name`.
    pub host: Option<String>,
    pub components: Vec<String>,
}

impl Store {
    /// The hashes of the cached component sets.
    pub async fn component_hashes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        self.read(|reader| {
            let mut statement = reader.conn.prepare_cached("SELECT hash FROM component_set")?;
            Ok(statement.query_map([], |row| row.get(0))?.collect::<Result<_, _>>()?)
        })
        .await
    }

    /// Caches an encoded `AvailableComponents` unless its hash is known. Returns the evicted hashes.
    pub async fn cache_components(
        &self,
        hash: Vec<u8>,
        content: Vec<u8>,
    ) -> Result<Vec<Vec<u8>>, StoreError> {
        self.write(Durability::WriteBehind, 1, move |db| {
            let sql = "INSERT INTO component_set (id, hash, content)
                       VALUES ((SELECT coalesce(max(id), 0) + 1 FROM component_set), ?1, ?2) ON CONFLICT DO NOTHING";
            db.conn.execute(sql, (&hash, &content))?;
            let mut evict = db.conn.prepare_cached(
                "DELETE FROM component_set WHERE id <= (SELECT max(id) FROM component_set) - ?1 RETURNING hash",
            )?;
            Ok(evict.query_map([MAX_SETS], |row| row.get(0))?.collect::<Result<_, _>>()?)
        })
        .await
    }

    /// Counts the agents, connected or not, that last reported this capability.
    pub async fn count_with_capability(&self, capability: AgentCapabilities) -> Result<u64, StoreError> {
        self.read(move |reader| {
            let sql = "SELECT count(*) FROM agent WHERE replaced_by IS NULL AND (capabilities & ?1) <> 0";
            Ok(value::unsigned(reader.conn.query_row(sql, [capability as i64], |row| row.get(0))?))
        })
        .await
    }

    /// Checks the agents that an assignment would configure. `missing` returns what a build lacks, or `None` if it
    /// cannot tell.
    pub async fn component_gaps(
        &self,
        query: PreviewQuery,
        missing: impl Fn(&AvailableComponents) -> Option<Vec<String>> + Send + 'static,
    ) -> Result<ComponentGaps, StoreError> {
        self.read_snapshot(move |reader| {
            let conn = &reader.conn;
            let selected = Selected::of(conn, &query.selector)?;
            let higher_priority =
                query.higher_priority.iter().map(|(_, selector)| Selected::of(conn, selector));
            let higher_priority = higher_priority.collect::<Result<Vec<_>, _>>()?;
            let mut statement = conn.prepare_cached(
                "SELECT a.id, r.available_components, a.uid, nullif(a.name, ''), nullif(a.host, '')
                 FROM agent a JOIN agent_report r ON r.agent_id = a.id
                 WHERE a.replaced_by IS NULL AND (a.capabilities & ?1) <> 0
                 AND a.uid NOT IN (SELECT uid FROM agent_override)",
            )?;
            let mut rows = statement.query([AgentCapabilities::AcceptsRemoteConfig as i64])?;
            let (mut gaps, mut by_blob) = (ComponentGaps::default(), HashMap::new());
            while let Some(row) = rows.next_row()? {
                let id = row.get(0)?;
                if !selected.contains(id) || higher_priority.iter().any(|other| other.contains(id)) {
                    continue;
                }
                let blob: Option<i64> = row.get(1)?;
                let absent = match by_blob.entry(blob) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(new) => {
                        new.insert(reported_components(conn, blob)?.as_ref().and_then(&missing))
                    }
                };
                gaps.unchecked += u64::from(absent.is_none());
                let Some(absent) = absent.as_ref().filter(|absent| !absent.is_empty()) else { continue };
                gaps.total += 1;
                if gaps.agents.len() < query.limit as usize {
                    let (uid, components) = (value::uid(&row.get::<_, [u8; 16]>(2)?)?, absent.clone());
                    gaps.agents.push(ComponentGap { uid, name: row.get(3)?, host: row.get(4)?, components });
                }
            }
            Ok(gaps)
        })
        .await
    }
}

fn reported_components(
    conn: &Connection,
    blob: Option<i64>,
) -> Result<Option<AvailableComponents>, StoreError> {
    let mut statement = conn.prepare_cached("SELECT content FROM blob WHERE id = ?1")?;
    let content = statement.query_row([blob], |row| row.get::<_, Vec<u8>>(0)).optional()?;
    let Some(content) = content else { return Ok(None) };
    Ok(AvailableComponents::decode(resolve(conn, content.into())?).ok())
}

/// Replaces a report that has only a hash with the cached set, if there is one.
pub(super) fn resolve(conn: &Connection, report: Bytes) -> Result<Bytes, StoreError> {
    let decoded = AvailableComponents::decode(&report[..]).unwrap_or_default();
    if !decoded.components.is_empty() {
        return Ok(report);
    }
    let mut statement = conn.prepare_cached("SELECT content FROM component_set WHERE hash = ?1")?;
    let cached = statement.query_row([&decoded.hash[..]], |row| row.get::<_, Vec<u8>>(0)).optional()?;
    Ok(cached.map_or(report, Bytes::from))
}
