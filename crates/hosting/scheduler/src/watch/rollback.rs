//! What follows a failure: when a deployment is not reverted automatically, and what a rollback leaves behind.

use std::collections::BTreeSet;

use host_proto::id::ReleaseId;
use hosting_model::hosting::{
    DataStage, DataSteps, Deployment, DeploymentFailure, DeploymentId, DeploymentItem, DeploymentState,
    FailureNote, ItemOutcome, Migration, ProjectSnapshot, Release, Task,
};

use super::WatchInputs;
use super::outside::uses_outside_database;
use crate::migration;
use crate::step::{Change, may_migrate};

/// What the store knows about a deployment's past.
#[derive(Debug, Clone)]
pub struct RollbackInputs {
    /// The project's pre-deploy runs.
    pub runs: Vec<Task>,
    /// The releases of its services that were deployed successfully.
    pub deployed: BTreeSet<ReleaseId>,
    /// The project's latest deployment.
    pub latest: Option<DeploymentId>,
    /// Whether the database has lost changes.
    pub is_frozen: bool,
}

/// Why a deployment is not rolled back without a person. Continues "not rolled back, because".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RollbackBlocker {
    #[error("no release ran before it")]
    NoPreviousRelease,
    #[error("nothing is known to have answered before it")]
    NeverAnswered,
    #[error("it has switched to new volumes")]
    VolumesSwitched,
    #[error("its update_config.failure_action is not rollback")]
    Disabled,
    #[error("the project has a later deployment")]
    LaterDeployment,
    #[error("it is a rollback itself")]
    IsRollback,
    #[error("the previous release is identical")]
    PreviousIdentical,
    #[error("the previous release failed too")]
    PreviousFailed,
    #[error("unattended changes are on hold; see muster approve")]
    OnHold,
    #[error(transparent)]
    JobRan(FailureNote),
    #[error("the deployment removed {service}")]
    ServiceRemoved { service: String },
    #[error(transparent)]
    Migrated(Migration),
    #[error("the rollback would be refused: {0}")]
    Refused(String),
    #[error("a person must approve this: {0}")]
    Destructive(String),
}

/// A pre-deploy job or a one-shot service that a deployment has started.
struct StartedJob {
    note: FailureNote,
    service: String,
    name: String,
    /// False for a one-shot service that only fills a volume.
    may_migrate: bool,
}

impl WatchInputs<'_> {
    /// What follows from an examined failure: the finding about its data, and the services that keep their releases.
    pub(crate) fn consequences(&self, is_blocked: bool, runs: &[Task]) -> Vec<Change> {
        let Self { snapshot, deployment, .. } = *self;
        let mut changes = Vec::new();
        let mut found = migration::finding(snapshot, deployment);
        // The schemas that were read say nothing about another database, and the advice must not claim that they do.
        if is_blocked
            && found.as_ref().is_none_or(|found| *found == Migration::Unchanged)
            && let Some(job) = self.unseen_jobs(runs).into_iter().find(|job| job.may_migrate)
        {
            let cause = format!("Muster cannot read the database of {}", job.name);
            found = Some(Migration::Unknown { service: job.service, cause });
        }
        if let Some(found) = found {
            changes.push(Change::Data(Box::new(DataSteps {
                migration: Some(found),
                ..deployment.data.clone()
            })));
        }
        // What has not been replaced yet must not be replaced without a deployment that guards it.
        if is_blocked && deployment.state == DeploymentState::Running {
            let untouched =
                deployment.items.iter().filter(|item| migration::can_stay(snapshot, deployment, item));
            changes.extend(untouched.map(|item| Change::Keep {
                service_id: item.service_id.clone(),
                release_id: item.from.clone(),
            }));
        }
        changes
    }

    /// Explains why a deployment in which `failed` has failed must not be rolled back without a person.
    pub(crate) fn rollback_blocker(
        &self,
        failed: Option<&DeploymentItem>,
        past: &RollbackInputs,
    ) -> Option<RollbackBlocker> {
        let migrated = migration::blocker(self.snapshot, self.deployment).map(RollbackBlocker::Migrated);
        let is_paused = is_paused(self.snapshot, self.deployment);
        if self.deployment.state == DeploymentState::Running {
            let paused = is_paused.then_some(RollbackBlocker::Disabled);
            return migrated.or(paused).or_else(|| self.job_before_restart(&past.runs));
        }
        let failed = failed?;
        let from = self.previous_release(failed).filter(|release| release.spec.scale.count() > 0);
        let (Some(from), Some(to)) = (from, self.release(failed.to.as_ref())) else {
            return Some(RollbackBlocker::NoPreviousRelease);
        };
        if self.deployment.data.stage == DataStage::Switched {
            return Some(RollbackBlocker::VolumesSwitched);
        }
        if is_paused || to.spec.update.keeps_failed {
            return Some(RollbackBlocker::Disabled);
        }
        if past.latest != Some(self.deployment.id) {
            return Some(RollbackBlocker::LaterDeployment);
        }
        // Each service numbers its own releases, and a new name alone can break an app.
        let is_same_service = failed.replaces.is_none();
        if self.deployment.data.undoes.is_some() || (is_same_service && to.number < from.number) {
            return Some(RollbackBlocker::IsRollback);
        }
        if is_same_service && is_identical(from, to) {
            return Some(RollbackBlocker::PreviousIdentical);
        }
        if !past.deployed.contains(&from.id) {
            return Some(RollbackBlocker::PreviousFailed);
        }
        if past.is_frozen || self.hosts.iter().any(|view| view.host.adopting) {
            return Some(RollbackBlocker::OnHold);
        }
        let job =
            self.unseen_jobs(&past.runs).into_iter().next().map(|job| RollbackBlocker::JobRan(job.note));
        migrated.or(job).or_else(|| self.removed_service())
    }

    /// The jobs that have run, and whose database Muster cannot look at.
    fn unseen_jobs(&self, runs: &[Task]) -> Vec<StartedJob> {
        let mut jobs = started_jobs(self.snapshot, self.deployment, runs);
        jobs.retain(|job| {
            !migration::has_seen_schema(self.deployment) || uses_outside_database(self.snapshot, &job.service)
        });
        jobs
    }

    /// Such a job, if the rollback of a running deployment would start old code after it.
    fn job_before_restart(&self, runs: &[Task]) -> Option<RollbackBlocker> {
        let job = self.unseen_jobs(runs).into_iter().find(|job| job.may_migrate)?;
        let restarts = !migration::restarted_by_rollback(self.snapshot, self.deployment).is_empty();
        restarts.then_some(RollbackBlocker::JobRan(job.note))
    }

    /// A service that was removed on purpose, such as a mailer, must not start again without a person.
    fn removed_service(&self) -> Option<RollbackBlocker> {
        let is_removed = |item: &&DeploymentItem| {
            let is_gone = self.service(item).is_none() || self.release(item.to.as_ref()).is_none();
            is_gone && self.deployment.counterpart(&item.service_id).is_none()
        };
        let item = self.deployment.items.iter().find(is_removed)?;
        Some(RollbackBlocker::ServiceRemoved { service: item.service_name.clone() })
    }

    /// The release that an item replaced, under either name.
    fn previous_release(&self, item: &DeploymentItem) -> Option<&Release> {
        self.release(self.deployment.replaced_item(item).unwrap_or(item).from.as_ref())
    }
}

