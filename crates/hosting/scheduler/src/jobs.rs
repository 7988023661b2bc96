//! Schedules a project's jobs: which pre-deploy jobs block a deployment, which cron jobs are due, and where and when
//! each run starts. Like `crate::decide`, it derives everything from the stored state each time.

mod cron;
mod pre_deploy;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use host_proto::id::{HostId, ReleaseId, ReplicaId, ServiceId, TaskId};
use host_proto::task::{Outcome, Status};
use hosting_model::hosting::{
    JobContainer, Phase, ProjectSnapshot, Release, Replica, Service, Task, TaskDetails, TaskKind,
};
use hosting_model::service::{JobSpec, Overlap, Scale};
use model::{Calendar, RunningTime};

pub(crate) use self::pre_deploy::is_required;
use crate::host_view::{HostView, offline_host};
use crate::verdict::{Verdict, created};

/// Delay before checking again for a host that may be reconnecting.
const RECONNECT_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Inputs for job decisions.
#[derive(Debug, Clone, Copy)]
pub struct JobInputs<'a> {
    pub snapshot: &'a ProjectSnapshot,
    /// The project's unfinished runs, and the pre-deploy runs of its deployment's releases.
    pub runs: &'a [Task],
    /// For each service and cron job: the schedule, and until when it has been evaluated.
    pub cursors: &'a BTreeMap<(ServiceId, String), (String, RunningTime)>,
    /// Releases that were deployed successfully before. A rollback to one runs no pre-deploy job.
    pub deployed: &'a BTreeSet<ReleaseId>,
    /// The hosts that can run jobs. Needed only while a run is queued.
    pub hosts: &'a [HostView],
    /// Whether the database has lost changes, so that a cron job may have run already, or been removed.
    pub is_frozen: bool,
    /// Whether the deployment has not passed its rehearsal, so that only the jobs of the current releases go on.
    pub awaits_rehearsal: bool,
    pub calendar: &'a Calendar,
    pub now: RunningTime,
}

/// A change to a project's jobs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JobChange {
    /// A new run of a service's job. With an outcome it is only recorded.
    Create {
        kind: TaskKind,
        /// The service's name.
        service: String,
        /// The job's name.
        name: String,
        /// The command and timeout.
        details: TaskDetails,
        /// Set if the run is skipped.
        outcome: Option<Outcome>,
    },
    /// Creates a run's container on a host, from this copy of a release.
    Place(TaskId, HostId, Box<Release>),
    /// Starts a run's container.
    Start(TaskId, ReplicaId),
    /// Cancels a running job.
    Cancel(TaskId),
    /// Ends a run that has not started.
    Finish(TaskId, Outcome),
    /// Removes the container of a finished run.
    Remove(ReplicaId),
    /// Records that a service's cron job has been evaluated up to the present for this schedule.
    Checked(ServiceId, String, String),
    /// A service no longer has this cron job.
    Unscheduled(ServiceId, String),
}

/// The result of one job scheduling step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JobStep {
    pub changes: Vec<JobChange>,
    /// Services in the deployment that stay on their current release, with what they are waiting for.
    pub held: BTreeMap<ServiceId, String>,
    /// The deployment rolls back.
    pub failed: Option<FailedJob>,
    /// Latest time at which to reconcile again.
    pub requeue_at: Option<RunningTime>,
}

/// A pre-deploy job that did not succeed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedJob {
    pub service_id: ServiceId,
    pub run_id: TaskId,
    /// Stored as the reason for the rollback.
    pub reason: String,
}

impl JobStep {
    fn requeue_by(&mut self, at: RunningTime) {
        self.requeue_at = Some(self.requeue_at.map_or(at, |current| current.min(at)));
    }

    /// Ends a run that has not started.
    fn finish(&mut self, run: &Task, status: Status, cause: &str) {
        self.changes.push(JobChange::Finish(run.id.clone(), Outcome::new(status, cause)));
    }
}

/// Computes the next job changes.
pub fn step(jobs: &JobInputs<'_>) -> JobStep {
    let mut step = JobStep::default();
    for container in &jobs.snapshot.jobs {
        if container.replica.phase != Phase::Removing && !jobs.is_needed(container) {
            step.changes.push(JobChange::Remove(container.replica.id.clone()));
        }
    }
    for run in jobs.unfinished().filter(|run| jobs.must_cancel(run)) {
        step.changes.push(JobChange::Cancel(run.id.clone()));
    }
    jobs.pre_deploy(&mut step);
    jobs.cron(&mut step);
    for run in jobs.unfinished().filter(|run| run.started_at.is_none()) {
        jobs.advance(run, &mut step);
        // One placement at a time, because each can create networks and volumes.
        if matches!(step.changes.last(), Some(JobChange::Place(..))) {
            break;
        }
    }
    step
}

impl<'a> JobInputs<'a> {
    fn unfinished(&self) -> impl Iterator<Item = &'a Task> + Clone + use<'a> {
        self.runs.iter().filter(|run| run.outcome.is_none())
    }

