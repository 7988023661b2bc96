//! How long a replica may take, and what happens then. Slow is not broken, so the limits are generous, and none stops a
//! replica that may be upgrading its data.

use std::time::Duration;

use hosting_model::hosting::{Release, Replica};
use hosting_model::service::{Check, Health};
use model::RunningTime;

use super::{Evidence, Fault, Verdict, Wait};
use crate::migration::may_be_upgrading;
use crate::step::running_deployment;

/// A replica without a health check is ready after running this long, which excludes one that exits immediately.
pub const SETTLE_MS: u64 = 3_000;
/// Uptime that an update without a health check needs on one replica before the previous release is given up.
pub const MIN_READY_MS: u64 = 10_000;
/// How long a container may fail to be created or started before it counts as failed. Some errors are transient.
pub const ERROR_GRACE: Duration = Duration::from_secs(8);
/// Number of restarts during startup that counts as a failure.
pub const MAX_STARTUP_RESTARTS: u64 = 3;
/// What a replica gets to start, beyond what its health check needs.
pub const START: Duration = Duration::from_mins(5);
/// How long a wrong answer must last. It outlasts the restart of a database that Muster does not see.
pub const WRONG_ANSWER: Duration = Duration::from_mins(1);
/// How long a host may take to act.
pub const HOST: Duration = Duration::from_mins(1);
/// Pulling an image may take this long unless the service sets a deadline.
pub const PULL: Duration = Duration::from_mins(10);
/// A one-shot service may run this long unless it sets a deadline.
pub const ONE_SHOT: Duration = Duration::from_hours(1);
/// Time for a replica to recover from a crash loop or a failed health check, or once its host or dependency is back.
pub const RECOVERY: Duration = Duration::from_secs(30);
/// How long the first result of a probe may take. That is 10 s if the app hangs.
pub const FIRST_RESULT: Duration = Duration::from_secs(20);
/// When to look again at something that has no deadline.
pub(super) const RECHECK: Duration = Duration::from_secs(5);
/// After this long, a wait says what the user can do about it.
const SLOW: Duration = Duration::from_secs(15);

fn health_check(release: &Release) -> Option<Duration> {
    let health = release.spec.container.health.as_ref()?;
    Some(Duration::from_millis(if health.check == Check::None { 0 } else { health.startup_timeout_ms() }))
}

/// What the image's own health check needs. Its timing is unknown, so a release can only lengthen Docker's defaults.
fn image_health_check(release: &Release) -> Duration {
    let defaults = Health::new(Check::None);
    let overrides = release.spec.container.engine.config.get("Healthcheck");
    let number = |key: &str| overrides?.get(key)?.as_u64();
    let millis = |key, default: u64| number(key).map_or(default, |nanos| default.max(nanos / 1_000_000));
    let timing = Health {
        interval_ms: millis("Interval", defaults.interval_ms),
        timeout_ms: millis("Timeout", defaults.timeout_ms),
        start_period_ms: millis("StartPeriod", defaults.start_period_ms),
        retries: number("Retries")
            .and_then(|retries| u32::try_from(retries).ok())
            .unwrap_or(0)
            .max(defaults.retries),
        ..defaults
    };
    Duration::from_millis(timing.startup_timeout_ms())
}

/// The deadline that a release sets, or has by its kind.
fn fixed(release: &Release) -> Option<Duration> {
    release.spec.update.deadline_ms.map(Duration::from_millis).or(release.spec.one_shot.then_some(ONE_SHOT))
}

/// How long a running container may take to work.
pub fn to_start(replica: &Replica, release: &Release) -> Duration {
    let of_image = || replica.has_health_check().then(|| image_health_check(release));
    let health_check = health_check(release).or_else(of_image).unwrap_or_default();
    fixed(release).unwrap_or(START.saturating_add(health_check))
}

/// How long a service may make no progress while none of its containers is starting.
pub fn to_progress(release: &Release) -> Duration {
    let health_check = health_check(release).unwrap_or_default();
    fixed(release).unwrap_or(health_check.saturating_add(RECOVERY).max(HOST))
}

/// Something that a replica has not done yet.
pub(super) struct Delay<'a> {
    /// The replica that may be at fault.
    pub(super) replica: &'a Replica,
    pub(super) awaited: String,
    pub(super) limit: Duration,
    pub(super) until: RunningTime,
    pub(super) sign: Sign,
}

/// What a delay may be a sign of. `x-muster.deadline` sets the limit of a start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sign {
    /// Nothing is up yet, as during an upgrade.
    Start,
    /// A server that has yet to load its app, or an app that has dropped the page.
    StartOrChange,
    Fault,
}

impl Evidence<'_> {
    /// Waits until a delay's limit, which turns it into `fault`.
    pub(super) fn allow(&self, delay: Delay<'_>, fault: impl FnOnce() -> Fault) -> Verdict {
        let Delay { replica, mut awaited, limit, until, sign } = delay;
        let is_start = sign != Sign::Fault;
        let is_upgrading = sign == Sign::Start && may_be_upgrading(self.snapshot, replica);
        let is_overdue = self.now >= until;
        let seconds = limit.as_secs();
        if is_overdue && !is_upgrading {
            let mut fault = fault();
            if is_start {
                let first_line_end = fault.evidence.find('\n').unwrap_or(fault.evidence.len());
                let note = format!("; it had {seconds} s, which x-muster.deadline can raise");
                fault.evidence.insert_str(first_line_end, &note);
            }
            return Verdict::Broken(fault);
        }
        let is_slow = self.now >= until.before(limit).after(SLOW);
        if let Some(deployment) = running_deployment(self.snapshot).filter(|_| is_slow && is_start) {
            let limit = if is_upgrading {
                "it may be upgrading its data, so no deadline stops it".to_owned()
            } else {
                format!("it has {seconds} s, and gets more if you deploy again with x-muster.deadline")
            };
            let command = if is_upgrading && deployment.data.has_backup() {
                format!("rollback {}, with --data if it has changed the data", self.snapshot.project.name)
            } else {
                format!("deployments abort {}", deployment.id.0)
            };
            awaited.push_str(&format!("; {limit}; to give up, run muster {command}"));
        }
        let until = if is_overdue { self.now.after(RECHECK) } else { until };
        Verdict::Unknown(Wait { awaited, until, is_overdue })
    }
}