/// Whether a rollback would take a service back whose `failure_action` forbids that. One whose previous release has
/// served throughout has nothing to take back.
fn is_paused(snapshot: &ProjectSnapshot, deployment: &Deployment) -> bool {
    deployment.items.iter().any(|item| {
        let to = item.to.as_ref().and_then(|id| snapshot.releases.get(id));
        to.is_some_and(|to| to.spec.update.keeps_failed)
            && migration::has_switched(snapshot, deployment, item)
    })
}

pub(crate) fn has_same_image(from: &Release, to: &Release) -> bool {
    if from.spec.container.image != to.spec.container.image {
        return false;
    }
    let old_pins: Vec<_> = from.spec.image_pins.values().collect();
    old_pins.is_empty() || to.spec.image_pins.values().all(|pin| old_pins.contains(&pin))
}

/// Whether two releases differ only in their container hash, as after a restart.
fn is_identical(from: &Release, to: &Release) -> bool {
    from.spec.container == to.spec.container && from.files == to.files && has_same_image(from, to)
}

fn started_jobs(snapshot: &ProjectSnapshot, deployment: &Deployment, runs: &[Task]) -> Vec<StartedJob> {
    let mut jobs = Vec::new();
    for item in deployment.items.iter().filter(|item| item.to.is_some()) {
        for run in runs {
            // A release that is deployed again has the runs of its first deployment.
            let is_own = run.details.release_id == item.to && run.created_at >= deployment.created_at;
            if !is_own || run.started_at.is_none() {
                continue;
            }
            let name = format!("{}/{}", run.service, run.name);
            let note = if run.has_succeeded() { FailureNote::JobRan } else { FailureNote::JobStarted };
            jobs.push(StartedJob {
                note: note(name.clone()),
                service: run.service.clone(),
                name,
                may_migrate: true,
            });
        }
        if item.outcome == ItemOutcome::Done && runs_one_shot(snapshot, item) {
            let name = item.service_name.clone();
            let may_migrate =
                item.to.as_ref().and_then(|id| snapshot.releases.get(id)).is_some_and(may_migrate);
            let note = FailureNote::OneShotRan(name.clone());
            jobs.push(StartedJob { note, service: name.clone(), name, may_migrate });
        }
    }
    jobs
}

fn runs_one_shot(snapshot: &ProjectSnapshot, item: &DeploymentItem) -> bool {
    let Some(to) = item.to.as_ref().and_then(|id| snapshot.releases.get(id)) else { return false };
    let from = item.from.as_ref().and_then(|id| snapshot.releases.get(id));
    to.spec.one_shot && from.is_none_or(|from| from.container_hash != to.container_hash)
}

/// Adds the jobs that have run for a deployment to its failure, because no rollback undoes them. A `blocker` names its own.
pub(crate) fn name_jobs(
    failure: &mut DeploymentFailure,
    snapshot: &ProjectSnapshot,
    deployment: &Deployment,
    runs: &[Task],
    blocker: Option<&RollbackBlocker>,
) {
    let notes = started_jobs(snapshot, deployment, runs).into_iter().map(|job| job.note);
    failure.notes.extend(notes.filter(|note| blocker != Some(&RollbackBlocker::JobRan(note.clone()))));
    failure.names_jobs = true;
}
