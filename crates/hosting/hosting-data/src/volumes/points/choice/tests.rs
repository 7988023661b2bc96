//! Which backups a project's restore takes. Times are in minutes.

use super::*;
use crate::volumes::continuous::log::Log;

fn minute(number: i64) -> WallTime {
    WallTime(number * 60_000)
}

fn data(volume: &str, minutes: &[i64]) -> Data {
    let backup = |number: &i64| BackupRecord {
        volume: volume.to_owned(),
        created_at: minute(*number),
        ..BackupRecord::default()
    };
    Data {
        volume: volume.to_owned(),
        is_database: volume.starts_with("db"),
        backups: minutes.iter().map(backup).collect(),
        found_empty: Vec::new(),
    }
}

fn logged(from: i64, until: i64) -> Data {
    let mut database = data("db", &[from]);
    let period = Some(Period { from: minute(from), until: minute(until) });
    database.backups[0].log = Some(Log { period, ..Log::default() });
    database
}

fn shown(point: &Point<'_>) -> String {
    let picks = point.picks.iter().map(|pick| format!("{}@{}", pick.backup.volume, pick.at.0 / 60_000));
    picks.collect::<Vec<_>>().join(" ")
}

fn chosen(all: &[Data], wanted: WallTime) -> String {
    choose(all, wanted).as_ref().map(shown).unwrap_or_default()
}

#[test]
fn files_get_their_first_backup_after_the_database() {
    let all = [data("db", &[10, 100]), data("files", &[5, 11, 50, 101, 150])];
    assert_eq!(chosen(&all, LATEST), "db@100 files@101");
    assert_eq!(chosen(&all, minute(99)), "db@10 files@11");
    assert_eq!(chosen(&all, minute(10)), "db@10 files@11");
}

#[test]
fn a_dump_that_is_newer_than_all_files_is_passed_over() {
    let all = [data("db", &[10, 100]), data("files", &[11, 99])];
    assert_eq!(chosen(&all, LATEST), "db@10 files@11");
    assert_eq!(choose(&all, LATEST).unwrap().held_back_from, Some(minute(100)));
}

#[test]
fn an_inbox_that_is_empty_again_holds_no_database_back() {
    let mut all = [data("db", &[10, 100]), data("inbox", &[11]), data("files", &[12, 102])];
    all[1].found_empty.push(minute(101));
    assert_eq!(chosen(&all, LATEST), "db@100 files@102");
    assert_eq!(chosen(&all, minute(50)), "db@10 inbox@11 files@12");
}

#[test]
fn a_log_is_replayed_no_further_than_the_files_reach() {
    let all = [logged(0, 500), data("files", &[100, 300]), data("media", &[101, 301])];
    assert_eq!(chosen(&all, LATEST), "db@300 files@300 media@301");
    assert_eq!(chosen(&all, minute(200)), "db@200 files@300 media@301");
    assert_eq!(chosen(&[logged(0, 500)], LATEST), "db@500");
}

#[test]
fn data_without_a_fitting_backup_is_left_out_and_holds_nothing_back() {
    let all = [data("db", &[10, 100]), data("db2", &[]), data("files", &[5]), data("media", &[])];
    let point = choose(&all, LATEST).unwrap();
    assert_eq!(shown(&point), "db@100");
    let left_out: Vec<_> = point.left_out(&all).iter().map(|data| data.volume.as_str()).collect();
    assert_eq!(left_out, ["db2", "files", "media"]);
    assert!(choose(&all, minute(1)).is_none());
}

#[test]
fn without_a_database_each_volume_gets_its_latest_backup_until_then() {
    let all = [data("files", &[10, 100]), data("media", &[11, 101])];
    assert_eq!(chosen(&all, minute(100)), "files@100 media@11");
}

#[test]
fn a_time_in_whole_seconds_includes_the_backup_that_is_shown_with_it() {
    let mut all = [data("db", &[10, 100])];
    all[0].backups[1].created_at.0 += 400;
    assert_eq!(chosen(&all, minute(100)), "db@100");
}

#[test]
fn files_that_were_rewound_do_not_go_with_the_rows_from_before_the_rewind() {
    let mut all = [data("db", &[10, 100]), data("files", &[11, 200])];
    all[1].backups[0].restored_at = Some(minute(150));
    assert_eq!(chosen(&all, minute(120)), "db@10 files@11");
}

#[test]
fn a_timeline_has_one_point_for_each_round() {
    let all = [data("db", &[0, 1440]), data("db2", &[1, 1441]), data("files", &[2, 1442])];
    let points: Vec<_> = timeline(&all).iter().map(shown).collect();
    assert_eq!(points, ["db@1440 db2@1441 files@1442", "db@0 db2@1 files@2"]);
}

#[test]
fn no_point_has_files_that_are_older_than_a_database_and_each_is_found_by_its_time() {
    let mut random = fastrand::Rng::with_seed(3);
    for _ in 0..300 {
        let mut times = || (0..random.usize(..5)).map(|_| random.i64(1..400)).collect::<Vec<_>>();
        let mut all = ["db", "db2", "files", "media"].map(|volume| data(volume, &times()));
        if random.bool() {
            all[0] = logged(random.i64(1..200), random.i64(200..400));
        }
        for point in timeline(&all) {
            let (databases, files): (Vec<_>, Vec<_>) =
                point.picks.iter().partition(|pick| pick.backup.volume.starts_with("db"));
            assert!(databases.iter().all(|rows| files.iter().all(|file| file.at >= rows.at)), "{all:?}");
            assert_eq!(chosen(&all, point.at), shown(&point), "{all:?}");
        }
    }
}
