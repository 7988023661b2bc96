//! Work that writes defer and batch: updating the attribute index, and the search for replacements, which reads that
//! index.
//!
//! Most calls defer it to the end of their transaction. Enrolments arrive one by one, each waits for an fsync, and a
//! new agent's values are scattered over the index, so they defer it for up to a second, to a background transaction.
//! Meanwhile the setting `UNINDEXED` holds the first row that may be missing from the index. It is written in the
//! enrolment's transaction and removed in the one that updates the index, so that a restart after a crash knows what to
//! add. Reads flush the work first; see `Store::read`.

use std::time::{Duration, Instant};

use model::{CredentialId, Labels};
use store::error::StoreError;
use store::sql::{Connection, OptionalExtension};

use super::attributes::{self, IndexChanges};
use super::replace::{self, Arrival};
use super::statements::CredentialTimestamps;
use super::write::Replaced;
use crate::writer::Db;

/// The setting that holds the first row that may be missing from the index.
const UNINDEXED: &str = "unindexed_from";
/// The setting that marks the label-only index rows as missing.
const LABELS_UNINDEXED: &str = "labels_unindexed";
/// Number of new agents that forces an index update.
const MAX_AGENTS: usize = 4_000;
const HAS_SETTING: &str = "SELECT 1 FROM setting WHERE name = ?1";
/// Maximum index lag.
const MAX_AGE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Pending {
    pub(super) index: IndexChanges,
    /// The last credential looked up: agents that enrol together usually share one.
    pub(super) credential: Option<(CredentialId, Option<CredentialTimestamps>)>,
    /// The labels of the last enrolment token used.
    pub(super) token_labels: Option<(CredentialId, Labels)>,
    /// New agents, which may be successors of old ones.
    pub(super) arrivals: Vec<Arrival>,
    /// Disconnected agents, whose successors may already exist.
    pub(super) departures: Vec<i64>,
    /// The value of `UNINDEXED`, and when it was first set.
    unindexed: Option<(i64, Instant)>,
    /// Whether the deferred work was lost and must be rebuilt from the rows.
    needs_rebuild: bool,
}

impl Pending {
    /// Loads the work left by an earlier run or a rolled-back transaction.
    pub(crate) fn load(conn: &Connection) -> Result<Self, StoreError> {
        let from = conn
            .query_row("SELECT value FROM setting WHERE name = ?1", [UNINDEXED], |row| {
                row.get::<_, String>(0)
            })
            .optional()?;
        let lacks_labels = conn.prepare_cached(HAS_SETTING)?.exists([LABELS_UNINDEXED])?;
        let Some(from) = from.or(lacks_labels.then(|| i64::MAX.to_string())) else {
            return Ok(Self::default());
        };
        let from = from.parse().map_err(|_| StoreError::Corrupt("index watermark"))?;
        Ok(Self { unindexed: Some((from, Instant::now())), needs_rebuild: true, ..Self::default() })
    }

    /// Marks a new row for later indexing.
    pub(super) fn defer(db: &mut Db<'_>, id: i64) -> Result<(), StoreError> {
        if db.pending.unindexed.is_none_or(|(from, _)| id < from) {
            db.statements.put_setting.get()?.execute((UNINDEXED, id.to_string()))?;
            let since = db.pending.unindexed.map_or_else(Instant::now, |(_, since)| since);
            db.pending.unindexed = Some((id, since));
        }
        Ok(())
    }

    /// Whether work is deferred to a later transaction.
    pub(crate) const fn is_behind(&self) -> bool {
        self.unindexed.is_some()
    }

    /// Whether the deferred work must run now.
    pub(crate) fn is_due(&self) -> bool {
        self.arrivals.len() >= MAX_AGENTS
            || self.unindexed.is_some_and(|(_, since)| since.elapsed() >= MAX_AGE)
    }

    /// Runs the deferred work and returns the replacements found.
    pub(crate) fn flush(db: &mut Db<'_>) -> Result<Vec<Replaced>, StoreError> {
        let mut pending = std::mem::take(&mut db.pending);
        if let Some((from, _)) = pending.unindexed {
            if pending.needs_rebuild {
                pending.rebuild(db, from)?;
            }
            db.statements.delete_setting.get()?.execute([UNINDEXED])?;
        }
        db.conn.clear_prefetched();
        pending.index.write(&mut db.statements)?;
        replace::prefetch(db, &pending.arrivals, &pending.departures)?;
        let mut replaced = Vec::new();
        for arrival in pending.arrivals {
            replaced.extend(replace::find_predecessor(db, arrival)?);
        }
        for id in pending.departures {
            replaced.extend(replace::find_successor(db, id)?);
        }
        db.conn.clear_prefetched();
        Ok(replaced)
    }

    /// Rebuilds the deferred work from the rows. Adding existing index entries is harmless.
    fn rebuild(&mut self, db: &mut Db<'_>, from: i64) -> Result<(), StoreError> {
        let mut select = db.conn.prepare_cached(
            "SELECT agent_id, description FROM agent_report
             WHERE agent_id >= ?1 AND description IS NOT NULL ORDER BY agent_id",
        )?;
        let mut rows = select.query([from])?;
        while let Some(row) = rows.next_row()? {
            let id = row.get(0)?;
            let attributes = attributes::decode(row.get_ref(1)?.as_blob_or_null().unwrap_or_default());
            for (key, value) in attributes::index_rows(&attributes) {
                let key = db.caches.key_id(db.conn, key)?;
                self.index.add(key, &value, id);
            }
            self.arrivals.push(Arrival::Row(id));
        }
        let mut select = db.conn.prepare_cached(
            "SELECT a.id, l.key, l.value FROM agent a JOIN agent_label l ON l.uid = a.uid WHERE a.id >= ?1",
        )?;
        let lacks_labels = db.statements.delete_setting.get()?.execute([LABELS_UNINDEXED])? > 0;
        let mut rows = select.query([if lacks_labels { 0 } else { from }])?;
        while let Some(row) = rows.next_row()? {
            let key = db.caches.key_id(db.conn, &row.get::<_, String>(1)?)?;
            let (value, id) = (row.get::<_, String>(2)?, row.get(0)?);
            self.index.add(key, &value, id);
            self.index.add(-key, &value, id);
        }
        Ok(())
    }

    /// Drops the cached credential, which was just changed or may be changed by another process.
    pub(crate) fn credential_changed(&mut self) {
        self.credential = None;
        self.token_labels = None;
    }
}
