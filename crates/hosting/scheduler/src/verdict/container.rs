//! The verdict on a container, from its host's reports over time.

use std::time::Duration;

use host_proto::report::{ReplicaReport, ReplicaState};
use hosting_model::hosting::{Phase, Release, Replica};
use model::RunningTime;

use super::limits::{
    self, Delay, ERROR_GRACE, MAX_STARTUP_RESTARTS, PULL, RECHECK, RECOVERY, SETTLE_MS, Sign,
};
use super::report::{failure_reason, last_error_or, timeout_reason, with_log_lines};
use super::{Evidence, Fault, FaultKind, Verdict};

/// The exit codes after SIGKILL, SIGTERM and a power loss.
const EXTERNAL_STOPS: [i64; 3] = [137, 143, 255];

/// Whether a container has been created. One that waits for its predecessor needs no more than that.
pub fn created(replica: &Replica, release: &Release, now: RunningTime) -> Verdict {
    if replica.has_container() && replica.state() != ReplicaState::Failed {
        return Verdict::Works;
    }
    not_running(replica, release, now)
}

/// The verdict on a new container that does not run.
fn not_running(replica: &Replica, release: &Release, now: RunningTime) -> Verdict {
    let last_change = replica.reported_since.unwrap_or(replica.phase_since);
    let allowed = limits::to_progress(release);
    let deadline = deadline(replica, release, last_change, allowed);
    let error_deadline = last_change.after(ERROR_GRACE).min(deadline);
    let Some(report) = &replica.report else {
        return broken_at(replica, deadline, now, "its host did not report that it started".to_owned());
    };
    let (at, evidence) = match report.state {
        ReplicaState::Failed => {
            (error_deadline, with_log_lines(last_error_or(report, "it failed to start"), report))
        }
        ReplicaState::Exited | ReplicaState::Restarting if report.restarts >= MAX_STARTUP_RESTARTS => {
            (now, failure_reason(report))
        }
        // The engine restarts it unless its restart policy says otherwise, in which case no further report arrives.
        ReplicaState::Exited => (error_deadline, failure_reason(report)),
        ReplicaState::Held => {
            let held = report.held_reason.as_deref().unwrap_or("unknown reason");
            (deadline, format!("it did not start in time: {held}"))
        }
        _ => (deadline, timeout_reason(report)),
    };
    broken_at(replica, at, now, evidence)
}

/// When a new replica has used up the time that is `allowed` after its last progress.
fn deadline(replica: &Replica, release: &Release, progress: RunningTime, allowed: Duration) -> RunningTime {
    let deadline = replica.phase_since.after(allowed);
    if release.spec.update.deadline_ms.is_some() || replica.report.is_none() {
        return deadline;
    }
    // The default deadline is for starting. A large image must not use it up.
    if replica.has_container() {
        return progress.max(replica.phase_since).after(allowed).min(deadline.after(PULL));
    }
    if replica.state() == ReplicaState::Creating { replica.phase_since.after(PULL) } else { deadline }
}

fn awaited(replica: &Replica) -> String {
    let goal = if replica.phase == Phase::Preparing { "made" } else { "ready" };
    let report = replica.report.as_ref().filter(|_| !replica.is_ready());
    // Such as a registry that does not respond, which may still resolve.
    let cause = report.and_then(|report| report.last_error.as_ref()).map(|error| format!(": {error}"));
    format!("replica {} to be {goal}{}", replica.number, cause.unwrap_or_default())
}

const fn fault(evidence: String, since: RunningTime) -> Fault {
    Fault { kind: FaultKind::Container, evidence, since }
}

fn broken_at(replica: &Replica, at: RunningTime, now: RunningTime, evidence: String) -> Verdict {
    if now < at {
        return Verdict::unknown(awaited(replica), at);
    }
    Verdict::Broken(fault(evidence, replica.state_since()))
}

