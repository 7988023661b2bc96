//! Does a replica work? What its host says of it, over time, becomes: not yet, ready, or failed with a reason that a
//! person can act on.

use host_proto::report::{HealthState, ReplicaReport, ReplicaState};
use model::UnixMillis;
use model::hosting::{Phase, Release, Replica};

/// A replica without a check is ready when it has run for so long: one that ends at once is not.
pub const SETTLE_MS: u64 = 3_000;
/// Uptime that an update without a health check needs on one replica before the previous release is given up.
pub const PROBATION_MS: u64 = 10_000;
/// A container that cannot be made or started has failed after so long: some reasons pass by themselves.
pub const GIVE_UP_MS: u64 = 8_000;
/// So many restarts in its first life are a failure.
pub const RESTARTS: u64 = 3;
/// A new replica may take so long at least.
pub const PATIENCE_MS: u64 = 60_000;

/// Pulling an image may take this long unless the service sets a deadline.
pub const PULL_MS: u64 = 600_000;
/// A one-shot service may run this long unless it sets a deadline.
pub const ONE_SHOT_MS: u64 = 3_600_000;

/// What is known about a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Not known yet; look again then at the latest.
    NotYet {
        /// When.
        look_at: UnixMillis,
    },
    /// It works.
    Ready,
    /// It does not, for this reason.
    Failed(String),
}

/// How long a new replica of a release may take until it is ready.
pub fn deadline_ms(release: &Release) -> u64 {
    release.spec.update.deadline_ms.unwrap_or_else(|| {
        if release.spec.one_shot {
            return ONE_SHOT_MS;
        }
        let check = release.spec.container.health.as_ref().map_or(0, model::service::Health::patience_ms);

        check.saturating_add(30_000).max(PATIENCE_MS)
    })
}

/// Judges a replica that is starting.
pub fn judge(replica: &Replica, release: &Release, now: UnixMillis) -> Verdict {
    judge_with_uptime(replica, release, SETTLE_MS, now)
}

/// Like [`judge`], but a replica without a health check must have been running for `uptime_ms`.
pub fn judge_with_uptime(replica: &Replica, release: &Release, uptime_ms: u64, now: UnixMillis) -> Verdict {
    let deadline = later(replica.phase_since, deadline_ms(release));
    let Some(report) = &replica.report else {
        return until(deadline, now, || "its host did not report that it started".to_owned());
    };
    let since = replica.reported_since.unwrap_or(replica.phase_since);
    // The default deadline is for starting. A large image must not use it up.
    let deadline = match release.spec.update.deadline_ms {
        None if replica.is_made() => {
            later(since.max(replica.phase_since), deadline_ms(release)).min(later(deadline, PULL_MS))
        }
        None if report.state == ReplicaState::Creating => later(replica.phase_since, PULL_MS),
        _ => deadline,
    };
    match report.state {
        ReplicaState::Exited if replica.is_completed(release) && release.spec.update.replaces_running => {
            let why = "it exited with code 0, but the previous release kept running; set restart: \"no\" if it is meant to run once";
            Verdict::Failed(with_lines(why.to_owned(), report))
        }
        ReplicaState::Exited if replica.is_completed(release) => Verdict::Ready,
        // A job often shares its image, and so its health check, with a server.
        ReplicaState::Running | ReplicaState::Starting | ReplicaState::Unhealthy if release.spec.one_shot => {
            until(deadline, now, || "it did not complete in time; raise x-muster.deadline".to_owned())
        }
        ReplicaState::Running => match report.health {
            HealthState::Healthy => Verdict::Ready,
            HealthState::None => {
                let settled = later(since, uptime_ms);
                if now >= settled {
                    Verdict::Ready
                } else if report.restarts > RESTARTS {
                    // Docker restarts a container so quickly that the host may only ever see it running.
                    Verdict::Failed(with_lines(ended(report), report))
                } else {
                    Verdict::NotYet { look_at: settled }
                }
            }
            HealthState::Starting | HealthState::Unhealthy | HealthState::Unknown => {
                until(deadline, now, || not_in_time(report))
            }
        },
        ReplicaState::Unhealthy => {
            let why = words(report, "its health check is failing");
            Verdict::Failed(with_lines(format!("it is unhealthy: {why}"), report))
        }
        ReplicaState::Failed => {
            let over = later(since, GIVE_UP_MS);
            let why = || with_lines(words(report, "it failed to start"), report);
            until(over.min(deadline), now, why)
        }
        ReplicaState::Exited | ReplicaState::Restarting if report.restarts >= RESTARTS => {
            Verdict::Failed(with_lines(ended(report), report))
        }
        ReplicaState::Exited => {
            // The engine starts it again unless it was told not to; then nothing comes any more.
            let over = later(since, GIVE_UP_MS);
            until(over.min(deadline), now, || with_lines(ended(report), report))
        }
        ReplicaState::Held => until(deadline, now, || {
            let held = report.held_reason.as_deref().unwrap_or("unknown reason");
            format!("it did not start in time: {held}")
        }),
        ReplicaState::Creating
        | ReplicaState::Starting
        | ReplicaState::Restarting
        | ReplicaState::Stuck
        | ReplicaState::Removing
        | ReplicaState::Removed
        | ReplicaState::Unknown => until(deadline, now, || not_in_time(report)),
    }
}

/// Judges a replica that is being prepared: it is ready when its container is made, and then waits for as long as the one
/// before needs.
pub fn judge_prepared(replica: &Replica, release: &Release, now: UnixMillis) -> Verdict {
    let made = replica.is_made() && replica.state() != ReplicaState::Failed;
    if made { Verdict::Ready } else { judge(replica, release, now) }
}

/// Whether names and ports may lead to a replica now.
pub fn takes_traffic(replica: &Replica) -> bool {
    replica.phase == Phase::Serving && replica.is_ready()
}

fn until(deadline: UnixMillis, now: UnixMillis, why: impl FnOnce() -> String) -> Verdict {
    if now >= deadline { Verdict::Failed(why()) } else { Verdict::NotYet { look_at: deadline } }
}

fn later(then: UnixMillis, by_ms: u64) -> UnixMillis {
    UnixMillis(then.0.saturating_add(i64::try_from(by_ms).unwrap_or(i64::MAX)))
}

fn not_in_time(report: &ReplicaReport) -> String {
    let text = match report.state {
        ReplicaState::Creating => {
            "its container was not created in time; the image pull may still be in progress"
        }
        _ => "it did not become healthy in time",
    };
    with_lines(words(report, text), report)
}

fn words(report: &ReplicaReport, otherwise: &str) -> String {
    match &report.last_error {
        Some(error) => error.clone(),
        None => otherwise.to_owned(),
    }
}

fn ended(report: &ReplicaReport) -> String {
    let mut text = if report.oom_killed {
        "it exceeded its memory limit and was OOM-killed".to_owned()
    } else {
        match report.exit_code {
            Some(code) => format!("it exited with code {code}"),
            None => "it exited".to_owned(),
        }
    };
    if report.restarts > 0 {
        text.push_str(&format!(" after {} restarts", report.restarts));
        if report.exit_code == Some(0) {
            text.push_str("; set restart: \"no\" if it is meant to run once");
        }
    }
    text
}

/// The reason with what the container printed last, one line each.
fn with_lines(text: String, report: &ReplicaReport) -> String {
    let mut text = text;
    for line in &report.last_log_lines {
        text.push_str("\n  ");
        text.push_str(line);
    }
    text
}
