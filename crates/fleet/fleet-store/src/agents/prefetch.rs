//! Prefetches from PostgreSQL, in a few round trips, the rows that a batch of agent writes will read.

use opamp_proto::{InstanceUid, Part};
use store::error::StoreError;
use store::sql::OptionalExtension;

use super::report::is_bulky;
use super::write::AgentWrite;
use crate::writer::Db;

/// Prefetches the credential bindings that `apply::enrol` reads.
pub(crate) fn bindings(db: &mut Db<'_>, uids: impl Iterator<Item = InstanceUid>) -> Result<(), StoreError> {
    Ok(db.statements.binding.get()?.prefetch(uids.map(|uid| [*uid.as_bytes()]))?)
}

/// Prefetches the rows that `apply::apply` reads. Agents with several writes are skipped, since each write must see the
/// previous one's changes.
pub(super) fn writes(db: &mut Db<'_>, sorted: &[&AgentWrite]) -> Result<(), StoreError> {
    if !db.conn.is_postgres() {
        return Ok(());
    }
    let runs = sorted.chunk_by(|one, other| one.uid == other.uid);
    let single: Vec<&AgentWrite> =
        runs.filter(|run| run.len() == 1 && !run[0].is_empty()).map(|run| run[0]).collect();
    let select = db.statements.select_agent.get()?;
    select.prefetch(single.iter().map(|write| [write.uid.as_bytes()]))?;
    let mut known = Vec::new();
    for write in single {
        let id = select.query_row([write.uid.as_bytes()], |row| row.get::<_, i64>(0)).optional()?;
        known.extend(id.map(|id| (id, write)));
    }
    let mut blobs: Vec<[i64; 1]> = Vec::new();
    for part in Part::ALL {
        let ids = known.iter().filter(|(_, write)| write.parts.get(part).is_some()).map(|(id, _)| [*id]);
        let select = db.statements.select_part[part as usize].get()?;
        select.prefetch(ids.clone())?;
        for id in ids.filter(|_| is_bulky(part)) {
            let blob = select.query_row(id, |row| row.get::<_, Option<i64>>(0)).optional()?;
            blobs.extend(blob.flatten().map(|blob| [blob]));
        }
    }
    Ok(db.statements.select_blob_hash.get()?.prefetch(blobs)?)
}
