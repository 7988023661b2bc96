//! Observes the engine, usually with a single container list. Networks and volumes are listed only if they may have
//! changed, and a container is inspected only if the list shows a change.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bollard::query_parameters::{ListContainersOptions, ListNetworksOptions, ListVolumesOptions};
use futures_util::StreamExt as _;
use host_proto::DesiredState;
use host_proto::desired::{DesiredRun, Image, ReplicaSpec, VolumeKind, volume_kind};
use host_proto::id::ReplicaId;
use host_proto::inventory::ForeignContainer;
use host_proto::message::UsedSubnet;
use host_proto::report::HealthState;
use reconcile::images::pull_name;
use reconcile::{Actual, Container, ContainerState, Details, EngineObjects, Observed, StepError};

use super::errors::with_timeout;
use super::layer::LayerScanner;
use super::stamps::Stamps;
use super::{Engine, foreign, labels, list};

/// Timeout for list calls. It is generous, because an engine under load responds slowly.
const LIST_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of concurrent image lookups.
const MAX_CONCURRENT_LOOKUPS: usize = 8;
/// Maximum number of containers per pass that are inspected only for their start time.
const MAX_OPTIONAL_INSPECTIONS: usize = 16;

/// What an observation must refresh.
#[derive(Debug, Clone, Default)]
pub struct ObserveRequest {
    /// List networks and volumes again instead of using the cached lists.
    pub refresh_lists: bool,
    /// Engine ids of the containers that had events. They are inspected.
    pub changed: BTreeSet<String>,
    /// Reuse the last container list, because no change is known since.
    pub reuse_containers: bool,
    /// The replicas that have a step in progress.
    pub busy: BTreeSet<ReplicaId>,
}

/// Observes an engine and caches the results. Use one per connection, since another engine has other objects.
#[derive(Debug)]
pub struct Observer {
    engine: Arc<Engine>,
    networks: Option<Networks>,
    volumes: Option<Volumes>,
    inspections: HashMap<String, (InspectionKey, Details)>,
    /// Engine ids of the containers that had events, and could not be inspected because they were locked.
    postponed: BTreeSet<String>,
    /// The containers of the last observation.
    last: Option<Containers>,
    layers: LayerScanner,
}

/// Managed and foreign containers.
type Containers = (Vec<Container>, Vec<ForeignContainer>);
/// Networks, and the CIDR blocks in use outside managed ones.
type Networks = (EngineObjects, Vec<UsedSubnet>);

#[derive(Debug, Clone)]
struct Volumes {
    listed: EngineObjects,
    /// The host path of each volume that is a bind mount.
    devices: BTreeMap<String, String>,
    stamps: Stamps,
}

impl Volumes {
    /// Stamps the volumes without our label that these containers write to, and returns all that have their stamp.
    fn stamp(&self, desired: &DesiredState, containers: &[Container]) -> BTreeSet<host_proto::id::VolumeId> {
        for volume in reconcile::volumes::being_written(desired, containers) {
            if !self.listed.managed.contains_key(volume.id.as_str()) {
                self.stamps.stamp(volume);
            }
        }
        self.stamps.stamped(desired)
    }
}

/// While this is unchanged, a container need not be inspected again.
type InspectionKey = (ContainerState, HealthState);
/// The spec hash and state of each replica's container.
type ExistingContainers = BTreeMap<ReplicaId, (String, ContainerState)>;

impl Observer {
    pub fn new(engine: Arc<Engine>) -> Self {
        Self {
            engine,
            networks: None,
            volumes: None,
            inspections: HashMap::new(),
            postponed: BTreeSet::new(),
            last: None,
            layers: LayerScanner::default(),
        }
    }

    /// Invalidates the cached network and volume lists.
    pub fn invalidate_lists(&mut self) {
        self.networks = None;
        self.volumes = None;
    }

