//! The conditions of volumes that depend on their services.

use hosting_model::schedule::Schedule;
use model::{RunningTime, WallTime};
use scheduler::storage::continuous::{Flow, LogStatus};
use scheduler::storage::restore_tests::TestedBackups;
use scheduler::storage::{MountPoints, ScheduledBackups, conditions};

use super::running;

#[test]
fn a_log_is_behind_only_while_its_database_should_run() {
    let schedules = [ScheduledBackups {
        volume: "data".to_owned(),
        cron: String::new(),
        schedule: Schedule::parse("0 3 * * *", None).unwrap(),
        set_at: RunningTime(0),
        is_live: false,
        covered: MountPoints::new(),
        runs: Vec::new(),
        log: Some(LogStatus { flow: Flow::Open, until: WallTime(0), saved_at: RunningTime(0), error: None }),
    }];
    for (service, reason) in [("db data:/d", "log_behind"), ("db data:/d replicas=0", "awaiting_backup")] {
        let snapshot = running(&[service]).snapshot;
        let found =
            conditions(&snapshot, &[], &schedules, |_| TestedBackups::default(), RunningTime(600_000));
        assert_eq!(found[0].subject.conditions[0].reason, reason, "{service}");
    }
}
