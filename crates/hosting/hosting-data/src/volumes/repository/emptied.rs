//! Judges the empty snapshot of a volume that has had files. The volume may have been wiped, so the backup fails and is
//! reported. It may also be an inbox, so that ends after a while. Retention keeps the backups with files either way. Pure.

use std::time::Duration;

use crate::volumes::lines;
use crate::volumes::records::{BackupRecord, BackupState};

/// With a daily schedule, one backup fails.
const DOUBT: Duration = Duration::from_hours(36);

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Emptiness {
    Always,
    Suspect,
    /// It has been reported, and nobody has restored the volume.
    Lasting {
        last_with_files: String,
    },
}

/// `others` are the backups of its project.
pub(super) fn judge(empty: &BackupRecord, others: &[BackupRecord]) -> Emptiness {
    if !empty.volume_had_files(others) {
        return Emptiness::Always;
    }
    let own: Vec<&BackupRecord> = others.iter().filter(|other| other.volume == empty.volume).collect();
    let with_files = own.iter().copied().filter(|other| other.is_restorable() && !other.is_empty());
    let Some(last) = with_files.max_by_key(|&other| lines::recency(other)) else { return Emptiness::Suspect };
    let had_files_at = lines::recency(last).0.max(last.created_at);
    if empty.created_at.since(had_files_at) < DOUBT {
        return Emptiness::Suspect;
    }
    for other in own.iter().filter(|other| other.created_at > had_files_at) {
        // Nobody hears of the failure of a quick or temporary backup.
        let was_reported = other.found_nothing() && !other.is_quick && !other.temporary;
        let was_accepted = other.is_empty() && other.state == BackupState::Succeeded;
        if was_reported || was_accepted {
            return Emptiness::Lasting { last_with_files: last.id.clone() };
        }
    }
    Emptiness::Suspect
}

#[cfg(test)]
mod tests {
    use hosting_api::volumes::{BackupMode, BackupRetention};
    use model::WallTime;

    use super::*;
    use crate::volumes::records::BackupFailure;
    use crate::volumes::repository::SnapshotRecord;
    use crate::volumes::retention;

    fn taken(hour: i64, is_empty: bool) -> BackupRecord {
        BackupRecord {
            id: format!("hour {hour}"),
            created_at: WallTime(hour * 3_600_000),
            state: BackupState::Succeeded,
            mode: BackupMode::Live,
            scheduled: true,
            snapshot: Some(SnapshotRecord { is_empty, ..SnapshotRecord::default() }),
            ..BackupRecord::default()
        }
    }

    fn failed(hour: i64) -> BackupRecord {
        BackupRecord {
            state: BackupState::Failed,
            failure: Some(BackupFailure::EmptyVolume),
            ..taken(hour, false)
        }
    }

    #[test]
    fn an_emptied_volume_fails_until_that_is_reported_and_has_lasted() {
        let lasting = || Emptiness::Lasting { last_with_files: "hour 10".to_owned() };
        let files = || taken(10, false);
        let restored = BackupRecord { restored_at: Some(taken(60, false).created_at), ..files() };
        for (hour, others, expected) in [
            (34, vec![taken(1, true)], Emptiness::Always),
            (34, vec![files(), taken(1, true)], Emptiness::Suspect),
            (12, vec![failed(11), files()], Emptiness::Suspect),
            (999, vec![files(), failed(1)], Emptiness::Suspect),
            (58, vec![BackupRecord { is_quick: true, ..failed(34) }, files()], Emptiness::Suspect),
            (58, vec![failed(34), files()], lasting()),
            (82, vec![taken(58, true), files()], lasting()),
            (999, vec![taken(58, true), restored], Emptiness::Suspect),
        ] {
            assert_eq!(judge(&taken(hour, true), &others), expected, "{others:?}");
        }
    }

    #[test]
    fn empty_backups_rotate_out_none_that_has_files() {
        let backups = [taken(4, true), taken(3, true), taken(2, false)];
        let keep = BackupRetention { last: 1, ..BackupRetention::default() };
        let expired = retention::expired(&backups.each_ref(), keep);
        assert_eq!(Vec::from_iter(expired.iter().map(|backup| backup.id.as_str())), ["hour 3"]);
    }
}
