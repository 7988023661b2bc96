//! Deletes agents and unreferenced blobs.

use model::RunningTime;
use opamp_proto::InstanceUid;
use store::audit;
use store::audit::AuditEntry;
use store::cluster::LiveEpochs;
use store::error::StoreError;
use store::sql::{Connection, OptionalExtension, Rows};
use store::writer::Durability;

use super::pending::Pending;
use super::row::FROM;
use super::{attributes, labels};
use crate::Store;
use crate::value::{self, unsigned};
use crate::writer::Db;

/// The result of a request to forget an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForgetOutcome {
    /// The agent was deleted and must enrol again if it returns.
    Done,
    /// The agent is connected and was not deleted.
    Connected,
    /// There is no such agent.
    Unknown,
}

impl Store {
    /// Forgets a disconnected agent. Durable.
    pub async fn forget_agent(
        &self,
        uid: InstanceUid,
        entry: AuditEntry,
    ) -> Result<ForgetOutcome, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let found = db
                .conn
                .prepare_cached("SELECT id, owner_epoch, disconnected_at FROM agent WHERE uid = ?1")?
                .query_row([uid.as_bytes()], |row| {
                    Ok((row.get::<_, i64>(0)?, row.get::<_, i64>(1)?, row.get::<_, Option<i64>>(2)?))
                })
                .optional()?;
            match found {
                None => Ok(ForgetOutcome::Unknown),
                Some((_, owner, None)) if db.live.contains(unsigned(owner)) => Ok(ForgetOutcome::Connected),
                Some((id, ..)) => {
                    remove(db, &[(id, uid)])?;
                    audit::record(db, &entry)?;
                    Ok(ForgetOutcome::Done)
                }
            }
        })
        .await
    }

    /// Forgets those of `uids` that disconnected before `before`, and returns them. Without `entry` this is a dry run.
    /// Durable.
    pub async fn forget_agents(
        &self,
        uids: Vec<InstanceUid>,
        before: RunningTime,
        entry: Option<AuditEntry>,
    ) -> Result<Vec<InstanceUid>, StoreError> {
        self.write(Durability::Durable, uids.len(), move |db| {
            let sql =
                format!("SELECT a.id FROM {FROM} WHERE a.uid = ?1 AND {} < ?2", session_end_sql(&db.live));
            let (mut select, mut matched) = (db.conn.prepare_cached(&sql)?, Vec::new());
            for uid in &uids {
                let id =
                    select.query_row((uid.as_bytes(), before.0), |row| row.get::<_, i64>(0)).optional()?;
                matched.extend(id.map(|id| (id, *uid)));
            }
            if let Some(entry) = entry.as_ref().filter(|_| !matched.is_empty()) {
                remove(db, &matched)?;
                let names: Vec<_> = matched.iter().map(|(_, uid)| uid.to_string()).collect();
                audit::record(db, &entry.with(Some(serde_json::json!({ "agents": names })), None))?;
            }
            Ok(matched.into_iter().map(|(_, uid)| uid).collect())
        })
        .await
    }

    /// Forgets at most `limit` agents that have been disconnected for longer than their token allows, counted from `since`
    /// at the earliest. A running rollout keeps those that it released, since their absence may be its failure.
    pub async fn expire_ephemeral_agents(
        &self,
        (since, now): (RunningTime, RunningTime),
        limit: u32,
    ) -> Result<Vec<InstanceUid>, StoreError> {
        self.write(Durability::WriteBehind, limit as usize, move |db| {
            let condition = format!(
                "c.agent_expiry < ?1 - CAST(?3 AS BIGINT) AND {} + c.agent_expiry < ?1 AND NOT EXISTS (
                     SELECT 1 FROM assignment_grant g JOIN assignment r ON r.id = g.assignment_id
                     WHERE g.uid = a.uid AND r.state = 'rolling')",
                session_end_sql(&db.live)
            );
            let sql = format!(
                "SELECT a.id, a.uid FROM {FROM} JOIN credential c ON c.id = a.credential_id WHERE {condition} LIMIT ?2"
            );
            let expired = agents(db.conn.prepare_cached(&sql)?.query((now.0, limit, since.0))?)?;
            remove(db, &expired)?;
            Ok(expired.into_iter().map(|(_, uid)| uid).collect())
        })
        .await
    }

    /// Forgets up to `limit` agents that disconnected before `before`, oldest first, unless their token has its own
    /// expiry. Returns them; call again if the result has `limit` entries.
    pub async fn expire_agents(
        &self,
        before: RunningTime,
        limit: u32,
    ) -> Result<Vec<InstanceUid>, StoreError> {
        self.write(Durability::WriteBehind, limit as usize, move |db| {
            let expired = expired(db, before, limit)?;
            remove(db, &expired)?;
            Ok(expired.into_iter().map(|(_, uid)| uid).collect())
        })
        .await
    }

    /// Deletes up to `limit` unreferenced blobs and returns the count. Call it periodically.
    pub async fn sweep_blobs(&self, limit: u32) -> Result<usize, StoreError> {
        self.write(Durability::WriteBehind, limit as usize, move |db| {
            let removed = sweep(db.conn, limit)?;
            if removed > 0 {
                db.caches.invalidate_blobs(db.conn)?;
            }
            Ok(removed)
        })
        .await
    }
}

