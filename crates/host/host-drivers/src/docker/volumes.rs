//! Engine operations on volumes: which ones have held data, their directories, and stopping their containers for backups.

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use bollard::models::ContainerSummary;
use bollard::query_parameters::{
    InspectContainerOptions, ListContainersOptions, StartContainerOptions, StopContainerOptions,
};
use host_proto::desired::{DesiredState, VolumeState};
use host_proto::id::VolumeId;
use host_proto::task::backup::{BackupLocation, Directory};
use reconcile::{Container, ContainerState, StepError};

use super::errors::{refused, retryable, with_timeout};
use super::markers::Marker;
use super::{Engine, labels};

const TIMEOUT: Duration = Duration::from_secs(60);
/// Longer than any sensible grace period. The engine applies the container's own.
const STOP_TIMEOUT: Duration = Duration::from_hours(1);

/// Containers that are stopped for a backup. Dropping this starts them again, and so does an agent restart.
#[derive(Debug)]
pub struct StoppedContainers {
    engine: Arc<Engine>,
    containers: Vec<String>,
}

impl StoppedContainers {
    /// Starts the containers. The reconciler retries one that fails.
    pub async fn resume(mut self) {
        while let Some(id) = self.containers.last() {
            let start = self.engine.docker.start_container(id, None::<StartContainerOptions>);
            if let Err(error) = with_timeout(TIMEOUT, "start", start).await {
                tracing::warn!("cannot start a container after its backup: {}", error.text);
            }
            self.engine.stopped_for_backup.lock().unwrap_or_else(PoisonError::into_inner).remove(id);
            self.containers.pop();
        }
    }
}

impl Drop for StoppedContainers {
    fn drop(&mut self) {
        if let Some(runtime) =
            tokio::runtime::Handle::try_current().ok().filter(|_| !self.containers.is_empty())
        {
            let containers = std::mem::take(&mut self.containers);
            runtime.spawn(Self { engine: self.engine.clone(), containers }.resume());
        }
    }
}

fn service_of(container: &ContainerSummary) -> &str {
    container.labels.as_ref().and_then(|it| it.get(labels::SERVICE)).map_or("", String::as_str)
}

fn name_of(container: &ContainerSummary) -> &str {
    container.names.iter().flatten().next().map_or("", |it| it.trim_start_matches('/'))
}

impl Engine {
    /// Records the volumes that these containers write to. Returns all those that were ever recorded.
    pub(super) fn written_volumes(
        &self,
        desired: &DesiredState,
        containers: &[Container],
    ) -> BTreeSet<VolumeId> {
        for volume in reconcile::volumes::being_written(desired, containers) {
            self.markers.set(Marker::Written(volume), true);
        }
        for volume in desired.volumes.iter().filter(|it| it.state == VolumeState::Delete) {
            self.markers.set(Marker::Written(volume), false);
        }
        let protected = desired.volumes.iter().filter(|it| it.incarnation.is_some());
        protected.filter(|it| self.markers.has(Marker::Written(it))).map(|it| it.id.clone()).collect()
    }

    /// The directory of a volume, and whether this agent created the volume.
    pub async fn volume_directory(&self, name: &str) -> Result<(PathBuf, bool), StepError> {
        let volume = with_timeout(TIMEOUT, "inspect volume", self.docker.inspect_volume(name)).await?;
        if volume.driver != "local" || volume.options.contains_key("device") {
            return Err(retryable(format!(
                "volume {name} is not a local directory; back it up with a dump command"
            )));
        }
        Ok((volume.mountpoint.into(), self.owns(&volume.labels)))
    }

    /// The path in a container's variable, relative to where it mounts a volume. `None` if it is not in that volume.
    pub async fn path_in_volume(
        &self,
        container: &str,
        variable: &str,
        volume: &str,
    ) -> Result<Option<PathBuf>, StepError> {
        let call = self.docker.inspect_container(container, None::<InspectContainerOptions>);
        let found = with_timeout(TIMEOUT, "inspect", call).await?;
        let env = found.config.and_then(|it| it.env).unwrap_or_default();
        let path = env.iter().find_map(|it| it.strip_prefix(variable)?.strip_prefix('=')).map(Path::new);
        let mut mounts = found.mounts.iter().flatten().filter(|it| it.name.as_deref() == Some(volume));
        Ok(mounts.find_map(|it| Some(path?.strip_prefix(it.destination.as_ref()?).ok()?.to_owned())))
    }

    fn owns(&self, labels: &HashMap<String, String>) -> bool {
        labels.get(labels::HOST).is_some_and(|id| id == self.host().as_str())
    }

    /// The containers that mount a volume: those that run, or `all`. Before Docker 26, a subpath is a bind mount, which
    /// the engine's own filter misses.
    async fn containers_using(&self, volume: &str, all: bool) -> Result<Vec<ContainerSummary>, StepError> {
        let mut containers = self.summaries(all).await?;
        let directory = format!("/volumes/{volume}/_data");
        containers.retain(|container| {
            container.mounts.iter().flatten().any(|it| {
                it.name.as_deref() == Some(volume)
                    || it.source.as_ref().is_some_and(|it| it.contains(&directory))
            })
        });
        Ok(containers)
    }

    async fn summaries(&self, all: bool) -> Result<Vec<ContainerSummary>, StepError> {
        let options = ListContainersOptions { all, ..ListContainersOptions::default() };
        with_timeout(TIMEOUT, "list containers", self.docker.list_containers(Some(options))).await
    }

