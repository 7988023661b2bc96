//! Keeps the backups of different servers out of one point, because each server has its own history of a project. Pure.

use std::time::Duration;

use model::WallTime;

use crate::volumes::lines::Line;
use crate::volumes::records::BackupRecord;

/// The other installation that took a backup. `None` for this one and its predecessors.
pub(super) fn other_writer(backup: &BackupRecord) -> Option<&str> {
    (!backup.is_on_line()).then(|| backup.installation.as_deref().unwrap_or_default())
}

/// The backups of this server if it has one until a time, or else of the last server that took one until then.
pub(super) fn of_one_server(backups: &[BackupRecord], at: WallTime) -> Vec<BackupRecord> {
    // Times are shown in whole seconds.
    let bound = at.after(Duration::from_millis(999));
    let usable =
        || backups.iter().filter(|backup| super::is_candidate(backup) && backup.line != Line::Rejected);
    let begun = usable().filter(|backup| backup.created_at <= bound);
    let Some(last) = begun.max_by_key(|backup| (backup.is_on_line(), backup.created_at)) else {
        return Vec::new();
    };
    usable().filter(|backup| other_writer(backup) == other_writer(last)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volumes::records::BackupState;

    #[test]
    fn a_time_selects_the_backups_of_the_one_server_that_had_the_project_then() {
        let backup = |installation: &str, second: i64| BackupRecord {
            installation: Some(installation.to_owned()),
            line: if installation == "own" { Line::Own } else { Line::Undecided },
            state: BackupState::Succeeded,
            created_at: WallTime(second * 1000),
            ..BackupRecord::default()
        };
        let all = [
            backup("first", 10),
            backup("lost", 20),
            backup("lost", 25),
            backup("own", 30),
            backup("lost", 40),
        ];
        let seconds = |at: i64| -> Vec<i64> {
            of_one_server(&all, WallTime(at * 1000)).iter().map(|backup| backup.created_at.0 / 1000).collect()
        };
        assert!(seconds(5).is_empty());
        assert_eq!(seconds(15), [10]);
        assert_eq!(seconds(20), [20, 25, 40]);
        assert_eq!(seconds(50), [30]);
    }
}
