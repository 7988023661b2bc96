//! One released agent, and the gates that it must pass.

use std::time::Duration;

use model::time::RunningTime;

use super::{APPLY_TIMEOUT, FaultKind, RESTART_LOOP};
use crate::assignment::delivery::{Baseline, Trial, Verdict};
use crate::assignment::{ApplyStatus, Grant};

/// How long an agent may be disconnected after it applied the revision.
const DISCONNECT_GRACE: Duration = Duration::from_secs(30);
/// How long an agent that reports no status may be unhealthy: it may be restarting to apply the revision.
const RESTART_GRACE: Duration = Duration::from_secs(15);
/// How long a component may be unhealthy: it may be starting.
const COMPONENT_GRACE: Duration = Duration::from_secs(5);
/// Restarts that are further apart than this do not add up to a loop.
const RESTART_WINDOW: Duration = Duration::from_secs(600);

/// Identifies one run of an agent process.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Incarnation {
    /// The start time in its health report; 0 if it has not reported one.
    pub started: u64,
    /// Its session, which stands in for the start time of an agent that reports none.
    pub session: u64,
}

/// Which gates apply.
#[derive(Debug, Clone, Copy)]
pub(super) struct Gates {
    /// The time-based gates: restart loops, disconnects and telemetry.
    pub(super) soaks: bool,
    pub(super) telemetry: bool,
    /// Whether to wait indefinitely for agents that disconnect before responding.
    pub(super) waits_indefinitely: bool,
}

/// The state of a released agent.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Released {
    pub(super) apply_status: ApplyStatus,
    pub(super) was_healthy: bool,
    pub(super) healthy: Option<bool>,
    /// Whether it reports no status, and is only assumed to have applied the revision.
    pub(super) assumed: bool,
    pub(super) unhealthy_since: Option<RunningTime>,
    /// Whether its failures are ignored, as after an operator resumes the rollout.
    pub(super) forgiven: bool,
    /// Whether another rollout released it before it had passed its stage, so that the gates of both apply.
    pub(super) is_shared: bool,
    /// The gate that it failed. Never reset, so a flapping agent counts exactly once.
    pub(super) failure: Option<FaultKind>,
    pub(super) batch: u32,
    pub(super) granted: RunningTime,
    /// When it was released, or last reconnected or made progress.
    pub(super) since: RunningTime,
    /// Response timeout.
    pub(super) response_timeout: Duration,
    /// How long it may stay disconnected before responding.
    pub(super) absence_timeout: Duration,
    /// When it disconnected.
    pub(super) disconnected_at: Option<RunningTime>,
    /// Whether it disconnected gracefully, as a replaced pod does.
    pub(super) departed: bool,
    /// Whether it reports the health of components.
    pub(super) has_components: bool,
    /// When a previously healthy component became unhealthy.
    pub(super) degraded_since: Option<RunningTime>,
    /// Whether its metrics were still collected at the last check.
    pub(super) has_metrics: bool,
    /// Whether this run of the server has seen it connected.
    pub(super) was_connected: bool,
    pub(super) applied_at: Option<RunningTime>,
    /// When its soak time began: when it applied the revision, or restarted while soaking.
    pub(super) stable_since: Option<RunningTime>,
    incarnation: Incarnation,
    restarts: u8,
    restarted_at: RunningTime,
    /// Boxed, because it is larger than the rest, and an immediate rollout has none.
    pub(super) baseline: Option<Box<Baseline>>,
    pub(super) trial: Trial,
    pub(super) verdict: Verdict,
    /// When its delivery last came into doubt; `None` if it has never been proven.
    pub(super) pending_since: Option<RunningTime>,
}

impl Released {
    pub(super) fn new(grant: &Grant, absence_timeout: Duration) -> Self {
        Self {
            apply_status: ApplyStatus::Waiting,
            was_healthy: grant.was_healthy,
            healthy: None,
            assumed: false,
            unhealthy_since: None,
            forgiven: grant.forgiven,
            is_shared: false,
            failure: grant.failure,
            batch: grant.batch,
            granted: grant.at,
            since: grant.at,
            response_timeout: APPLY_TIMEOUT,
            absence_timeout,
            disconnected_at: None,
            departed: false,
            has_components: false,
            degraded_since: None,
            has_metrics: false,
            was_connected: false,
            applied_at: None,
            stable_since: None,
            incarnation: Incarnation::default(),
            restarts: 0,
            restarted_at: grant.at,
            baseline: grant.baseline.map(Box::new),
            trial: Trial::default(),
            verdict: Verdict::Pending,
            pending_since: None,
        }
    }

