//! Joined hosts and their operator-set properties.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use host_proto::id::{HostId, ProjectId};
use hosting_model::hosting::{Host, HostMode};
use model::scope::ScopedLabels;
use model::{Labels, RunningTime, Scope};
use serde_json::{Value, json};
use store::audit;
use store::audit::AuditEntry;
use store::error::StoreError;
use store::sql::{Connection, Row};
use store::value::{millis, optional_millis, signed, unsigned};
use store::version::Expected;
use store::writer::Durability;

use super::cache::{Query, View};
use super::json;
use crate::Store;

pub(super) const COLUMNS: &str =
    "id, name, machine_id, instance_id, wg_public_key, mesh_ip, labels, facts, agent_version, mode,
    allowed_paths, adopting, generation, joined_at, last_seen, version, epoch, maintenance_since";

static PROFILES: Query<Vec<Host>> = Query {
    name: "profiles",
    load: |conn, _, _| {
        let sql = format!("SELECT {COLUMNS} FROM host ORDER BY name");
        let profile = |row: &Row<'_>| Ok(Host { generation: 0, last_seen: None, ..host(row)? });
        json::rows(&mut conn.prepare_cached(&sql)?, [], profile).map(Some)
    },
};

/// Passes each host to `complete`, by name, with a row of uncached `columns`. Copying a cached host is cheaper than
/// decoding its facts again.
pub(super) fn all_with<T>(
    view: &View<'_>,
    columns: &str,
    complete: impl Fn(Host, &Row<'_>) -> Result<T, StoreError>,
) -> Result<Vec<T>, StoreError> {
    let profiles = view.get(&PROFILES, "hosts")?.unwrap_or_default();
    let mut profiles = profiles.iter().cloned();
    let mut select = view.conn.prepare_cached(&format!("SELECT {columns} FROM host ORDER BY name"))?;
    let row = |row: &Row<'_>| complete(profiles.next().ok_or(StoreError::Corrupt("host"))?, row);
    select.query_and_then([], row)?.collect()
}

/// A partial update of a host; `None` leaves a field unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostChange {
    pub name: Option<String>,
    /// Replaces all labels.
    pub labels: Option<Labels>,
    pub mode: Option<HostMode>,
    /// Replaces all allowed paths.
    pub allowed_paths: Option<Vec<String>>,
    /// Whether it is in adopting mode, where it removes nothing.
    pub adopting: Option<bool>,
    /// The scope of the operator. Only its projects see the labels that change.
    pub scope: Option<Scope>,
}

/// Which resources block the removal of a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemovalGuard {
    /// Any replica or volume.
    AnyResource,
    /// Only desired ones. Those pending removal do not count, because a lost host never confirms it.
    DesiredResource,
    /// None: force the removal.
    Force,
}

/// The result of removing a host.
#[derive(Debug, Clone, PartialEq)]
pub enum HostRemovalOutcome {
    /// The host was removed, freeing its name, key, machine ID and addresses (R2). Includes the projects that had
    /// resources on it.
    Removed(Box<Host>, BTreeSet<ProjectId>),
    /// These services or volumes are still on the host.
    InUse(Vec<String>),
}

impl Store {
    /// Every host, by name.
    pub async fn hosts(&self) -> Result<Vec<Host>, StoreError> {
        self.read_cached(|view| {
            all_with(view, "generation, last_seen", |host, row| {
                Ok(Host { generation: unsigned(row.get(0)?), last_seen: optional_millis(row, 1)?, ..host })
            })
        })
        .await
    }

    /// Like `hosts`, but shared, and therefore without `generation` and `last_seen`.
    pub async fn host_profiles(&self) -> Result<Arc<Vec<Host>>, StoreError> {
        Ok(self.read_cached(|view| view.get(&PROFILES, "hosts")).await?.unwrap_or_default())
    }

    /// The host with this identifier or name.
    pub async fn host(&self, id_or_name: impl Into<String>) -> Result<Option<Host>, StoreError> {
        let key = id_or_name.into();
        self.read(move |reader| {
            let sql = format!("SELECT {COLUMNS} FROM host WHERE id = ?1 OR name = ?1");
            json::first(&mut reader.conn.prepare_cached(&sql)?, [&key], host)
        })
        .await
    }

