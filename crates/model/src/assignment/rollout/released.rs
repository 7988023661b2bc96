//! One released agent, and the gates that it must pass.

use std::time::Duration;

use super::{ANSWER_WITHIN, FaultKind, RESTART_LOOP};
use crate::assignment::Grant;
use crate::assignment::delivery::{Baseline, Verdict};
use crate::assignment::standing::Standing;
use crate::time::UnixMillis;

/// How long an agent may be disconnected after it applied the revision.
const DISCONNECT_GRACE: Duration = Duration::from_secs(30);
/// How long an agent that reports no status may be unhealthy: it may be restarting to apply the revision.
const RESTART_GRACE: Duration = Duration::from_secs(15);
/// How long a component may be unhealthy: it may be starting.
const COMPONENT_GRACE: Duration = Duration::from_secs(5);
/// Restarts that are further apart than this do not add up to a loop.
const RESTARTS_FORGOTTEN: Duration = Duration::from_secs(600);

/// Tells one run of an agent from the next.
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
    /// Those that take time: restart loops, disconnects and telemetry.
    pub(super) soaks: bool,
    pub(super) telemetry: bool,
    /// Whether agents that left before they answered are waited for without end.
    pub(super) is_patient: bool,
}

/// How a released agent fares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Released {
    pub(super) standing: Standing,
    pub(super) was_healthy: bool,
    pub(super) healthy: Option<bool>,
    /// Whether it reports no status, and is only assumed to have applied the revision.
    pub(super) assumed: bool,
    pub(super) unhealthy_since: Option<UnixMillis>,
    pub(super) forgiven: bool,
    /// The gate that it failed. It stays failed, so an agent that flaps counts once and for good.
    pub(super) failure: Option<FaultKind>,
    pub(super) batch: u32,
    pub(super) granted: UnixMillis,
    /// When it was released, or last reconnected or made progress.
    pub(super) since: UnixMillis,
    /// How long its answer may take.
    pub(super) patience: Duration,
    /// How long it may be away before it answered.
    pub(super) absence: Duration,
    /// Since when it is not connected.
    pub(super) gone: Option<UnixMillis>,
    /// Whether it said goodbye before it went, as a pod does that is replaced.
    pub(super) departed: bool,
    /// Whether it reports the health of components.
    pub(super) has_components: bool,
    /// Since when a component is unhealthy that was not before.
    pub(super) degraded_since: Option<UnixMillis>,
    /// Whether its metrics were still collected when it was last looked at.
    pub(super) has_metrics: bool,
    /// Whether this run of the server has seen it connected.
    pub(super) seen: bool,
    pub(super) applied_at: Option<UnixMillis>,
    /// When its soak time began: when it applied the revision, or restarted while soaking.
    pub(super) stable_since: Option<UnixMillis>,
    incarnation: Incarnation,
    restarts: u8,
    restarted_at: UnixMillis,
    pub(super) baseline: Option<Baseline>,
    pub(super) verdict: Verdict,
    /// Since when the verdict is pending; `None` if it has never been anything else.
    pub(super) doubted_since: Option<UnixMillis>,
}

impl Released {
    pub(super) fn new(grant: &Grant, absence: Duration) -> Self {
        Self {
            standing: Standing::Waiting,
            was_healthy: grant.was_healthy,
            healthy: None,
            assumed: false,
            unhealthy_since: None,
            forgiven: grant.forgiven,
            failure: grant.failure,
            batch: grant.batch,
            granted: grant.at,
            since: grant.at,
            patience: ANSWER_WITHIN,
            absence,
            gone: None,
            departed: false,
            has_components: false,
            degraded_since: None,
            has_metrics: false,
            seen: false,
            applied_at: None,
            stable_since: None,
            incarnation: Incarnation::default(),
            restarts: 0,
            restarted_at: grant.at,
            baseline: grant.baseline,
            verdict: Verdict::Pending,
            doubted_since: None,
        }
    }

