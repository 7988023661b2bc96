//! Agent upgrades and their uploaded binaries.

use host_proto::id::HostId;
use host_proto::upgrade::UpgradePhase;
use model::RunningTime;
use serde::{Deserialize, Serialize};
use store::audit;
use store::audit::AuditEntry;
use store::error::StoreError;
use store::sql::Row;
use store::value::{signed, unsigned};
use store::writer::Durability;

use super::json;
use crate::Store;

const COLUMNS: &str = "id, plan, cancelled, created_by, created_at, finished_at";

/// An upgrade of several hosts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Upgrade {
    pub id: u64,
    pub plan: Plan,
    /// Whether it was cancelled, so that no further host is upgraded.
    pub cancelled: bool,
    pub created_by: String,
    pub created_at: RunningTime,
    /// When its last host finished.
    pub finished_at: Option<RunningTime>,
}

/// An upgrade's settings and progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// One per architecture.
    pub binaries: Vec<Binary>,
    /// Maximum number of hosts per wave.
    pub batch_size: u32,
    /// How long a new agent has to connect.
    pub timeout_seconds: u32,
    /// In order.
    pub hosts: Vec<HostProgress>,
}

/// A signed binary.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Binary {
    pub arch: String,
    pub sha256: String,
    /// Its size in bytes.
    pub size: u64,
    /// Its minisign signature file.
    pub signature: String,
}

/// One host in an upgrade.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostProgress {
    pub id: HostId,
    /// Its name when the upgrade started.
    pub name: String,
    pub arch: String,
    pub state: HostState,
    /// Its wave, from 1.
    pub wave: Option<u32>,
    /// Approximate time of its last response.
    pub heard_at: RunningTime,
    /// The agent's version when the upgrade started.
    pub from_version: String,
    /// The version of the new binary.
    pub to_version: Option<String>,
    /// Why it was skipped, failed or rolled back.
    pub reason: Option<String>,
}

impl HostProgress {
    /// Whether the new binary failed or was rolled back.
    pub const fn has_failed(&self) -> bool {
        matches!(self.state, HostState::Started(UpgradePhase::Failed | UpgradePhase::RolledBack))
    }
}

/// A host's progress in an upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HostState {
    /// Its wave has not started.
    Pending,
    /// It was left out.
    Skipped,
    /// Its wave has started.
    #[serde(untagged)]
    Started(UpgradePhase),
}

impl Store {
    /// Records an uploaded binary. Durable.
    pub async fn put_agent_binary(
        &self,
        sha256: String,
        size: u64,
        entry: AuditEntry,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql = "INSERT INTO agent_binary (sha256, size, uploaded_at) VALUES ($1, $2, $3)
                       ON CONFLICT (sha256) DO UPDATE SET uploaded_at = excluded.uploaded_at";
            db.conn.prepare_cached(sql)?.execute((&sha256, signed(size), entry.at.0))?;
            audit::record(db, &entry)
        })
        .await
    }

    /// The size of an uploaded binary.
    pub async fn agent_binary_size(&self, sha256: String) -> Result<Option<u64>, StoreError> {
        self.read(move |reader| {
            let mut statement =
                reader.conn.prepare_cached("SELECT size FROM agent_binary WHERE sha256 = $1")?;
            json::first(&mut statement, [&sha256], |row| Ok(unsigned(row.get(0)?)))
        })
        .await
    }

    /// Deletes the records of older binaries, unless an upgrade is running. Returns the count.
    pub async fn expire_agent_binaries(&self, before: RunningTime) -> Result<usize, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql = "DELETE FROM agent_binary WHERE uploaded_at < $1
                       AND NOT EXISTS (SELECT 1 FROM host_upgrade WHERE finished_at IS NULL)";
            Ok(db.conn.prepare_cached(sql)?.execute([before.0])?)
        })
        .await
    }

    /// Starts an upgrade and returns its ID; `None` while another is running. Durable.
    pub async fn begin_upgrade(&self, plan: Plan, entry: AuditEntry) -> Result<Option<u64>, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql = "SELECT coalesce(max(id), 0) + 1, count(*) - count(finished_at) FROM host_upgrade";
            let (id, running): (i64, i64) = db.conn.query_row(sql, [], |row| Ok((row.get(0)?, row.get(1)?)))?;
            if running > 0 {
                return Ok(None);
            }
            let sql = "INSERT INTO host_upgrade (id, plan, cancelled, created_by, created_at) VALUES ($1, $2, FALSE, $3, $4)";
            db.conn.prepare_cached(sql)?.execute((id, json::encode(&plan, "upgrade")?, &entry.actor.name, entry.at.0))?;
            audit::record(db, &entry.with_object(format!("host-upgrade/{id}")))?;
            Ok(Some(unsigned(id)))
        })
        .await
    }

    /// Stores an upgrade's progress. If `end` is set, finishes the upgrade and records that audit entry. Durable.
    pub async fn update_upgrade(
        &self,
        id: u64,
        plan: Plan,
        end: Option<AuditEntry>,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql = "UPDATE host_upgrade SET plan = $1, finished_at = $2 WHERE id = $3";
            let values = (json::encode(&plan, "upgrade")?, end.as_ref().map(|entry| entry.at.0), signed(id));
            db.conn.prepare_cached(sql)?.execute(values)?;
            end.iter().try_for_each(|entry| audit::record(db, entry))
        })
        .await
    }

    /// Cancels an upgrade. Returns whether it was running. Durable.
    pub async fn cancel_upgrade(&self, id: u64, entry: AuditEntry) -> Result<bool, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql = "UPDATE host_upgrade SET cancelled = TRUE WHERE id = $1 AND finished_at IS NULL";
            let running = db.conn.prepare_cached(sql)?.execute([signed(id)])? > 0;
            if running {
                audit::record(db, &entry)?;
            }
            Ok(running)
        })
        .await
    }

    /// Returns the upgrades up to an ID, newest first. Only the newest can be running.
    pub async fn upgrades(&self, up_to: Option<u64>, limit: u32) -> Result<Vec<Upgrade>, StoreError> {
        self.read(move |reader| {
            let sql = format!("SELECT {COLUMNS} FROM host_upgrade WHERE id <= $1 ORDER BY id DESC LIMIT $2");
            json::rows(
                &mut reader.conn.prepare_cached(&sql)?,
                (up_to.map_or(i64::MAX, signed), limit),
                upgrade,
            )
        })
        .await
    }
}

fn upgrade(row: &Row<'_>) -> Result<Upgrade, StoreError> {
    Ok(Upgrade {
        id: unsigned(row.get(0)?),
        plan: json::read(row, 1, "upgrade")?,
        cancelled: row.get(2)?,
        created_by: row.get(3)?,
        created_at: RunningTime(row.get(4)?),
        finished_at: row.get::<_, Option<i64>>(5)?.map(RunningTime),
    })
}
