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
    /// When each of its verified backups began.
    pub backups: Vec<RunningTime>,
    pub runs: Vec<TestRun>,
}

impl TestedBackups {
    fn latest(&self, counts: impl Fn(CopyState) -> bool) -> Option<&TestRun> {
        let runs = self.runs.iter().filter(|it| counts(it.state));
        runs.max_by_key(|it| it.created_at)
    }

    /// When the test after `last` is due. The first backup is tested at once.
    fn next(&self, last: Option<&TestRun>) -> Option<RunningTime> {
        let ((schedule, _), first) = self.schedule.as_ref().zip(self.backups.iter().min())?;
        let Some(last) = last else { return Some(*first) };
        let has_newer = self.backups.iter().any(|at| *at > last.created_at);
        let is_retried = last.state == CopyState::Cancelled || (last.state == CopyState::Failed && has_newer);
        let retry = is_retried.then(|| last.created_at.after(RETRY_AFTER));
        schedule.next(last.created_at).into_iter().chain(retry).min().map(|at| at.max(*first))
    }

    /// Whether a scheduled test should start.
    pub fn is_due(&self, now: RunningTime) -> bool {
        self.runs.iter().all(|it| it.state != CopyState::Running)
            && self.next(self.latest(|_| true)).is_some_and(|at| at <= now)
    }

    /// `None` until a test has a result or is overdue. `name` is `PROJECT/VOLUME`.
    pub(super) fn condition(&self, name: &str, now: RunningTime) -> Option<Condition> {
        let rule = Rule::RestoreTestFailed;
        let last = self.latest(|it| matches!(it, CopyState::Passed | CopyState::Failed));
        // Without a schedule, nothing would ever replace the result for a deleted backup.
        let last = last.filter(|it| it.has_backup || self.schedule.is_some());
        if last.is_some_and(|it| it.state == CopyState::Failed) {
            let message =
                format!("The last restore test of volume {name} failed, so its backup may not restore.");
            return Some(
                Condition::unmet(rule, "test_failed", message)
                    .since(last.map(|it| it.created_at))
                    .next_step(format!("muster volumes restore-tests {name}")),
            );
        }
        let due = self.next(last).zip(self.schedule.as_ref()).map(|(at, (_, set_at))| at.max(*set_at));
        match due.filter(|at| now.since(*at) >= RUN_TIME) {
            Some(due) => Some(
                Condition::unmet(
                    rule,
                    "test_overdue",
                    format!("The restore test of volume {name} is overdue."),
                )
                .since(due)
                .next_step(format!("muster volumes test-restore {name}")),
            ),
            None => last.map(|_| Condition::met(rule)),
        }
    }
}

#[cfg(test)]
mod tests {
    use CopyState::{Cancelled, Failed, Passed, Running};

    use super::*;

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