    /// Updates a host and records `entry`. Durable.
    pub async fn change_host(
        &self,
        id: HostId,
        change: HostChange,
        expected: Expected,
        entry: AuditEntry,
    ) -> Result<Host, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let before = by_id(db.conn, &id)?.ok_or(StoreError::Missing("host"))?;
            expected.check(before.version, "host")?;
            let mut after = before.clone();
            let HostChange { name, labels, mode, allowed_paths, adopting, scope } = change.clone();
            after.name = name.unwrap_or(after.name);
            after.labels = labels.unwrap_or(after.labels);
            after.mode = mode.unwrap_or(after.mode);
            after.maintenance_since =
                (after.mode == HostMode::Maintenance).then(|| before.maintenance_since.unwrap_or(entry.at));
            after.allowed_paths = allowed_paths.unwrap_or(after.allowed_paths);
            after.adopting = adopting.unwrap_or(after.adopting);
            after.version += 1;
            let mut update = db.conn.prepare_cached(
                "UPDATE host SET name = ?2, labels = ?3, mode = ?4, allowed_paths = ?5, adopting = ?6,
                 version = ?7 WHERE id = ?1 AND NOT EXISTS (SELECT 1 FROM host WHERE name = ?2 AND id <> ?1)",
            )?;
            let labels = json::encode(&after.labels, "label")?;
            let paths = json::encode(&after.allowed_paths, "path")?;
            let row = (id.as_str(), &after.name, labels, after.mode.as_str(), paths, after.adopting);
            let changed =
                update.execute((row.0, row.1, row.2, row.3, row.4, row.5, signed(after.version)))?;
            if changed == 0 {
                return Err(StoreError::Exists("a host with this name"));
            }
            if !after.adopting {
                db.conn.execute("DELETE FROM host_hold WHERE host_id = ?1", [id.as_str()])?;
            }
            let mut select = db.conn.prepare_cached("SELECT scoped_labels FROM host WHERE id = ?1")?;
            let mut scoped: ScopedLabels =
                json::first(&mut select, [id.as_str()], |row| json::read(row, 0, "label"))?
                    .unwrap_or_default();
            scoped.record(scope.as_ref(), &before.labels, &after.labels);
            let sql = "UPDATE host SET scoped_labels = ?2, maintenance_since = ?3 WHERE id = ?1";
            let maintenance_since = after.maintenance_since.map(|since| since.0);
            db.conn.execute(sql, (id.as_str(), json::encode(&scoped, "label")?, maintenance_since))?;
            audit::record(db, &entry.with(Some(audit_state(&before)), Some(audit_state(&after))))?;
            Ok(after)
        })
        .await
    }

    /// Removes a host with its tokens and resource records, unless `guard` blocks it, and records `entry`. Durable.
    pub async fn remove_host(
        &self,
        id: HostId,
        guard: RemovalGuard,
        entry: AuditEntry,
    ) -> Result<HostRemovalOutcome, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let host = by_id(db.conn, &id)?.ok_or(StoreError::Missing("host"))?;
            let mut statement = db.conn.prepare_cached(
                "SELECT DISTINCT 'service ' || p.name || '/' || s.name FROM replica r JOIN service s ON s.id = r.service_id
                 JOIN project p ON p.id = r.project_id WHERE r.host_id = ?1 AND (?2 OR r.phase <> 'removing')
                 UNION SELECT 'volume ' || p.name || '/' || json_extract(v.spec, '$.name') FROM volume_place v
                 JOIN project p ON p.id = v.project_id WHERE v.host_id = ?1 AND (?2 OR v.doomed = 0) ORDER BY 1",
            )?;
            let resources: Vec<String> = statement
                .query_map((id.as_str(), guard == RemovalGuard::AnyResource), |row| row.get(0))?
                .collect::<Result<_, _>>()?;
            if !resources.is_empty() && guard != RemovalGuard::Force {
                return Ok(HostRemovalOutcome::InUse(resources));
            }
            let mut projects = BTreeSet::new();
            for table in ["replica", "volume_place", "network_place"] {
                let sql = format!("DELETE FROM {table} WHERE host_id = ?1 RETURNING project_id");
                let mut delete = db.conn.prepare_cached(&sql)?;
                projects.extend(json::rows(&mut delete, [id.as_str()], |row| json::parsed(row, 0, "project id"))?);
            }
            for project in &projects {
                let project: &ProjectId = project;
                let sql = "UPDATE project SET version = version + 1 WHERE id = ?1";
                db.conn.prepare_cached(sql)?.execute([project.as_str()])?;
            }
            for table in ["host_token", "host_log"] {
                db.conn.execute(&format!("DELETE FROM {table} WHERE host_id = ?1"), [id.as_str()])?;
            }
            db.conn.execute("DELETE FROM host WHERE id = ?1", [id.as_str()])?;
            audit::record(db, &entry.with(Some(audit_state(&host)), None))?;
            Ok(HostRemovalOutcome::Removed(Box::new(host), projects))
        })
        .await
    }

    /// Records hosts' last contact times. May be lost in a crash.
    pub async fn set_hosts_last_seen(&self, last_seen: Vec<(HostId, RunningTime)>) -> Result<(), StoreError> {
        self.write(Durability::WriteBehind, last_seen.len(), move |db| {
            let mut update = db.conn.prepare_cached("UPDATE host SET last_seen = ?2 WHERE id = ?1")?;
            for (id, at) in &last_seen {
                update.execute((id.as_str(), at.0))?;
            }
            Ok(())
        })
        .await
    }

    /// Puts every host in adopting mode under this database's epoch, because the database is older than what the hosts
    /// run (STATE-13, R31).
    pub async fn set_all_hosts_adopting(&self) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, |db| {
            db.conn.execute("UPDATE host SET adopting = 1, epoch = NULL", [])?;
            Ok(())
        })
        .await
    }

    /// Puts a host in adopting mode under a new epoch of its own, because it applied a generation that this database
    /// never issued (R26). Must be durable before the epoch's first state is sent.
    pub async fn set_host_adopting(&self, id: HostId, epoch: String) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql = "UPDATE host SET adopting = 1, epoch = ?2, generation = 0 WHERE id = ?1";
            match db.conn.prepare_cached(sql)?.execute((id.as_str(), &epoch))? {
                0 => Err(StoreError::Missing("host")),
                _ => Ok(()),
            }
        })
        .await
    }
}

