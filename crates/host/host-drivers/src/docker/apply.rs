//! Executes plan actions, each with one or a few engine calls. Actions are idempotent: an error that means "already
//! done" counts as success.

use std::time::Duration;

use bollard::errors::Error;
use bollard::models::{NetworkConnectRequest, VolumeCreateRequest};
use bollard::query_parameters::{
    CreateContainerOptions, KillContainerOptions, RemoveContainerOptions, RemoveVolumeOptions,
    StartContainerOptions, StopContainerOptions,
};
use host_proto::DesiredState;
use host_proto::desired::{Network, ReplicaSpec, Volume};
use host_proto::id::ReplicaId;
use reconcile::images::pull_name;
use reconcile::{Action, StepError};

use super::errors::{classify, refused, status_of, with_timeout};
use super::markers::Marker;
use super::spec::{self, Request};
use super::{Engine, labels, network};

/// Timeout for creating or removing an object.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for starting or removing a container, which sets up mounts and networks or deletes layers.
const SLOW_TIMEOUT: Duration = Duration::from_secs(120);
/// How much longer than its grace period a stop may take.
const STOP_SLACK: Duration = Duration::from_secs(20);
/// Timeout for a stop that uses the container's own grace period.
const DEFAULT_STOP_TIMEOUT: Duration = Duration::from_secs(300);

impl Engine {
    /// Executes one action of a plan computed from `desired`. It fails if the action refers to something that the state
    /// lacks. File actions are handled elsewhere.
    pub async fn apply(&self, action: &Action, desired: &DesiredState) -> Result<(), StepError> {
        match action {
            Action::CreateNetwork { network, .. } => {
                let network = desired
                    .networks
                    .iter()
                    .find(|candidate| candidate.id == *network)
                    .ok_or_else(|| not_in_state(action))?;
                self.create_network(network).await
            }
            Action::RemoveNetwork { name } => {
                let call = self.docker.remove_network(name);
                ignore_not_found(TIMEOUT, "remove network", call).await
            }
            Action::CreateVolume { volume, .. } => {
                let volume = desired.volume(volume).ok_or_else(|| not_in_state(action))?;
                self.create_volume(volume).await
            }
            Action::DeleteVolume { name } => {
                let call = self.docker.remove_volume(name, None::<RemoveVolumeOptions>);
                ignore_not_found(TIMEOUT, "delete volume", call).await
            }
            Action::PullImage { image } => {
                let log_progress = |line: &str| tracing::debug!(%image, "pull: {line}");
                let mut users = desired.replicas.iter().filter(|it| pull_name(&it.image) == *image);
                self.pull(
                    image,
                    &desired.registry,
                    users.find_map(|it| it.engine.platform.as_deref()),
                    log_progress,
                )
                .await
            }
            Action::CreateContainer { replica, .. } => self.create_container(desired, replica).await,
            Action::Connect { container, network, ip } => {
                self.attach(container, network, spec::endpoint(*ip, false, self.api)).await
            }
            Action::Start { container } => {
                let call = self.docker.start_container(container, None::<StartContainerOptions>);
                with_timeout(SLOW_TIMEOUT, "start", call).await?;
                self.record_start(container);
                Ok(())
            }
            Action::Stop { container, grace_ms } => self.stop(container, *grace_ms).await,
            Action::Suspend { container } => self.suspend(container).await,
            Action::Resume { container, restart, start } => self.resume(container, restart, *start).await,
            Action::Kill { container } => self.kill(container).await,
            Action::RemoveContainer { container, force } => {
                self.archive_logs(container).await;
                self.remove(container, *force).await
            }
            Action::SyncUploads { .. } | Action::WriteFile { .. } | Action::RemoveFile { .. } => {
                Err(refused("the engine driver does not handle files".to_owned()))
            }
        }
    }

    async fn create_network(&self, network: &Network) -> Result<(), StepError> {
        let request = network::request(self.host(), network, self.api);
        with_timeout(TIMEOUT, "create network", self.docker.create_network(request)).await.map(|_| ())
    }

    /// Creates a volume. If the name is taken, the engine returns the existing volume, so its label is checked.
    async fn create_volume(&self, volume: &Volume) -> Result<(), StepError> {
        let options = spec::volume_options(&self.options, volume, self.options.permits_host_access())
            .map_err(refused)?;
        let request = VolumeCreateRequest {
            name: Some(volume.name.clone()),
            driver: Some(volume.driver.clone()),
            driver_opts: Some(options.into_iter().collect()),
            labels: Some(labels::for_volume(self.host(), volume)),
            cluster_volume_spec: None,
        };
        let created = with_timeout(TIMEOUT, "create volume", self.docker.create_volume(request)).await?;
        let is_managed = created.labels.get(labels::VOLUME).map(String::as_str) == Some(volume.id.as_str());
        if is_managed {
            Ok(())
        } else {
            Err(refused(format!("volume {} already exists and is not managed by Muster", volume.name)))
        }
    }

