//! Pre-deploy jobs, such as migrations: when they run, and which services of the deployment wait for them.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::{ReleaseId, ServiceId};
use host_proto::task::QuotingFailure;
use hosting_model::hosting::{
    Deployment, DeploymentStage, ItemOutcome, ProjectSnapshot, Release, Service, Task, TaskKind,
};
use hosting_model::service::{JobSpec, Order};

use super::{FailedJob, JobInputs, JobStep, create, dependencies};
use crate::step::{find_service, running_deployment};

/// The first of a service's pre-deploy jobs that has not succeeded yet.
struct PendingJob<'a> {
    service: &'a Service,
    release: &'a Release,
    name: &'a str,
    spec: &'a JobSpec,
}

/// By service name.
type PendingJobs<'a> = BTreeMap<&'a str, PendingJob<'a>>;

impl<'a> JobInputs<'a> {
    /// Runs each service's pre-deploy jobs in name order, once its dependencies are deployed.
    pub(super) fn pre_deploy(&self, step: &mut JobStep) {
        let Some(deployment) = running_deployment(self.snapshot) else { return };
        if self.awaits_rehearsal || deployment.stage != DeploymentStage::Updating {
            return;
        }
        // An undo restores data that its releases' jobs have already migrated.
        if deployment.data.undoes.is_some() {
            return;
        }
        let mut pending = PendingJobs::new();
        for service in self.snapshot.services.iter().filter(|service| is_waiting(deployment, &service.name)) {
            if let Some(job) = self.pending_job(service) {
                self.advance_pending(deployment, &job, step);
                pending.insert(&service.name, job);
            }
        }
        if !pending.is_empty() {
            hold_services(self.snapshot, deployment, &pending, step);
        }
    }

    fn pending_job(&self, service: &'a Service) -> Option<PendingJob<'a>> {
        let release = self.snapshot.desired(service).release?;
        for (name, spec) in &release.spec.jobs {
            if !is_required(self.current(service), release, self.deployed, (name, spec)) {
                continue;
            }
            if !self.runs_of(release, name).any(Task::has_succeeded) {
                return Some(PendingJob { service, release, name, spec });
            }
        }
        None
    }

    fn runs_of(&self, release: &Release, job: &str) -> impl Iterator<Item = &Task> {
        self.runs
            .iter()
            .filter(move |run| run.name == job && run.details.release_id.as_ref() == Some(&release.id))
    }

    fn advance_pending(&self, deployment: &Deployment, job: &PendingJob<'_>, step: &mut JobStep) {
        let PendingJob { service, release, name, spec } = *job;
        // A run that failed in an earlier deployment of this release is tried again.
        let run = self
            .runs_of(release, name)
            .find(|run| run.outcome.is_none() || run.created_at >= deployment.created_at);
        let Some(run) = run else {
            if !release.spec.depends_on.iter().any(|dependency| is_waiting(deployment, &dependency.service)) {
                step.changes.push(create(TaskKind::PreDeploy, service, name, spec, Some(&release.id), None));
            }
            return;
        };
        if let Some(outcome) = &run.outcome {
            let cause = outcome.error.as_deref().unwrap_or(outcome.status.as_str());
            let detail = format!("{name} failed: {cause}; see muster jobs logs {}", run.id);
            let reason = QuotingFailure::PreDeployJob.cause(detail);
            step.failed = Some(FailedJob { service_id: service.id.clone(), run_id: run.id.clone(), reason });
        }
    }
}

fn is_waiting(deployment: &Deployment, service: &str) -> bool {
    deployment.items.iter().any(|item| item.service_name == service && item.outcome == ItemOutcome::Waiting)
}

fn hold_services(
    snapshot: &ProjectSnapshot,
    deployment: &Deployment,
    pending: &PendingJobs<'_>,
    step: &mut JobStep,
) {
    for service in snapshot.services.iter().filter(|service| is_waiting(deployment, &service.name)) {
        if let Some(job) = blocking_job(snapshot, service, pending) {
            step.held
                .insert(service.id.clone(), format!("the pre-deploy job {}/{}", job.service.name, job.name));
        }
    }
    // A removed service is not held if its successor goes ahead, or the successor would never get its volume.
    for removed in snapshot.services.iter().filter(|service| snapshot.desired(service).release.is_none()) {
        let renamed = deployment.counterpart(&removed.id).filter(|new| stops_first(snapshot, new));
        if crate::storage::successors(snapshot, &removed.id)
            .chain(renamed)
            .any(|successor| !step.held.contains_key(successor))
        {
            step.held.remove(&removed.id);
        }
    }
}

fn stops_first(snapshot: &ProjectSnapshot, service: &ServiceId) -> bool {
    let release = find_service(snapshot, service).and_then(|service| snapshot.desired(service).release);
    release.is_some_and(|release| release.spec.update.order == Order::StopFirst)
}

/// The job that keeps a service on its current release.
fn blocking_job<'a>(
    snapshot: &ProjectSnapshot,
    service: &Service,
    pending: &'a PendingJobs<'a>,
) -> Option<&'a PendingJob<'a>> {
    let name = service.name.as_str();
    if let Some(own) = pending.get(name) {
        return Some(own);
    }
    if let Some(job) = dependencies(snapshot, name).into_iter().find_map(|dependency| pending.get(dependency))
    {
        return Some(job);
    }
    // A job may need a new service without declaring it.
    let is_new = service.current.is_none();
    if is_new {
        return None;
    }
    // A job waits for its dependencies, so they cannot wait for it.
    if pending.keys().any(|owner| dependencies(snapshot, owner).contains(name)) {
        return None;
    }
    // Old code must not see a half-migrated schema, and new code must not see the old one, so every other update waits.
    pending.values().next()
}

/// Whether a job, given as an entry of the release's `jobs`, runs before that release.
pub(crate) fn is_required(
    current: Option<&Release>,
    release: &Release,
    deployed: &BTreeSet<ReleaseId>,
    (name, job): (&String, &JobSpec),
) -> bool {
    if !job.pre_deploy {
        return false;
    }
    // A rollback runs no job.
    if deployed.contains(&release.id) {
        return false;
    }
    let Some(current) = current else { return true };
    if current.container_hash != release.container_hash && !release.is_restart() {
        return true;
    }
    // A release that only restarts, scales or reroutes the running one runs only new or changed jobs.
    let Some(previous) = current.spec.jobs.get(name) else { return true };
    !previous.pre_deploy || previous.command != job.command
}