    /// Observes the engine. Errors make parts of the result unknown (R29), and files are always unknown here.
    ///
    /// Requests run concurrently. Which images are needed depends on the container list, so they are looked up
    /// speculatively from the previous list, which is nearly always right.
    pub async fn observe(&mut self, desired: Option<&DesiredState>, request: &ObserveRequest) -> Actual {
        if request.refresh_lists {
            self.invalidate_lists();
        }
        let engine = Arc::clone(&self.engine);
        let last = self.last.take();
        let needed_images = desired
            .zip(last.as_ref())
            .map(|(desired, (last, _))| images_to_check(desired, &existing_containers(last)));
        let cached =
            last.filter(|_| request.reuse_containers && !request.refresh_lists && request.changed.is_empty());
        let prefetched: BTreeSet<String> = needed_images.iter().flat_map(BTreeMap::keys).cloned().collect();
        let (containers, networks, volumes, mut found) = tokio::join!(
            containers(&engine, cached),
            networks(&engine, self.networks.take()),
            volumes(&engine, self.volumes.take()),
            find_images(&engine, needed_images.unwrap_or_default()),
        );
        // If the container list fails, the other results cannot be trusted.
        let (mut containers, mut foreign) = match containers {
            Ok(containers) => containers,
            Err(error) => return Actual::unknown(&error.text),
        };
        self.networks = networks.as_ref().ok().cloned();
        self.volumes = volumes.as_ref().ok().cloned();
        let existing = existing_containers(&containers);
        let needed_images = desired
            .map(|desired| images_to_check_except(desired, &existing, &prefetched))
            .unwrap_or_default();
        let ((), (), rest) = tokio::join!(
            self.inspect_changed(&mut containers, desired, request),
            engine.read_restart_policies(&mut foreign, &request.changed),
            find_images(&engine, needed_images),
        );
        self.layers.update(&mut containers).await;
        self.last = Some((containers.clone(), foreign.clone()));
        engine.mark_stopped_for_backup(&mut containers);
        if let Ok(Volumes { devices, .. }) = &volumes {
            let mounts = containers
                .iter_mut()
                .map(|it| &mut it.mounts)
                .chain(foreign.iter_mut().map(|it| &mut it.mounts));
            mounts.for_each(|mounts| list::add_devices(mounts, devices));
        }
        found.extend(rest);
        let images = found.keys().cloned().collect();
        self.engine.cache_images(found);
        let (networks, used_subnets) = match networks {
            Ok((networks, used_subnets)) => (Observed::Known(networks), Observed::Known(used_subnets)),
            Err(error) => (Observed::Unknown(error.text.clone()), Observed::Unknown(error.text)),
        };
        Actual {
            written_volumes: desired.map(|it| engine.written_volumes(it, &containers)).unwrap_or_default(),
            networks,
            used_subnets,
            stamped_volumes: match (desired, &volumes) {
                (Some(desired), Ok(volumes)) => volumes.stamp(desired, &containers),
                _ => BTreeSet::new(),
            },
            volumes: to_observed(volumes.map(|volumes| volumes.listed)),
            containers: Observed::Known(containers),
            foreign,
            resumed: engine.resumed().clone(),
            synced: BTreeMap::new(),
            closed_ports: BTreeMap::new(),
            probed: BTreeMap::new(),
            images,
            files: Observed::Unknown("not inspected".to_owned()),
        }
    }

    async fn inspect_changed(
        &mut self,
        containers: &mut [Container],
        desired: Option<&DesiredState>,
        request: &ObserveRequest,
    ) {
        let postponed = std::mem::take(&mut self.postponed);
        let present: BTreeSet<&str> = containers.iter().map(|container| container.id.as_str()).collect();
        self.inspections.retain(|id, _| present.contains(id.as_str()));
        let unconfirmed = self.engine.unconfirmed_starts(containers);
        let mut optional_count = 0;
        for container in containers {
            let key = (container.state, container.health);
            let cached = self.inspections.get(&container.id).filter(|(at, _)| *at == key);
            let start_unconfirmed = unconfirmed.contains(&container.id);
            let must_inspect = start_unconfirmed
                || container.state == ContainerState::Restarting
                || request.changed.contains(&container.id)
                || postponed.contains(&container.id);
            if request.busy.contains(&container.replica_id)
                && !start_unconfirmed
                && may_be_locked(container, desired)
            {
                container.details = cached.map(|(_, details)| details.clone());
                if must_inspect {
                    self.postponed.insert(container.id.clone());
                }
                continue;
            }
            if let Some((_, details)) = cached.filter(|_| !must_inspect) {
                container.details = Some(details.clone());
                continue;
            }
            let is_optional =
                container.state == ContainerState::Running && !self.inspections.contains_key(&container.id);
            if is_optional && !must_inspect {
                optional_count += 1;
                if optional_count > MAX_OPTIONAL_INSPECTIONS {
                    continue;
                }
            }
            let before = self.inspections.get(&container.id).map(|(_, before)| before);
            // If it was removed meanwhile or the engine is slow, the list is enough.
            if let Ok((mut details, live_health, reference)) = self.engine.details(container, before).await {
                details.resolved_image = match before.and_then(|it| it.resolved_image.clone()) {
                    Some(resolved) => Some(resolved),
                    None => self.engine.resolve_image(&container.image, &reference).await,
                };
                match live_health {
                    Some(health) if start_unconfirmed => {
                        container.state = ContainerState::Running;
                        container.health = health;
                    }
                    Some(_) => {}
                    // It exited before any list showed it running.
                    None => self.engine.forget_start(container),
                }
                container.details = Some(details.clone());
                self.inspections.insert(container.id.clone(), (key, details));
            }
        }
    }
}

/// Whether the step of a busy replica starts or removes this container. The engine answers no inspection meanwhile, which
/// would hold up the drains and the readiness of all other replicas.
fn may_be_locked(container: &Container, desired: Option<&DesiredState>) -> bool {
    let mut specs = desired.iter().flat_map(|desired| &desired.replicas);
    match specs.find(|spec| spec.replica_id == container.replica_id).map(|spec| spec.desired) {
        None | Some(DesiredRun::Absent) => true,
        Some(DesiredRun::Running) => container.state == ContainerState::Created,
        // The first report of a prepared container must say what its image is: the server decides on that.
        Some(DesiredRun::Stopped | DesiredRun::Job | DesiredRun::Unknown) => false,
    }
}

