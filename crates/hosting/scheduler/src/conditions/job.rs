//! The condition of a job that a service defines.

use host_proto::task::Status;
use hosting_model::hosting::{Task, TaskKind};
use model::RunningTime;
use model::alert::Rule;
use model::condition::Condition;

use super::FAILURE_RETENTION;
use super::replica::is_within;

/// Number of runs to search for one with a result.
pub const RECENT_RUNS: u32 = 20;

/// Computes a job's condition from its recent runs, newest first. `subject` is `project/service/job`.
///
/// Only a scheduled run raises an alert, because whoever starts a run or a deployment sees it fail.
pub fn condition(subject: &str, runs: &[Task], now: RunningTime) -> Condition {
    let rule = Rule::JobFailed;
    let message = |text: &str| format!("Job {subject} {text}.");
    let logs = |run: &Task| format!("muster jobs logs {}", run.id);
    let has_succeeded = runs.iter().any(Task::has_succeeded);
    // The last success, if there was one, is older than these runs.
    let is_truncated = !has_succeeded && runs.len() >= RECENT_RUNS as usize;
    let failures = failures_since_success(runs);
    let mut scheduled = failures.iter().filter(|failure| failure.run.kind == TaskKind::Cron);
    if let Some(latest) = scheduled.next() {
        let first = scheduled.next_back().unwrap_or(latest);
        let since = if is_truncated { None } else { first.run.finished_at };
        return Condition::unmet(rule, "run_failed", message(&latest.description))
            .since(since)
            .next_step(logs(latest.run));
    }
    if let Some(FailedRun { run, description }) = failures.first() {
        let message = message(&format!("{description} in its latest run, which was not scheduled"));
        let condition = if run.finished_at.is_some_and(|at| is_within(at, FAILURE_RETENTION, now)) {
            Condition::unknown(rule, "unscheduled_run_failed", message)
        } else {
            Condition::unmet(rule, "unscheduled_run_failed", message).expected()
        };
        return condition.since(run.finished_at).next_step(logs(run));
    }
    if has_succeeded {
        return Condition::met(rule);
    }
    let history = format!("muster jobs history {subject}");
    if is_truncated {
        let text = format!("has no result: its last {RECENT_RUNS} runs were skipped or cancelled");
        return Condition::unknown(rule, "no_result", message(&text)).next_step(history);
    }
    Condition::unmet(rule, "not_run", message("has not finished a run yet")).expected().next_step(history)
}

struct FailedRun<'a> {
    run: &'a Task,
    description: String,
}

fn failures_since_success(runs: &[Task]) -> Vec<FailedRun<'_>> {
    let since_success = runs.iter().take_while(|run| !run.has_succeeded());
    since_success.filter_map(|run| Some(FailedRun { run, description: describe_failure(run)? })).collect()
}

fn describe_failure(run: &Task) -> Option<String> {
    let outcome = run.outcome.as_ref()?;
    match (outcome.status, outcome.exit_code) {
        (Status::Failed, Some(code)) => Some(format!("failed with exit code {code}")),
        (Status::Failed, None) => Some("failed".to_owned()),
        (Status::TimedOut, _) => Some("timed out".to_owned()),
        (Status::Lost, _) => Some("was lost".to_owned()),
        (Status::Succeeded | Status::Cancelled | Status::Skipped, _) => None,
    }
}

#[cfg(test)]
mod tests {
    use Status::{Failed, Skipped, Succeeded};
    use TaskKind::{Cron, OneOff};
    use host_proto::task::Outcome;
    use model::condition::Health;

    use super::*;

    /// The runs are an hour apart, and the newest ended `age_hours` ago.
    fn evaluate(runs: &[(TaskKind, Status)], age_hours: u64) -> (Health, Option<u64>) {
        let now = RunningTime(1_000_000_000);
        let run = |(&(kind, status), hours): (&(TaskKind, Status), u64)| Task {
            finished_at: Some(now.before(std::time::Duration::from_hours(hours))),
            outcome: Some(Outcome { status, ..Outcome::default() }),
            ..Task::new("tsk_1".parse().unwrap(), kind, ["shop", "web", "tick"], "", now)
        };
        let runs: Vec<_> = runs.iter().zip(age_hours..).map(run).collect();
        let condition = condition("shop/web/tick", &runs, now);
        (condition.health(), condition.since.map(|it| now.since(it).as_secs() / 3600))
    }

    #[test]
    fn a_job_has_failed_since_the_first_scheduled_failure_after_its_last_success() {
        let failing = [(Cron, Skipped), (Cron, Failed), (Cron, Failed), (Cron, Succeeded), (Cron, Failed)];
        assert_eq!(evaluate(&failing, 0), (Health::Warning, Some(2)));
        assert_eq!(evaluate(&[(Cron, Failed); 20], 0), (Health::Warning, None));
        assert_eq!(evaluate(&[(OneOff, Succeeded), (Cron, Failed)], 0), (Health::Healthy, None));
    }

    #[test]
    fn a_job_without_a_good_run_is_not_healthy() {
        assert_eq!(evaluate(&[], 0).0, Health::Inactive);
        assert_eq!(evaluate(&[(Cron, Skipped); 20], 0).0, Health::Unknown);
        assert_eq!(evaluate(&[(OneOff, Failed), (Cron, Succeeded)], 1).0, Health::Unknown);
        assert_eq!(evaluate(&[(OneOff, Failed)], 24).0, Health::Inactive);
    }
}
