//! Finds the old agent that a new one replaces. The rule is in `fleet_model::replacement`; this module finds candidates
//! in the attribute index, by instance ID or host.

use std::borrow::Cow;

use crate::value;
use crate::value::unsigned;
use fleet_model::Identity;
use fleet_model::replacement::{DisconnectedAgent, NewAgent};
use model::RunningTime;
use opamp_proto::InstanceUid;
use store::cluster::LiveEpochs;
use store::error::StoreError;
use store::sql::{OptionalExtension, Row};

use super::attributes::index_value;
use super::posting::{Chunk, IdSet, chunk_of};
use super::statements::Lazy;
use super::write::Replaced;
use crate::trust::is_unapproved;
use crate::writer::Db;

/// Maximum number of candidates per shared attribute, newest first. Otherwise a fleet whose hosts are all named
/// `localhost` would be read in full on every enrolment.
const MAX_CANDIDATES: usize = 32;

/// An agent that reported its first description.
#[derive(Clone)]
pub(super) enum Arrival {
    /// Its row was created in this batch.
    New { id: i64, uid: InstanceUid, first_seen: RunningTime, identity: Identity },
    /// Its row already existed.
    Row(i64),
}

/// An agent's inputs to the replacement rule.
struct Candidate {
    id: i64,
    uid: InstanceUid,
    first_seen: RunningTime,
    last_seen: RunningTime,
    disconnected: bool,
    replaced: bool,
    replaces: bool,
    identity: Identity,
}

impl Candidate {
    fn arrival(&self) -> NewAgent<'_> {
        NewAgent { identity: &self.identity, first_seen: self.first_seen }
    }

    fn departure(&self) -> DisconnectedAgent<'_> {
        DisconnectedAgent { identity: &self.identity, last_seen: self.last_seen }
    }
}

fn load_arrival(db: &mut Db<'_>, arrival: Arrival) -> Result<Option<Candidate>, StoreError> {
    Ok(match arrival {
        Arrival::Row(id) => candidate(db, id)?.filter(|new| !new.replaces),
        Arrival::New { id, uid, first_seen, identity } => Some(Candidate {
            id,
            uid,
            first_seen,
            last_seen: first_seen,
            disconnected: false,
            replaced: false,
            replaces: false,
            identity,
        }),
    })
}

/// Prefetches from PostgreSQL what the searches for these agents will read.
pub(super) fn prefetch(db: &mut Db<'_>, new_agents: &[Arrival], departed: &[i64]) -> Result<(), StoreError> {
    if !db.conn.is_postgres() {
        return Ok(());
    }
    let rows =
        new_agents.iter().filter_map(|arrival| if let Arrival::Row(id) = arrival { Some(id) } else { None });
    db.statements.select_identity.get()?.prefetch(rows.chain(departed).map(|id| [id]))?;
    let arrivals =
        new_agents.iter().map(|arrival| load_arrival(db, arrival.clone())).collect::<Result<Vec<_>, _>>()?;
    let departures = departed.iter().map(|id| candidate(db, *id)).collect::<Result<Vec<_>, _>>()?;
    let mut others = Vec::new();
    for (agents, older) in [(arrivals, true), (departures, false)] {
        let mut keys = Vec::new();
        for agent in agents.iter().flatten() {
            for (key, value) in identity_entries(agent) {
                keys.push((db.caches.key_id(db.conn, key)?, value, chunk_of(agent.id)));
            }
        }
        postings(db, older).get()?.prefetch(keys)?;
        for agent in agents.iter().flatten() {
            others.extend(candidate_ids(db, agent, older)?);
        }
    }
    Ok(db.statements.select_identity.get()?.prefetch(others.into_iter().map(|id| [id]))?)
}

/// Looks for the agent that a new one replaces.
pub(super) fn find_predecessor(db: &mut Db<'_>, arrival: Arrival) -> Result<Option<Replaced>, StoreError> {
    let Some(new) = load_arrival(db, arrival)? else { return Ok(None) };
    let mut best: Option<(fleet_model::replacement::Replacement, Candidate)> = None;
    for other in candidate_ids(db, &new, true)? {
        let Some(old) = candidate(db, other)?.filter(|old| old.disconnected && !old.replaced) else {
            continue;
        };
        let Some(rule) = new.arrival().replaces(&old.departure()) else { continue };
        if best.as_ref().is_none_or(|(known, last)| (*known, last.last_seen) > (rule, old.last_seen)) {
            best = Some((rule, old));
        }
    }
    if best.is_some() && is_unapproved(db.conn, new.uid)? {
        return Ok(None);
    }
    best.map(|(_, old)| link(db, &old, &new)).transpose()
}