/// Returns the cached containers, or lists them.
async fn containers(engine: &Engine, cached: Option<Containers>) -> Result<Containers, StepError> {
    if let Some(cached) = cached {
        return Ok(cached);
    }
    let options = ListContainersOptions { all: true, ..Default::default() };
    let mut found =
        with_timeout(LIST_TIMEOUT, "list containers", engine.docker.list_containers(Some(options))).await?;
    engine.accept_renamed(&mut found).await?;
    let (mut managed, mut others) = (Vec::new(), Vec::new());
    for summary in found {
        let labelled =
            summary.labels.as_ref().is_some_and(|it| list::is_managed(engine.host(), labels::REPLICA, it));
        match labelled.then(|| list::container(&engine.options.files, summary.clone())).flatten() {
            Some(container) => managed.push(container),
            None => others.extend(foreign::container(summary)),
        }
    }
    managed.sort_by(|item, other| item.id.cmp(&other.id));
    others.sort_by(|item, other| item.name.cmp(&other.name));
    Ok((managed, others))
}

/// Returns the cached networks, or lists them.
async fn networks(engine: &Engine, cached: Option<Networks>) -> Result<Networks, StepError> {
    if let Some(cached) = cached {
        return Ok(cached);
    }
    let call = engine.docker.list_networks(None::<ListNetworksOptions>);
    let found = with_timeout(LIST_TIMEOUT, "list networks", call).await?;
    let mut blocks = Vec::new();
    let named = found.into_iter().filter_map(|item| {
        let (name, labels) = (item.name?, item.labels.unwrap_or_default());
        if !list::is_managed(engine.host(), labels::NETWORK, &labels) {
            let configs = item.ipam.and_then(|ipam| ipam.config).unwrap_or_default();
            blocks.extend(configs.into_iter().filter_map(|it| Some((it.subnet?, name.clone()))));
        }
        Some((name, labels))
    });
    let listed = list::partition(engine.host(), labels::NETWORK, named.collect::<Vec<_>>());
    Ok((listed, crate::used_subnets::all(blocks)))
}

/// Returns the cached volumes, or lists them.
async fn volumes(engine: &Engine, cached: Option<Volumes>) -> Result<Volumes, StepError> {
    if let Some(cached) = cached {
        return Ok(cached);
    }
    let call = engine.docker.list_volumes(None::<ListVolumesOptions>);
    let found = with_timeout(LIST_TIMEOUT, "list volumes", call).await?.volumes.unwrap_or_default();
    let devices =
        found.iter().filter_map(|item| match volume_kind(&item.options.clone().into_iter().collect()) {
            VolumeKind::HostPath(path) => Some((item.name.clone(), path.to_owned())),
            _ => None,
        });
    let devices = devices.collect();
    let mut stamps = Stamps::default();
    for volume in found.iter().filter(|volume| volume.driver == "local" && volume.options.is_empty()) {
        stamps.add_volume(&volume.name, volume.mountpoint.as_ref());
    }
    let named = found.into_iter().map(|item| (item.name, item.labels));
    Ok(Volumes { listed: list::partition(engine.host(), labels::VOLUME, named), devices, stamps })
}

fn existing_containers(containers: &[Container]) -> ExistingContainers {
    containers.iter().map(|item| (item.replica_id.clone(), (item.spec_hash.clone(), item.state))).collect()
}

/// Returns the images of the replicas that still need a container, by name.
fn images_to_check(desired: &DesiredState, existing: &ExistingContainers) -> BTreeMap<String, Image> {
    images_to_check_except(desired, existing, &BTreeSet::new())
}

fn images_to_check_except(
    desired: &DesiredState,
    existing: &ExistingContainers,
    cached: &BTreeSet<String>,
) -> BTreeMap<String, Image> {
    let needs_container = |spec: &&ReplicaSpec| {
        let existing = existing.get(&spec.replica_id);
        let is_current =
            existing.is_some_and(|(hash, state)| *hash == spec.spec_hash && *state != ContainerState::Dead);
        !is_current && matches!(spec.desired, DesiredRun::Running | DesiredRun::Stopped | DesiredRun::Job)
    };
    let missing =
        desired.replicas.iter().filter(needs_container).map(|spec| (pull_name(&spec.image), &spec.image));
    missing.filter(|(name, _)| !cached.contains(name)).map(|(name, image)| (name, image.clone())).collect()
}

/// Returns the images that are present, with their engine names.
async fn find_images(
    engine: &Engine,
    images: BTreeMap<String, Image>,
) -> BTreeMap<String, super::LocalImage> {
    let lookups = images.into_iter().map(|(name, image)| async move {
        let found = engine.find_image(&image).await?;
        Some((name, found))
    });
    let found: Vec<Option<_>> =
        futures_util::stream::iter(lookups).buffer_unordered(MAX_CONCURRENT_LOOKUPS).collect().await;
    found.into_iter().flatten().collect()
}

fn to_observed<T>(result: Result<T, StepError>) -> Observed<T> {
    match result {
        Ok(value) => Observed::Known(value),
        Err(error) => Observed::Unknown(error.text),
    }
}
