//! Watches the replicas of a deployment that have already become ready: while the deployment runs, and for
//! [`WATCH_PERIOD`] after it is done. One that crash-loops, stops or stays unhealthy fails the deployment, unless its
//! host, a backup or a dependency explains that. [`rollback`] decides whether a done deployment can still be reverted.

pub mod rollback;

use std::time::Duration;

use host_proto::id::ReleaseId;
use host_proto::report::ReplicaState;
use hosting_model::hosting::{
    Deployment, DeploymentItem, DeploymentState, HostMode, ItemOutcome, Phase, ProjectSnapshot, Release,
    Replica, Service, WATCH_PERIOD, Watch,
};
use model::RunningTime;

use crate::canary::Canary;
use crate::host_view::{HostView, Presence};
use crate::jobs::dependencies;
use crate::readiness::{ERROR_GRACE_MS, failure_reason};
use crate::step::Change;

/// How long after the end of a watch a failure that began during it is still judged.
pub const OVERTIME: Duration = Duration::from_mins(5);
/// How long a replica may be unhealthy. It equals Docker's default health check interval.
const UNHEALTHY_GRACE: Duration = Duration::from_secs(30);
/// Time for a replica to recover from a crash loop, or once its host or dependency is back.
const RECOVERY_GRACE: Duration = Duration::from_secs(30);
/// Interval at which an excuse is checked and renewed.
const EXCUSE_INTERVAL: Duration = Duration::from_secs(10);
/// The exit codes after SIGKILL, SIGTERM and a power loss.
const EXTERNAL_STOPS: [i64; 3] = [137, 143, 255];

/// Inputs for judging one deployment.
#[derive(Debug, Clone, Copy)]
pub struct WatchInputs<'a> {
    /// The project, including the releases that `deployment` refers to.
    pub snapshot: &'a ProjectSnapshot,
    pub deployment: &'a Deployment,
    /// The project's hosts.
    pub hosts: &'a [HostView],
    /// Whether a backup or restore of the project is running. These stop containers on purpose.
    pub is_transferring: bool,
    pub now: RunningTime,
}

/// The result of watching a deployment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Finding<'a> {
    /// No replica shows any trouble.
    Quiet,
    /// Undecided until this time, or until the next report.
    Recheck(RunningTime),
    /// The watch has changed, or a failed deployment has recovered.
    Changed(Vec<Change>),
    /// A service has failed, for this reason. See [`WatchInputs::fail`].
    Failed(&'a DeploymentItem, String),
}

