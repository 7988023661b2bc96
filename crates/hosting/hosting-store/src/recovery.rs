//! The hosts whose data is in doubt, because a new machine has taken their place or the server was recovered.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::{HostId, ProjectId};
use hosting_model::hosting::Host;
use model::RunningTime;
use serde::{Deserialize, Serialize};
use store::audit::{self, AuditEntry};
use store::error::StoreError;
use store::sql::Connection;
use store::writer::Durability;

use crate::{Store, host_holds, hosts, json};

/// The setting that holds the [`RecoveryProgress`].
const SETTING: &str = "recovery";

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RecoveryProgress {
    /// The hosts that have not been seen since `muster recover`, each with the instance ID of its machine.
    pub awaited: BTreeMap<HostId, String>,
    /// The hosts that start no container until the server has checked which volumes their new machine has.
    pub unchecked: BTreeMap<HostId, NewMachine>,
    /// The hosts whose lost volumes are being restored.
    pub restoring: BTreeSet<HostId>,
    /// When each of those was checked.
    pub checked_at: BTreeMap<HostId, RunningTime>,
    /// The hosts that come from a lost server, and are sent no state yet.
    pub taking_over: BTreeMap<HostId, TakeoverStage>,
    /// The projects that a takeover has derived from their containers.
    pub rebuilt: BTreeSet<ProjectId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TakeoverStage {
    Joined,
    /// The server has its last state and its records.
    HandedOver,
    /// The database has all of its containers.
    Imported,
    /// The database lacks some, so the host stays held.
    PartlyImported,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct NewMachine {
    /// Whether the host was held before this machine joined.
    pub was_held: bool,
}

/// Who starts the restore of the volumes that a new machine lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestoreBy {
    Server,
    Operator,
}

impl RecoveryProgress {
    /// Whether a host's volumes may be missing without being marked as lost.
    pub fn is_in_doubt(&self, host: &HostId) -> bool {
        self.awaited.contains_key(host) || self.unchecked.contains_key(host)
    }
}

impl Store {
    pub async fn recovery_progress(&self) -> Result<RecoveryProgress, StoreError> {
        self.read(|reader| load(&reader.conn)).await
    }

    /// Changes the progress in one transaction, because a join changes it too. Durable.
    pub async fn change_recovery_progress(
        &self,
        change: impl Fn(&mut RecoveryProgress) + Send + 'static,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let mut progress = load(db.conn)?;
            change(&mut progress);
            save(db.conn, &progress)
        })
        .await
    }

    /// Records that a new machine's lost volumes are marked, and releases its hold. Fails with `StoreError::Changed` if
    /// yet another machine has joined since `checked` was read. Durable.
    pub async fn finish_machine_check(
        &self,
        checked: Host,
        restore_by: RestoreBy,
        entry: AuditEntry,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let id = &checked.id;
            let before = hosts::by_id(db.conn, id)?.ok_or(StoreError::Missing("host"))?;
            if before.version != checked.version {
                return Err(StoreError::Changed("host"));
            }
            let mut progress = load(db.conn)?;
            let was_awaited = progress.awaited.remove(id).is_some();
            let was_held = progress.unchecked.remove(id).is_some_and(|machine| machine.was_held);
            if restore_by == RestoreBy::Server {
                progress.restoring.insert(id.clone());
                progress.checked_at.insert(id.clone(), entry.at);
            }
            save(db.conn, &progress)?;
            // A hold that neither the join nor `muster recover` has caused is still a person's to answer.
            if was_held && !was_awaited {
                return Ok(());
            }
            db.conn.execute(
                "UPDATE host SET adopting = 0, version = version + 1 WHERE id = ?1",
                [id.as_str()],
            )?;
            db.conn.execute("DELETE FROM host_hold WHERE host_id = ?1", [id.as_str()])?;
            let after = Host { adopting: false, ..before.clone() };
            audit::record(
                db,
                &entry.with(Some(hosts::audit_state(&before)), Some(hosts::audit_state(&after))),
            )?;
            Ok(())
        })
        .await
    }
}

/// Holds a host in the transaction that gives it a new machine, so that no desired state can start a service on an empty
/// volume first.
pub(crate) fn hold_new_machine(
    conn: &Connection,
    host: &mut Host,
    now: RunningTime,
) -> Result<(), StoreError> {
    let id = host.id.as_str();
    // It lists the volumes of the old machine.
    conn.execute("DELETE FROM host_inventory WHERE host_id = ?1", [id])?;
    let replicas = host_holds::replicas_on(conn, id)?;
    let has_volumes = conn.prepare_cached("SELECT 1 FROM volume_place WHERE host_id = ?1")?.exists([id])?;
    if replicas.is_empty() && !has_volumes {
        return Ok(());
    }
    let mut progress = load(conn)?;
    progress.unchecked.entry(host.id.clone()).or_insert(NewMachine { was_held: host.adopting });
    progress.restoring.remove(&host.id);
    progress.checked_at.remove(&host.id);
    save(conn, &progress)?;
    if !host.adopting {
        // A discarded hold asks nobody for an answer, and the host's records do not release it.
        conn.execute("DELETE FROM host_hold WHERE host_id = ?1", [id])?;
        conn.execute(
            "INSERT INTO host_hold (host_id, since, discarded, replicas, deployments) VALUES (?1, ?2, 1, ?3, '[]')",
            (id, now.0, json::encode(&replicas, "host hold")?),
        )?;
    }
    conn.execute("UPDATE host SET adopting = 1, version = version + 1 WHERE id = ?1", [id])?;
    host.adopting = true;
    host.version += 1;
    Ok(())
}

pub(crate) fn load(conn: &Connection) -> Result<RecoveryProgress, StoreError> {
    let mut select = conn.prepare_cached("SELECT value FROM setting WHERE name = ?1")?;
    let progress = json::first(&mut select, [SETTING], |row| json::read(row, 0, SETTING))?;
    Ok(progress.unwrap_or_default())
}

pub(crate) fn save(conn: &Connection, progress: &RecoveryProgress) -> Result<(), StoreError> {
    conn.execute(
        "INSERT INTO setting (name, value) VALUES (?1, ?2) ON CONFLICT (name) DO UPDATE SET value = excluded.value",
        (SETTING, json::encode(progress, SETTING)?),
    )?;
    Ok(())
}
