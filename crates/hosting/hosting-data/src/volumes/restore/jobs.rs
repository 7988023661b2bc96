//! The jobs of a restore: fill new volumes, swap the files of directories, and load dumps. The volumes of an undo or of a
//! whole project can be on several hosts, which take their turns in order.

use host_proto::Secret;
use host_proto::id::{HostId, VolumeId};
use host_proto::task::JobKind;
use host_proto::task::backup::{BackupLocation, Exchange, LOADERS, Replay, RestoreItem};
use hosting_core::services::allocate::{random, unsigned_millis};
use hosting_core::services::tasks::new_id;
use hosting_model::dump::with_pipefail;
use hosting_model::hosting::{PlacementState, Task, TaskKind, VolumePlacement};
use hosting_model::service::{StorageKind, VolumeSpec, bind};
use hosting_store::ProjectWrite;
use scheduler::data_steps::{IsolatedReplica, is_isolated, isolated_replica};
use scheduler::desired::engine_volume_name;
use scheduler::restore::{retired, services_of, staged};
use scheduler::storage::directories::locate;
use server_base::clock;
use store::StoreError;

use super::failure::RestoreFailure;
use super::steps::Transition;
use super::{loader, reload_host};
use crate::replacement::StepError;
use crate::volumes::launch;
use crate::volumes::records::{DumpLoad, RestoreState, RestoreVolume};

type Started = Result<(), StepError<RestoreFailure>>;

/// The next piece of a restore's work.
pub(super) enum Turn {
    /// A host fills its new volumes, or verifies the dumps that it loads later.
    Fill(HostId),
    Swap(HostId),
    /// The directories are swapped, and their services must start to load the dumps.
    FinishSwap,
    Load(HostId),
}

fn job_item(item: &RestoreVolume, into: Option<BackupLocation>) -> RestoreItem {
    RestoreItem {
        backup_id: item.source().to_owned(),
        digest: item.digest.clone(),
        into,
        replay: None,
        is_postgres_dump: item.is_postgres_dump,
        snapshot: None,
        paths: Vec::new(),
    }
}

