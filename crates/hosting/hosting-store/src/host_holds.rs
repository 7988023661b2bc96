//! Hosts that are ahead of the database, and which of its records they may have moved on from.

use std::collections::BTreeSet;

use host_proto::id::{HostId, ReplicaId};
use model::RunningTime;
use store::error::StoreError;
use store::sql::{Connection, Row};
use store::value::optional_millis;
use store::writer::Durability;

use super::json;
use crate::Store;

/// An adopting host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostHold {
    pub host_id: HostId,
    /// `None` if an operator made it adopt.
    pub since: Option<RunningTime>,
    /// Whether a person has decided that it keeps what it runs.
    pub discarded: bool,
    /// The replicas that the database had on the host when it fell behind. For a new machine, also all later ones.
    pub replicas: BTreeSet<ReplicaId>,
    /// The unfinished deployments of their projects at that time.
    pub deployments: BTreeSet<i64>,
    /// Whether the host has a new machine whose volumes are not checked yet.
    pub is_new_machine: bool,
}

impl Store {
    /// Returns the holds of one or all adopting hosts.
    pub async fn host_holds(&self, host: Option<HostId>) -> Result<Vec<HostHold>, StoreError> {
        self.read(move |reader| {
            let sql = "SELECT h.id, k.since, k.discarded, k.replicas, k.deployments FROM host h
                       LEFT JOIN host_hold k ON k.host_id = h.id WHERE h.adopting = 1 AND (h.id = ?1 OR ?1 IS NULL)";
            let row = |row: &Row<'_>| {
                Ok(HostHold {
                    host_id: json::parsed(row, 0, "host id")?,
                    since: optional_millis(row, 1)?,
                    discarded: row.get::<_, Option<i64>>(2)? == Some(1),
                    replicas: json::read_optional(row, 3, "host hold")?.unwrap_or_default(),
                    deployments: json::read_optional(row, 4, "host hold")?.unwrap_or_default(),
                    is_new_machine: false,
                })
            };
            let mut holds = json::rows(&mut reader.conn.prepare_cached(sql)?, [host.as_ref().map(HostId::as_str)], row)?;
            if !holds.is_empty() {
                cover_new_machines(&reader.conn, &mut holds)?;
            }
            Ok(holds)
        })
        .await
    }

    /// Records what the database has on one or all hosts, before they begin to adopt. Durable.
    pub async fn hold_hosts(&self, host: Option<HostId>, now: RunningTime) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let text = |row: &Row<'_>| Ok(row.get::<_, String>(0)?);
            let mut select = db.conn.prepare_cached("SELECT id FROM host WHERE id = ?1 OR ?1 IS NULL")?;
            for id in json::rows(&mut select, [host.as_ref().map(HostId::as_str)], text)? {
                let replicas = replicas_on(db.conn, &id)?;
                let mut select = db.conn.prepare_cached(
                    "SELECT id FROM deployment WHERE state IN ('running', 'rolling back')
                     AND project_id IN (SELECT project_id FROM network_place WHERE host_id = ?1
                                        UNION SELECT project_id FROM replica WHERE host_id = ?1)",
                )?;
                let deployments = json::rows(&mut select, [&id], |row| Ok(row.get::<_, i64>(0)?))?;
                db.conn.execute(
                    "INSERT INTO host_hold (host_id, since, discarded, replicas, deployments) VALUES (?1, ?2, 0, ?3, ?4)
                     ON CONFLICT (host_id) DO UPDATE SET since = excluded.since, discarded = 0,
                     replicas = excluded.replicas, deployments = excluded.deployments",
                    (&id, now.0, json::encode(&replicas, "host hold")?, json::encode(&deployments, "host hold")?),
                )?;
            }
            Ok(())
        })
        .await
    }

    /// Records that an adopting host keeps what it runs. Durable.
    pub async fn discard_host_hold(&self, host: HostId, now: RunningTime) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            db.conn.execute(
                "INSERT INTO host_hold (host_id, since, discarded, replicas, deployments) VALUES (?1, ?2, 1, '[]', '[]')
                 ON CONFLICT (host_id) DO UPDATE SET discarded = 1",
                (host.as_str(), now.0),
            )?;
            Ok(())
        })
        .await
    }
}

/// A deployment or a job that begins before a new machine is checked must not start on its empty volumes either.
fn cover_new_machines(conn: &Connection, holds: &mut [HostHold]) -> Result<(), StoreError> {
    let unchecked = crate::recovery::load(conn)?.unchecked;
    for hold in holds.iter_mut().filter(|hold| unchecked.contains_key(&hold.host_id)) {
        hold.is_new_machine = true;
        hold.replicas.extend(replicas_on(conn, hold.host_id.as_str())?);
    }
    Ok(())
}

/// Includes the containers of jobs.
pub(crate) fn replicas_on(conn: &Connection, host: &str) -> Result<Vec<ReplicaId>, StoreError> {
    let mut select = conn.prepare_cached("SELECT id FROM replica WHERE host_id = ?1")?;
    json::rows(&mut select, [host], |row| json::parsed(row, 0, "replica id"))
}
