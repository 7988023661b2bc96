//! Keeps the backups that nobody waits for from filling the server's disk. Older default backups give way to a new one,
//! and a backup that would still use up the reserve fails.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use bytesize::ByteSize;
use hosting_store::backups::Filter;
use server_base::clock;
use server_base::http::problem::ApiError;
use store::AuditEntry;

use super::records::{BackupRecord, BackupState, ScheduleRecord};
use super::{backup, repository};
use crate::Context;

/// A tenth of the disk stays free, up to this much.
const MAX_RESERVE: u64 = 5 << 30;

/// The space on the disk of `path`, or of the directory that will hold it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Disk {
    free: u64,
    total: u64,
}

impl Disk {
    pub(crate) fn of(path: &Path) -> io::Result<Self> {
        let existing = path.ancestors().find(|ancestor| ancestor.exists()).unwrap_or(Path::new("."));
        let disk = nix::sys::statvfs::statvfs(existing)?;
        let bytes =
            |blocks| u64::try_from(u128::from(blocks) * u128::from(disk.fragment_size())).unwrap_or(u64::MAX);
        Ok(Self { free: bytes(disk.blocks_available()), total: bytes(disk.blocks()) })
    }

    fn reserve(self) -> u64 {
        (self.total / 10).min(MAX_RESERVE)
    }

    /// Fails once only the reserve is left.
    pub(crate) fn require_reserve(self) -> io::Result<()> {
        if self.free > self.reserve() {
            return Ok(());
        }
        let reserve = ByteSize(self.reserve());
        Err(io::Error::new(
            io::ErrorKind::QuotaExceeded,
            format!("it would leave less than {reserve} free on the server's disk; free some space there"),
        ))
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Room {
    /// Nothing more can be done.
    Ready,
    BeingFreed,
}

/// Deletes older default backups if the next backup of a schedule would not fit.
pub(super) async fn make(context: &Context, schedule: &ScheduleRecord) -> Result<Room, ApiError> {
    // A database that has lost history does not know which backups are the latest.
    if context.history.frozen_since().is_some() {
        return Ok(Room::Ready);
    }
    let disk = Disk::of(&context.backups.directory).map_err(|error| ApiError::internal(&error))?;
    let own: Vec<BackupRecord> =
        context.store.records(Filter::Project(Some(schedule.project.clone()))).await?;
    let last_size =
        own.iter().filter(|backup| backup.volume == schedule.volume).find_map(BackupRecord::stored_size);
    let lacking = (last_size.unwrap_or(0) + disk.reserve()).saturating_sub(disk.free);
    if lacking == 0 {
        return Ok(Room::Ready);
    }
    let mut local: Vec<BackupRecord> = context.store.records(Filter::Project(None)).await?;
    local.retain(|backup| !backup::goes_to_bucket(context, backup));
    if local.iter().any(|backup| backup.state == BackupState::Deleting) {
        return Ok(Room::BeingFreed);
    }
    if repository::prune::is_freeing_disk(context).await? {
        return Ok(Room::BeingFreed);
    }
    let mut room = Room::Ready;
    for old in dispensable(&local, lacking) {
        let entry = AuditEntry::system(clock::now(), "backup.expire", format!("backup/{}", old.id));
        match backup::purge(context, old, entry).await {
            Ok(_) => room = Room::BeingFreed,
            Err(error) => tracing::info!(backup = old.id, "keeping an old backup: {}", error.detail()),
        }
    }
    Ok(room)
}

/// The oldest default backups that free `lacking` bytes, or none if all of them would not. The latest of each data set
/// stays. `backups` has the newest first.
fn dispensable(backups: &[BackupRecord], lacking: u64) -> Vec<&BackupRecord> {
    let mut seen = BTreeSet::new();
    let mut older = Vec::new();
    for backup in backups.iter().filter(|backup| backup.is_default && backup.state == BackupState::Succeeded)
    {
        let is_latest = seen.insert((&backup.project, &backup.volume, &backup.data_set, backup.is_empty()));
        let is_pinned = backup.is_ahead || backup.restored_at.is_some() || backup.deployment.is_some();
        if !is_latest && !is_pinned {
            older.push(backup);
        }
    }
    let mut chosen = Vec::new();
    let mut freed = 0;
    while freed < lacking {
        let Some(oldest) = older.pop() else { return Vec::new() };
        freed += freed_by(oldest, backups);
        chosen.push(oldest);
    }
    chosen
}

/// An estimate for a snapshot: it shares its data with the next one, apart from what that one has replaced.
fn freed_by(backup: &BackupRecord, backups: &[BackupRecord]) -> u64 {
    let mut sharing = backups.iter().rev().filter(|other| other.repository() == backup.repository());
    let next = sharing.find(|other| other.id > backup.id && other.is_restorable());
    next.filter(|_| backup.snapshot.is_some()).unwrap_or(backup).stored_size().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volumes::records::BackupFile;

    #[test]
    fn a_tenth_of_a_small_disk_and_five_gibibytes_of_a_large_one_stay_free() {
        for (free, total, fits) in [(3, 20, true), (2, 20, false), (6, 1000, true), (5, 1000, false)] {
            let disk = Disk { free: free << 30, total: total << 30 };
            assert_eq!(disk.require_reserve().is_ok(), fits, "{free} of {total} GiB");
        }
    }

    #[test]
    fn only_the_oldest_default_backups_give_way_and_never_the_latest() {
        let backup = |id: &str, volume: &str, is_default| BackupRecord {
            id: id.to_owned(),
            volume: volume.to_owned(),
            is_default,
            state: BackupState::Succeeded,
            file: Some(BackupFile { content_digest: String::new(), sha256: String::new(), size: 10 }),
            ..BackupRecord::default()
        };
        let backups = [
            backup("latest", "db", true),
            backup("yesterday", "db", true),
            backup("oldest", "db", true),
            backup("manual", "db", false),
            backup("only", "uploads", true),
        ];
        let ids = |lacking| -> Vec<&str> {
            dispensable(&backups, lacking).iter().map(|it| it.id.as_str()).collect()
        };
        assert_eq!(ids(5), ["oldest"]);
        assert_eq!(ids(20), ["oldest", "yesterday"]);
        assert!(ids(21).is_empty(), "deleting would not help");
    }
}
