//! When a volume's latest backup is due for a restore test, and the `Restorable` condition.

use std::time::Duration;

use hosting_model::hosting::copy::CopyState;
use hosting_model::schedule::Schedule;
use model::RunningTime;
use model::alert::Rule;
use model::condition::Condition;

/// How soon a failed test is repeated with a newer backup.
const RETRY_AFTER: Duration = Duration::from_hours(1);
/// How long a due test may wait and run.
const RUN_TIME: Duration = Duration::from_hours(24);

/// One restore test.
#[derive(Debug, Clone, Copy)]
pub struct TestRun {
    pub state: CopyState,
    pub created_at: RunningTime,
    /// Whether the backup that it tested still exists.
    pub has_backup: bool,
}

/// A volume's restore tests.
#[derive(Debug, Clone, Default)]
pub struct TestedBackups {
    /// The schedule of its tests, and when that was set.
    pub schedule: Option<(Schedule, RunningTime)>,
    /// Whether nobody has asked for the tests, so that even the first waits for its time at night.
    pub is_default: bool,
    /// When each of its verified backups began.
    pub backups: Vec<RunningTime>,
    pub runs: Vec<TestRun>,
    /// When the target of its latest backup was last set.
    pub target_set_at: Option<RunningTime>,
}

impl TestedBackups {
    /// The latest test that passed or failed, while that result counts.
    fn last_result(&self) -> Option<&TestRun> {
        let results =
            self.runs.iter().filter(|run| matches!(run.state, CopyState::Passed | CopyState::Failed));
        let last = results.max_by_key(|run| run.created_at)?;
        // Without a schedule, nothing would ever replace the result for a deleted backup.
        (last.has_backup || self.schedule.is_some()).then_some(last)
    }

    /// When the test after `last` is due. The first backup is tested at once.
    fn next(&self, last: Option<&TestRun>) -> Option<RunningTime> {
        let (schedule, _) = self.schedule.as_ref()?;
        let first_backup = *self.backups.iter().min()?;
        let Some(last) = last else {
            return if self.is_default { schedule.next(first_backup) } else { Some(first_backup) };
        };
        let due = [schedule.next(last.created_at), self.retry_at(last)].into_iter().flatten().min()?;
        Some(due.max(first_backup))
    }

    fn retry_at(&self, run: &TestRun) -> Option<RunningTime> {
        // The target may have been the cause.
        if run.state == CopyState::Failed
            && let Some(set_at) = self.target_set_at
            && set_at > run.created_at
        {
            return Some(set_at);
        }
        let is_retried = match run.state {
            CopyState::Cancelled => true,
            CopyState::Failed => self.backups.iter().any(|began_at| *began_at > run.created_at),
            _ => false,
        };
        is_retried.then(|| run.created_at.after(RETRY_AFTER))
    }

    /// Whether a scheduled test should start.
    pub fn is_due(&self, now: RunningTime) -> bool {
        if self.runs.iter().any(|run| run.state == CopyState::Running) {
            return false;
        }
        let latest = self.runs.iter().max_by_key(|run| run.created_at);
        self.next(latest).is_some_and(|due| due <= now)
    }

    fn overdue_since(&self, now: RunningTime) -> Option<RunningTime> {
        let (_, set_at) = self.schedule.as_ref()?;
        let due = self.next(self.last_result())?.max(*set_at);
        (now.since(due) >= RUN_TIME).then_some(due)
    }

    /// `None` until a test has a result or is overdue. `name` is `PROJECT/VOLUME`.
    pub(super) fn condition(&self, name: &str, now: RunningTime) -> Option<Condition> {
        let rule = Rule::RestoreTestFailed;
        let last = self.last_result();
        if let Some(last) = last
            && last.state == CopyState::Failed
        {
            let message =
                format!("The last restore test of volume {name} failed, so its backup may not restore.");
            let condition = Condition::unmet(rule, "test_failed", message).since(last.created_at);
            return Some(condition.next_step(format!("muster backups tests {name}")));
        }
        if let Some(due) = self.overdue_since(now) {
            let message = format!("The restore test of volume {name} is overdue.");
            let condition = Condition::unmet(rule, "test_overdue", message).since(due);
            return Some(condition.next_step(format!("muster backups test {name}")));
        }
        last.map(|_| Condition::met(rule))
    }
}

#[cfg(test)]
mod tests {
    use CopyState::{Cancelled, Failed, Passed, Running};

    use super::*;

    #[test]
    fn a_failed_test_is_repeated_once_after_its_target_was_set() {
        for (state, set_at, is_due) in [(Failed, 20, true), (Failed, 5, false), (Passed, 20, false)] {
            let tested = TestedBackups {
                schedule: Some((Schedule::parse("0 4 * * *", None).unwrap(), RunningTime(0))),
                backups: vec![RunningTime(1)],
                runs: vec![TestRun { state, created_at: RunningTime(10), has_backup: true }],
                target_set_at: Some(RunningTime(set_at)),
                is_default: false,
            };
            assert_eq!(tested.is_due(RunningTime(20)), is_due, "{state:?}, set at {set_at}");
        }
    }

    #[test]
    fn tests_follow_the_first_backup_the_schedule_and_each_backup_after_a_failure() {
        let hour = |number: i64| RunningTime(number * 3_600_000);
        // The hours of the backups, the test at hour 5, the time, whether one is due, and the condition's reason.
        let cases: [(&[i64], _, _, _, _); 10] = [
            (&[], None, 100, false, None),
            (&[1], None, 1, true, None),
            (&[1], None, 25, true, Some("test_overdue")),
            (&[1, 6], Some(Passed), 27, false, Some("")),
            (&[1], Some(Passed), 28, true, Some("")),
            (&[1], Some(Passed), 52, true, Some("test_overdue")),
            (&[1], Some(Failed), 7, false, Some("test_failed")),
            (&[1, 6], Some(Failed), 7, true, Some("test_failed")),
            (&[1], Some(Cancelled), 6, true, None),
            (&[1], Some(Running), 30, false, Some("test_overdue")),
        ];
        for (backups, state, now, is_due, reason) in cases {
            let tested = TestedBackups {
                target_set_at: None,
                is_default: false,
                schedule: Some((Schedule::parse("0 4 * * *", None).unwrap(), hour(0))),
                backups: backups.iter().copied().map(hour).collect(),
                runs: Vec::from_iter(state.map(|state| TestRun {
                    state,
                    created_at: hour(5),
                    has_backup: true,
                })),
            };
            let found =
                (tested.is_due(hour(now)), tested.condition("shop/data", hour(now)).map(|it| it.reason));
            assert_eq!(found, (is_due, reason), "{backups:?} {state:?} at {now}");
        }
    }
}
