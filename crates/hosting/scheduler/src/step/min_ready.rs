//! Minimum ready time: one new replica must stay up this long before another old one is given up, and before the
//! deployment is done. `update_config.monitor` sets it. The default is [`MIN_READY_MS`] for an update without a health
//! check, because uptime is the only evidence that such a release works. A host reports only changes, and may be
//! slow or cut off, so the uptime counts once a report has arrived after it. In a deployment, that also holds for the
//! [`SETTLE_MS`] after which a replica without a health check is ready.

use std::time::Duration;

use host_proto::id::ServiceId;
use hosting_model::hosting::{Phase, ProjectSnapshot, Release, Replica};
use model::RunningTime;

use super::Scope;
use super::advance::replaces;
use crate::verdict::limits::{MIN_READY_MS, SETTLE_MS};
use crate::verdict::{Evidence, Verdict, Wait};

/// Maximum wait for that report. A silent host counts as offline before it ends.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(90);

/// The new replicas of a service, of which one must stay up for `uptime_ms`.
struct UptimeTrial<'a> {
    snapshot: &'a ProjectSnapshot,
    uptime_ms: u64,
    replicas: Vec<&'a Replica>,
}

fn is_on_trial(replica: &Replica, release: &Release) -> bool {
    let has_started = matches!(replica.phase, Phase::Starting | Phase::Serving) && replica.has_container();
    if replica.release_id != release.id || !has_started {
        return false;
    }
    // A passed health check is evidence enough, unless the release asks for a monitor period.
    release.spec.update.monitor_ms.is_some() || !replica.has_health_check()
}

impl<'a> UptimeTrial<'a> {
    fn of(scope: Scope<'a>, service: &ServiceId) -> Option<Self> {
        let snapshot = scope.snapshot;
        let item = scope.running_item(service)?;
        let from = item.from.as_ref().and_then(|id| snapshot.releases.get(id));
        let to = snapshot.releases.get(item.to.as_ref()?)?;
        // The running containers stay, so there is nothing new to prove.
        if from.is_some_and(|from| from.container_hash == to.container_hash) {
            return None;
        }
        // A one-shot service is meant to exit.
        if to.spec.one_shot {
            return None;
        }
        let uptime_ms = match to.spec.update.monitor_ms {
            Some(monitor_ms) => monitor_ms,
            None if from.is_some() => MIN_READY_MS,
            None if item.replaces.is_some() => MIN_READY_MS,
            // Any new service may take over the work of a removed one.
            None if scope.items().any(|other| other.to.is_none()) => MIN_READY_MS,
            None => return None,
        };
        let replicas = snapshot.replicas_of(&item.service_id).filter(|replica| is_on_trial(replica, to));
        Some(Self { snapshot, uptime_ms, replicas: replicas.collect() })
    }

    /// Until when a report is still awaited.
    fn confirmation_deadline(&self, replica: &Replica, now: RunningTime) -> Option<RunningTime> {
        report_deadline(replica, self.uptime_ms, now).filter(|deadline| now < *deadline)
    }

    /// The verdict on the replica that is furthest along.
    fn verdict(&self, now: RunningTime) -> Option<Verdict> {
        let evidence = Evidence { uptime_ms: Some(self.uptime_ms), ..Evidence::of(self.snapshot, now) };
        Verdict::any(self.replicas.iter().map(|replica| match self.confirmation_deadline(replica, now) {
            Some(until) => Verdict::unknown("its host's report", until),
            None => evidence.newcomer(replica),
        }))
    }
}

/// The deadline for a report, if a replica's uptime has passed without one.
fn report_deadline(replica: &Replica, uptime_ms: u64, now: RunningTime) -> Option<RunningTime> {
    let settled = replica.state_since().after(Duration::from_millis(uptime_ms));
    let is_awaited = replica.is_ready() && replica.reported_since.is_some_and(|at| at < settled);
    (is_awaited && now >= settled).then(|| settled.after(CONFIRM_TIMEOUT))
}

/// The deadline for a report, if a starting replica is ready only by the server's clock.
pub(super) fn settle_deadline(scope: Scope<'_>, replica: &Replica, now: RunningTime) -> Option<RunningTime> {
    if replica.phase != Phase::Starting || replica.has_health_check() {
        return None;
    }
    // A failover or a rollback has nothing to fall back on, so waiting would only prolong an outage.
    scope.running_item(&replica.service_id)?;
    if scope.snapshot.release_of(replica)?.spec.one_shot {
        return None;
    }
    let deadline = report_deadline(replica, SETTLE_MS, now)?;
    let trial = UptimeTrial::of(scope, &replica.service_id).filter(|trial| trial.uptime_ms >= SETTLE_MS);
    let Some(trial) = trial else { return Some(deadline) };
    // The trial asks for its own report, after a longer uptime.
    if trial.verdict(now) != Some(Verdict::Works) {
        return None;
    }
    // The release is proven, so only a predecessor is still at stake.
    scope.snapshot.replicas_of(&replica.service_id).any(|other| replaces(replica, other)).then_some(deadline)
}

/// Returns the replicas whose hosts must be asked for a report, because the deployment waits for one.
pub fn unconfirmed(snapshot: &ProjectSnapshot, now: RunningTime) -> Vec<&Replica> {
    let scope = Scope::whole(snapshot);
    let mut found: Vec<&Replica> =
        snapshot.replicas.iter().filter(|replica| settle_deadline(scope, replica, now).is_some()).collect();
    for trial in snapshot.services.iter().filter_map(|service| UptimeTrial::of(scope, &service.id)) {
        if trial.verdict(now) != Some(Verdict::Works) {
            found.extend(
                trial.replicas.iter().filter(|replica| trial.confirmation_deadline(replica, now).is_some()),
            );
        }
    }
    found
}

/// Returns the reason if no new replica can stay up.
pub(super) fn failure(scope: Scope<'_>, service: &ServiceId, now: RunningTime) -> Option<String> {
    match UptimeTrial::of(scope, service)?.verdict(now)? {
        Verdict::Broken(fault) => Some(fault.evidence),
        Verdict::Works | Verdict::Unknown(_) => None,
    }
}

/// Returns when to check again and a description of the wait, if the minimum ready time has not passed.
pub(super) fn pending(scope: Scope<'_>, service: &ServiceId, now: RunningTime) -> Option<Wait> {
    let trial = UptimeTrial::of(scope, service)?;
    let Verdict::Unknown(wait) = trial.verdict(now)? else { return None };
    Some(Wait::new(
        wait.until,
        format!("its new release to stay up for {} s", trial.uptime_ms.div_ceil(1000)),
    ))
}
