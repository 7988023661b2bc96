//! Agent labels. A label is indexed as an additional value of its key, so one index serves selectors over labels and
//! attributes; an entry is removed once neither holds it. A second row, under the negated key ID, holds only labels,
//! for scopes and `label:` requirements.

use std::borrow::Cow;
use std::collections::HashMap;

use model::{CredentialId, LabelChange, Labels, Selector};
use opamp_proto::InstanceUid;
use serde_json::json;
use store::audit;
use store::audit::AuditEntry;
use store::error::StoreError;
use store::reader::Reader;
use store::sql::{Connection, OptionalExtension};
use store::version::Expected;
use store::writer::Durability;

use super::attributes;
use super::pending::Pending;
use super::select::Selected;
use crate::Store;
use crate::value;
use crate::writer::Db;

/// Maximum number of agents labelled per transaction, so that a fleet-wide change does not block reports.
const CHUNK_SIZE: usize = 1000;

/// The agents whose labels to change.
#[derive(Debug, Clone, PartialEq)]
pub enum LabelTarget {
    /// Agents that match a selector, including replaced ones.
    Selector(Selector),
    Agents(Vec<InstanceUid>),
    /// One agent, if the `model::label::version` of its labels is as expected.
    One(InstanceUid, Expected),
}

/// The result of a label change.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LabelReport {
    /// Number of targeted agents that exist.
    pub matched: usize,
    /// The agents whose labels changed, with their new labels.
    pub changed: Vec<(InstanceUid, Labels)>,
    /// Agents left unchanged because they would exceed the label limit.
    pub over_limit: Vec<InstanceUid>,
}

impl Store {
    /// Changes labels. Durable. Large targets span several transactions, so a failure can leave a partial result;
    /// repeating the call completes it. `entry` is written once, with the first changed agent, and includes the labels
    /// before and after for a single agent.
    pub async fn label_agents(
        &self,
        target: LabelTarget,
        change: LabelChange,
        entry: AuditEntry,
    ) -> Result<LabelReport, StoreError> {
        let mut expected = Expected::Any;
        let uids = match target {
            LabelTarget::Agents(uids) => uids,
            LabelTarget::One(uid, versions) => {
                expected = versions;
                vec![uid]
            }
            LabelTarget::Selector(selector) => self.read(move |reader| selected(reader, &selector)).await?,
        };
        let mut total = LabelReport::default();
        for chunk in uids.chunks(CHUNK_SIZE) {
            let entry = total.changed.is_empty().then(|| entry.clone());
            let (chunk, change, expected) = (chunk.to_vec(), change.clone(), expected.clone());
            let weight = chunk.len();
            let chunk_report = self
                .write(Durability::Durable, weight, move |db| {
                    label_chunk(db, &chunk, (&change, &expected), entry.as_ref())
                })
                .await?;
            total.matched += chunk_report.matched;
            total.changed.extend(chunk_report.changed);
            total.over_limit.extend(chunk_report.over_limit);
        }
        Ok(total)
    }

    /// Returns an agent's labels; empty for an unknown agent.
    pub async fn labels(&self, uid: InstanceUid) -> Result<Labels, StoreError> {
        self.read(move |reader| load(&reader.conn, uid)).await
    }

    /// Returns the labels of several agents.
    pub async fn labels_of(&self, uids: Vec<InstanceUid>) -> Result<Vec<(InstanceUid, Labels)>, StoreError> {
        self.read(move |reader| {
            prefetch(&reader.conn, uids.iter())?;
            uids.iter().map(|uid| Ok((*uid, load(&reader.conn, *uid)?))).collect()
        })
        .await
    }

    /// Every agent that has labels.
    pub async fn labels_all(&self) -> Result<HashMap<InstanceUid, Labels>, StoreError> {
        self.read(all).await
    }
}

fn all(reader: &Reader) -> Result<HashMap<InstanceUid, Labels>, StoreError> {
    let mut statement = reader.conn.prepare_cached("SELECT uid, key, value FROM agent_label")?;
    let mut rows = statement.query([])?;
    let mut all: HashMap<InstanceUid, Labels> = HashMap::new();
    while let Some(row) = rows.next_row()? {
        let uid = row.get_ref(0)?.as_blob().map_err(|_| StoreError::Corrupt("instance_uid"))?;
        all.entry(value::uid(uid)?).or_default().insert(row.get(1)?, row.get(2)?);
    }
    Ok(all)
}

/// Returns the agents that match a selector, in row order.
fn selected(reader: &Reader, selector: &Selector) -> Result<Vec<InstanceUid>, StoreError> {
    let transaction = reader.conn.snapshot()?;
    let selected = Selected::of(&transaction, selector)?;
    let mut statement = transaction.prepare_cached("SELECT id, uid FROM agent ORDER BY id")?;
    let mut rows = statement.query([])?;
    let mut uids = Vec::new();
    while let Some(row) = rows.next_row()? {
        if selected.contains(row.get(0)?) {
            uids.push(value::uid(
                row.get_ref(1)?.as_blob().map_err(|_| StoreError::Corrupt("instance_uid"))?,
            )?);
        }
    }
    Ok(uids)
}

const SELECT: &str = "SELECT key, value FROM agent_label WHERE uid = ?1";

/// Prefetches the labels of many agents.
pub(super) fn prefetch<'u>(
    conn: &Connection,
    uids: impl Iterator<Item = &'u InstanceUid>,
) -> Result<(), StoreError> {
    Ok(conn.prepare_cached(SELECT)?.prefetch(uids.map(|uid| [uid.as_bytes()]))?)
}

