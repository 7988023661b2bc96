//! Evaluates a replica's readiness from its host's reports over time: pending, ready, or failed with an actionable
//! reason.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::{HostId, ReplicaId, ServiceId};
use host_proto::probe::ProbeOutcome;
use host_proto::report::{ReplicaReport, ReplicaState};
use hosting_model::hosting::{Phase, ProjectSnapshot, Release, Replica};
use hosting_model::service::{Condition, Health};
use model::RunningTime;

use crate::step::running_deployment;
use crate::traffic::probes::ProjectDomains;

/// A replica without a health check is ready after running this long, which excludes one that exits immediately.
pub const SETTLE_MS: u64 = 3_000;
/// Uptime that an update without a health check needs on one replica before the previous release is given up.
pub const MIN_READY_MS: u64 = 10_000;
/// How long a container may fail to be created or started before it counts as failed. Some errors are transient.
pub const ERROR_GRACE_MS: u64 = 8_000;
/// Number of restarts during startup that counts as a failure.
pub const MAX_STARTUP_RESTARTS: u64 = 3;
/// Minimum default deadline for a new replica.
pub const MIN_DEADLINE_MS: u64 = 60_000;
/// What the default deadline adds to the time that a health check may take.
const DEADLINE_MARGIN_MS: u64 = 30_000;

/// Pulling an image may take this long unless the service sets a deadline.
pub const PULL_MS: u64 = 600_000;
/// A one-shot service may run this long unless it sets a deadline.
pub const ONE_SHOT_MS: u64 = 3_600_000;

/// The readiness of a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Not known yet.
    Pending {
        /// Latest time at which to check again.
        recheck_at: RunningTime,
    },
    /// The replica is ready.
    Ready,
    /// The replica has failed, for this reason.
    Failed(String),
}

/// Returns the time allowed for a new replica of a release to become ready.
pub fn deadline_ms(release: &Release) -> u64 {
    if let Some(configured) = release.spec.update.deadline_ms {
        return configured;
    }
    if release.spec.one_shot {
        return ONE_SHOT_MS;
    }
    let health_check_ms = release.spec.container.health.as_ref().map_or(0, Health::startup_timeout_ms);
    health_check_ms.saturating_add(DEADLINE_MARGIN_MS).max(MIN_DEADLINE_MS)
}

/// Returns the ports that a project's new replicas on a host must open before the host reports them ready: those that
/// their domains will send traffic to.
pub fn ready_ports(domains: &ProjectDomains<'_>, host: &HostId) -> BTreeMap<ReplicaId, BTreeSet<u16>> {
    let project = domains.project;
    let mut required = BTreeMap::new();
    // A failover or an automatic rollback has no release to fall back on, so one domain with a wrong port must not
    // keep the whole service down.
    let Some(deployment) = running_deployment(project) else { return required };
    for replica in project.replicas.iter().filter(|replica| replica.host_id == *host) {
        // Neither a new domain nor an upgrade of Muster may take a serving replica out of traffic.
        if !replica.is_pending() {
            continue;
        }
        if !deployment.items.iter().any(|item| item.to.as_ref() == Some(&replica.release_id)) {
            continue;
        }
        let Some(release) = project.release_of(replica) else { continue };
        let ports: BTreeSet<u16> = domains.of_release(release).iter().map(|domain| domain.port).collect();
        if !ports.is_empty() {
            required.insert(replica.id.clone(), ports);
        }
    }
    required
}

/// The services that must be healthy before a release's replicas start again after a boot.
pub(crate) fn boot_after(project: &ProjectSnapshot, release: &Release) -> Vec<ServiceId> {
    if release.spec.one_shot {
        return Vec::new();
    }
    let awaited =
        release.spec.depends_on.iter().filter(|dependency| dependency.condition == Condition::Healthy);
    awaited.filter_map(|dependency| Some(project.service(&dependency.service)?.id.clone())).collect()
}

/// Evaluates a replica that is starting.
pub fn evaluate(replica: &Replica, release: &Release, now: RunningTime) -> Verdict {
    let uptime_ms = if replica.has_health_check() { 0 } else { SETTLE_MS };
    evaluate_with_uptime(replica, release, uptime_ms, now)
}

/// Like [`evaluate`], but the replica must have been ready for `uptime_ms`.
pub fn evaluate_with_uptime(
    replica: &Replica,
    release: &Release,
    uptime_ms: u64,
    now: RunningTime,
) -> Verdict {
    let deadline = start_deadline(replica, release);
    let Some(report) = &replica.report else {
        return pending_until(deadline, now, || "its host did not report that it started".to_owned());
    };
    let error_deadline = add_ms(last_change(replica), ERROR_GRACE_MS).min(deadline);
    match report.state {
        ReplicaState::Exited if replica.is_completed(release) => evaluate_completed(release, report),
        // A job often shares its image, and so its health check, with a server.
        ReplicaState::Running | ReplicaState::Starting | ReplicaState::Unhealthy if release.spec.one_shot => {
            pending_until(deadline, now, || "it did not complete in time; raise x-muster.deadline".to_owned())
        }
        ReplicaState::Running if replica.is_ready() => evaluate_uptime(replica, report, uptime_ms, now),
        ReplicaState::Unhealthy => Verdict::Failed(failure_reason(report)),
        ReplicaState::Failed => pending_until(error_deadline, now, || {
            with_log_lines(last_error_or(report, "it failed to start"), report)
        }),
        ReplicaState::Exited | ReplicaState::Restarting if report.restarts >= MAX_STARTUP_RESTARTS => {
            Verdict::Failed(failure_reason(report))
        }
        // The engine restarts it unless its restart policy says otherwise, in which case no further report arrives.
        ReplicaState::Exited => pending_until(error_deadline, now, || failure_reason(report)),
        ReplicaState::Held => pending_until(deadline, now, || {
            let held = report.held_reason.as_deref().unwrap_or("unknown reason");
            format!("it did not start in time: {held}")
        }),
        ReplicaState::Creating
        | ReplicaState::Starting
        | ReplicaState::Running
        | ReplicaState::Restarting
        | ReplicaState::Stuck
        | ReplicaState::Removing
        | ReplicaState::Removed
        | ReplicaState::Unknown => pending_until(deadline, now, || timeout_reason(report)),
    }
}

