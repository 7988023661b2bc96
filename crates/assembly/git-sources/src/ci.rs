//! Holds a commit until its checks have passed. It waits like any commit that needs approval, so a person can let it
//! through, but it goes on by itself once they pass.

use std::time::Duration;

use hosting_model::hosting::{Risk, RiskKind};
use hosting_model::states::CheckState;
use model::RunningTime;
use serde::{Deserialize, Serialize};

use super::forge::ForgeError;
use super::forge::checks::{Check, CiVerdict, verdict};

/// One CI system can report before another has noticed the commit.
const START_GRACE: Duration = Duration::from_secs(10);
/// After these times, a commit without results, or with unfinished ones, asks for a person.
const MISSING_AFTER: Duration = Duration::from_mins(10);
const STUCK_AFTER: Duration = Duration::from_hours(2);
/// With three to five requests for each look, the slowest pace stays below 5 % of GitHub's 5,000 an hour.
const POLL_INTERVALS: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(90));
const MAX_KEPT_CHECKS: usize = 100;
const MAX_NAMED_CHECKS: usize = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum CiState {
    Running,
    Failed,
    /// There has been no result for too long.
    Overdue,
    /// It has passed, or a person has let it through.
    Cleared,
}

/// What is known about the checks of one commit.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Ci {
    pub(super) state: CiState,
    pub(super) since: RunningTime,
    pub(super) checks: Vec<Check>,
    /// Whether a person has let it through. Otherwise each attempt asks again, because a check can run again.
    pub(super) is_waived: bool,
}

impl Ci {
    pub(super) const fn new(now: RunningTime) -> Self {
        Self { state: CiState::Running, since: now, checks: Vec::new(), is_waived: false }
    }

    /// Takes the forge's answer. Returns why the commit must wait, if it must.
    pub(super) fn observe(
        &mut self,
        answer: Result<Vec<Check>, ForgeError>,
        required: &[String],
        now: RunningTime,
    ) -> Option<String> {
        let age = now.since(self.since);
        let overdue_after = |limit| if age < limit { CiState::Running } else { CiState::Overdue };
        let mut checks = match answer {
            Ok(checks) => checks,
            Err(error) => {
                if self.state != CiState::Failed {
                    self.state = overdue_after(MISSING_AFTER);
                }
                return Some(format!("its checks cannot be read: {error}"));
            }
        };
        let (state, reason) = match verdict(&checks, required) {
            CiVerdict::Passed if age < START_GRACE => (CiState::Running, "more checks may start".to_owned()),
            CiVerdict::Passed => (CiState::Cleared, String::new()),
            CiVerdict::Failed(names) => (CiState::Failed, format!("these checks failed: {}", list(&names))),
            CiVerdict::Running(names) => {
                (overdue_after(STUCK_AFTER), format!("these checks have not finished: {}", list(&names)))
            }
            CiVerdict::Missing(names) if names.is_empty() => {
                (overdue_after(MISSING_AFTER), "the forge has no result for it".to_owned())
            }
            CiVerdict::Missing(names) => {
                // A required job can appear late, after those that it needs.
                let has_others = verdict(&checks, &[]);
                let limit =
                    if matches!(has_others, CiVerdict::Running(_)) { STUCK_AFTER } else { MISSING_AFTER };
                (overdue_after(limit), format!("these checks have not run: {}", list(&names)))
            }
        };
        checks.truncate(MAX_KEPT_CHECKS);
        self.state = state;
        self.checks = checks;
        (state != CiState::Cleared).then_some(reason)
    }

    /// Whether a preview has waited long enough. It is there to try a commit whatever the result, and waits only because
    /// CI may be building its images.
    pub(super) fn has_ended(&self, now: RunningTime) -> bool {
        let is_running = |check: &Check| check.state == CheckState::Running;
        let limit = if self.checks.iter().any(is_running) { STUCK_AFTER } else { START_GRACE };
        now.since(self.since) >= limit
    }

    /// How long to wait before asking again.
    pub(super) fn poll_interval(&self, now: RunningTime) -> Duration {
        let (fastest, slowest) = POLL_INTERVALS;
        (now.since(self.since) / 20).clamp(fastest, slowest)
    }
}

/// What a person approves by letting a commit through.
pub(super) fn risk(commit: &str, reason: &str) -> Risk {
    RiskKind::UncheckedCommit.to(&[commit], format!("the commit has not passed CI: {reason}"))
}

fn list(names: &[String]) -> String {
    let shown = names[..names.len().min(MAX_NAMED_CHECKS)].join(", ");
    match names.len().saturating_sub(MAX_NAMED_CHECKS) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_alone_never_clears_a_commit() {
        let one = |state| Ok(vec![Check::new("test", state)]);
        for (answer, seconds, expected) in [
            (Ok(Vec::new()), 599, CiState::Running),
            (Ok(Vec::new()), 600, CiState::Overdue),
            (Err(ForgeError::RateLimited), 60, CiState::Running),
            (Err(ForgeError::RateLimited), 600, CiState::Overdue),
            (one(CheckState::Running), 3600, CiState::Running),
            (one(CheckState::Running), 7200, CiState::Overdue),
            (one(CheckState::Failed), 0, CiState::Failed),
            (one(CheckState::Passed), 9, CiState::Running),
            (one(CheckState::Passed), 10, CiState::Cleared),
        ] {
            let mut ci = Ci::new(RunningTime(0));
            let reason = ci.observe(answer, &[], RunningTime(seconds * 1000));
            assert_eq!((ci.state, reason.is_none()), (expected, expected == CiState::Cleared), "{seconds}");
        }
    }
}