/// Looks for the replacement of an agent that just disconnected. A restarted agent often connects before its old
/// connection is known to be dead.
pub(super) fn find_successor(db: &mut Db<'_>, id: i64) -> Result<Option<Replaced>, StoreError> {
    let Some(old) = candidate(db, id)?.filter(|old| old.disconnected && !old.replaced) else {
        return Ok(None);
    };
    for other in candidate_ids(db, &old, false)? {
        let Some(new) = candidate(db, other)?.filter(|new| !new.disconnected && !new.replaces) else {
            continue;
        };
        if new.arrival().replaces(&old.departure()).is_some() && !is_unapproved(db.conn, new.uid)? {
            return link(db, &old, &new).map(Some);
        }
    }
    Ok(None)
}

/// Clears the replacement link when a replaced agent reconnects.
pub(super) fn undo(
    db: &mut Db<'_>,
    uid: InstanceUid,
    replaced_by: Option<InstanceUid>,
) -> Result<(), StoreError> {
    let Some(successor) = replaced_by else { return Ok(()) };
    db.statements.clear_replaced_by.get()?.submit([uid.as_bytes()])?;
    db.statements.clear_replaces.get()?.submit([successor.as_bytes(), uid.as_bytes()])?;
    Ok(())
}

fn link(db: &mut Db<'_>, old: &Candidate, new: &Candidate) -> Result<Replaced, StoreError> {
    db.statements.set_replaced_by.get()?.submit((old.id, new.uid.as_bytes()))?;
    db.statements.set_replaces.get()?.submit((new.id, old.uid.as_bytes()))?;
    db.statements.select_identity.get()?.invalidate([old.id])?;
    db.statements.select_identity.get()?.invalidate([new.id])?;
    Ok(Replaced { old: old.uid, new: new.uid })
}

/// Returns the instance ID and host as index entries.
fn identity_entries(agent: &Candidate) -> impl Iterator<Item = (&'static str, Cow<'_, str>)> {
    let Identity { instance_id, host_id, host, .. } = &agent.identity;
    let by_host = if host_id.is_empty() { ("host.name", host) } else { ("host.id", host_id) };
    let present =
        [("service.instance.id", instance_id), by_host].into_iter().filter(|(_, text)| !text.is_empty());
    present.map(|(key, text)| (key, index_value(text.as_str().into())))
}

fn postings<'d, 'c>(db: &'d mut Db<'c>, older: bool) -> &'d mut Lazy<'c> {
    if older { &mut db.statements.older_with_attribute } else { &mut db.statements.newer_with_attribute }
}

/// Agents with the same instance id or host, older or newer than this one.
fn candidate_ids(db: &mut Db<'_>, agent: &Candidate, older: bool) -> Result<Vec<i64>, StoreError> {
    let mut found = Vec::new();
    for (key, value) in identity_entries(agent) {
        let key = db.caches.key_id(db.conn, key)?;
        let mut rows = postings(db, older).get()?.query((key, value, chunk_of(agent.id)))?;
        let mut set = IdSet::default();
        while let Some(row) = rows.next_row()? {
            let bytes = row.get_ref(1)?.as_blob().map_err(|_| StoreError::Corrupt("posting list"))?;
            set.add(row.get(0)?, Chunk::decode(bytes)?);
        }
        let is_candidate = |id: &i64| if older { *id < agent.id } else { *id > agent.id };
        let ids: Vec<_> = set.iter().filter(is_candidate).collect();
        found.extend(ids.into_iter().rev().take(MAX_CANDIDATES));
    }
    found.dedup();
    Ok(found)
}

fn candidate(db: &mut Db<'_>, id: i64) -> Result<Option<Candidate>, StoreError> {
    let live = &db.live.clone();
    let select = db.statements.select_identity.get()?;
    select.query_row([id], |row| Ok(candidate_of(row, id, live))).optional()?.transpose()
}

fn candidate_of(row: &Row<'_>, id: i64, live: &LiveEpochs) -> Result<Candidate, StoreError> {
    Ok(Candidate {
        id,
        uid: value::uid(&row.get::<_, [u8; 16]>(0)?)?,
        first_seen: value::millis(row, 1)?,
        last_seen: value::millis(row, 2)?,
        disconnected: !live.contains(unsigned(row.get(3)?)) || row.get::<_, Option<i64>>(4)?.is_some(),
        replaced: row.get::<_, Option<[u8; 16]>>(5)?.is_some(),
        replaces: row.get::<_, Option<[u8; 16]>>(6)?.is_some(),
        identity: Identity {
            name: row.get(7)?,
            namespace: row.get(8)?,
            instance_id: row.get(9)?,
            host: row.get(10)?,
            host_id: row.get(11)?,
        },
    })
}