impl<'a> WatchInputs<'a> {
    /// Judges the deployment.
    pub fn judge(&self) -> Finding<'a> {
        let until = match (self.deployment.state, self.deployment.watch.until) {
            (DeploymentState::Running, _) => RunningTime(i64::MAX),
            (DeploymentState::Done, Some(until)) if self.now < until.after(OVERTIME) => until,
            (DeploymentState::Failed, Some(_)) => return self.recovery(),
            _ => return Finding::Quiet,
        };
        let (mut watch, mut rechecks) = (self.deployment.watch.clone(), Vec::new());
        for item in &self.deployment.items {
            let mut troubled = self.watched(item).filter(|it| self.is_troubled(it)).peekable();
            if troubled.peek().is_none() {
                continue;
            }
            rechecks.push(self.now.after(EXCUSE_INTERVAL));
            let excused_until = watch.excused.get(&item.service_id).copied().unwrap_or(RunningTime(0));
            if self.is_transferring || self.has_failing_dependency(item) || self.has_outage(item) {
                let renewed = self.now.after(RECOVERY_GRACE);
                if excused_until.after(EXCUSE_INTERVAL) <= renewed {
                    watch.excused.insert(item.service_id.clone(), renewed);
                }
                continue;
            }
            for replica in troubled {
                let failure = self.failure(replica, self.ready_at(item, replica).max(excused_until));
                match failure.filter(|(began_at, _)| *began_at < until).zip(replica.report.as_ref()) {
                    Some(((_, due), report)) if self.now >= due => {
                        return Finding::Failed(item, failure_reason(report));
                    }
                    Some(((_, due), _)) => rechecks.push(due),
                    None => {}
                }
            }
        }
        if watch != self.deployment.watch {
            return Finding::Changed(vec![Change::Watch(watch)]);
        }
        rechecks.into_iter().min().map_or(Finding::Quiet, Finding::Recheck)
    }

    /// Returns the changes that fail the deployment. It rolls back unless there is a `blocker`.
    pub fn fail(&self, item: &DeploymentItem, cause: &str, blocker: Option<&str>) -> Vec<Change> {
        let cause = match self.deployment.finished_at {
            Some(done) => format!("{} s after it was deployed, {cause}", self.now.since(done).as_secs()),
            None => cause.to_owned(),
        };
        let mut reason = format!("{}: {cause}", item.service_name);
        let mut state = DeploymentState::RollingBack;
        if let Some(blocker) = blocker {
            rollback::annotate(&mut reason, &format!("not rolled back, because {blocker}"));
            state = DeploymentState::Failed;
        }
        vec![
            Change::Item { service_id: item.service_id.clone(), outcome: ItemOutcome::Failed(cause) },
            Change::Deployment { state, reason: Some(reason) },
        ]
    }

    /// A failed deployment is done again once its replicas have worked for a whole watch period. Its watch ends when
    /// the service that failed no longer runs its release.
    fn recovery(&self) -> Finding<'a> {
        let items = &self.deployment.items;
        let failed = items.iter().find(|it| matches!(it.outcome, ItemOutcome::Failed(_)));
        let Some(failed) = failed.filter(|it| self.watched(it).next().is_some()) else {
            return match self.snapshot.deployment {
                // That deployment may roll back to the release.
                Some(_) => Finding::Quiet,
                None => Finding::Changed(vec![Change::Watch(Watch::default())]),
            };
        };
        let mut due = RunningTime(0);
        for replica in items.iter().flat_map(|it| self.watched(it)) {
            if !self.is_up(replica) || replica.crash_loop_since(self.now).is_some() {
                return Finding::Recheck(self.now.after(WATCH_PERIOD));
            }
            due = due.max(replica.state_since().after(WATCH_PERIOD));
        }
        if self.now < due || items.iter().any(|it| self.has_outage(it)) {
            return Finding::Recheck(due.max(self.now.after(EXCUSE_INTERVAL)));
        }
        Finding::Changed(vec![
            Change::Item { service_id: failed.service_id.clone(), outcome: ItemOutcome::Done },
            Change::Deployment { state: DeploymentState::Done, reason: None },
        ])
    }

    fn release(&self, id: Option<&ReleaseId>) -> Option<&'a Release> {
        self.snapshot.releases.get(id?)
    }

    fn service(&self, item: &DeploymentItem) -> Option<&'a Service> {
        self.snapshot.services.iter().find(|it| it.id == item.service_id)
    }

    /// Returns an item's target release, if it has other containers than the previous one.
    fn new_release(&self, item: &DeploymentItem) -> Option<&'a Release> {
        let from = self.release(item.from.as_ref());
        self.release(item.to.as_ref())
            .filter(|to| from.is_none_or(|it| it.container_hash != to.container_hash))
    }

    /// When a service's canary began to get requests, if it is still running.
    fn canary_start(&self, item: &DeploymentItem) -> Option<RunningTime> {
        Canary::of(self.snapshot, &item.service_id).and(item.canary.first()?.started_at)
    }

    fn ready_at(&self, item: &DeploymentItem, replica: &Replica) -> RunningTime {
        self.canary_start(item).map_or(replica.phase_since, |it| it.max(replica.phase_since))
    }

    /// The replicas that run an item's new containers and get traffic, unless a later deployment replaces them.
    fn watched(&self, item: &'a DeploymentItem) -> impl Iterator<Item = &'a Replica> + use<'a> {
        let snapshot = self.snapshot;
        let hash_of = |release: Option<&'a Release>| release.map(|it| &it.container_hash);
        let desired = hash_of(self.service(item).and_then(|it| snapshot.desired(it).release));
        let hash = hash_of(self.new_release(item).filter(|it| !it.spec.one_shot && !it.spec.is_collector()))
            .filter(|it| Some(*it) == desired);
        let is_canary = self.canary_start(item).is_some();
        snapshot.replicas_of(&item.service_id).filter(move |it| {
            (it.phase == Phase::Serving || (is_canary && it.phase == Phase::Starting))
                && hash.is_some()
                && hash_of(snapshot.release_of(it)) == hash
        })
    }

    /// Whether a replica is ready, or has completed and was meant to.
    fn is_up(&self, replica: &Replica) -> bool {
        let has_completed = |it: &Release| replica.is_completed(it) && !it.spec.update.replaces_running;
        replica.is_ready() || self.snapshot.release_of(replica).is_some_and(has_completed)
    }

    fn is_troubled(&self, replica: &Replica) -> bool {
        !self.is_up(replica) || replica.last_restart().is_some_and(|at| at >= replica.phase_since)
    }

    /// Returns when a replica's current failure began and when it counts. Anything before `from` is ignored.
    fn failure(&self, replica: &Replica, from: RunningTime) -> Option<(RunningTime, RunningTime)> {
        if let Some(began_at) = replica.crash_loop_after(from, self.now) {
            // A burst of restarts, as after a reboot or a brief outage elsewhere, is over by then.
            let due = began_at.after(RECOVERY_GRACE);
            if replica.state() == ReplicaState::Restarting || replica.last_restart() >= Some(due) {
                return Some((began_at, due));
            }
        }
        let report = replica.report.as_ref().filter(|_| !self.is_up(replica))?;
        let exited_by_itself =
            report.oom_killed || report.exit_code.is_some_and(|it| !EXTERNAL_STOPS.contains(&it));
        let grace = match report.state {
            ReplicaState::Unhealthy => UNHEALTHY_GRACE,
            ReplicaState::Exited if exited_by_itself => Duration::from_millis(ERROR_GRACE_MS),
            _ => return None,
        };
        let began_at = replica.state_since().max(from);
        Some((began_at, began_at.after(grace)))
    }

    fn is_host_up(&self, replica: &Replica) -> bool {
        self.hosts.iter().any(|view| {
            view.host.id == replica.host_id
                && view.presence == Presence::Online
                && !view.engine_down
                && view.host.mode != HostMode::Maintenance
        })
    }

    /// Whether a host explains the trouble of every troubled replica, or hides the state of all replicas.
    fn has_outage(&self, item: &'a DeploymentItem) -> bool {
        let (troubled, others): (Vec<_>, Vec<_>) = self.watched(item).partition(|it| self.is_troubled(it));
        let relevant = if troubled.is_empty() { others } else { troubled };
        !relevant.is_empty() && relevant.iter().all(|it| !self.is_host_up(it))
    }

    /// Whether a service that this one needs is down. Compose files often omit `depends_on`, so every service that
    /// stores data or has yet to start in this deployment counts. One that is watched is judged by itself instead.
    fn has_failing_dependency(&self, item: &DeploymentItem) -> bool {
        let snapshot = self.snapshot;
        let declared = dependencies(snapshot, &item.service_name);
        let is_needed = |other: &&Service| {
            let desired = snapshot.desired(other);
            let is_deployed = self.deployment.items.iter().any(|it| it.service_id == other.id);
            let is_implied = desired.count > 0
                && (is_deployed || desired.release.is_some_and(|it| stores_data(snapshot, other, it)))
                && !dependencies(snapshot, &other.name).contains(item.service_name.as_str());
            other.id != item.service_id && (declared.contains(other.name.as_str()) || is_implied)
        };
        let works = |it: &Replica| {
            self.is_host_up(it) && snapshot.is_working(it) && it.crash_loop_since(self.now).is_none()
        };
        let is_judged = |other: &Service| {
            let own = self.deployment.items.iter().filter(|it| it.service_id == other.id);
            own.flat_map(|it| self.watched(it)).any(|it| self.is_host_up(it))
        };
        let mut needed = snapshot.services.iter().filter(is_needed);
        needed.any(|other| !snapshot.replicas_of(&other.id).any(works) && !is_judged(other))
    }
}

/// Whether a service writes to a volume or a host directory.
fn stores_data(snapshot: &ProjectSnapshot, service: &Service, release: &Release) -> bool {
    crate::storage::writes_data(snapshot, release) || crate::anonymous::in_use(snapshot, service)
}