    /// The gate that it has failed, now or earlier.
    pub(super) fn fault(&self, gates: Gates, now: RunningTime) -> Option<FaultKind> {
        if self.forgiven {
            return None;
        }
        if self.failure.is_some() {
            return self.failure;
        }
        match self.apply_status {
            ApplyStatus::Held => None,
            ApplyStatus::Failed => Some(FaultKind::Failed),
            ApplyStatus::Applied => self.fault_after_applying(gates, now),
            ApplyStatus::Unanswered | ApplyStatus::Applying | ApplyStatus::Waiting => {
                self.fault_before_applying(gates, now)
            }
        }
    }

    fn fault_before_applying(&self, gates: Gates, now: RunningTime) -> Option<FaultKind> {
        let has_soak_gates = gates.soaks && self.was_healthy;
        if has_soak_gates && self.restarts >= RESTART_LOOP {
            return Some(FaultKind::RestartLoop);
        }
        if self.disconnected_at.is_some() {
            let is_fault = has_soak_gates && !gates.waits_indefinitely && self.is_lost(now);
            return is_fault.then_some(FaultKind::Disconnected);
        }
        let is_overdue = self.apply_status == ApplyStatus::Unanswered || now >= self.due();
        is_overdue.then_some(FaultKind::NoAnswer)
    }

    fn fault_after_applying(&self, gates: Gates, now: RunningTime) -> Option<FaultKind> {
        if self.has_lost_health() {
            let may_recover = self.recovers_by(now).is_some_and(|due| now < due);
            return (!may_recover).then_some(FaultKind::HealthLost);
        }
        // The other gates need time, and cannot blame the revision for an agent that was unhealthy before.
        if !gates.soaks || !self.was_healthy {
            return None;
        }
        if self.component_recovers_by().is_some_and(|due| now >= due) {
            return Some(FaultKind::HealthLost);
        }
        if self.is_lost(now) {
            return Some(FaultKind::Disconnected);
        }
        if self.restarts >= RESTART_LOOP {
            return Some(FaultKind::RestartLoop);
        }
        let is_failing = self.is_measured(gates) && self.verdict == Verdict::Failing;
        is_failing.then_some(FaultKind::Telemetry)
    }

    /// Whether it disconnected without a goodbye, and has not returned in time.
    fn is_lost(&self, now: RunningTime) -> bool {
        self.disconnected_at.is_some() && !self.departed && now >= self.due()
    }

    /// Whether it is disconnected, and within its absence timeout.
    pub(super) fn may_return(&self, now: RunningTime) -> bool {
        self.disconnected_at.is_some_and(|at| now < at.after(self.absence_timeout))
    }

    /// Whether the gates apply to it, and it has failed none.
    pub(super) fn is_passing(&self, gates: Gates, now: RunningTime) -> bool {
        !self.forgiven && self.fault(gates, now).is_none()
    }

    /// Whether it holds its stage after the soak. Only problems that began by `soak_end` do, because a large fleet always
    /// has a newer one.
    pub(super) fn is_unverified(&self, gates: Gates, soak_end: RunningTime, now: RunningTime) -> bool {
        if !self.was_healthy || !self.is_settled() {
            return false;
        }
        if let Some(disconnected_at) = self.disconnected_at {
            let has_shut_down = self.departed && now >= self.due();
            return disconnected_at <= soak_end && !has_shut_down;
        }
        if self.degraded_since.is_some_and(|since| since <= soak_end) {
            return true;
        }
        self.is_in_doubt(gates) && self.pending_since.is_none_or(|since| since <= soak_end)
    }

    /// Whether the telemetry gate has yet to decide about it.
    pub(super) fn is_in_doubt(&self, gates: Gates) -> bool {
        self.is_measured(gates) && self.verdict.is_open()
    }

    pub(super) fn has_lost_health(&self) -> bool {
        self.was_healthy && self.healthy == Some(false)
    }

    /// Returns the recovery deadline, if the agent is unhealthy and has a grace period.
    pub(super) fn recovers_by(&self, now: RunningTime) -> Option<RunningTime> {
        let may_be_restarting = self.assumed && self.has_lost_health();
        may_be_restarting.then(|| self.unhealthy_since.unwrap_or(now).after(RESTART_GRACE))
    }

    /// Returns the recovery deadline, if a component is unhealthy.
    pub(super) fn component_recovers_by(&self) -> Option<RunningTime> {
        if self.disconnected_at.is_some() {
            return None;
        }
        Some(self.degraded_since?.after(COMPONENT_GRACE))
    }

    /// Whether it disconnected gracefully before running the revision for `soak`, and so proves nothing.
    pub(super) fn departed_within(&self, soak: Duration) -> bool {
        let is_early =
            |disconnected_at| self.stable_since.is_none_or(|since| disconnected_at < since.after(soak));
        self.departed && !self.forgiven && self.disconnected_at.is_some_and(is_early)
    }

    /// Whether the telemetry gate applies to it.
    pub(super) fn is_measured(&self, gates: Gates) -> bool {
        let had_metrics = self.baseline.as_ref().is_some_and(|baseline| baseline.has_metrics());
        gates.soaks && gates.telemetry && self.was_healthy && had_metrics && !self.forgiven
    }