/// Returns when a replica that is still not ready has failed.
fn start_deadline(replica: &Replica, release: &Release) -> RunningTime {
    let allowed_ms = deadline_ms(release);
    let deadline = add_ms(replica.phase_since, allowed_ms);
    if release.spec.update.deadline_ms.is_some() {
        return deadline;
    }
    let Some(report) = &replica.report else { return deadline };
    // The default deadline is for starting. A large image must not use it up.
    if replica.has_container() {
        let last_progress = last_change(replica).max(replica.phase_since);
        return add_ms(last_progress, allowed_ms).min(add_ms(deadline, PULL_MS));
    }
    if report.state == ReplicaState::Creating {
        return add_ms(replica.phase_since, PULL_MS);
    }
    deadline
}

fn last_change(replica: &Replica) -> RunningTime {
    replica.reported_since.unwrap_or(replica.phase_since)
}

fn evaluate_completed(release: &Release, report: &ReplicaReport) -> Verdict {
    if !release.spec.update.replaces_running {
        return Verdict::Ready;
    }
    let reason = "it exited with code 0, but the previous release kept running; set restart: \"no\" if it is meant to run once";
    Verdict::Failed(with_log_lines(reason.to_owned(), report))
}

fn evaluate_uptime(replica: &Replica, report: &ReplicaReport, uptime_ms: u64, now: RunningTime) -> Verdict {
    let settled_at = add_ms(replica.state_since(), uptime_ms);
    if uptime_ms == 0 || now >= settled_at {
        return Verdict::Ready;
    }
    // Docker restarts a container so quickly that the host may only ever see it running.
    if report.restarts > MAX_STARTUP_RESTARTS {
        return Verdict::Failed(failure_reason(report));
    }
    Verdict::Pending { recheck_at: settled_at }
}

/// Evaluates a replica in the preparing phase. It is ready once its container is created, and then waits for as long as
/// its predecessor needs.
pub fn evaluate_prepared(replica: &Replica, release: &Release, now: RunningTime) -> Verdict {
    let is_created = replica.has_container() && replica.state() != ReplicaState::Failed;
    if is_created { Verdict::Ready } else { evaluate(replica, release, now) }
}

/// Whether a running replica still has time to open the port of one of its domains. Outside a deployment it counts as
/// ready meanwhile, but its visitors get errors.
pub fn is_opening_port(replica: &Replica, release: &Release, now: RunningTime) -> bool {
    let is_closed = replica.probes().any(|result| result.outcome == ProbeOutcome::Refused);
    is_closed && now < add_ms(replica.state_since(), deadline_ms(release))
}

/// Whether DNS names and ports may route to a replica.
pub fn takes_traffic(replica: &Replica) -> bool {
    replica.phase == Phase::Serving && replica.is_ready()
}

fn pending_until(deadline: RunningTime, now: RunningTime, reason: impl FnOnce() -> String) -> Verdict {
    if now >= deadline { Verdict::Failed(reason()) } else { Verdict::Pending { recheck_at: deadline } }
}

fn add_ms(then: RunningTime, by_ms: u64) -> RunningTime {
    RunningTime(then.0.saturating_add(i64::try_from(by_ms).unwrap_or(i64::MAX)))
}

fn timeout_reason(report: &ReplicaReport) -> String {
    let text = match report.state {
        ReplicaState::Creating => {
            "its container was not created in time; the image pull may still be in progress"
        }
        _ => "it did not become healthy in time",
    };
    with_log_lines(last_error_or(report, text), report)
}

fn last_error_or(report: &ReplicaReport, fallback: &str) -> String {
    match &report.last_error {
        Some(error) => error.clone(),
        None => fallback.to_owned(),
    }
}

/// Describes a replica that is unhealthy or has exited, with its last log lines.
pub(crate) fn failure_reason(report: &ReplicaReport) -> String {
    let text = match report.state {
        ReplicaState::Unhealthy => {
            format!("it is unhealthy: {}", last_error_or(report, "its health check is failing"))
        }
        _ => exit_reason(report),
    };
    with_log_lines(text, report)
}

fn exit_reason(report: &ReplicaReport) -> String {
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

/// Appends the container's last log lines to a reason.
fn with_log_lines(mut text: String, report: &ReplicaReport) -> String {
    for line in &report.last_log_lines {
        text.push_str("\n  ");
        text.push_str(line);
    }
    text
}