impl Transition<'_> {
    fn host_of(&self, item: &RestoreVolume) -> HostId {
        if let Some(placed) = self.snapshot.volumes.iter().find(|volume| volume.id == item.volume_id) {
            return placed.host_id.clone();
        }
        if let Some(host) = &item.host {
            return host.clone();
        }
        if self.restore.deployment.is_some()
            && let Some(host) = reload_host(self.snapshot, &item.volume)
        {
            return host;
        }
        self.restore.host_id.clone()
    }

    /// The first host with such an item, after the one whose task has just ended.
    fn next_host(&self, is_due: fn(&RestoreVolume) -> bool) -> Option<HostId> {
        let restore = &self.restore;
        let hosts = restore.items.iter().filter(|item| is_due(item)).map(|item| self.host_of(item));
        hosts.filter(|host| restore.task.is_none() || *host > restore.host_id).min()
    }

    /// `None` if the work of this stage is complete.
    pub(super) fn next_turn(&self) -> Option<Turn> {
        if self.restore.state == RestoreState::Copying {
            // The volumes of an undo have their data.
            return self.next_host(|_| true).filter(|_| self.restore.undoes.is_none()).map(Turn::Fill);
        }
        if !self.restore.is_swapping {
            return self.next_host(RestoreVolume::loads_in_service).map(Turn::Load);
        }
        match self.next_host(RestoreVolume::is_directory) {
            Some(host) => Some(Turn::Swap(host)),
            None => self.restore.has_dumps_to_load().then_some(Turn::FinishSwap),
        }
    }

    pub(super) async fn start_turn(&mut self) -> Started {
        match self.next_turn() {
            Some(Turn::Fill(host)) => self.fill(host).await,
            Some(Turn::Swap(host)) => self.swap(host).await,
            Some(Turn::Load(host)) => self.load_in_service(host).await,
            Some(Turn::FinishSwap) => {
                self.finish_swap();
                self.enter(RestoreState::Starting);
                Ok(())
            }
            None => Ok(()),
        }
    }

    async fn run(&mut self, state: RestoreState, host: HostId, work: JobKind) -> Started {
        let restore = &mut self.restore;
        let names = [restore.project.as_str(), "", ""];
        let task = Task::new(new_id()?, TaskKind::Restore, names, &restore.created_by, clock::now());
        restore.state = state;
        restore.task = Some(task.id.clone());
        restore.host =
            self.context.store.host(host.as_str()).await?.map(|host| host.name).unwrap_or_default();
        let writes = launch(self.context, task, &host, work)?;
        restore.host_id = host;
        self.edit.writes.extend(writes.into_iter().map(ProjectWrite::Task));
        Ok(())
    }

    async fn fill(&mut self, host: HostId) -> Started {
        let snapshot = self.snapshot;
        // The step changes only once every item has its job, so a failure creates no volume.
        let mut volumes = self.bind_volumes(&host)?;
        let mut loaders = Vec::new();
        let mut items = self.restore.items.clone();
        let mut job_items = Vec::new();
        for item in &mut items {
            let mut volume =
                staged(snapshot, &item.volume, item.volume_id.clone(), self.host_of(item), clock::now());
            // A directory stays in place, and its new volume ends up with the previous files.
            if !volume.storage().is_bind_mount() {
                volume.state.data_set.clone_from(&item.data_set);
            }
            if volume.host_id != host {
                // The first turn creates the volumes of all hosts, because later steps take a missing one for deleted.
                if self.restore.task.is_none() {
                    volumes.push(volume);
                }
                continue;
            }
            // The agent may have been replaced by an older one since the plan.
            let access = super::snapshot_access(self.context, item, &host).await;
            let access = access
                .map_err(|error| StepError::Refused(RestoreFailure::Task(error.detail().to_owned())))?;
            let engine_name = engine_volume_name(snapshot, &volume);
            let mut into = item.load.is_none().then(|| BackupLocation::Volume(engine_name.clone()));
            item.is_beside = self.loads_beside(item, &volume);
            if item.is_beside {
                let Some(loader) = loader::create(snapshot, item, &volume)? else {
                    return Err(StepError::Refused(RestoreFailure::NoLoader { volume: item.volume.clone() }));
                };
                volume.state.loader = Some(loader.job.replica.id.clone());
                // An archive is unpacked before the container starts on it.
                if let Some(files) = into.replace(loader.location) {
                    job_items.push(job_item(item, Some(files)));
                }
                loaders.push(ProjectWrite::AddJob(Box::new(loader.job)));
            }
            let replay = item.replay.as_ref().map(|replay| Replay {
                volume: engine_name,
                log_id: item.volume_id.to_string(),
                log_bytes: replay.log_bytes,
                settings: replay.stop.settings(),
            });
            volumes.push(volume);
            job_items.push(RestoreItem { replay, snapshot: access, ..job_item(item, into) });
        }
        for volume in volumes {
            self.edit.put(volume);
        }
        self.edit.writes.extend(loaders);
        self.restore.items = items;
        self.run(RestoreState::Copying, host, JobKind::Restore { items: job_items }).await
    }

    /// Whether a loader fills the new volume while the service still runs on its old one.
    fn loads_beside(&self, item: &RestoreVolume, volume: &VolumePlacement) -> bool {
        // A log is replayed only by a loader.
        if item.replay.is_some() {
            return true;
        }
        if !loader::is_possible(self.snapshot, item) {
            return false;
        }
        volume.storage().is_bind_mount() || self.context.services.live.supports(&volume.host_id, LOADERS)
    }

    /// Creates the volumes for the services' relative bind mounts on a host that lacks them.
    fn bind_volumes(&self, host: &HostId) -> Result<Vec<VolumePlacement>, StoreError> {
        let now = clock::now();
        let mut volumes = Vec::new();
        for name in [bind::DATA_VOLUME, bind::UPLOAD_VOLUME] {
            if self.lacks_volume(host, name) {
                volumes.push(VolumePlacement {
                    id: VolumeId::generate(unsigned_millis(now), random()?),
                    project_id: self.snapshot.project.id.clone(),
                    host_id: host.clone(),
                    spec: VolumeSpec::named(name),
                    pending_deletion: false,
                    state: PlacementState::default(),
                    created_at: now,
                });
            }
        }
        Ok(volumes)
    }

    fn lacks_volume(&self, host: &HostId, name: &str) -> bool {
        if self.restore.restores(name) {
            return false;
        }
        if self
            .existing_volumes()
            .any(|volume| volume.spec.name.is_live_named(name) && volume.host_id == *host)
        {
            return false;
        }
        let mut users = services_of(self.snapshot, name).into_iter().map(|user| &user.service.name);
        users.any(|service| self.restore.services.contains(service) && !self.is_elsewhere(service, host))
    }

    /// Whether a service has a volume that is restored on another host.
    fn is_elsewhere(&self, service: &str, host: &HostId) -> bool {
        let mut others = self.restore.items.iter().filter(|item| self.host_of(item) != *host);
        others.any(|item| {
            services_of(self.snapshot, &item.volume).iter().any(|user| user.service.name == service)
        })
    }

    fn directory_volumes(&self) -> Vec<VolumePlacement> {
        let mut volumes = self.new_volumes();
        volumes.retain(|volume| volume.storage().is_bind_mount());
        volumes
    }

    async fn swap(&mut self, host: HostId) -> Started {
        let directories = self.directory_volumes();
        let names: Vec<_> = directories.iter().map(|volume| volume.spec.name.base.as_str()).collect();
        let mut items = Vec::new();
        for volume in directories.iter().filter(|volume| volume.host_id == host) {
            let name = &volume.spec.name.base;
            let Some(directory) = locate(self.snapshot, name, &host, &names) else {
                return Err(StepError::Refused(RestoreFailure::NoWriter { directory: name.clone() }));
            };
            items.push(Exchange { volume: engine_volume_name(self.snapshot, volume), directory });
        }
        self.run(RestoreState::Loading, host, JobKind::Exchange { items }).await
    }

    /// Records the data sets of relative bind mounts in the volume that holds them.
    fn record_directories(&mut self) {
        for volume in
            self.existing_volumes().filter(|volume| volume.spec.name.is_live_named(bind::DATA_VOLUME))
        {
            let mut recorded = volume.clone();
            for item in self.restore.items.iter().filter(|item| self.host_of(item) == volume.host_id) {
                let is_relative = StorageKind::of(&item.volume) == StorageKind::Directory;
                if is_relative && let Some(data_set) = &item.data_set {
                    recorded.state.restored_directories.insert(item.volume.clone(), data_set.clone());
                }
            }
            if recorded != *volume {
                self.edit.put(recorded);
            }
        }
    }

    pub(super) fn finish_swap(&mut self) {
        let directories = self.directory_volumes();
        self.record_directories();
        self.restore.is_swapping = false;
        self.restore.has_swapped = true;
        // A lost volume would keep its services from starting.
        for lost in self.existing_volumes().filter(|volume| volume.state.lost) {
            if directories.iter().any(|volume| volume.spec.name.base == lost.spec.name.base) {
                self.edit.drop_placeholder(&lost.id);
            }
        }
        // These volumes now have the directories' previous files.
        for volume in &directories {
            self.edit.put(retired(self.snapshot, volume));
        }
    }

    fn wait_for(&self, service: &str) -> Started {
        self.overdue(service).map_or(Ok(()), |failure| Err(StepError::Refused(failure)))
    }

    /// Has a host load its dumps, once their services are ready.
    async fn load_in_service(&mut self, host: HostId) -> Started {
        let mut items = Vec::new();
        for item in
            self.restore.items.iter().filter(|item| item.loads_in_service() && self.host_of(item) == host)
        {
            let Some(DumpLoad { service, command }) = &item.load else { continue };
            if self.has_left(service, &item.volume) {
                return Err(StepError::Refused(RestoreFailure::Unmounted {
                    service: service.clone(),
                    volume: item.volume.clone(),
                }));
            }
            let replica = match isolated_replica(self.snapshot, service, &host, clock::now()) {
                IsolatedReplica::Ready(replica) => replica,
                IsolatedReplica::Waiting => return self.wait_for(service),
                IsolatedReplica::Failed(report) => {
                    return Err(StepError::Refused(RestoreFailure::DoesNotStart {
                        service: service.clone(),
                        report,
                    }));
                }
            };
            // Another deployment may have put the service on other data, which the dump would overwrite.
            if self.restore.deployment.is_none() && !is_isolated(self.snapshot, replica) {
                return self.wait_for(service);
            }
            let command = Secret::new(with_pipefail(command));
            let into = BackupLocation::Command { replica_id: replica.id.clone(), command };
            items.push(job_item(item, Some(into)));
        }
        self.run(RestoreState::Loading, host, JobKind::Restore { items }).await
    }
}