    /// The gate that it has failed, now or earlier.
    pub(super) fn fault(&self, gates: Gates, now: UnixMillis) -> Option<FaultKind> {
        if self.forgiven || self.failure.is_some() {
            return self.failure.filter(|_| !self.forgiven);
        }
        let watched = gates.soaks && self.was_healthy;
        let is_lost = watched && self.gone.is_some() && !self.departed && now >= self.due();
        match self.standing {
            Standing::Failed => Some(FaultKind::Failed),
            Standing::Applied if self.was_healthy && self.healthy == Some(false) => {
                self.recovers_by(now).is_none_or(|due| now >= due).then_some(FaultKind::HealthLost)
            }
            Standing::Applied if watched && self.component_recovers_by().is_some_and(|due| now >= due) => {
                Some(FaultKind::HealthLost)
            }
            Standing::Applied if is_lost => Some(FaultKind::Disconnected),
            _ if watched && self.restarts >= RESTART_LOOP => Some(FaultKind::RestartLoop),
            Standing::Applied => {
                let is_failing = self.is_measured(gates) && matches!(self.verdict, Verdict::Failing(..));
                is_failing.then_some(FaultKind::Telemetry)
            }
            _ if self.gone.is_some() => (is_lost && !gates.is_patient).then_some(FaultKind::Disconnected),
            Standing::Unanswered => Some(FaultKind::NoAnswer),
            Standing::Applying | Standing::Waiting => (now >= self.due()).then_some(FaultKind::NoAnswer),
        }
    }

    /// Until when it may be unhealthy, if it is and has time to recover.
    pub(super) fn recovers_by(&self, now: UnixMillis) -> Option<UnixMillis> {
        let may_be_restarting = self.assumed && self.was_healthy && self.healthy == Some(false);
        may_be_restarting.then(|| self.unhealthy_since.unwrap_or(now).after(RESTART_GRACE))
    }

    /// Until when a component may be unhealthy, if one is.
    pub(super) fn component_recovers_by(&self) -> Option<UnixMillis> {
        self.degraded_since.filter(|_| self.gone.is_none()).map(|since| since.after(COMPONENT_GRACE))
    }

    /// Whether it said goodbye before it had run the revision for `soak`, and so proves nothing.
    pub(super) fn departed_within(&self, soak: Duration) -> bool {
        let is_early = |gone| self.stable_since.is_none_or(|since| gone < since.after(soak));
        self.departed && !self.forgiven && self.gone.is_some_and(is_early)
    }

    /// Whether the telemetry gate applies to it.
    pub(super) fn is_measured(&self, gates: Gates) -> bool {
        let had_metrics = self.baseline.is_some_and(|baseline| baseline.has_metrics());
        gates.soaks && gates.telemetry && self.was_healthy && had_metrics && !self.forgiven
    }

    pub(super) const fn is_settled(&self) -> bool {
        self.forgiven || matches!(self.standing, Standing::Applied)
    }

    /// When it is waited for no longer.
    pub(super) fn due(&self) -> UnixMillis {
        match self.gone {
            // It may only be restarting.
            Some(gone) if self.departed => gone.after(self.absence.min(DISCONNECT_GRACE)),
            // After a server restart, agents need their reconnect backoff.
            Some(gone) if self.is_settled() && self.seen && self.patience == ANSWER_WITHIN => {
                gone.after(self.absence.min(DISCONNECT_GRACE))
            }
            Some(gone) => gone.after(self.absence),
            None => self.since.after(self.patience),
        }
    }

    /// Whether it left before it answered, and was waited for.
    pub(super) fn has_left(&self, gates: Gates, now: UnixMillis) -> bool {
        self.fault(gates, now).is_none() && !self.is_settled() && self.gone.is_some() && now >= self.due()
    }

    /// Counts a restart if this is another run. One within its `soak` starts that again.
    pub(super) fn observe(&mut self, seen: Incarnation, soak: Duration, now: UnixMillis) {
        let known = self.incarnation;
        let restarted = match (known.started, seen.started) {
            (0, 0) => known.session != 0 && known.session != seen.session,
            (0, _) | (_, 0) => false,
            (before, after) => before != after,
        };
        let started = if seen.started == 0 { known.started } else { seen.started };
        self.incarnation = Incarnation { started, ..seen };
        // Applying a revision may take any number of restarts.
        if !restarted || self.applied_at.is_none() {
            return;
        }
        let is_recent = now.since(self.restarted_at) < RESTARTS_FORGOTTEN;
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
        let now = UnixMillis(1_000);
        let mut agent = Released::new(&Grant::new(RevisionId(2), 1, true, now), ANSWER_WITHIN);
        agent.applied_at = Some(now);
        for (started, restarts) in [(5, 0), (0, 0), (5, 0), (0, 0), (6, 1)] {
            agent.observe(Incarnation { started, session: 1 }, Duration::ZERO, now);
            assert_eq!(agent.restarts, restarts, "after the start time {started}");
        }
    }
}