    /// Creates a container with all its networks. If one cannot be attached, the container is removed, so that nobody
    /// starts an incomplete one.
    async fn create_container(&self, desired: &DesiredState, id: &ReplicaId) -> Result<(), StepError> {
        let spec = replica(desired, id)?;
        let (image, config) = match self.cached_image(&pull_name(&spec.image)) {
            Some(image) => image,
            // It was pulled since the last observation.
            None => self.find_image(&spec.image).await.ok_or_else(|| {
                super::errors::retryable(format!("image {} not found on this host", spec.image.reference))
            })?,
        };
        let Request { mut body, extra_networks } =
            spec::request(&self.options, self.api, desired, spec, image).map_err(refused)?;
        Self::adapt_to_image(&config, spec, &mut body);
        self.resolve_volumes(desired, spec, &mut body).await?;
        // The engine fills an empty volume from the image when it creates the container.
        let new_volumes = self.new_volumes(desired, spec, &config).await;
        let options = CreateContainerOptions {
            name: Some(spec.name.clone()),
            platform: spec.engine.platform.clone().unwrap_or_default(),
        };
        let call = self.docker.create_container(Some(options), body);
        let created = with_timeout(TIMEOUT, "create container", call).await?;
        if !created.warnings.is_empty() {
            self.warnings()
                .insert(created.id.clone(), format!("Docker warns: {}", created.warnings.join(" ")));
        }
        if let Some(volumes) = new_volumes
            && let Err(error) = self.give_to_user(&created.id, volumes).await
        {
            let warning = format!("its user may be unable to write to a new volume: {error}");
            self.warnings().insert(created.id.clone(), warning);
        }
        for (network, endpoint) in extra_networks {
            if let Err(error) = self.attach(&created.id, &network, endpoint).await {
                let _ = self.remove(&created.id, true).await;
                return Err(error);
            }
        }
        Ok(())
    }

    async fn attach(
        &self,
        container: &str,
        network: &str,
        endpoint: bollard::models::EndpointSettings,
    ) -> Result<(), StepError> {
        let request =
            NetworkConnectRequest { container: container.to_owned(), endpoint_config: Some(endpoint) };
        let call = self.docker.connect_network(network, request);
        let attached = |error: &Error| error.to_string().contains("already exists in network");
        ignore_errors(TIMEOUT, &format!("attach to {network}"), call, attached).await
    }

    pub(super) async fn stop(&self, container: &str, grace_ms: Option<u64>) -> Result<(), StepError> {
        let seconds = grace_ms.map(|ms| i32::try_from(ms.div_ceil(1000)).unwrap_or(i32::MAX));
        let limit =
            grace_ms.map_or(DEFAULT_STOP_TIMEOUT, |ms| Duration::from_millis(ms).saturating_add(STOP_SLACK));
        let options = StopContainerOptions { t: seconds, ..StopContainerOptions::default() };
        ignore_not_found(limit, "stop", self.docker.stop_container(container, Some(options))).await
    }

    async fn kill(&self, container: &str) -> Result<(), StepError> {
        let call = self.docker.kill_container(container, None::<KillContainerOptions>);
        // 409: it is not running.
        let ended = |error: &Error| matches!(status_of(error), Some(404 | 409));
        ignore_errors(TIMEOUT, "kill", call, ended).await
    }

    async fn remove(&self, container: &str, force: bool) -> Result<(), StepError> {
        self.warnings().remove(container);
        // Anonymous volumes stay: the next replica inherits them.
        let options = RemoveContainerOptions { force, v: false, ..RemoveContainerOptions::default() };
        let call = self.docker.remove_container(container, Some(options));
        let already_removed = |error: &Error| {
            status_of(error) == Some(404) || error.to_string().contains("is already in progress")
        };
        ignore_errors(SLOW_TIMEOUT, "remove", call, already_removed).await?;
        self.markers.set(Marker::Unfinished(container), false);
        Ok(())
    }
}

fn replica<'a>(desired: &'a DesiredState, id: &ReplicaId) -> Result<&'a ReplicaSpec, StepError> {
    let found = desired.replicas.iter().find(|spec| spec.replica_id == *id);
    found.ok_or_else(|| refused(format!("{id} is no longer in the desired state")))
}

fn not_in_state(action: &Action) -> StepError {
    refused(format!("cannot {action}: no longer in the desired state"))
}

async fn ignore_not_found(
    limit: Duration,
    operation: &str,
    call: impl Future<Output = Result<(), Error>>,
) -> Result<(), StepError> {
    ignore_errors(limit, operation, call, |error| status_of(error) == Some(404)).await
}

/// Runs a call with a timeout, treating errors that match `is_harmless` as success.
async fn ignore_errors(
    limit: Duration,
    operation: &str,
    call: impl Future<Output = Result<(), Error>>,
    is_harmless: impl Fn(&Error) -> bool,
) -> Result<(), StepError> {
    match tokio::time::timeout(limit, call).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) if is_harmless(&error) => Ok(()),
        Ok(Err(error)) => Err(classify(operation, error)),
        Err(_) => {
            Err(super::errors::retryable(format!("{operation}: timed out after {} s", limit.as_secs())))
        }
    }
}
