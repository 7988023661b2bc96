//! The steps of a restore: fill new volumes and check them, switch, swap the files of directories, and wait for the
//! services. A dump that cannot be loaded beside its service is loaded after the switch, while no client can connect.
//! Each step is one transaction.

use std::time::Duration;

use host_proto::id::{HostId, ReplicaId};
use host_proto::task::{JobKind, Status};
use hosting_core::services::tasks::new_id;
use hosting_model::hosting::{DeploymentState, ProjectSnapshot, Task, TaskKind, VolumePlacement};
use hosting_model::service::bind;
use hosting_store::tasks::TaskWrite;
use hosting_store::{Consent, ProjectWrite};
use scheduler::Presence;
use scheduler::restore::services_of;
use scheduler::storage::directories::is_for_directory;
use scheduler::verdict::{FaultKind, Verdict};
use serde_json::json;
use server_base::clock;
use server_base::http::problem::ApiError;
use store::{AuditEntry, Expected, StoreError};

use super::failure::RestoreFailure;
use crate::Context;
use crate::volumes::records::{BackupRecord, RestoreRecord, RestoreState, RestoreVolume};
use crate::volumes::{failure, launch, legacy_restore, notify_changed, outcome};

/// Timeout for services to become ready after the switch.
const START_TIMEOUT: Duration = Duration::from_mins(15);

/// The outcome of a restore step.
pub(super) enum Next {
    Wait,
    /// Enter a state, with a job for a host.
    Run(RestoreState, HostId, JobKind),
    Enter(RestoreState),
    Fail(RestoreFailure),
}

/// A step under way. Its record and writes are stored together.
pub(super) struct Transition<'a> {
    pub(super) context: &'a Context,
    pub(super) snapshot: &'a ProjectSnapshot,
    pub(super) restore: RestoreRecord,
    /// Whether the database has lost changes since the restore began. Its volumes may have been in use for long.
    pub(super) is_outdated: bool,
    pub(super) writes: Vec<ProjectWrite>,
    /// The replicas on offline hosts that its switch abandons.
    pub(super) forgotten: Vec<ReplicaId>,
    pub(super) entry: Option<AuditEntry>,
}

/// Takes the next step of a restore, if it is due.
pub(crate) async fn advance(context: &Context, mut restore: RestoreRecord) -> Result<(), ApiError> {
    let Some(snapshot) = context.store.project(&restore.project).await? else {
        let cancel = Vec::from_iter(restore.task.clone().map(TaskWrite::Cancel));
        let entry = fail(&mut restore, RestoreFailure::ProjectRemoved.to_string());
        context.store.put_record(restore.clone(), cancel, Some(entry), clock::now()).await?;
        notify_changed(context, &restore.project);
        return Ok(());
    };
    if restore.deployment.is_some() && context.services.is_on_hold(&snapshot).await? {
        return Ok(());
    }
    let is_outdated = is_outdated(context, &restore).await?;
    // Hosts keep what they run until a person has read what their holds would change.
    if is_outdated && has_unanswered_holds(context).await? {
        return Ok(());
    }
    let mut step = Transition {
        context,
        snapshot: &snapshot,
        restore,
        is_outdated,
        writes: Vec::new(),
        forgotten: Vec::new(),
        entry: None,
    };
    match step.next().await? {
        Next::Wait => return Ok(()),
        Next::Enter(state) => {
            if state == RestoreState::Succeeded {
                mark_restored(context, &step.restore).await?;
            }
            step.restore.state = state;
            step.restore.task = None;
        }
        Next::Run(state, host, work) => step.run(state, host, work).await?,
        Next::Fail(failure) => {
            step.restore.was_interrupted = failure.is_interruption();
            let reason = step.switch_back(&failure);
            if let Some(task) = step.restore.task.clone() {
                step.writes.push(ProjectWrite::Task(TaskWrite::Cancel(task)));
            }
            step.entry = Some(fail(&mut step.restore, reason));
        }
    }
    step.commit().await
}

async fn mark_restored(context: &Context, restore: &RestoreRecord) -> Result<(), StoreError> {
    let now = clock::wall();
    // A replay may have ended before the log does. Its schedule takes a new base at once.
    for item in restore.items.iter().filter(|item| item.replay.is_none()) {
        let project = restore.project.clone();
        let mark = move |backup: &mut BackupRecord| {
            backup.restored_at = Some(now);
            backup.project == project
        };
        context.store.change_record(&item.backup, None, mark).await?;
    }
    Ok(())
}

