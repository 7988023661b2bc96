//! The conditions of volumes that depend on their services.

use hosting_model::schedule::Schedule;
use model::alert::machine::{self, Evaluation};
use model::alert::{Owner, Rules};
use model::condition::Subject;
use model::{RunningTime, WallTime};
use scheduler::storage::continuous::{Flow, LogStatus};
use scheduler::storage::restore_tests::TestedBackups;
use scheduler::storage::{MountPoints, ScheduledBackups, conditions};

use super::running;

#[test]
fn a_log_is_behind_only_while_its_database_should_run() {
    let schedules = [ScheduledBackups {
        is_default: false,
        has_open_database: false,
        volume: "data".to_owned(),
        cron: String::new(),
        schedule: Schedule::parse("0 3 * * *", None).unwrap(),
        set_at: RunningTime(0),
        is_live: false,
        covered: MountPoints::new(),
        runs: Vec::new(),
        falls_back: false,
        log: Some(LogStatus { flow: Flow::Open, until: WallTime(0), saved_at: RunningTime(0), error: None }),
    }];
    for (service, reason) in [("db data:/d", "log_behind"), ("db data:/d replicas=0", "awaiting_backup")] {
        let snapshot = running(&[service]).snapshot;
        let found = conditions(
            &snapshot,
            &[],
            &schedules,
            |_| TestedBackups::default(),
            |_| None,
            RunningTime(600_000),
        );
        assert_eq!(found[0].subject.conditions[0].reason, reason, "{service}");
    }
}

#[test]
fn a_log_that_stands_still_alerts_within_five_minutes() {
    let log = LogStatus { flow: Flow::Open, until: WallTime(0), saved_at: RunningTime(0), error: None };
    let rules = Rules::default();
    let mut alerts = Vec::new();
    // A server evaluates its conditions at least every 30 s.
    for seconds in (0..=270).step_by(30) {
        let now = RunningTime(seconds * 1000);
        let volume = Subject::new("shop/data", Owner::Server, "", vec![log.condition("shop/data", now)]);
        let problems: Vec<_> = volume.problems().collect();
        let evaluation =
            Evaluation { conditions: &problems, rules: &rules, watched_since: RunningTime(0), now };
        let changes = machine::step(&alerts, evaluation);
        if !changes.put.is_empty() {
            alerts = changes.put;
        }
    }
    assert_eq!(alerts[0].fired_at, Some(RunningTime(240_000)));
}
