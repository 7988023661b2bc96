//! Schedules a project's jobs: which pre-deploy jobs block a deployment, which cron jobs are due, and where and when
//! each run starts. Like `crate::step`, it derives everything from the stored state each time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use host_proto::id::{HostId, ReleaseId, ReplicaId, ServiceId, TaskId};
use host_proto::task::{Outcome, Status};
use hosting_model::hosting::{
    DeploymentState, ItemOutcome, JobContainer, Phase, ProjectSnapshot, Release, Service, Task, TaskDetails,
    TaskKind,
};
use hosting_model::service::{JobSpec, Overlap, Scale};
use model::{Calendar, RunningTime};

use crate::host_view::{HostView, offline_host};
use crate::readiness::{Verdict, evaluate_prepared};
use crate::step::{Change, Step};

/// A run that is later than this counts as missed, and the catch-up policy applies.
const MISSED_AFTER: Duration = Duration::from_secs(60);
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
    /// The service whose pre-deploy job failed, the run, and why. The deployment rolls back.
    pub failed: Option<(ServiceId, TaskId, String)>,
    /// Why the deployment may not begin. It rolls back.
    pub refusal: Option<String>,
    /// Latest time at which to reconcile again.
    pub requeue_at: Option<RunningTime>,
}

impl JobStep {
    fn requeue_by(&mut self, at: RunningTime) {
        self.requeue_at = Some(self.requeue_at.map_or(at, |it| it.min(at)));
    }
}

/// Computes the next job changes.
pub fn step(jobs: &JobInputs<'_>) -> JobStep {
    let mut step = JobStep::default();
    for JobContainer { task_id, replica, .. } in &jobs.snapshot.jobs {
        let is_needed = jobs.unfinished().any(|it| it.id == *task_id)
            || crate::restore::loaded_by(jobs.snapshot, replica).is_some();
        if replica.phase != Phase::Removing && !is_needed {
            step.changes.push(JobChange::Remove(replica.id.clone()));
        }
    }
    let is_removed = |run: &&Task| {
        let service = jobs.snapshot.service(&run.service);
        // The pre-deploy job of a service's first deployment may outlive that deployment.
        run.kind != TaskKind::PreDeploy && service.is_none_or(|it| it.current.is_none())
    };
    let orphans = jobs.unfinished().filter(|it| it.started_at.is_some() && !it.cancelling).filter(is_removed);
    step.changes.extend(orphans.map(|it| JobChange::Cancel(it.id.clone())));
    jobs.pre_deploy(&mut step);
    jobs.cron(&mut step);
    // One at a time, because each placement can create networks and volumes.
    for run in jobs.unfinished().filter(|it| it.started_at.is_none()) {
        if !step.changes.iter().any(|it| matches!(it, JobChange::Place(..))) {
            let change = jobs.advance(run, &mut step);
            step.changes.extend(change);
        }
    }
    step
}

impl<'a> JobInputs<'a> {
    fn unfinished(&self) -> impl Iterator<Item = &'a Task> + Clone + use<'a> {
        self.runs.iter().filter(|it| it.outcome.is_none())
    }

