//! The steps of a restore: fill new volumes and check them, switch, swap the files of directories, and wait for the
//! services. A dump that cannot be loaded beside its service is loaded after the switch, while no client can connect.
//! Each step is one transaction.

use std::time::Duration;

use host_proto::Secret;
use host_proto::id::{HostId, VolumeId};
use host_proto::task::JobKind;
use host_proto::task::backup::{BackupLocation, Exchange, LOADERS, Replay, RestoreItem};
use hosting_core::services::allocate::{random, unsigned_millis};
use hosting_core::services::tasks::new_id;
use hosting_model::hosting::{DeploymentState, ProjectSnapshot, Task, TaskKind, VolumePlacement};
use hosting_model::service::{VolumeSpec, bind};
use hosting_store::ProjectWrite;
use hosting_store::tasks::TaskWrite;
use model::RunningTime;
use scheduler::Presence;
use scheduler::data_steps::{is_isolated, isolated_replica};
use scheduler::desired::engine_volume_name;
use scheduler::restore::{REPLACED, RESTORING, base_name, retired, services_of, staged};
use scheduler::storage::directories::{is_for_directory, locate};
use serde_json::json;
use server_base::clock;
use server_base::http::problem::ApiError;
use store::{AuditEntry, Expected, RESTORED_AT, StoreError};

use super::{host_of, loader, switch};
use crate::Context;
use crate::volumes::records::{RestoreRecord, RestoreState, RestoreVolume};
use crate::volumes::{failure, launch, notify_changed, outcome};

/// Timeout for services to become ready after the switch.
const START_TIMEOUT: Duration = Duration::from_mins(15);

/// The outcome of a restore step.
pub(super) enum Next {
    Wait,
    /// Enter a state, with a job for a host.
    Run(RestoreState, HostId, JobKind),
    Enter(RestoreState),
    Fail(String),
}

/// A step under way. Its record and writes are stored together.
pub(super) struct Transition<'a> {
    pub(super) context: &'a Context,
    pub(super) snapshot: &'a ProjectSnapshot,
    pub(super) restore: RestoreRecord,
    /// Whether the database has lost changes since the restore began. Its volumes may have been in use for long.
    pub(super) is_outdated: bool,
    pub(super) writes: Vec<ProjectWrite>,
    pub(super) entry: Option<AuditEntry>,
}

/// Takes the next step of a restore, if it is due.
pub(crate) async fn advance(context: &Context, mut restore: RestoreRecord) -> Result<(), ApiError> {
    let Some(snapshot) = context.store.project(&restore.project).await? else {
        let cancel = Vec::from_iter(restore.task.clone().map(TaskWrite::Cancel));
        let entry = fail(&mut restore, "the project was removed".to_owned());
        context.store.put_record(restore.clone(), cancel, Some(entry), clock::now()).await?;
        notify_changed(context, &restore.project);
        return Ok(());
    };
    if restore.deployment.is_some() && context.services.is_on_hold(&snapshot).await? {
        return Ok(());
    }
    let restored_at = context.store.setting(RESTORED_AT).await?.and_then(|it| it.parse::<i64>().ok());
    let is_outdated = match context.history.lost_at() {
        // A restore by an earlier release recorded no loss.
        None => restored_at > Some(restore.created_at),
        lost_at => lost_at != restore.lost_at,
    };
    // Hosts keep what they run until a person has read what their holds would change.
    let is_unanswered = async || {
        Ok::<_, StoreError>(
            context.history.frozen_since().is_some() || !context.store.host_holds(None).await?.is_empty(),
        )
    };
    if is_outdated && is_unanswered().await? {
        return Ok(());
    }
    let mut step =
        Transition { context, snapshot: &snapshot, restore, is_outdated, writes: Vec::new(), entry: None };
    match step.next().await? {
        Next::Wait => return Ok(()),
        Next::Enter(state) => (step.restore.state, step.restore.task) = (state, None),
        Next::Run(state, host, work) => step.run(state, host, work).await?,
        Next::Fail(reason) => {
            let reason = step.switch_back(reason);
            step.writes.extend(step.restore.task.clone().map(TaskWrite::Cancel).map(ProjectWrite::Task));
            step.entry = Some(fail(&mut step.restore, reason));
        }
    }
    let Transition { mut restore, writes, entry, .. } = step;
    let (now, project) = (clock::now(), &snapshot.project);
    restore.since = now.0;
    let (expected, writes) = (Expected::OneOf(vec![project.version]), ProjectWrite::confirmed(writes));
    let host = restore.host_id.clone();
    match context.store.put_record_with_steps(restore, project.id.clone(), expected, writes, entry, now).await
    {
        Ok(()) | Err(StoreError::Changed(_)) => {}
        Err(error) => return Err(error.into()),
    }
    context.services.live.state_changed(&host);
    super::notify_project(context, &snapshot);
    Ok(())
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
    restore.since = clock::now().0;
    entry
}