    fn current(&self, service: &Service) -> Option<&'a Release> {
        self.snapshot.releases.get(service.current.as_ref()?)
    }

    fn is_needed(&self, container: &JobContainer) -> bool {
        self.unfinished().any(|run| run.id == container.task_id)
            || crate::restore::loaded_by(self.snapshot, &container.replica).is_some()
    }

    /// Whether a run goes on although its service was removed.
    fn must_cancel(&self, run: &Task) -> bool {
        if run.started_at.is_none() || run.cancelling {
            return false;
        }
        // The pre-deploy job of a service's first deployment may outlive that deployment.
        if run.kind == TaskKind::PreDeploy {
            return false;
        }
        self.snapshot.service(&run.service).is_none_or(|service| service.current.is_none())
    }

    /// Moves a queued run towards its start.
    fn advance(&self, run: &Task, step: &mut JobStep) {
        let service = self.snapshot.service(&run.service);
        let release = service.and_then(|service| self.release_for(run, service));
        let (Some(service), Some(release)) = (service, release) else {
            return step.finish(run, Status::Cancelled, "its release is no longer deployed");
        };
        if let Some(container) = self.snapshot.jobs.iter().find(|container| container.task_id == run.id) {
            return self.start(run, &container.replica, release, step);
        }
        if self.awaits_earlier_run(run, release) {
            return;
        }
        // It is not known yet on which copy of its data the service goes on.
        if crate::moves::stopped_at(self.snapshot, &service.name).is_some()
            || crate::restore::awaited(self.snapshot, service, self.snapshot.desired(service).release)
                .is_some()
        {
            return;
        }
        self.place(run, service, release, step);
    }

    fn release_for(&self, run: &Task, service: &Service) -> Option<&'a Release> {
        match &run.details.release_id {
            Some(id) if self.awaits_rehearsal => self.current(service).filter(|release| release.id == *id),
            Some(id) => self.snapshot.desired(service).release.filter(|release| release.id == *id),
            None => self.current(service),
        }
    }

    fn awaits_earlier_run(&self, run: &Task, release: &Release) -> bool {
        if release.spec.jobs.get(&run.name).is_none_or(|job| job.overlap == Overlap::Allow) {
            return false;
        }
        self.unfinished()
            .any(|other| other.id < run.id && other.service == run.service && other.name == run.name)
    }

    fn place(&self, run: &Task, service: &Service, release: &Release, step: &mut JobStep) {
        let release = for_job(release);
        let placement = crate::place(self.snapshot, service, &release, self.hosts, &[]);
        if let Some(host) = placement.host {
            return step.changes.push(JobChange::Place(run.id.clone(), host, Box::new(release)));
        }
        if placement.transient {
            return step.requeue_by(self.now.after(RECONNECT_POLL_INTERVAL));
        }
        if self.hosts.is_empty() {
            return step.finish(run, Status::Failed, "no host can run jobs; add a host or upgrade its agent");
        }
        step.finish(run, Status::Failed, &placement.failure().to_string());
    }

    /// Starts a placed run once its container exists.
    fn start(&self, run: &Task, container: &Replica, release: &Release, step: &mut JobStep) {
        if let Some(host) = offline_host(self.hosts, container) {
            return step.finish(run, Status::Failed, &format!("host {host} went offline before it started"));
        }
        // The service's update deadline does not apply to its jobs.
        let mut release = release.clone();
        release.spec.update.deadline_ms = None;
        match created(container, &release, self.now) {
            Verdict::Works => step.changes.push(JobChange::Start(run.id.clone(), container.id.clone())),
            Verdict::Broken(fault) => step.finish(run, Status::Failed, &fault.evidence),
            Verdict::Unknown(wait) => step.requeue_by(wait.until),
        }
    }
}

fn create(
    kind: TaskKind,
    service: &Service,
    name: &str,
    job: &JobSpec,
    release: Option<&ReleaseId>,
    outcome: Option<Outcome>,
) -> JobChange {
    let details = TaskDetails {
        timeout_ms: job.timeout_ms,
        command: job.command.clone(),
        release_id: release.cloned(),
        ..TaskDetails::default()
    };
    JobChange::Create { kind, service: service.name.clone(), name: name.to_owned(), details, outcome }
}

/// Copies a release without the settings that only its replicas may have: published ports, domains and fixed addresses.
fn for_job(release: &Release) -> Release {
    let mut release = release.clone();
    let spec = &mut release.spec;
    spec.ports = Vec::new();
    spec.domains = Vec::new();
    spec.placement.spread = None;
    for attachment in &mut spec.container.networks {
        attachment.ipv4_address = None;
    }
    if spec.scale != Scale::Global {
        spec.scale = Scale::Replicas { count: 1 };
    }
    release
}

/// The services that a service depends on, directly or not.
pub(crate) fn dependencies<'a>(snapshot: &'a ProjectSnapshot, name: &str) -> BTreeSet<&'a str> {
    let direct = |name: &str| {
        let release = snapshot.service(name).and_then(|service| snapshot.desired(service).release);
        release
            .into_iter()
            .flat_map(|release| &release.spec.depends_on)
            .map(|dependency| dependency.service.as_str())
    };
    let mut visited = BTreeSet::new();
    let mut queue: Vec<&str> = direct(name).collect();
    while let Some(next) = queue.pop() {
        if visited.insert(next) {
            queue.extend(direct(next));
        }
    }
    visited
}