async fn is_outdated(context: &Context, restore: &RestoreRecord) -> Result<bool, StoreError> {
    if let Some(restored_at) = legacy_restore(context).await? {
        return Ok(restored_at > restore.created_at);
    }
    Ok(context.history.lost_at().is_some_and(|lost_at| restore.lost_at != Some(lost_at)))
}

async fn has_unanswered_holds(context: &Context) -> Result<bool, StoreError> {
    if context.history.frozen_since().is_some() {
        return Ok(true);
    }
    Ok(!context.store.host_holds(None).await?.is_empty())
}

fn fail(restore: &mut RestoreRecord, reason: String) -> AuditEntry {
    // Further lines are a container's output.
    let cause = reason.lines().next().unwrap_or_default();
    tracing::warn!(
        restore = restore.id,
        "a restore of {} failed: {}",
        restore.project,
        Task::without_output(cause)
    );
    let entry = AuditEntry::system(clock::now(), "restore.fail", format!("project/{}", restore.project));
    let entry = entry.with(None, Some(json!({ "restore": restore.id, "reason": cause })));
    restore.state = RestoreState::Failed;
    restore.error = Some(reason);
    restore.since = clock::now();
    entry
}

impl Transition<'_> {
    async fn next(&mut self) -> Result<Next, StoreError> {
        if let Some(failure) = self.obstacle().await? {
            return Ok(Next::Fail(failure));
        }
        let Some(task) = &self.restore.task else { return self.begin_state().await };
        let Some(outcome) = outcome(self.context, task).await? else { return Ok(Next::Wait) };
        let status = outcome.status;
        let Some(error) = failure(outcome) else { return self.after_task().await };
        if status == Status::Lost {
            return Ok(Next::Fail(RestoreFailure::TaskLost(error)));
        }
        if self.restore.state == RestoreState::Copying || self.restore.is_swapping {
            return Ok(Next::Fail(RestoreFailure::Task(error)));
        }
        Ok(Next::Fail(RestoreFailure::Load(error)))
    }

    /// The step of a restore that has no task.
    async fn begin_state(&mut self) -> Result<Next, StoreError> {
        if self.restore.state == RestoreState::Copying {
            return Ok(self.copy(None)?.unwrap_or(Next::Wait));
        }
        if self.restore.is_swapping {
            return self.swap(None).await;
        }
        if self.has_dumps() && !self.restore.is_loaded {
            return Ok(self.load(None).unwrap_or(Next::Wait));
        }
        self.await_services().await
    }

    /// The step after a task has succeeded: the same work on the next host, or what follows that work.
    async fn after_task(&mut self) -> Result<Next, StoreError> {
        let host = self.restore.host_id.clone();
        if self.restore.state == RestoreState::Copying {
            return match self.copy(Some(&host))? {
                Some(next) => Ok(next),
                None => self.switch_over().await,
            };
        }
        if self.restore.is_swapping {
            return self.swap(Some(&host)).await;
        }
        match self.load(Some(&host)) {
            Some(next) => Ok(next),
            None => self.open(self.volumes()).await,
        }
    }

    async fn commit(self) -> Result<(), ApiError> {
        let consent = self.consent();
        let Self { context, snapshot, mut restore, writes, entry, .. } = self;
        let now = clock::now();
        restore.since = now;
        let host = restore.host_id.clone();
        let project = snapshot.project.id.clone();
        let expected = Expected::OneOf(vec![snapshot.project.version]);
        let writes = consent.confirm(writes);
        match context.store.put_record_with_steps(restore, project, expected, writes, entry, now).await {
            // If the project has changed, the next step decides again.
            Ok(()) | Err(StoreError::Changed(_)) => {}
            Err(error) => return Err(error.into()),
        }
        context.services.live.state_changed(&host);
        super::notify_project(context, snapshot);
        Ok(())
    }

    /// A restore may affect only its new volumes, those that they replace, and the replicas that its switch abandons.
    fn consent(&self) -> Consent {
        let restore = &self.restore;
        let new = restore.items.iter().map(|item| &item.volume_id);
        let own = new.chain(restore.previous.iter().map(|volume| &volume.id));
        let lost = self
            .snapshot
            .volumes
            .iter()
            .filter(|volume| volume.spec.lost && restore.restores(&volume.spec.name.base))
            .map(|volume| &volume.id);
        Consent::default().detach(own.clone()).delete(own).detach(lost).forget(&self.forgotten)
    }

    /// Why the restore cannot go on.
    async fn obstacle(&self) -> Result<Option<RestoreFailure>, StoreError> {
        let restore = &self.restore;
        // During a swap, only the host knows which files are in place.
        let is_swap_running = restore.is_swapping && restore.task.is_some();
        if is_swap_running && !self.is_outdated {
            return Ok(None);
        }
        let is_deploying = self.deployment().is_some_and(|own| own.state == DeploymentState::Running);
        if restore.deployment.is_some() && !is_deploying {
            return Ok(Some(RestoreFailure::DeploymentEnded));
        }
        let volumes = self.volumes();
        for id in volumes.iter().map(|volume| &volume.host_id).chain([&restore.host_id]) {
            let Some(host) = self.context.store.host(id.as_str()).await? else {
                return Ok(Some(RestoreFailure::HostRemoved { host: restore.host.clone() }));
            };
            if self.context.services.live.presence(id) == Presence::Offline {
                return Ok(Some(RestoreFailure::HostOffline { host: host.name }));
            }
        }
        Ok(self.volume_obstacle(&volumes))
    }

    fn volume_obstacle(&self, volumes: &[VolumePlacement]) -> Option<RestoreFailure> {
        let restore = &self.restore;
        // The volume of a directory becomes a replaced one by this restore's own swap.
        if volumes.iter().any(|volume| volume.spec.name.is_replaced() && !is_for_directory(volume)) {
            return Some(RestoreFailure::Superseded);
        }
        // The volumes may have been in use for long, and a dump or a swap would overwrite them.
        let overwrites = self.has_directories() || restore.items.iter().any(|item| item.load.is_some());
        if self.is_outdated && overwrites && !restore.is_loaded {
            return Some(RestoreFailure::ProgressLost);
        }
        let has_begun = restore.task.is_some() || restore.state != RestoreState::Copying;
        if has_begun && volumes.len() < restore.items.len() {
            return Some(RestoreFailure::VolumeDeleted);
        }
        None
    }

    pub(super) fn has_dumps(&self) -> bool {
        self.restore.items.iter().any(RestoreVolume::loads_in_service)
    }

    pub(super) fn has_directories(&self) -> bool {
        self.restore.items.iter().any(|item| bind::is_directory(&item.volume))
    }

    async fn run(&mut self, state: RestoreState, host: HostId, work: JobKind) -> Result<(), ApiError> {
        let restore = &mut self.restore;
        let names = [restore.project.as_str(), "", ""];
        let task = Task::new(new_id()?, TaskKind::Restore, names, &restore.created_by, clock::now());
        restore.state = state;
        restore.task = Some(task.id.clone());
        restore.host =
            self.context.store.host(host.as_str()).await?.map(|host| host.name).unwrap_or_default();
        let writes = launch(self.context, task, &host, work)?;
        restore.host_id = host;
        self.writes.extend(writes.into_iter().map(ProjectWrite::Task));
        Ok(())
    }

    /// Whether a service does not mount a volume, and no deployment is under way that could change that.
    pub(super) fn has_left(&self, service: &str, volume: &str) -> bool {
        self.snapshot.deployment.is_none()
            && services_of(self.snapshot, volume).iter().all(|user| user.service.name != service)
    }

    async fn await_services(&mut self) -> Result<Next, StoreError> {
        for name in &self.restore.services {
            if self.is_awaited(name).await? {
                return Ok(self.wait_for(name));
            }
        }
        self.trash_replayed();
        Ok(Next::Enter(RestoreState::Succeeded))
    }

    /// Whether a service should run, and does not work on the restored data yet.
    async fn is_awaited(&self, name: &str) -> Result<bool, StoreError> {
        let snapshot = self.snapshot;
        let Some(service) = snapshot.service(name).filter(|service| snapshot.desired(service).count > 0)
        else {
            return Ok(false);
        };
        let runs_anywhere = self.restore.items.iter().all(|item| self.has_left(name, &item.volume));
        for replica in snapshot.replicas_of(&service.id).filter(|replica| snapshot.is_working(replica)) {
            if !runs_anywhere && replica.host_id != self.restore.host_id {
                continue;
            }
            match self.context.services.verdict_after_return(snapshot, replica, clock::now()).await? {
                // The data is back, and the domain's condition reports a wrong answer.
                Verdict::Broken(fault) if fault.kind != FaultKind::Container => return Ok(false),
                Verdict::Works => return Ok(false),
                Verdict::Broken(_) | Verdict::Unknown(_) => {}
            }
        }
        Ok(true)
    }

    pub(super) fn wait_for(&self, service: &str) -> Next {
        if clock::now().since(self.restore.since) < START_TIMEOUT {
            return Next::Wait;
        }
        Next::Fail(RestoreFailure::NotReady { service: service.to_owned() })
    }
}