    fn current(&self, service: &Service) -> Option<&'a Release> {
        self.snapshot.releases.get(service.current.as_ref()?)
    }

    /// Runs each service's pre-deploy jobs in name order, once its dependencies are deployed.
    fn pre_deploy(&self, step: &mut JobStep) {
        let snapshot = self.snapshot;
        let Some(deployment) = snapshot.deployment.as_ref().filter(|it| it.state == DeploymentState::Running)
        else {
            return;
        };
        if deployment.data.is_pending() {
            step.held = crate::data_steps::held(deployment);
            return;
        }
        // An undo restores data that its releases' jobs have already migrated.
        if deployment.data.undoes.is_some() {
            return;
        }
        let waiting = |name: &str| {
            deployment.items.iter().any(|it| it.service_name == name && it.outcome == ItemOutcome::Waiting)
        };
        let mut pending = BTreeMap::new();
        for service in snapshot.services.iter().filter(|it| waiting(&it.name)) {
            let Some(release) = snapshot.desired(service).release else { continue };
            let runs = |name: &'a str| {
                let of_job =
                    move |it: &&Task| it.name == name && it.details.release_id.as_ref() == Some(&release.id);
                self.runs.iter().filter(of_job)
            };
            let mut jobs = release
                .spec
                .jobs
                .iter()
                .filter(|job| is_required(self.current(service), release, self.deployed, *job));
            let Some((name, job)) = jobs.find(|(name, _)| !runs(name).any(Task::has_succeeded)) else {
                continue;
            };
            pending.insert(service.name.as_str(), format!("the pre-deploy job {}/{name}", service.name));
            let run = runs(name).find(|it| it.outcome.is_none() || it.created_at >= deployment.created_at);
            match run.map(|it| (it, &it.outcome)) {
                Some((run, Some(outcome))) => {
                    let cause = outcome.error.as_deref().unwrap_or(outcome.status.as_str());
                    let text =
                        format!("pre-deploy job {name} failed: {cause}; see muster jobs logs {}", run.id);
                    step.failed = Some((service.id.clone(), run.id.clone(), text));
                }
                None if !release.spec.depends_on.iter().any(|it| waiting(&it.service)) => {
                    step.changes.push(create(
                        TaskKind::PreDeploy,
                        service,
                        (name, job),
                        Some(&release.id),
                        None,
                    ));
                }
                _ => {}
            }
        }
        let Some(first) = pending.values().next() else { return };
        // Old code must not see a half-migrated schema, and new code must not see the old one, so every update waits.
        // Only the jobs' dependencies go ahead, and new services, which a job may need without declaring it.
        for service in snapshot.services.iter().filter(|it| waiting(&it.name)) {
            let name = service.name.as_str();
            let blocker = pending
                .get(name)
                .or_else(|| dependencies(snapshot, name).into_iter().find_map(|it| pending.get(it)));
            let needed = || pending.keys().any(|it| dependencies(snapshot, it).contains(name));
            if let Some(description) =
                blocker.or_else(|| (service.current.is_some() && !needed()).then_some(first))
            {
                step.held.insert(service.id.clone(), description.clone());
            }
        }
        // A removed service is not held if its successor goes ahead, or the successor would never get its volume.
        for service in snapshot.services.iter().filter(|it| snapshot.desired(it).release.is_none()) {
            if crate::storage::successors(snapshot, &service.id).any(|it| !step.held.contains_key(it)) {
                step.held.remove(&service.id);
            }
        }
    }

    fn cron(&self, step: &mut JobStep) {
        let mut obsolete: BTreeSet<_> = self.cursors.keys().cloned().collect();
        for service in &self.snapshot.services {
            for (name, job) in self.current(service).iter().flat_map(|it| &it.spec.jobs) {
                let Some(schedule) = job.cron().map(|it| it.on(self.calendar.clone())) else { continue };
                let key = (service.id.clone(), name.clone());
                obsolete.remove(&key);
                schedule.next(self.now).into_iter().for_each(|at| step.requeue_by(at));
                let text =
                    [&job.schedule, &job.timezone].map(|it| it.as_deref().unwrap_or_default()).join(" ");
                // A new or changed schedule counts from now.
                if let Some((_, last)) = self.cursors.get(&key).filter(|(known, _)| *known == text) {
                    let Some(lateness) = schedule.lateness(*last, self.now) else { continue };
                    let outcome = self.skip_reason(service, (name, job), lateness, step);
                    let outcome = outcome.map(|cause| Outcome::new(Status::Skipped, cause));
                    step.changes.push(create(TaskKind::Cron, service, (name, job), None, outcome));
                }
                step.changes.push(JobChange::Checked(key.0, key.1, text));
            }
        }
        step.changes
            .extend(obsolete.into_iter().map(|(service, name)| JobChange::Unscheduled(service, name)));
    }

    /// Applies the catch-up and overlap policies to a run that is due. Returns why it is skipped.
    fn skip_reason(
        &self,
        service: &Service,
        (name, job): (&str, &JobSpec),
        lateness: Duration,
        step: &mut JobStep,
    ) -> Option<&'static str> {
        if self.is_frozen {
            return Some("cron jobs are on hold after a restore or a database failover; see muster holds");
        }
        if !job.catch_up && lateness > MISSED_AFTER {
            return Some("the server was down when it was due");
        }
        let mut others = self.unfinished().filter(|it| it.service == service.name && it.name == name);
        match job.overlap {
            Overlap::Skip => others.next().map(|_| "the previous run had not finished"),
            Overlap::Queue => others.nth(1).map(|_| "another run was already waiting"),
            Overlap::Replace => {
                step.changes.extend(others.map(|it| match it.started_at {
                    Some(_) => JobChange::Cancel(it.id.clone()),
                    None => JobChange::Finish(
                        it.id.clone(),
                        Outcome::new(Status::Cancelled, "replaced by a later run"),
                    ),
                }));
                None
            }
            Overlap::Allow => None,
        }
    }

    /// Moves a queued run towards its start.
    fn advance(&self, run: &Task, step: &mut JobStep) -> Option<JobChange> {
        let end = |status, cause: &str| Some(JobChange::Finish(run.id.clone(), Outcome::new(status, cause)));
        let service = self.snapshot.service(&run.service);
        let release = service.and_then(|service| match &run.details.release_id {
            Some(id) => self.snapshot.desired(service).release.filter(|it| it.id == *id),
            None => self.current(service),
        });
        let Some((service, release)) = service.zip(release) else {
            return end(Status::Cancelled, "its release is no longer deployed");
        };
        if let Some(JobContainer { replica, .. }) = self.snapshot.jobs.iter().find(|it| it.task_id == run.id)
        {
            if let Some(host) = offline_host(self.hosts, replica) {
                return end(Status::Failed, &format!("host {host} went offline before it started"));
            }
            let mut release = release.clone();
            release.spec.update.deadline_ms = None;
            return match evaluate_prepared(replica, &release, self.now) {
                Verdict::Ready => Some(JobChange::Start(run.id.clone(), replica.id.clone())),
                Verdict::Failed(cause) => end(Status::Failed, &cause),
                Verdict::Pending { recheck_at } => {
                    step.requeue_by(recheck_at);
                    None
                }
            };
        }
        let exclusive = release.spec.jobs.get(&run.name).is_some_and(|it| it.overlap != Overlap::Allow);
        let earlier = |it: &Task| it.id < run.id && it.service == run.service && it.name == run.name;
        if exclusive && self.unfinished().any(earlier) {
            return None;
        }
        // It is not known yet on which copy of its data the service goes on.
        if crate::moves::stopped_at(self.snapshot, &service.name).is_some()
            || crate::restore::awaited(self.snapshot, service).is_some()
        {
            return None;
        }
        let release = for_job(release);
        let placement = crate::place(self.snapshot, service, &release, self.hosts, &[]);
        match placement.host {
            Some(host) => Some(JobChange::Place(run.id.clone(), host, Box::new(release))),
            None if placement.transient => {
                step.requeue_by(self.now.after(RECONNECT_POLL_INTERVAL));
                None
            }
            None if self.hosts.is_empty() => {
                end(Status::Failed, "no host can run jobs; add a host or upgrade its agent")
            }
            None => end(Status::Failed, &placement.failure_reason()),
        }
    }
}

