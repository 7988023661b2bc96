//! Which backup is the latest, when a volume's name has had several data sets or servers.

use super::Line::{Own, Rejected, Undecided};
use super::*;

const IN_USE: u8 = 1;
const OTHER: u8 = 2;

fn data_set(number: u8) -> DataSetId {
    DataSetId::generate(0, [number; 10])
}

/// Its ID is its day.
fn backup(day: i64, line: Line, set: u8) -> BackupRecord {
    BackupRecord {
        id: day.to_string(),
        state: BackupState::Succeeded,
        created_at: WallTime(day * 86_400_000),
        data_set: Some(data_set(set)),
        installation: Some(format!("{line:?}")),
        line,
        ..BackupRecord::default()
    }
}

fn offered(backups: &[BackupRecord]) -> Vec<String> {
    choices(backups, Some(&data_set(IN_USE))).iter().map(|backup| backup.id.clone()).collect()
}

#[test]
fn the_backup_of_a_drill_is_never_the_latest() {
    let backups = [backup(3, Rejected, IN_USE), backup(2, Own, IN_USE), backup(1, Own, IN_USE)];
    assert_eq!(offered(&backups), ["2"]);
    assert!(offered(&backups[..1]).is_empty());
    assert!(!share_a_line(&backups[1], &backups[0]) && !share_a_line(&backups[0], &backups[1]));
}

#[test]
fn an_automatic_choice_never_leaves_the_line() {
    let backups = [backup(4, Undecided, IN_USE), backup(3, Own, OTHER), backup(1, Own, IN_USE)];
    assert_eq!(latest(&backups, Some(&data_set(IN_USE))).unwrap().id, "1");
    assert!(latest(&backups[..2], Some(&data_set(IN_USE))).is_none());
}

#[test]
fn another_servers_backup_of_the_same_data_is_offered_only_while_it_is_newer() {
    assert_eq!(offered(&[backup(1, Own, IN_USE), backup(2, Undecided, IN_USE)]), ["1", "2"]);
    assert_eq!(offered(&[backup(3, Own, IN_USE), backup(2, Undecided, IN_USE)]), ["3"]);
}

#[test]
fn the_backup_of_an_empty_start_does_not_hide_the_earlier_data() {
    assert_eq!(offered(&[backup(1, Own, OTHER), backup(2, Own, OTHER)]), ["2"]);
    assert_eq!(offered(&[backup(1, Own, OTHER), backup(2, Own, IN_USE)]), ["2", "1"]);
    assert_eq!(offered(&[backup(1, Own, OTHER), backup(8, Own, IN_USE)]), ["8"]);
    assert_eq!(offered(&[backup(1, Undecided, OTHER), backup(90, Own, IN_USE)]), ["90", "1"]);
    // The earlier data has been restored since.
    assert_eq!(offered(&[backup(1, Own, IN_USE), backup(2, Own, OTHER)]), ["1"]);
}

#[test]
fn a_released_or_unverified_backup_counts_for_the_data_in_use() {
    for state in [BackupState::Succeeded, BackupState::Verifying] {
        let unnamed = BackupRecord { state, data_set: None, installation: None, ..backup(2, Own, OTHER) };
        assert_eq!(offered(&[backup(1, Own, IN_USE), unnamed]), ["2"]);
    }
}

#[test]
fn a_restored_backup_is_later_than_those_that_it_discarded() {
    let mut backups = [1, 2, 4].map(|day| backup(day, Own, IN_USE));
    assert!(discarded_for(&backups[1], &backups[..2]).is_none());
    backups[0].restored_at = Some(WallTime(3 * 86_400_000));
    assert_eq!(latest(&backups[..2], None).unwrap().id, "1");
    assert_eq!(discarded_for(&backups[1], &backups[..2]).unwrap().id, "1");
    assert_eq!(latest(&backups, None).unwrap().id, "4");
}

#[test]
fn the_backup_of_a_replaced_volume_is_the_latest_only_once_it_is_restored() {
    let mut backups =
        [backup(1, Own, IN_USE), BackupRecord { is_of_replaced_volume: true, ..backup(2, Own, IN_USE) }];
    assert_eq!(offered(&backups), ["1"]);
    backups[1].restored_at = Some(WallTime(3 * 86_400_000));
    assert_eq!(offered(&backups), ["2"]);
}
