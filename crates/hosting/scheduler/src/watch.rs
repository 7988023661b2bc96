//! Watches the replicas of a deployment that have already become ready: while the deployment runs, and for
//! [`WATCH_PERIOD`] after it is done. One that crash-loops, stops or stays unhealthy fails the deployment, unless its
//! host, a backup or a dependency explains that. [`domains`] judges what visitors get, and [`rollback`] decides whether
//! a done deployment can still be reverted.

pub mod domains;
mod outside;
pub mod rollback;

use std::collections::BTreeSet;
use std::time::Duration;

use host_proto::id::{ReleaseId, ServiceId};
use hosting_model::hosting::{
    Deployment, DeploymentItem, DeploymentState, HostMode, ItemOutcome, Phase, ProjectSnapshot, Release,
    Replica, Service, WATCH_PERIOD, Watch,
};
use model::RunningTime;

use crate::canary::Canary;
use crate::host_view::{HostView, Presence, find_view};
use crate::jobs::dependencies;
use crate::step::{Change, find_service};
use crate::verdict::limits::RECOVERY;
use crate::verdict::{Evidence, Verdict};

/// How long after the end of a watch a failure that began during it is still judged.
pub const OVERTIME: Duration = Duration::from_mins(5);
/// Interval at which an excuse is checked and renewed.
const EXCUSE_INTERVAL: Duration = Duration::from_secs(10);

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
    pub traffic: &'a crate::traffic::ProjectTraffic,
    pub now: RunningTime,
}

/// The result of watching a deployment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WatchFinding<'a> {
    /// No replica shows any trouble.
    Quiet,
    /// Undecided until this time, or until the next report.
    Recheck(RunningTime),
    /// The watch has changed, or a failed deployment has recovered.
    Changed(Vec<Change>),
    /// A service has failed, for this reason.
    Failed(&'a DeploymentItem, String),
}

