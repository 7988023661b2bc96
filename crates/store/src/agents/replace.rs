//! Finds which old agent a new one came in place of. The rule is the model's; here are the candidates: agents
//! that share the instance id or the host, found in the index of attributes.

use std::borrow::Cow;

use model::replacement::{Arrival, Departure};
use model::{Identity, UnixMillis};
use opamp_proto::InstanceUid;

use super::attributes::index_value;
use super::posting::{Chunk, IdSet, chunk_of};
use super::statements::Lazy;
use super::write::Replaced;
use crate::cluster::Live;
use crate::error::StoreError;
use crate::sql::{OptionalExtension, Row};
use crate::trust::is_unapproved;
use crate::value::{self, unsigned};
use crate::writer::Db;

/// Candidates that are looked at for each shared attribute, the newest first. A fleet whose hosts are all called
/// `localhost` must not make every join read the whole fleet.
const MAX_CANDIDATES: usize = 32;

/// An agent whose description came for the first time.
#[derive(Clone)]
pub(super) enum Came {
    /// Its row was made in this batch.
    New { id: i64, uid: InstanceUid, first_seen: UnixMillis, identity: Identity },
    /// Its row was there already.
    Row(i64),
}

/// An agent as the rule sees it.
struct Candidate {
    id: i64,
    uid: InstanceUid,
    first_seen: UnixMillis,
    last_seen: UnixMillis,
    disconnected: bool,
    replaced: bool,
    replaces: bool,
    identity: Identity,
}

impl Candidate {
    fn arrival(&self) -> Arrival<'_> {
        Arrival { identity: &self.identity, first_seen: self.first_seen }
    }

    fn departure(&self) -> Departure<'_> {
        Departure { identity: &self.identity, last_seen: self.last_seen }
    }
}

fn arrived(db: &mut Db<'_>, came: Came) -> Result<Option<Candidate>, StoreError> {
    Ok(match came {
        Came::Row(id) => candidate(db, id)?.filter(|new| !new.replaces),
        Came::New { id, uid, first_seen, identity } => Some(Candidate {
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

/// Loads from PostgreSQL what the searches for these agents are going to read.
pub(super) fn prefetch(db: &mut Db<'_>, came: &[Came], went: &[i64]) -> Result<(), StoreError> {
    if !db.conn.is_postgres() {
        return Ok(());
    }
    let rows = came.iter().filter_map(|came| if let Came::Row(id) = came { Some(id) } else { None });
    db.statements.select_identity.get()?.prefetch(rows.chain(went).map(|id| [id]))?;
    let arrivals = came.iter().map(|came| arrived(db, came.clone())).collect::<Result<Vec<_>, _>>()?;
    let departures = went.iter().map(|id| candidate(db, *id)).collect::<Result<Vec<_>, _>>()?;
    let mut others = Vec::new();
    for (agents, older) in [(arrivals, true), (departures, false)] {
        let mut keys = Vec::new();
        for agent in agents.iter().flatten() {
            for (key, value) in identifying(agent) {
                keys.push((db.caches.key_id(db.conn, key)?, value, chunk_of(agent.id)));
            }
        }
        postings(db, older).get()?.prefetch(keys)?;
        for agent in agents.iter().flatten() {
            others.extend(sharing(db, agent, older)?);
        }
    }
    Ok(db.statements.select_identity.get()?.prefetch(others.into_iter().map(|id| [id]))?)
}

/// Looks for the agent that a new one replaces.
pub(super) fn find_predecessor(db: &mut Db<'_>, came: Came) -> Result<Option<Replaced>, StoreError> {
    let Some(new) = arrived(db, came)? else { return Ok(None) };
    let mut best: Option<(model::replacement::Replacement, Candidate)> = None;
    for other in sharing(db, &new, true)? {
        let Some(old) = candidate(db, other)?.filter(|old| old.disconnected && !old.replaced) else {
            continue;
        };
        let Some(why) = new.arrival().replaces(&old.departure()) else { continue };
        if best.as_ref().is_none_or(|(known, last)| (*known, last.last_seen) > (why, old.last_seen)) {
            best = Some((why, old));
        }
    }
    if best.is_some() && is_unapproved(db.conn, new.uid)? {
        return Ok(None);
    }
    best.map(|(_, old)| link(db, &old, &new)).transpose()
}

/// Looks for the agent that came in place of one that has just gone: a program that starts anew is often here
/// before its old connection is known to be dead.
pub(super) fn find_successor(db: &mut Db<'_>, id: i64) -> Result<Option<Replaced>, StoreError> {
    let Some(old) = candidate(db, id)?.filter(|old| old.disconnected && !old.replaced) else {
        return Ok(None);
    };
    for other in sharing(db, &old, false)? {
        let Some(new) = candidate(db, other)?.filter(|new| !new.disconnected && !new.replaces) else {
            continue;
        };
        if new.arrival().replaces(&old.departure()).is_some() && !is_unapproved(db.conn, new.uid)? {
            return link(db, &old, &new).map(Some);
        }
    }
    Ok(None)
}

/// A replaced agent that comes back was not replaced.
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

/// The instance id and the host, as the index has them.
fn identifying(agent: &Candidate) -> impl Iterator<Item = (&'static str, Cow<'_, str>)> {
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
fn sharing(db: &mut Db<'_>, agent: &Candidate, older: bool) -> Result<Vec<i64>, StoreError> {
    let mut found = Vec::new();
    for (key, value) in identifying(agent) {
        let key = db.caches.key_id(db.conn, key)?;
        let mut rows = postings(db, older).get()?.query((key, value, chunk_of(agent.id)))?;
        let mut set = IdSet::default();
        while let Some(row) = rows.next()? {
            let bytes = row.get_ref(1)?.as_blob().map_err(|_| StoreError::Corrupt("posting list"))?;
            set.add(row.get(0)?, Chunk::decode(bytes)?);
        }
        let wanted = |id: &i64| if older { *id < agent.id } else { *id > agent.id };
        let ids: Vec<_> = set.iter().filter(wanted).collect();
        found.extend(ids.into_iter().rev().take(MAX_CANDIDATES));
    }
    found.dedup();
    Ok(found)
}

fn candidate(db: &mut Db<'_>, id: i64) -> Result<Option<Candidate>, StoreError> {
    let live = &db.live;
    let select = db.statements.select_identity.get()?;
    select.query_row([id], |row| Ok(candidate_of(row, id, live))).optional()?.transpose()
}

fn candidate_of(row: &Row<'_>, id: i64, live: &Live) -> Result<Candidate, StoreError> {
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