    /// The path of a bind mount's source, without links. It need not exist.
    pub async fn directory_path(&self, directory: &Directory) -> Result<PathBuf, StepError> {
        let storage = &directory.storage;
        let unreadable = |error: std::io::Error| refused(format!("{}: {error}", storage.path));
        let root = match &storage.volume {
            Some(name) => self.volume_directory(name).await?.0.canonicalize().map_err(unreadable)?,
            None => PathBuf::from("/"),
        };
        let path = root.join(storage.path.trim_start_matches('/'));
        let existing = path.ancestors().find(|it| it.symlink_metadata().is_ok()).unwrap_or(&root);
        let mut real = existing.canonicalize().map_err(unreadable)?;
        if storage.path.split('/').any(|it| it == "..") || (storage.volume.is_some() && real != existing) {
            return Err(refused(format!(
                "{} is behind a symbolic link; mount the link's target",
                storage.path
            )));
        }
        if storage.volume.is_none() && !(directory.host_access && self.options.permits_host_access()) {
            let allowed = &self.options.allow_host_paths;
            real = super::spec::allowed_path(allowed, &existing.to_string_lossy()).map_err(refused)?.into();
        }
        real.extend(path.components().skip(existing.components().count()));
        Ok(real)
    }

    /// The running containers that use the source of a backup.
    async fn users_of(&self, source: &BackupLocation) -> Result<Vec<ContainerSummary>, StepError> {
        let directory = match source {
            BackupLocation::Volume(name) => return self.containers_using(name, false).await,
            BackupLocation::Directory(directory) => directory,
            BackupLocation::Command { .. } | BackupLocation::Loader { .. } => return Ok(Vec::new()),
        };
        let mut containers = self.summaries(false).await?;
        containers.retain(|container| {
            let writable = container.mounts.iter().flatten().filter(|it| it.rw == Some(true));
            let mut sources = writable.filter_map(|it| it.source.as_deref());
            let service = service_of(container).trim_end_matches("-jobs");
            directory.services.iter().any(|it| it.as_str() == service)
                || sources.any(|it| Path::new(it).starts_with(&directory.storage.path))
        });
        Ok(containers)
    }

    /// The name of a running container that uses the source of a backup.
    pub async fn user_of(&self, source: &BackupLocation) -> Result<Option<String>, StepError> {
        Ok(self.users_of(source).await?.first().map(|it| name_of(it).to_owned()))
    }

    /// Whether a replica of a directory's services has a container, even a stopped one.
    pub async fn has_replicas_on(&self, directory: &Directory) -> Result<bool, StepError> {
        let mut containers = self.summaries(true).await?;
        containers.retain(|it| it.labels.as_ref().is_some_and(|labels| self.owns(labels)));
        Ok(containers.iter().any(|it| directory.services.iter().any(|id| id.as_str() == service_of(it))))
    }

    /// Whether a running container mounts a volume.
    pub async fn is_volume_in_use(&self, volume: &str) -> Result<bool, StepError> {
        Ok(!self.containers_using(volume, false).await?.is_empty())
    }

    /// Whether a container that has a network mounts a volume, even a stopped one.
    pub async fn is_volume_served(&self, volume: &str) -> Result<bool, StepError> {
        let has_network = |container: &ContainerSummary| {
            container.host_config.as_ref().and_then(|config| config.network_mode.as_deref()) != Some("none")
        };
        Ok(self.containers_using(volume, true).await?.iter().any(has_network))
    }

    /// The name of a container that may write to a volume: a running one, or one of ours, which may start at any time.
    pub async fn volume_holder(&self, volume: &str) -> Result<Option<String>, StepError> {
        let mut holders = self.containers_using(volume, true).await?;
        holders.retain(|it| it.labels.as_ref().is_some_and(|labels| self.owns(labels)));
        if holders.is_empty() {
            holders = self.containers_using(volume, false).await?;
        }
        Ok(holders.first().map(|it| name_of(it).to_owned()))
    }

    /// Stops the containers that mount a volume, newest first. Fails if one is unmanaged, or is a job, which must not
    /// run twice.
    pub async fn stop_users(
        self: &Arc<Self>,
        source: &BackupLocation,
    ) -> Result<StoppedContainers, StepError> {
        let users = self.users_of(source).await?;
        let is_replica = |labels: &HashMap<String, String>| {
            self.owns(labels) && labels.get(labels::SERVICE).is_some_and(|id| !id.ends_with("-jobs"))
        };
        if let Some(other) = users.iter().find(|it| !it.labels.as_ref().is_some_and(is_replica)) {
            let name = name_of(other);
            return Err(retryable(format!(
                "container {name} uses the volume and is not a replica; try again when it has ended"
            )));
        }
        let mut stopped = StoppedContainers { engine: self.clone(), containers: Vec::new() };
        for id in users.into_iter().filter_map(|it| it.id) {
            self.stopped_for_backup.lock().unwrap_or_else(PoisonError::into_inner).insert(id.clone());
            stopped.containers.push(id.clone());
            with_timeout(STOP_TIMEOUT, "stop", self.docker.stop_container(&id, None::<StopContainerOptions>))
                .await?;
        }
        Ok(stopped)
    }

    /// Marks containers that are stopped for a backup as paused, so that the reconciler leaves them alone.
    pub(super) fn mark_stopped_for_backup(&self, containers: &mut [Container]) {
        let held = self.stopped_for_backup.lock().unwrap_or_else(PoisonError::into_inner);
        for container in containers.iter_mut().filter(|it| held.contains(&it.id)) {
            container.state = ContainerState::Paused;
        }
    }
}