pub(super) fn load(conn: &Connection, uid: InstanceUid) -> Result<Labels, StoreError> {
    let mut statement = conn.prepare_cached(SELECT)?;
    let rows = statement.query_map([uid.as_bytes()], |row| Ok((row.get(0)?, row.get(1)?)))?;
    Ok(rows.collect::<Result<_, _>>()?)
}

fn label_chunk(
    db: &mut Db<'_>,
    uids: &[InstanceUid],
    (change, expected): (&LabelChange, &Expected),
    entry: Option<&AuditEntry>,
) -> Result<LabelReport, StoreError> {
    let mut report = LabelReport::default();
    let mut select = db.conn.prepare_cached("SELECT id FROM agent WHERE uid = ?1")?;
    select.prefetch(uids.iter().map(|uid| [uid.as_bytes()]))?;
    prefetch(db.conn, uids.iter())?;
    for uid in uids {
        let Some(id) = select.query_row([uid.as_bytes()], |row| row.get::<_, i64>(0)).optional()? else {
            continue;
        };
        report.matched += 1;
        let before = load(db.conn, *uid)?;
        expected.check(model::label::version(&before), "the labels")?;
        let Ok(after) = change.apply(&before) else {
            report.over_limit.push(*uid);
            continue;
        };
        if after == before {
            continue;
        }
        write(db, (id, *uid), &before, &after)?;
        if let Some(entry) = entry.filter(|_| report.changed.is_empty()) {
            // Name the agent, which the request may have identified in another way.
            let single = (uids.len() == 1).then(|| {
                entry.with_object(format!("agent/{uid}")).with(Some(json!(before)), Some(json!(after)))
            });
            audit::record(db, single.as_ref().unwrap_or(entry))?;
        }
        report.changed.push((*uid, after));
    }
    Ok(report)
}

/// Applies an enrolment token's labels to a newly enrolled agent.
pub(super) fn apply_token_labels(
    db: &mut Db<'_>,
    uid: InstanceUid,
    token: CredentialId,
) -> Result<(), StoreError> {
    if db.pending.token_labels.as_ref().is_none_or(|(known, _)| *known != token) {
        let mut select = db.conn.prepare_cached("SELECT agent_labels FROM credential WHERE id = ?1")?;
        let text = select.query_row([token.0], |row| row.get::<_, String>(0))?;
        db.pending.token_labels = Some((token, crate::credentials::agent_labels(&text)));
    }
    let Some((_, token_labels)) =
        db.pending.token_labels.clone().filter(|(_, token_labels)| !token_labels.is_empty())
    else {
        return Ok(());
    };
    let mut select = db.conn.prepare_cached("SELECT id FROM agent WHERE uid = ?1")?;
    let id = select.query_row([uid.as_bytes()], |row| row.get(0))?;
    let before = load(db.conn, uid)?;
    let mut after = before.clone();
    after.extend(token_labels);
    if db.defer_index {
        Pending::defer(db, id)?;
    }
    write(db, (id, uid), &before, &after)
}

/// Removes the labels of a deleted agent. Its attributes are already removed.
pub(super) fn remove_all(db: &mut Db<'_>, (id, uid): (i64, InstanceUid)) -> Result<(), StoreError> {
    let before = load(db.conn, uid)?;
    if before.is_empty() { Ok(()) } else { write(db, (id, uid), &before, &Labels::new()) }
}

fn write(
    db: &mut Db<'_>,
    (id, uid): (i64, InstanceUid),
    before: &Labels,
    after: &Labels,
) -> Result<(), StoreError> {
    db.conn.prepare_cached(SELECT)?.invalidate([uid.as_bytes()])?;
    let removed: Vec<_> = before.iter().filter(|(key, value)| after.get(*key) != Some(value)).collect();
    if !removed.is_empty() {
        let description = description(db.conn, id)?;
        let attributes = attributes::decode(description.as_deref());
        let reported = attributes::index_rows(&attributes);
        for (key, value) in removed {
            if !after.contains_key(key) {
                let mut delete =
                    db.conn.prepare_cached("DELETE FROM agent_label WHERE uid = ?1 AND key = ?2")?;
                delete.submit((uid.as_bytes(), key))?;
            }
            let key_id = db.caches.key_id(db.conn, key)?;
            db.pending.index.remove(-key_id, value, id);
            if reported.binary_search(&(key.as_str(), Cow::Borrowed(value.as_str()))).is_err() {
                db.pending.index.remove(key_id, value, id);
            }
        }
    }
    for (key, value) in after.iter().filter(|(key, value)| before.get(*key) != Some(value)) {
        let mut put = db.conn.prepare_cached(
            "INSERT INTO agent_label (uid, key, value) VALUES (?1, ?2, ?3)
             ON CONFLICT (uid, key) DO UPDATE SET value = excluded.value",
        )?;
        put.submit((uid.as_bytes(), key, value))?;
        let key = db.caches.key_id(db.conn, key)?;
        db.pending.index.add(key, value, id);
        db.pending.index.add(-key, value, id);
    }
    Ok(())
}

fn description(conn: &Connection, id: i64) -> Result<Option<Vec<u8>>, StoreError> {
    let mut select = conn.prepare_cached("SELECT description FROM agent_report WHERE agent_id = ?1")?;
    Ok(select.query_row([id], |row| row.get(0)).optional()?.flatten())
}