/// SQL for when an agent's session ended, or NULL. A session of a dead server ended at the later of that server's last
/// heartbeat and the agent's last message.
fn session_end_sql(live: &LiveEpochs) -> String {
    format!(
        "CASE WHEN a.disconnected_at IS NOT NULL THEN a.disconnected_at WHEN a.owner_epoch IN {live} THEN NULL
             ELSE max(a.last_seen, coalesce(s.alive_at, a.last_seen)) END"
    )
}

fn expired(db: &Db<'_>, before: RunningTime, limit: u32) -> Result<Vec<(i64, InstanceUid)>, StoreError> {
    let mut statement = db.conn.prepare_cached(&format!(
        "SELECT id, uid FROM (
             SELECT a.id, a.uid, {} AS ended FROM {FROM}
             WHERE a.credential_id NOT IN (SELECT id FROM credential WHERE agent_expiry IS NOT NULL)) AS gone
         WHERE ended < ?1 ORDER BY ended, id LIMIT ?2",
        session_end_sql(&db.live)
    ))?;
    agents(statement.query((before.0, limit))?)
}

fn agents(mut rows: Rows<'_>) -> Result<Vec<(i64, InstanceUid)>, StoreError> {
    let mut expired = Vec::new();
    while let Some(row) = rows.next_row()? {
        expired.push((row.get(0)?, value::uid(&row.get::<_, [u8; 16]>(1)?)?));
    }
    Ok(expired)
}

fn remove(db: &mut Db<'_>, agents: &[(i64, InstanceUid)]) -> Result<(), StoreError> {
    // Deferred work from earlier calls may refer to these agents.
    Pending::flush(db)?;
    for (id, uid) in agents {
        remove_report(db, *id)?;
        labels::remove_all(db, (*id, *uid))?;
        remove_row(db.conn, *uid)?;
    }
    Ok(())
}

/// Deletes the row, and the links to it from its predecessor and successor.
fn remove_row(conn: &Connection, uid: InstanceUid) -> Result<(), StoreError> {
    for sql in ["DELETE FROM agent_override WHERE uid = ?1", "DELETE FROM assignment_grant WHERE uid = ?1"] {
        conn.prepare_cached(sql)?.submit([uid.as_bytes()])?;
    }
    let (successor, predecessor) = conn
        .prepare_cached("DELETE FROM agent WHERE uid = ?1 RETURNING replaced_by, replaces")?
        .query_row([uid.as_bytes()], |row| {
            Ok((row.get::<_, Option<Vec<u8>>>(0)?, row.get::<_, Option<Vec<u8>>>(1)?))
        })?;
    for (sql, other) in [
        ("UPDATE agent SET replaces = NULL WHERE uid = ?1 AND replaces = ?2", successor),
        ("UPDATE agent SET replaced_by = NULL WHERE uid = ?1 AND replaced_by = ?2", predecessor),
    ] {
        if let Some(other) = other {
            conn.prepare_cached(sql)?.execute((other, uid.as_bytes()))?;
        }
    }
    Ok(())
}

fn remove_report(db: &mut Db<'_>, id: i64) -> Result<(), StoreError> {
    let removed = db
        .conn
        .prepare_cached(
            "DELETE FROM agent_report WHERE agent_id = ?1
             RETURNING description, effective_config, package_statuses, available_components",
        )?
        .query_row([id], |row| {
            let blobs: [Option<i64>; 3] = [row.get(1)?, row.get(2)?, row.get(3)?];
            Ok((row.get::<_, Option<Vec<u8>>>(0)?, blobs))
        })
        .optional()?;
    let Some((description, blobs)) = removed else { return Ok(()) };
    for blob in blobs.into_iter().flatten() {
        db.conn
            .prepare_cached("INSERT INTO blob_unused (id) VALUES (?1) ON CONFLICT DO NOTHING")?
            .submit([blob])?;
    }
    let attributes = attributes::decode(description.as_deref());
    for (key, value) in attributes::index_rows(&attributes) {
        let key = db.caches.key_id(db.conn, key)?;
        db.pending.index.remove(key, &value, id);
    }
    Ok(())
}

/// Deletes the blobs in `blob_unused` that no report references.
fn sweep(conn: &Connection, limit: u32) -> Result<usize, StoreError> {
    let mut select = conn.prepare_cached(
        "SELECT u.id, EXISTS (SELECT 1 FROM agent_report r WHERE r.effective_config = u.id)
             OR EXISTS (SELECT 1 FROM agent_report r WHERE r.package_statuses = u.id)
             OR EXISTS (SELECT 1 FROM agent_report r WHERE r.available_components = u.id)
         FROM blob_unused u ORDER BY u.id LIMIT ?1",
    )?;
    let rows = select.query_map([limit], |row| Ok((row.get::<_, i64>(0)?, row.get::<_, bool>(1)?)))?;
    let candidates = rows.collect::<Result<Vec<_>, _>>()?;
    let mut removed = 0;
    for (id, used) in candidates {
        if !used {
            removed += conn.prepare_cached("DELETE FROM blob WHERE id = ?1")?.execute([id])?;
        }
        conn.prepare_cached("DELETE FROM blob_unused WHERE id = ?1")?.submit([id])?;
    }
    Ok(removed)
}