impl Evidence<'_> {
    /// The verdict on a container that has not served yet.
    pub(super) fn starting(&self, replica: &Replica, release: &Release) -> Verdict {
        match self.first_run(replica, release) {
            broken @ Verdict::Broken(_) => self.excuse(replica, release).unwrap_or(broken),
            verdict => verdict,
        }
    }

    fn first_run(&self, replica: &Replica, release: &Release) -> Verdict {
        use ReplicaState::{Exited, Running, Starting, Unhealthy};
        let Some(report) = &replica.report else { return not_running(replica, release, self.now) };
        let broken = |evidence| broken_at(replica, self.now, self.now, evidence);
        if report.state == Exited && replica.is_completed(release) {
            if !release.spec.update.replaces_running {
                return Verdict::Works;
            }
            let reason = "it exited with code 0, but the previous release kept running; set restart: \"no\" if it is meant to run once";
            return broken(with_log_lines(reason.to_owned(), report));
        }
        if !matches!(report.state, Running | Starting | Unhealthy) {
            return not_running(replica, release, self.now);
        }
        let allowed = limits::to_start(replica, release);
        let began_at = replica.starting_since().unwrap_or_else(|| replica.state_since());
        let until = deadline(replica, release, began_at, allowed);
        // A job often shares its image, and so its health check, with a server.
        if release.spec.one_shot {
            let evidence = "it did not complete in time; raise x-muster.deadline".to_owned();
            return broken_at(replica, until, self.now, evidence);
        }
        let is_proven = replica.has_health_check() || crate::restore::is_proven_ready(self.snapshot, replica);
        let uptime_ms = self.uptime_ms.unwrap_or(if is_proven { 0 } else { SETTLE_MS });
        let settled_at = replica.state_since().after(Duration::from_millis(uptime_ms));
        if replica.is_ready() && (uptime_ms == 0 || self.now >= settled_at) {
            return Verdict::Works;
        }
        // Docker restarts a container so quickly that the host may only ever see it running.
        let is_looping = report.restarts > MAX_STARTUP_RESTARTS;
        let has_relapsed = report.state == Unhealthy && replica.starting_since().is_none();
        if is_looping || has_relapsed {
            return broken(failure_reason(report));
        }
        if replica.is_ready() {
            return Verdict::unknown(awaited(replica), settled_at);
        }
        self.allow_start(replica, report, allowed, until)
    }

    /// A health check that has never passed says no more than a closed port: the app is not up yet.
    fn allow_start(
        &self,
        replica: &Replica,
        report: &ReplicaReport,
        limit: Duration,
        until: RunningTime,
    ) -> Verdict {
        let delay = Delay { replica, awaited: awaited(replica), limit, until, sign: Sign::Start };
        self.allow(delay, || fault(timeout_reason(report), until.before(limit)))
    }

    /// The verdict on a container that has been ready.
    pub(super) fn started(&self, replica: &Replica, release: &Release) -> Verdict {
        let Self { now, from, .. } = *self;
        let undecided = || Verdict::unknown(awaited(replica), now.after(RECHECK));
        let is_finished = replica.is_completed(release) && !release.spec.update.replaces_running;
        let Some(report) = &replica.report else {
            return if is_finished { Verdict::Works } else { undecided() };
        };
        let after_grace = |began_at: RunningTime, grace| {
            if now < began_at.after(grace) {
                return Verdict::unknown(awaited(replica), began_at.after(grace));
            }
            Verdict::Broken(fault(failure_reason(report), began_at))
        };
        let has_restarted_since = |time| replica.last_restart().is_some_and(|restart| restart >= time);
        // A burst of restarts, as after a reboot or a brief outage elsewhere, is over after the grace.
        if let Some(began_at) = replica.crash_loop_after(from, now)
            && (report.state == ReplicaState::Restarting || has_restarted_since(began_at.after(RECOVERY)))
        {
            return after_grace(began_at, RECOVERY);
        }
        if is_finished {
            return Verdict::Works;
        }
        if replica.is_ready() {
            let steady_at =
                replica.state_since().after(Duration::from_millis(self.uptime_ms.unwrap_or(SETTLE_MS)));
            if has_restarted_since(from) && now < steady_at {
                return Verdict::unknown(format!("replica {} to stay up", replica.number), steady_at);
            }
            return Verdict::Works;
        }
        if let Some(began_at) = replica.starting_since() {
            let limit = limits::to_start(replica, release);
            return self.allow_start(replica, report, limit, began_at.max(from).after(limit));
        }
        let began_at = replica.state_since().max(from);
        let exited_by_itself =
            report.oom_killed || report.exit_code.is_some_and(|code| !EXTERNAL_STOPS.contains(&code));
        match report.state {
            ReplicaState::Unhealthy => after_grace(began_at, RECOVERY),
            ReplicaState::Exited if exited_by_itself => after_grace(began_at, ERROR_GRACE),
            _ => undecided(),
        }
    }
}