impl<'a> WatchInputs<'a> {
    /// Judges the deployment.
    pub fn judge(&self) -> WatchFinding<'a> {
        if let Some((item, cause)) = self.deployment.undecided_failure() {
            return WatchFinding::Failed(item, cause.to_owned());
        }
        let until = match (self.deployment.state, self.deployment.watch.until) {
            (DeploymentState::Running, _) => RunningTime(i64::MAX),
            (DeploymentState::Done, Some(until)) if self.now < until.after(OVERTIME) => until,
            (DeploymentState::Failed, Some(_)) => return self.recovery(),
            _ => return WatchFinding::Quiet,
        };
        let mut watch = self.deployment.watch.clone();
        let mut rechecks = Vec::new();
        for item in &self.deployment.items {
            let troubled = self.troubled(item);
            if troubled.is_empty() {
                continue;
            }
            rechecks.push(self.now.after(EXCUSE_INTERVAL));
            let excused_until = watch.excused.get(&item.service_id).copied().unwrap_or(RunningTime(0));
            if self.is_transferring || self.has_failing_dependency(item) || self.has_outage(item) {
                let renewed = self.now.after(RECOVERY);
                if excused_until.after(EXCUSE_INTERVAL) <= renewed {
                    watch.excused.insert(item.service_id.clone(), renewed);
                }
                continue;
            }
            for replica in troubled {
                let from = self.ready_at(item, replica).max(excused_until);
                match (Evidence { from, ..self.evidence() }).with_traffic(replica) {
                    // The overtime is only for failures that began during the watch.
                    Verdict::Broken(fault) if fault.since < until => {
                        return self.failed(item, &fault.evidence);
                    }
                    Verdict::Unknown(wait) => rechecks.push(wait.until),
                    Verdict::Works | Verdict::Broken(_) => {}
                }
            }
        }
        if self.deployment.state == DeploymentState::Running {
            self.update_baselines(&mut watch.baselines);
        }
        match self.judge_domains(until) {
            WatchFinding::Quiet => {}
            WatchFinding::Recheck(at) => rechecks.push(at),
            finding => return finding,
        }
        if watch != self.deployment.watch {
            return WatchFinding::Changed(vec![Change::Watch(watch)]);
        }
        rechecks.into_iter().min().map_or(WatchFinding::Quiet, WatchFinding::Recheck)
    }

    fn evidence(&self) -> Evidence<'a> {
        let before = Some(&self.deployment.watch.baselines);
        Evidence { before, traffic: Some(self.traffic), ..Evidence::of(self.snapshot, self.now) }
    }

    fn failed(&self, item: &'a DeploymentItem, evidence: &str) -> WatchFinding<'a> {
        let Some(done_at) = self.deployment.finished_at else {
            return WatchFinding::Failed(item, evidence.to_owned());
        };
        WatchFinding::Failed(
            item,
            format!("{} s after it was deployed, {evidence}", self.now.since(done_at).as_secs()),
        )
    }

    /// A failed deployment is done again once its replicas have worked for a whole watch period. Its watch ends when
    /// the service that failed no longer runs its release.
    fn recovery(&self) -> WatchFinding<'a> {
        let items = &self.deployment.items;
        let failed = items.iter().find(|item| matches!(item.outcome, ItemOutcome::Failed(_)));
        let Some(failed) = failed.filter(|item| self.watched_release(item).is_some()) else {
            return match self.snapshot.deployment {
                // That deployment may roll back to the release.
                Some(_) => WatchFinding::Quiet,
                None => WatchFinding::Changed(vec![Change::Watch(Watch::default())]),
            };
        };
        if self.watched(failed).is_empty() {
            return WatchFinding::Recheck(self.now.after(WATCH_PERIOD));
        }
        let mut due = RunningTime(0);
        for replica in items.iter().flat_map(|item| self.watched(item)) {
            if !self.works(replica) {
                return WatchFinding::Recheck(self.now.after(WATCH_PERIOD));
            }
            due = due.max(replica.state_since().after(WATCH_PERIOD));
        }
        if self.has_failing_domain() {
            return WatchFinding::Recheck(self.now.after(RECOVERY));
        }
        // Replicas that fail their visitors have been up all along, so the period begins with the failure.
        if !self.deployment.watch.baselines.is_empty()
            && let Some(failed_at) = self.deployment.finished_at
        {
            due = due.max(failed_at.after(WATCH_PERIOD));
        }
        if self.now < due || items.iter().any(|item| self.has_outage(item)) {
            return WatchFinding::Recheck(due.max(self.now.after(EXCUSE_INTERVAL)));
        }
        WatchFinding::Changed(vec![
            Change::Item { service_id: failed.service_id.clone(), outcome: ItemOutcome::Done },
            Change::Deployment { state: DeploymentState::Done, failure: None },
        ])
    }

    fn release(&self, id: Option<&ReleaseId>) -> Option<&'a Release> {
        self.snapshot.releases.get(id?)
    }

    fn service(&self, item: &DeploymentItem) -> Option<&'a Service> {
        find_service(self.snapshot, &item.service_id)
    }

    /// An item's target release, if its replicas say something about this deployment.
    fn watched_release(&self, item: &DeploymentItem) -> Option<&'a Release> {
        let to = self.release(item.to.as_ref())?;
        if to.spec.one_shot || to.spec.is_collector() {
            return None;
        }
        // The deployment did not change its containers.
        if self.release(item.from.as_ref()).is_some_and(|from| from.container_hash == to.container_hash) {
            return None;
        }
        // A later deployment replaces them.
        let desired = self.snapshot.desired(self.service(item)?).release?;
        if desired.container_hash != to.container_hash {
            return None;
        }
        Some(to)
    }

    /// When a service's canary began to get requests, if it is still running.
    fn canary_start(&self, item: &DeploymentItem) -> Option<RunningTime> {
        Canary::of(self.snapshot, &item.service_id)?;
        item.canary.first()?.started_at
    }

    fn ready_at(&self, item: &DeploymentItem, replica: &Replica) -> RunningTime {
        self.canary_start(item).map_or(replica.phase_since, |start| start.max(replica.phase_since))
    }

    /// The replicas that run an item's new containers and get traffic.
    fn watched(&self, item: &'a DeploymentItem) -> Vec<&'a Replica> {
        let Some(target) = self.watched_release(item) else { return Vec::new() };
        let is_canary = self.canary_start(item).is_some();
        let mut watched = Vec::new();
        for replica in self.snapshot.replicas_of(&item.service_id) {
            let Some(release) = self.snapshot.release_of(replica) else { continue };
            let gets_traffic =
                replica.phase == Phase::Serving || (is_canary && replica.phase == Phase::Starting);
            if gets_traffic && release.container_hash == target.container_hash {
                watched.push(replica);
            }
        }
        watched
    }

    /// The watched replicas that are down, or have restarted since they became ready.
    fn troubled(&self, item: &'a DeploymentItem) -> Vec<&'a Replica> {
        let mut replicas = self.watched(item);
        replicas.retain(|replica| {
            let has_restarted = replica.last_restart().is_some_and(|at| at >= replica.phase_since);
            has_restarted || self.evidence().with_traffic(replica) != Verdict::Works
        });
        replicas
    }

    /// A crash loop that has paused is not over yet.
    fn works(&self, replica: &Replica) -> bool {
        replica.crash_loop_since(self.now).is_none()
            && self.evidence().with_traffic(replica) == Verdict::Works
    }

    fn is_host_up(&self, replica: &Replica) -> bool {
        is_host_up(self.hosts, replica)
    }

    /// Whether a host explains the trouble of every troubled replica, or hides the state of all replicas.
    fn has_outage(&self, item: &'a DeploymentItem) -> bool {
        let troubled = self.troubled(item);
        let relevant = if troubled.is_empty() { self.watched(item) } else { troubled };
        !relevant.is_empty() && relevant.iter().all(|replica| !self.is_host_up(replica))
    }

    /// Whether a service that this one needs is down. One that is watched is judged by itself instead.
    fn has_failing_dependency(&self, item: &DeploymentItem) -> bool {
        let mut needed = self.snapshot.services.iter().filter(|other| self.needs(item, other));
        needed.any(|other| !self.has_working_replica(other) && !self.is_judged(other))
    }

    fn needs(&self, item: &DeploymentItem, other: &Service) -> bool {
        let snapshot = self.snapshot;
        if other.id == item.service_id {
            return false;
        }
        if dependencies(snapshot, &item.service_name).contains(other.name.as_str()) {
            return true;
        }
        let desired = snapshot.desired(other);
        let is_dependent = dependencies(snapshot, &other.name).contains(item.service_name.as_str());
        if desired.count == 0 || is_dependent {
            return false;
        }
        // Compose files often omit `depends_on`, so every service that stores data or has yet to start in this
        // deployment counts.
        self.deployment.item(&other.id).is_some()
            || desired.release.is_some_and(|release| stores_data(snapshot, other, release))
    }

    fn has_working_replica(&self, service: &Service) -> bool {
        let mut reachable = self.snapshot.replicas_of(&service.id).filter(|replica| self.is_host_up(replica));
        reachable.any(|replica| replica.phase == Phase::Serving && self.works(replica))
    }

    fn is_judged(&self, service: &Service) -> bool {
        let Some(item) = self.deployment.item(&service.id) else { return false };
        self.watched(item).iter().any(|replica| self.is_host_up(replica))
    }
}

fn is_host_up(hosts: &[HostView], replica: &Replica) -> bool {
    let Some(view) = find_view(hosts, &replica.host_id) else { return false };
    view.presence == Presence::Online && !view.engine_down && view.host.mode != HostMode::Maintenance
}

/// Includes every service for which [`stores_data`] holds with any of its releases.
fn may_store_data(snapshot: &ProjectSnapshot) -> BTreeSet<&ServiceId> {
    let writing = snapshot.releases.values().filter(|release| crate::storage::writes_data(snapshot, release));
    let mounting = snapshot
        .replicas
        .iter()
        .filter(|replica| !replica.is_active() || crate::anonymous::reports_volumes(replica));
    writing.map(|release| &release.service_id).chain(mounting.map(|replica| &replica.service_id)).collect()
}

/// Whether a service writes to a volume or a host directory.
pub(crate) fn stores_data(snapshot: &ProjectSnapshot, service: &Service, release: &Release) -> bool {
    crate::storage::writes_data(snapshot, release) || crate::anonymous::in_use(snapshot, service)
}
