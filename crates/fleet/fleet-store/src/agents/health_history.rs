//! The latest changes of each agent between healthy and unhealthy. Reports are written in batches, so a change that is
//! undone within about a second is not recorded.

use model::RunningTime;
use opamp_proto::wire::{self, Message as _};
use opamp_proto::{InstanceUid, Part};
use redact::{abbreviate, redact_message};
use store::error::StoreError;

use super::hot::MAX_ERROR;
use super::write::AgentWrite;
use crate::Store;
use crate::writer::Db;

const MAX_HISTORY: i64 = 50;

/// Records a health change. Nothing is recorded for an agent that starts healthy.
pub(super) fn record(
    db: &Db<'_>,
    id: i64,
    (before, after): (Option<bool>, Option<bool>),
    write: &AgentWrite,
) -> Result<(), StoreError> {
    if before.unwrap_or(true) && after.unwrap_or(true) {
        return Ok(());
    }
    let health = write.parts.get(Part::Health).and_then(|it| wire::ComponentHealth::decode(it.clone()).ok());
    if before == after {
        return health.as_ref().and_then(first_error).map_or(Ok(()), |error| update_cause(db, id, error));
    }
    let error = health
        .filter(|health| !health.healthy)
        .map(|health| abbreviate(&redact_message(first_error(&health).unwrap_or(&health.status)), MAX_ERROR));
    let insert = "INSERT INTO agent_health_change (agent_id, at, error) VALUES (?1, ?2, ?3)
                  ON CONFLICT (agent_id, at) DO UPDATE SET error = excluded.error";
    db.conn.prepare_cached(insert)?.submit((id, write.last_seen.0, error))?;
    let trim = "DELETE FROM agent_health_change WHERE agent_id = ?1 AND at <= (
                    SELECT at FROM agent_health_change WHERE agent_id = ?1 ORDER BY at DESC LIMIT 1 OFFSET ?2)";
    db.conn.prepare_cached(trim)?.submit((id, MAX_HISTORY))?;
    Ok(())
}

/// An agent that stays unhealthy keeps the time of its failure, but the cause that matters is the latest.
fn update_cause(db: &Db<'_>, id: i64, error: &str) -> Result<(), StoreError> {
    let update = "UPDATE agent_health_change SET error = ?2 WHERE agent_id = ?1 AND error IS NOT NULL
                      AND at = (SELECT max(at) FROM agent_health_change WHERE agent_id = ?1)";
    db.conn.prepare_cached(update)?.submit((id, abbreviate(&redact_message(error), MAX_ERROR)))?;
    Ok(())
}

/// The Collector reports an error on its component, and only a status at the root.
fn first_error(health: &wire::ComponentHealth) -> Option<&str> {
    let own = Some(health.last_error.as_str()).filter(|error| !error.is_empty());
    own.or_else(|| health.component_health_map.values().filter(|part| !part.healthy).find_map(first_error))
}

impl Store {
    /// Returns when an agent became unhealthy, with the last cause, and when it recovered; newest first.
    pub async fn health_changes(
        &self,
        uid: InstanceUid,
    ) -> Result<Vec<(RunningTime, Option<String>)>, StoreError> {
        self.read(move |reader| {
            let mut select = reader.conn.prepare_cached(
                "SELECT h.at, h.error FROM agent_health_change h JOIN agent a ON a.id = h.agent_id
                 WHERE a.uid = ?1 ORDER BY h.at DESC",
            )?;
            let rows =
                select.query_map([uid.as_bytes()], |row| Ok((RunningTime(row.get(0)?), row.get(1)?)))?;
            Ok(rows.collect::<Result<_, _>>()?)
        })
        .await
    }
}