/// Whether a job runs before a release. A rollback, or a release that only scales or reroutes the running one, runs none.
pub(crate) fn is_required(
    current: Option<&Release>,
    release: &Release,
    deployed: &BTreeSet<ReleaseId>,
    (name, job): (&String, &JobSpec),
) -> bool {
    let same = |it: &Release| {
        it.container_hash == release.container_hash
            && it
                .spec
                .jobs
                .get(name)
                .is_some_and(|previous| previous.pre_deploy && previous.command == job.command)
    };
    job.pre_deploy && !deployed.contains(&release.id) && !current.is_some_and(same)
}

fn create(
    kind: TaskKind,
    service: &Service,
    (name, job): (&str, &JobSpec),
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
    spec.container.networks.iter_mut().for_each(|it| it.ipv4_address = None);
    if spec.scale != Scale::Global {
        spec.scale = Scale::Replicas { count: 1 };
    }
    release
}

/// The services that a service depends on, directly or not.
pub(crate) fn dependencies<'a>(snapshot: &'a ProjectSnapshot, name: &str) -> BTreeSet<&'a str> {
    let direct = |name: &str| {
        let release = snapshot.service(name).and_then(|it| snapshot.desired(it).release);
        release.into_iter().flat_map(|it| &it.spec.depends_on).map(|it| it.service.as_str())
    };
    let (mut visited, mut queue): (_, Vec<&str>) = (BTreeSet::new(), direct(name).collect());
    while let Some(next) = queue.pop() {
        if visited.insert(next) {
            queue.extend(direct(next));
        }
    }
    visited
}

/// [`crate::step`] for a project whose deployment waits for data steps or pre-deploy jobs, or fails with a job.
pub fn gated_step(snapshot: &ProjectSnapshot, hosts: &[HostView], jobs: &JobStep, now: RunningTime) -> Step {
    crate::data_steps::restrain(snapshot, now, |it| step_with_jobs(it, hosts, jobs, now))
}

fn step_with_jobs(snapshot: &ProjectSnapshot, hosts: &[HostView], jobs: &JobStep, now: RunningTime) -> Step {
    let mut step = Step::default();
    if let Some(reason) = jobs.refusal.clone() {
        step.changes.push(Change::Deployment { state: DeploymentState::RollingBack, reason: Some(reason) });
    } else if let Some((service_id, _, cause)) = jobs.failed.clone() {
        let name = snapshot.services.iter().find(|it| it.id == service_id).map_or("", |it| &it.name);
        let reason = Some(format!("{name}: {cause}"));
        step.changes.push(Change::Item { service_id, outcome: ItemOutcome::Failed(cause) });
        step.changes.push(Change::Deployment { state: DeploymentState::RollingBack, reason });
    } else if jobs.held.is_empty() {
        step = crate::step(snapshot, hosts, now);
    } else {
        let mut snapshot = snapshot.clone();
        snapshot
            .deployment
            .iter_mut()
            .for_each(|it| it.items.retain(|item| !jobs.held.contains_key(&item.service_id)));
        step = crate::step(&snapshot, hosts, now);
        step.changes.retain(|it| !matches!(it, Change::Deployment { state: DeploymentState::Done, .. }));
        step.pending_reasons.extend(jobs.held.clone());
    }
    step.requeue_at = step.requeue_at.into_iter().chain(jobs.requeue_at).min();
    step
}
