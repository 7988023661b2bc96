//! The space that a restore needs on a host, beside the volumes that it replaces.

use host_proto::id::HostId;
use scheduler::storage::primary_copy;
use server_base::http::problem::ApiError;

use crate::Context;
use crate::space::{self, Room};
use crate::volumes::records::{BackupRecord, RestoreVolume};

/// How much space to ask for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Demand {
    /// What the data occupied, which a dump without bloat may stay below.
    Estimate,
    /// What the backups themselves have.
    Least,
}

/// How much a host reports to have read of a whole backup: the files of a snapshot, or else the stored stream.
pub(super) fn read_bytes(backup: &BackupRecord) -> u64 {
    let files = backup.data_bytes.filter(|_| backup.snapshot.is_some());
    files.or(backup.file.as_ref().map(|file| file.size)).unwrap_or(0)
}

/// Refuses if a host lacks the space for these items. Returns the line for the plan.
pub(super) async fn require(
    context: &Context,
    host: &HostId,
    items: &[RestoreVolume],
    demand: Demand,
) -> Result<String, ApiError> {
    let mut least = 0;
    let mut estimate = 0;
    for item in items {
        let log_bytes = item.replay.as_ref().map_or(0, |replay| replay.log_bytes);
        let occupied = match demand {
            Demand::Estimate => occupied(context, item).await?,
            Demand::Least => None,
        };
        least += item.bytes + log_bytes;
        estimate += item.bytes.max(occupied.unwrap_or(0)) + log_bytes;
    }
    let room = Room::on(context, host).await?;
    match room.shortage(estimate) {
        None => Ok(room.describe(estimate)),
        Some(shortage) if room.shortage(least).is_none() => Err(ApiError::conflict(format!(
            "{shortage}, or pass --ignore-space if the restored data is smaller than its volume"
        ))),
        Some(shortage) => Err(ApiError::conflict(shortage)),
    }
}

/// The size of an item's data when it was backed up or, if the backup does not say, today.
async fn occupied(context: &Context, item: &RestoreVolume) -> Result<Option<u64>, ApiError> {
    let Some(backup) = context.store.record::<BackupRecord>(item.source()).await? else { return Ok(None) };
    if backup.data_bytes.is_some() {
        return Ok(backup.data_bytes);
    }
    let Some(origin) = context.store.project(&backup.project).await? else { return Ok(None) };
    let Some(volume) = primary_copy(&origin, &backup.volume) else { return Ok(None) };
    Ok(space::volume_bytes(context, &origin, volume).await)
}
