//! Decides which backup of a volume is the latest. A line is the backups of one data set that an installation and its
//! predecessors wrote. Times are compared within a line; between lines, a person chooses. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use host_proto::id::DataSetId;
use hosting_api::volumes::BackupLine;
use hosting_model::hosting::{ProjectSnapshot, VolumePlacement};
use model::WallTime;
use scheduler::storage::primary_copy;
use serde::{Deserialize, Serialize};

use super::records::{BackupRecord, BackupState};

/// For so long after an empty start, a restore may well be meant to bring the earlier data back.
const EMPTY_START_DOUBT: Duration = Duration::from_hours(7 * 24);

/// How a backup's writer is related to this installation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Line {
    /// This installation, or a predecessor before it was succeeded.
    #[default]
    Own,
    /// Another one, whose data may be what a person wants.
    Undecided,
    /// A copy of this installation, or one that a person has decided against.
    Rejected,
}

impl BackupRecord {
    /// Whether this installation or a predecessor wrote it.
    pub(crate) fn is_on_line(&self) -> bool {
        self.line == Line::Own
    }
}

/// The data set in use under a volume's name. Pass a snapshot with its directories.
pub(crate) fn data_set_of(snapshot: &ProjectSnapshot, volume: &str) -> Option<DataSetId> {
    primary_copy(snapshot, volume).map(VolumePlacement::data_set)
}

/// Compares a backup with the line of a data set. An unknown data set, on either side, matches any.
pub(crate) fn relation(backup: &BackupRecord, data_set: Option<&DataSetId>) -> BackupLine {
    if !backup.is_on_line() {
        return BackupLine::OtherInstallation;
    }
    match (&backup.data_set, data_set) {
        (Some(held), Some(wanted)) if held != wanted => BackupLine::OtherDataSet,
        _ if backup.is_ahead => BackupLine::Ahead,
        _ => BackupLine::Current,
    }
}

/// Whether a backup is on the line of a data set.
pub(crate) fn holds(backup: &BackupRecord, data_set: Option<&DataSetId>) -> bool {
    matches!(relation(backup, data_set), BackupLine::Current | BackupLine::Ahead)
}

/// Whether two backups of a volume are on one line, which need not be this installation's.
pub(crate) fn share_a_line(first: &BackupRecord, second: &BackupRecord) -> bool {
    if first.is_on_line() {
        return holds(second, first.data_set.as_ref());
    }
    first.installation == second.installation && first.data_set == second.data_set
}

pub(crate) const fn is_lasting(backup: &BackupRecord) -> bool {
    !backup.temporary && backup.point.is_none()
}

/// The one order in which a backup is later than another: by when its volume last had its data. Restoring a backup
/// makes it later than those that the restore discards.
pub(crate) fn recency(backup: &BackupRecord) -> (WallTime, &str) {
    let taken = (!backup.is_of_replaced_volume).then(|| backup.restores_to());
    (taken.max(backup.restored_at).unwrap_or_default(), &backup.id)
}

/// The restorable backup with the latest state of a data set, among one volume's backups.
pub(crate) fn latest<'a>(
    backups: impl IntoIterator<Item = &'a BackupRecord>,
    data_set: Option<&DataSetId>,
) -> Option<&'a BackupRecord> {
    let usable = backups.into_iter().filter(|backup| backup.is_restorable() && is_lasting(backup));
    usable.filter(|backup| holds(backup, data_set)).max_by_key(|&backup| recency(backup))
}

/// The earlier backup that a volume has returned to since this one, if that is still its latest state.
pub(crate) fn discarded_for<'a>(backup: &BackupRecord, all: &'a [BackupRecord]) -> Option<&'a BackupRecord> {
    let own = all.iter().filter(|other| other.volume == backup.volume);
    let restored = latest(own, backup.data_set.as_ref())?;
    (restored.restores_to() < backup.restores_to() && recency(restored) > recency(backup)).then_some(restored)
}

/// What a person may mean by the latest of one volume's backups: the end of each possible line, the current one first.
pub(crate) fn choices<'a>(
    backups: impl IntoIterator<Item = &'a BackupRecord>,
    data_set: Option<&DataSetId>,
) -> Vec<&'a BackupRecord> {
    let mut backups: Vec<_> = backups.into_iter().filter(|backup| is_lasting(backup)).collect();
    // A restore refuses a backup that is still being verified, which is better than silently taking an older one.
    backups.retain(|backup| backup.is_restorable() || backup.state == BackupState::Verifying);
    backups.retain(|backup| backup.line != Line::Rejected);
    backups.sort_by_key(|&backup| recency(backup));
    let mut current = Vec::new();
    let mut other_ends = BTreeMap::new();
    for backup in backups {
        if holds(backup, data_set) {
            current.push(backup);
        } else {
            let writer = backup.installation.as_ref().filter(|_| !backup.is_on_line());
            other_ends.insert((writer, &backup.data_set), backup);
        }
    }
    let rivals = other_ends.into_values().filter(|end| is_rival(end, &current));
    let Some((latest, earlier)) = current.split_last() else { return rivals.collect() };
    let ahead = earlier.iter().filter(|backup| backup.is_ahead);
    [latest].into_iter().chain(ahead).copied().chain(rivals).collect()
}

/// Whether the end of another line competes with the `current` one.
fn is_rival(end: &BackupRecord, current: &[&BackupRecord]) -> bool {
    let oldest = current.iter().min_by_key(|backup| backup.created_at);
    let newest = current.iter().max_by_key(|backup| backup.restores_to());
    let (Some(oldest), Some(newest)) = (oldest, newest) else { return true };
    if !end.is_on_line() && end.restores_to() > newest.restores_to() {
        return true;
    }
    // The current line has continued that data.
    if end.data_set == newest.data_set {
        return false;
    }
    // The current data set was there first, so someone has already returned to it.
    if oldest.created_at < end.created_at {
        return false;
    }
    // Someone has imported the key of these backups, however old they are.
    if !end.is_on_line() {
        return true;
    }
    newest.restores_to().since(end.restores_to()) < EMPTY_START_DOUBT
}

/// What the plan of a restore says about a backup of another line.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LineWarning {
    #[error("backup {backup} was taken by another server (installation {installation})")]
    OtherInstallation { backup: String, installation: String },
    #[error(
        "backup {backup} is of another data set than the one in volume {volume}: one of them began empty"
    )]
    OtherDataSet { backup: String, volume: String },
}

impl LineWarning {
    /// `snapshot` is the project to restore into, with its directories.
    pub(crate) fn of(snapshot: &ProjectSnapshot, record: &BackupRecord) -> Option<Self> {
        let backup = record.id.clone();
        match relation(record, data_set_of(snapshot, &record.volume).as_ref()) {
            BackupLine::OtherInstallation => {
                Some(Self::OtherInstallation { backup, installation: record.installation.clone()? })
            }
            BackupLine::OtherDataSet if snapshot.project.name == record.project => {
                Some(Self::OtherDataSet { backup, volume: record.volume.clone() })
            }
            BackupLine::OtherDataSet | BackupLine::Current | BackupLine::Ahead => None,
        }
    }
}

#[cfg(test)]
mod tests;