pub(super) fn by_id(conn: &Connection, id: &HostId) -> Result<Option<Host>, StoreError> {
    let sql = format!("SELECT {COLUMNS} FROM host WHERE id = ?1");
    json::first(&mut conn.prepare_cached(&sql)?, [id.as_str()], host)
}

pub(super) fn insert(conn: &Connection, host: &Host) -> Result<(), StoreError> {
    let mut insert = conn.prepare_cached(
        "INSERT INTO host (id, name, machine_id, instance_id, wg_public_key, mesh_ip, labels, facts, agent_version, mode,
         allowed_paths, adopting, generation, boot_id, ratchet, joined_at, version)
         VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13, '', '{}', ?14, ?15)",
    )?;
    insert.execute(store::sql::params![
        host.id.as_str(),
        host.name,
        host.machine_id,
        host.instance_id,
        host.wg_public_key,
        host.mesh_ip.to_string(),
        json::encode(&host.labels, "label")?,
        json::encode(host.facts.as_ref(), "fact")?,
        host.agent_version,
        host.mode.as_str(),
        json::encode(&host.allowed_paths, "path")?,
        host.adopting,
        signed(host.generation),
        host.joined_at.0,
        signed(host.version),
    ])?;
    Ok(())
}

pub(super) fn host(row: &Row<'_>) -> Result<Host, StoreError> {
    let mode: String = row.get(9)?;
    Ok(Host {
        id: json::parsed(row, 0, "host id")?,
        name: row.get(1)?,
        machine_id: row.get(2)?,
        instance_id: row.get(3)?,
        wg_public_key: row.get(4)?,
        mesh_ip: json::parsed::<Ipv4Addr>(row, 5, "address")?,
        labels: json::read(row, 6, "label")?,
        facts: Arc::new(json::read(row, 7, "fact")?),
        agent_version: row.get(8)?,
        mode: HostMode::of(&mode).ok_or(StoreError::Corrupt("host mode"))?,
        allowed_paths: json::read(row, 10, "path")?,
        adopting: row.get(11)?,
        generation: unsigned(row.get(12)?),
        joined_at: millis(row, 13)?,
        last_seen: optional_millis(row, 14)?,
        version: unsigned(row.get(15)?),
        epoch: row.get(16)?,
        maintenance_since: optional_millis(row, 17)?,
    })
}

/// Returns a host's state for the audit log.
pub(super) fn audit_state(host: &Host) -> Value {
    json!({
        "id": host.id.as_str(),
        "name": host.name,
        "labels": host.labels,
        "mode": host.mode.as_str(),
        "allowed_paths": host.allowed_paths,
        "adopting": host.adopting,
    })
}
