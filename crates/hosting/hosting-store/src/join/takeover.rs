//! Hosts that come from a lost server. Each keeps its ID, and is held from its join until its projects are imported. The
//! other hosts of its mesh get placeholders, which reserve their addresses until they join too.

use std::net::Ipv4Addr;

use host_proto::id::HostId;
use host_proto::join::handover::PreviousHost;
use hosting_model::hosting::{Host, HostMode, JoinToken, Subnet};
use model::{Labels, RunningTime};
use store::error::StoreError;
use store::sql::Connection;
use store::writer::Durability;

use super::{JoinAttempt, free_address, free_name, new_host};
use crate::recovery::{self, TakeoverStage};
use crate::{Store, hosts, json};

/// A host that another one's state names.
#[derive(Debug, Clone)]
pub struct Peer {
    pub id: HostId,
    pub name: String,
    pub wg_public_key: String,
    pub mesh_ip: Option<Ipv4Addr>,
}

/// Whether a host is known only from another one's state.
pub fn is_placeholder(host: &Host) -> bool {
    host.machine_id == host.id.as_str()
}

impl Store {
    /// Creates placeholders for the peers that are not hosts. Durable.
    pub async fn await_peers(
        &self,
        peers: Vec<Peer>,
        mesh: Subnet,
        now: RunningTime,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, peers.len(), move |db| {
            peers.iter().try_for_each(|peer| add_placeholder(db.conn, peer, mesh, now))
        })
        .await
    }
}

fn add_placeholder(conn: &Connection, peer: &Peer, mesh: Subnet, now: RunningTime) -> Result<(), StoreError> {
    let sql = "SELECT 1 FROM host WHERE id = ?1 OR wg_public_key = ?2";
    if conn.prepare_cached(sql)?.exists((peer.id.as_str(), &peer.wg_public_key))? {
        return Ok(());
    }
    let Some(mesh_ip) = address(conn, peer.mesh_ip, mesh)? else { return Ok(()) };
    let host = Host {
        id: peer.id.clone(),
        name: free_name(conn, &peer.name)?,
        machine_id: peer.id.to_string(),
        instance_id: String::new(),
        wg_public_key: peer.wg_public_key.clone(),
        mesh_ip,
        labels: Labels::new(),
        facts: Default::default(),
        agent_version: String::new(),
        mode: HostMode::Normal,
        maintenance_since: None,
        allowed_paths: Vec::new(),
        adopting: false,
        epoch: None,
        generation: 0,
        joined_at: now,
        last_seen: None,
        version: 1,
    };
    hosts::insert(conn, &host)
}

/// The address that a host has had if that is free, or else another.
fn address(
    conn: &Connection,
    previous: Option<Ipv4Addr>,
    mesh: Subnet,
) -> Result<Option<Ipv4Addr>, StoreError> {
    if let Some(ip) = previous.filter(|ip| mesh.contains(*ip))
        && !conn.prepare_cached("SELECT 1 FROM host WHERE mesh_ip = ?1")?.exists([ip.to_string().as_str()])?
    {
        return Ok(Some(ip));
    }
    free_address(conn, mesh)
}

/// What the database has under the ID that a machine brings.
pub(super) enum Claim {
    Free,
    /// Its placeholder, or what an earlier attempt has left.
    Awaited(Box<Host>),
    /// A host that only a token for its replacement can give to a machine.
    Taken,
}

pub(super) fn claim(conn: &Connection, attempt: &JoinAttempt, id: &HostId) -> Result<Claim, StoreError> {
    let Some(host) = hosts::by_id(conn, id)? else { return Ok(Claim::Free) };
    let is_repeated =
        host.instance_id == attempt.instance_id && recovery::load(conn)?.taking_over.contains_key(id);
    if host.wg_public_key == attempt.wg_public_key && (is_placeholder(&host) || is_repeated) {
        return Ok(Claim::Awaited(Box::new(host)));
    }
    Ok(Claim::Taken)
}

/// Creates or completes the host, and holds it. `None` if the mesh has no address for it.
pub(super) fn begin(
    conn: &Connection,
    attempt: &JoinAttempt,
    previous: &PreviousHost,
    token: &JoinToken,
    awaited: Option<&Host>,
) -> Result<Option<Host>, StoreError> {
    let id = &previous.host_id;
    let Some(new) = new_host(conn, attempt, token)? else { return Ok(None) };
    match awaited {
        None => {
            let mesh_ip = address(conn, Some(previous.mesh_ip), attempt.mesh)?.unwrap_or(new.mesh_ip);
            hosts::insert(conn, &Host { id: id.clone(), mesh_ip, ..new })?;
        }
        Some(placeholder) if is_placeholder(placeholder) => {
            conn.execute(
                "UPDATE host SET name = ?2, machine_id = ?3, instance_id = ?4, facts = ?5 WHERE id = ?1",
                (
                    id.as_str(),
                    &new.name,
                    &new.machine_id,
                    &new.instance_id,
                    json::encode(&attempt.facts, "fact")?,
                ),
            )?;
        }
        Some(_) => {}
    }
    conn.execute("UPDATE host SET adopting = 1, version = version + 1 WHERE id = ?1", [id.as_str()])?;
    // A discarded hold asks nobody for an answer, and the host's records do not release it.
    conn.execute("DELETE FROM host_hold WHERE host_id = ?1", [id.as_str()])?;
    conn.execute(
        "INSERT INTO host_hold (host_id, since, discarded, replicas, deployments) VALUES (?1, ?2, 1, '[]', '[]')",
        (id.as_str(), attempt.now.0),
    )?;
    let mut progress = recovery::load(conn)?;
    progress.taking_over.insert(id.clone(), TakeoverStage::Joined);
    recovery::save(conn, &progress)?;
    hosts::by_id(conn, id)
}