fn job_item(item: &RestoreVolume, into: Option<BackupLocation>) -> RestoreItem {
    RestoreItem { backup_id: item.source().to_owned(), digest: item.digest.clone(), into, replay: None }
}

impl Transition<'_> {
    async fn next(&mut self) -> Result<Next, StoreError> {
        if let Some(reason) = self.obstacle().await? {
            return Ok(Next::Fail(reason));
        }
        let (state, host) = (self.restore.state, self.restore.host_id.clone());
        let Some(task) = &self.restore.task else {
            return Ok(match state {
                RestoreState::Copying => self.copy(None)?,
                _ if self.restore.is_swapping => self.swap(None).await?,
                _ if self.has_dumps() && !self.restore.is_loaded => self.load(None),
                _ => self.await_services(),
            });
        };
        Ok(match (outcome(self.context, task).await?.map(failure), state) {
            (None, _) => Next::Wait,
            (Some(None), RestoreState::Copying) => match self.copy(Some(&host))? {
                Next::Wait => self.switch_over().await?,
                next => next,
            },
            (Some(None), _) if self.restore.is_swapping => self.swap(Some(&host)).await?,
            (Some(Some(reason)), _) if self.restore.is_swapping => Next::Fail(reason),
            (Some(None), _) if self.next_host(Some(&host), RestoreVolume::loads_in_service).is_some() => {
                self.load(Some(&host))
            }
            (Some(None), _) => self.open(self.volumes()).await?,
            (Some(Some(reason)), RestoreState::Copying) => Next::Fail(reason),
            (Some(Some(reason)), _) => Next::Fail(format!("the dump did not load: {reason}")),
        })
    }

    /// Why the restore cannot go on.
    async fn obstacle(&self) -> Result<Option<String>, StoreError> {
        let (restore, volumes) = (&self.restore, self.volumes());
        // Only the host knows which files are in place.
        if restore.is_swapping && restore.task.is_some() && !self.is_outdated {
            return Ok(None);
        }
        let running = self.snapshot.deployment.as_ref().filter(|it| it.state == DeploymentState::Running);
        if restore.deployment.is_some() && restore.deployment != running.map(|it| it.id.0) {
            return Ok(Some("its deployment has ended".to_owned()));
        }
        for id in volumes.iter().map(|it| &it.host_id).chain([&restore.host_id]) {
            match self.context.store.host(id.as_str()).await? {
                None => return Ok(Some(format!("host {} was removed", restore.host))),
                Some(host) if self.context.services.live.presence(id) == Presence::Offline => {
                    return Ok(Some(format!("host {} went offline", host.name)));
                }
                Some(_) => {}
            }
        }
        let has_begun = restore.task.is_some() || restore.state != RestoreState::Copying;
        Ok(match () {
            () if volumes.iter().any(|it| it.spec.name.starts_with(REPLACED) && !is_for_directory(it)) => {
                Some("a later restore replaced it".to_owned())
            }
            // The dump would overwrite them.
            () if self.is_outdated
                && (self.has_directories() || restore.items.iter().any(|it| it.load.is_some()))
                && !restore.is_loaded =>
            {
                Some("the server has lost its progress; its volumes are kept as replaced ones".to_owned())
            }
            () if has_begun && volumes.len() < restore.items.len() => {
                Some("its new volume was deleted".to_owned())
            }
            () => None,
        })
    }

    pub(super) fn has_dumps(&self) -> bool {
        self.restore.items.iter().any(RestoreVolume::loads_in_service)
    }

    pub(super) fn has_directories(&self) -> bool {
        self.restore.items.iter().any(|it| bind::is_directory(&it.volume))
    }

    fn host_of(&self, item: &RestoreVolume) -> HostId {
        let placed = self.snapshot.volumes.iter().find(|it| it.id == item.volume_id).map(|it| &it.host_id);
        let planned = || host_of(self.snapshot, &item.volume).filter(|_| self.restore.deployment.is_some());
        placed.cloned().or_else(planned).unwrap_or_else(|| self.restore.host_id.clone())
    }

    /// The volumes of an undo can be on several hosts, which take their turns in order.
    fn next_host(&self, after: Option<&HostId>, is_due: impl Fn(&RestoreVolume) -> bool) -> Option<HostId> {
        let hosts = self.restore.items.iter().filter(|it| is_due(it)).map(|it| self.host_of(it));
        hosts.filter(|it| Some(it) > after).min()
    }

    async fn run(&mut self, state: RestoreState, host: HostId, work: JobKind) -> Result<(), ApiError> {
        let restore = &mut self.restore;
        let names = [restore.project.as_str(), "", ""];
        let task = Task::new(new_id()?, TaskKind::Restore, names, &restore.created_by, clock::now());
        restore.state = state;
        restore.task = Some(task.id.clone());
        restore.host = self.context.store.host(host.as_str()).await?.map(|it| it.name).unwrap_or_default();
        let writes = launch(self.context, task, &host, work)?;
        restore.host_id = host;
        self.writes.extend(writes.into_iter().map(ProjectWrite::Task));
        Ok(())
    }

    /// Has the next host fill its new volumes, or verify the dumps that it loads later. Returns `Wait` after the last one.
    fn copy(&mut self, after: Option<&HostId>) -> Result<Next, StoreError> {
        let Some(host) = self.next_host(after, |_| true) else { return Ok(Next::Wait) };
        let (snapshot, mut all, mut items) = (self.snapshot, self.restore.items.clone(), Vec::new());
        let has_loaders = self.context.services.live.supports(&host, LOADERS);
        let mut writes = self.bind_volumes(&host)?;
        for item in &mut all {
            let mut volume =
                staged(snapshot, &item.volume, item.volume_id.clone(), self.host_of(item), clock::now());
            if volume.host_id != host {
                writes.extend(after.is_none().then_some(ProjectWrite::PutVolume(volume)));
                continue;
            }
            let mut into =
                item.load.is_none().then(|| BackupLocation::Volume(engine_volume_name(snapshot, &volume)));
            item.is_beside = item.replay.is_some()
                || ((has_loaders || is_for_directory(&volume)) && loader::is_possible(snapshot, item));
            if item.is_beside {
                let Some((job, location)) = loader::create(snapshot, item, &volume)? else {
                    return Ok(Next::Fail(format!(
                        "the dump's service no longer mounts volume {}",
                        item.volume
                    )));
                };
                (volume.spec.loader, into) = (Some(job.replica.id.clone()), Some(location));
                writes.push(ProjectWrite::AddJob(Box::new(job)));
            }
            let replay = item.replay.as_ref().map(|it| Replay {
                volume: engine_volume_name(snapshot, &volume),
                log_id: item.volume_id.to_string(),
                log_bytes: it.log_bytes,
                settings: it.stop.settings(),
            });
            writes.push(ProjectWrite::PutVolume(volume));
            items.push(RestoreItem { replay, ..job_item(item, into) });
        }
        self.writes.extend(writes);
        self.restore.items = all;
        Ok(Next::Run(RestoreState::Copying, host, JobKind::Restore { items }))
    }

    /// Creates the volumes for the services' relative bind mounts on a host that lacks them.
    fn bind_volumes(&self, host: &HostId) -> Result<Vec<ProjectWrite>, StoreError> {
        let (snapshot, now, mut writes) = (self.snapshot, clock::now(), Vec::new());
        for name in [bind::DATA_VOLUME, bind::UPLOAD_VOLUME] {
            let is_needed =
                services_of(snapshot, name).iter().any(|it| self.restore.services.contains(&it.0.name));
            let exists = snapshot
                .volumes
                .iter()
                .any(|it| it.spec.name == name && it.host_id == *host && !it.pending_deletion);
            if is_needed && !exists && self.restore.items.iter().all(|it| it.volume != name) {
                writes.push(ProjectWrite::PutVolume(VolumePlacement {
                    id: VolumeId::generate(unsigned_millis(now), random()?),
                    project_id: snapshot.project.id.clone(),
                    host_id: host.clone(),
                    spec: VolumeSpec { name: name.to_owned(), ..VolumeSpec::default() },
                    pending_deletion: false,
                    created_at: now,
                }));
            }
        }
        Ok(writes)
    }

    /// Has the next host swap the files of its directories. After the last one, their services may start.
    async fn swap(&mut self, after: Option<&HostId>) -> Result<Next, StoreError> {
        let (directories, others): (Vec<_>, Vec<_>) = self.volumes().into_iter().partition(is_for_directory);
        let names: Vec<_> = directories.iter().map(|it| base_name(&it.spec.name)).collect();
        if let Some(host) = self.next_host(after, |it| bind::is_directory(&it.volume)) {
            let mut items = Vec::new();
            for (volume, name) in directories.iter().zip(&names).filter(|it| it.0.host_id == host) {
                let Some(directory) = locate(self.snapshot, name, &host, &names) else {
                    return Ok(Next::Fail(format!("no service writes to {name}")));
                };
                items.push(Exchange { volume: engine_volume_name(self.snapshot, volume), directory });
            }
            return Ok(Next::Run(RestoreState::Loading, host, JobKind::Exchange { items }));
        }
        self.restore.is_swapping = false;
        for volume in &self.snapshot.volumes {
            if volume.spec.lost && !volume.pending_deletion && names.contains(&base_name(&volume.spec.name)) {
                self.writes.push(ProjectWrite::AbandonVolume(volume.id.clone()));
            }
        }
        self.writes.extend(directories.iter().map(|it| ProjectWrite::PutVolume(retired(self.snapshot, it))));
        if self.has_dumps() { Ok(Next::Enter(RestoreState::Starting)) } else { self.open(others).await }
    }

    /// Has the next host load its dumps, once their services are ready.
    fn load(&self, after: Option<&HostId>) -> Next {
        let Some(host) = self.next_host(after, RestoreVolume::loads_in_service) else { return Next::Wait };
        let mut items = Vec::new();
        for item in self.restore.items.iter().filter(|it| it.loads_in_service() && self.host_of(it) == host) {
            let Some((service, command)) = &item.load else { continue };
            if self.has_left(service, &item.volume) {
                return Next::Fail(format!("{service} no longer mounts volume {}", item.volume));
            }
            let replica = match isolated_replica(self.snapshot, service, &host, clock::now()) {
                Ok(Some(it)) if self.restore.deployment.is_some() || is_isolated(self.snapshot, it) => it,
                // Another deployment may have put the service on other data, which the dump would overwrite.
                Ok(_) => return self.wait_for(service),
                Err(reason) => {
                    return Next::Fail(format!("{service} does not start on its new volume: {reason}"));
                }
            };
            let command = Secret::new(hosting_model::dump::with_pipefail(command));
            items.push(job_item(
                item,
                Some(BackupLocation::Command { replica_id: replica.id.clone(), command }),
            ));
        }
        Next::Run(RestoreState::Loading, host, JobKind::Restore { items })
    }

    /// Whether a service does not mount a volume, and no deployment is under way that could change that.
    fn has_left(&self, service: &str, volume: &str) -> bool {
        self.snapshot.deployment.is_none()
            && services_of(self.snapshot, volume).iter().all(|(it, _)| it.name != service)
    }

    fn await_services(&mut self) -> Next {
        let snapshot = self.snapshot;
        let is_awaited = |name: &&String| {
            let runs_anywhere = self.restore.items.iter().all(|it| self.has_left(name, &it.volume));
            snapshot.service(name).filter(|it| snapshot.desired(it).count > 0).is_some_and(|service| {
                !snapshot.replicas_of(&service.id).any(|it| {
                    (runs_anywhere || it.host_id == self.restore.host_id) && snapshot.is_working(it)
                })
            })
        };
        if let Some(name) = self.restore.services.iter().find(is_awaited) {
            return self.wait_for(name);
        }
        self.trash_replayed();
        Next::Enter(RestoreState::Succeeded)
    }

    fn wait_for(&self, service: &str) -> Next {
        match clock::now().since(RunningTime(self.restore.since)) < START_TIMEOUT {
            true => Next::Wait,
            false => Next::Fail(format!(
                "{service} is not ready on its new volume after 15 minutes; see muster logs"
            )),
        }
    }

    /// Undoes what the restore has done, as far as no client has seen it. Returns the reason for its record.
    fn switch_back(&mut self, reason: String) -> String {
        let volumes = self.volumes();
        for mut volume in volumes.iter().filter(|it| it.spec.name.starts_with(RESTORING)).cloned() {
            volume.spec.name = base_name(&volume.spec.name).to_owned();
            self.writes.push(match self.is_outdated {
                true => ProjectWrite::PutVolume(retired(self.snapshot, &volume)),
                false => ProjectWrite::MarkVolumeForDeletion(volume.id),
            });
        }
        let mut reason = reason;
        if volumes.iter().any(|it| it.spec.isolated) {
            let (isolated, swapped): (Vec<_>, Vec<_>) = volumes.into_iter().partition(|it| it.spec.isolated);
            self.put_back(&isolated);
            if !swapped.is_empty() {
                reason.insert_str(0, "only its directories are restored, because ");
            } else if !self.restore.previous.is_empty() {
                reason.insert_str(0, "the previous data is in use again, because ");
            }
        }
        let own = scheduler::data_steps::pending(self.snapshot)
            .filter(|it| Some(it.id.0) == self.restore.deployment);
        self.writes.extend(own.into_iter().flat_map(|it| switch::abandon(self.snapshot, it, &reason)));
        reason
    }
}