    /// Whether it has applied the revision, and the telemetry gate has no metrics to judge it by.
    pub(super) fn is_unseen(&self, gates: Gates) -> bool {
        if self.forgiven || self.apply_status != ApplyStatus::Applied {
            return false;
        }
        !self.is_measured(gates) || (self.verdict == Verdict::NotJudged && self.trial.is_silent())
    }

    /// Whether its own metrics give it a verdict.
    pub(super) const fn is_judged(&self) -> bool {
        self.has_metrics && self.failure.is_none() && self.disconnected_at.is_none()
    }

    /// When the telemetry gate must judge it again even without a report.
    pub(super) fn verdict_due(&self, gates: Gates, now: RunningTime) -> Option<RunningTime> {
        (self.is_measured(gates) && self.is_judged())
            .then(|| self.trial.holds_until(self.verdict).unwrap_or(now))
    }

    pub(super) fn set_verdict(&mut self, verdict: Verdict, now: RunningTime) {
        if self.verdict == Verdict::Delivering && verdict != Verdict::Delivering {
            self.pending_since = Some(now);
        }
        self.verdict = verdict;
    }

    pub(super) const fn is_watched(&self, gates: Gates) -> bool {
        !self.forgiven && (gates.soaks || !self.is_settled())
    }

    pub(super) const fn is_settled(&self) -> bool {
        self.forgiven || matches!(self.apply_status, ApplyStatus::Applied)
    }

    /// Whether its offer is withheld, so that no response is due.
    pub(super) const fn is_held(&self) -> bool {
        !self.forgiven && matches!(self.apply_status, ApplyStatus::Held)
    }

    /// Returns the deadline for waiting on this agent.
    pub(super) fn due(&self) -> RunningTime {
        let Some(disconnected_at) = self.disconnected_at else {
            return self.since.after(self.response_timeout);
        };
        let grace_end = disconnected_at.after(self.absence_timeout.min(DISCONNECT_GRACE));
        // It may only be restarting.
        if self.departed {
            return grace_end;
        }
        // After a server restart, agents need their reconnect backoff, and a slow poller needs its next poll.
        let needs_longer = !self.was_connected || self.response_timeout != APPLY_TIMEOUT;
        if self.is_settled() && !needs_longer {
            return grace_end;
        }
        disconnected_at.after(self.absence_timeout)
    }

    /// Every time at which a gate may judge it differently without a report, apart from its verdict and its soak.
    pub(super) fn deadlines(&self, now: RunningTime) -> [Option<RunningTime>; 4] {
        [
            (self.disconnected_at.is_some() || !self.is_settled()).then(|| self.due()),
            self.disconnected_at.map(|at| at.after(self.absence_timeout)),
            self.recovers_by(now),
            self.component_recovers_by(),
        ]
    }

    /// Whether it disconnected before responding and timed out.
    pub(super) fn has_left(&self, gates: Gates, now: RunningTime) -> bool {
        self.owes_response()
            && self.disconnected_at.is_some()
            && now >= self.due()
            && self.fault(gates, now).is_none()
    }

    pub(super) const fn owes_response(&self) -> bool {
        !self.is_settled() && !self.is_held()
    }

    /// Counts a restart if the incarnation changed. A restart during `soak` restarts the soak.
    pub(super) fn observe(&mut self, current: Incarnation, soak: Duration, now: RunningTime) {
        let known = self.incarnation;
        let restarted = match (known.started, current.started) {
            (0, 0) => known.session != 0 && known.session != current.session,
            (0, _) | (_, 0) => false,
            (before, after) => before != after,
        };
        let started = if current.started == 0 { known.started } else { current.started };
        self.incarnation = Incarnation { started, ..current };
        // Applying a revision may take any number of restarts.
        if !restarted || self.applied_at.is_none() {
            return;
        }
        let is_recent = now.since(self.restarted_at) < RESTART_WINDOW;
        self.restarts = if is_recent { self.restarts.saturating_add(1) } else { 1 };
        self.restarted_at = now;
        if self.was_healthy && self.stable_since.is_some_and(|since| now < since.after(soak)) {
            self.stable_since = Some(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::assignment::RevisionId;

    #[test]
    fn a_report_without_a_start_time_does_not_hide_the_next_restart() {
        let now = RunningTime(1_000);
        let mut agent = Released::new(&Grant::new(RevisionId(2), 1, true, now), APPLY_TIMEOUT);
        agent.applied_at = Some(now);
        for (started, restarts) in [(5, 0), (0, 0), (5, 0), (0, 0), (6, 1)] {
            agent.observe(Incarnation { started, session: 1 }, Duration::ZERO, now);
            assert_eq!(agent.restarts, restarts, "after the start time {started}");
        }
    }
}
