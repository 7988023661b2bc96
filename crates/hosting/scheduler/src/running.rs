//! The inverse of [`crate::desired`]: derives projects from the states that hosts have from a lost server. IDs, names and
//! addresses are kept, so the states that follow from the result change no container, network or volume.

mod container;
mod networks;
mod storage;

use std::collections::{BTreeMap, BTreeSet};

use host_proto::DesiredState;
use host_proto::desired::telemetry::Telemetry;
use host_proto::desired::{
    DesiredRun, Domain, Kind, Mode, MountSource, ReplicaSpec, RestartPolicy, UpdateOrder,
};
use host_proto::id::{ProjectId, ReleaseId, ReplicaId, ServiceId};
use hosting_model::hosting::{Host, Phase, Project, ProjectSnapshot, Release, Replica, Service};
use hosting_model::service::{
    Condition, Dependency, FORMAT, Order, Placement, Reservation, Scale, ServiceSpec, SharedResources,
    Update, is_name, is_resource_name,
};
use model::RunningTime;
pub use networks::is_closed_to_lan;
pub use storage::MountedFile;

use crate::hash::{container_hash, spec_hash};
use crate::{HostInputs, desired_state};

/// The author of derived releases.
pub const AUTHOR: &str = "takeover";

/// A host with the last state that it applied.
#[derive(Debug, Clone, Copy)]
pub struct HostState<'a> {
    pub host: &'a Host,
    pub state: &'a DesiredState,
}

/// A replica in a host's state.
#[derive(Debug, Clone, Copy)]
pub struct Container<'a> {
    pub host: &'a Host,
    pub state: &'a DesiredState,
    pub spec: &'a ReplicaSpec,
}

/// A project as its containers show it.
#[derive(Debug, Clone)]
pub struct Rebuilt {
    pub snapshot: ProjectSnapshot,
    pub files: Vec<MountedFile>,
    /// Whether a Compose file declared them is unknown, so they are added like manual ones, which a deployment keeps.
    pub domains: Vec<(ServiceId, Domain)>,
}

/// Why a project cannot be derived from its containers.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Underivable {
    /// A part that no server would have sent.
    #[error("the host's state has no valid {0}")]
    Invalid(&'static str),
    /// A volume may be half loaded, so only a person can choose.
    #[error("the server was lost while it replaced the project's data")]
    Restoring,
}

/// The names of the projects that have containers.
pub fn project_names<'a>(hosts: &[HostState<'a>]) -> BTreeSet<&'a str> {
    hosts.iter().flat_map(|host| &host.state.replicas).map(|spec| spec.project.as_str()).collect()
}

/// A project's containers, apart from those of job runs and those that are not wanted any more.
pub fn containers<'a>(project: &str, hosts: &[HostState<'a>]) -> Vec<Container<'a>> {
    let mut all = Vec::new();
    for &HostState { host, state } in hosts {
        for spec in state.replicas.iter().filter(|spec| spec.project == project) {
            if matches!(spec.desired, DesiredRun::Running | DesiredRun::Stopped) {
                all.push(Container { host, state, spec });
            }
        }
    }
    all
}

/// Those of a project's containers that are derived. A Collector needs its server's configuration, and an update that
/// has only created a container is given up.
pub fn derivable<'a>(project: &str, hosts: &[HostState<'a>]) -> Vec<Container<'a>> {
    let mut all = containers(project, hosts);
    all.retain(|container| container.spec.telemetry != Some(Telemetry::Collector));
    let running = all.iter().filter(|container| container.spec.desired == DesiredRun::Running);
    let served: BTreeSet<ServiceId> = running.map(|container| container.spec.service_id.clone()).collect();
    all.retain(|container| !container.is_idle() || !served.contains(&container.spec.service_id));
    all
}

impl Container<'_> {
    /// Whether it has completed or has yet to start. Maintenance stops the others too.
    fn is_idle(&self) -> bool {
        self.spec.desired == DesiredRun::Stopped && self.state.mode != Mode::Maintenance
    }
}

/// Whether a stored project has exactly these containers, with the same releases and volumes. A record that is older than
/// a deployment, a move or a restore does not.
pub fn agrees_with(project: &ProjectSnapshot, containers: &[Container<'_>]) -> bool {
    let stored = project.replicas.iter().filter(|replica| replica.phase != Phase::Removing);
    stored.count() == containers.len() && containers.iter().all(|container| has_container(project, container))
}

/// Whether a stored project has a container, and gives it the volumes that it has mounted.
pub fn has_container(project: &ProjectSnapshot, container: &Container<'_>) -> bool {
    let Some(replica) = project.replica(&container.spec.replica_id) else { return false };
    if replica.release_id != container.spec.release_id || replica.host_id != container.host.id {
        return false;
    }
    container.spec.mounts.iter().all(|mount| {
        let MountSource::Volume { volume_id } = &mount.source else { return true };
        project.volumes.iter().any(|volume| volume.id == *volume_id && volume.spec.name.is_live())
    })
}

/// Derives a project. `recorded` is its ID, if a record has given it.
pub fn rebuild(
    name: &str,
    recorded: Option<ProjectId>,
    hosts: &[HostState<'_>],
    pool: hosting_model::hosting::Subnet,
    now: RunningTime,
) -> Result<Rebuilt, Underivable> {
    if !is_name(name) {
        return Err(Underivable::Invalid("project name"));
    }
    let all = derivable(name, hosts);
    if all.iter().any(|container| crate::desired::isolation::is_cut_off(container.spec)) {
        return Err(Underivable::Restoring);
    }
    let project = Project {
        id: recorded.or_else(|| networks::project_id(name, &all)).ok_or(Underivable::Invalid("container"))?,
        name: name.to_owned(),
        networks: Vec::new(),
        volumes: Vec::new(),
        created_at: now,
        version: 1,
        classification: Default::default(),
    };
    let mut rebuilt = Rebuilt { snapshot: empty(project), files: Vec::new(), domains: Vec::new() };
    for container in &all {
        let addresses = networks::place(&mut rebuilt.snapshot, container, &all, pool)?;
        rebuilt.snapshot.replicas.push(replica(container, addresses, now));
        storage::place(&mut rebuilt, container, now)?;
    }
    let mut by_release: BTreeMap<&ReleaseId, Vec<Container<'_>>> = BTreeMap::new();
    for container in &all {
        by_release.entry(&container.spec.release_id).or_default().push(*container);
    }
    // IDs sort by time. Of an unfinished update's two releases, the earlier one is known to work, and stays current.
    for of_release in by_release.values() {
        add_release(&mut rebuilt, of_release, &all, now)?;
    }
    rebuilt.snapshot.services.sort_by(|one, other| one.name.cmp(&other.name));
    rebuilt.domains = domains(&rebuilt.snapshot, hosts);
    storage::claim(&mut rebuilt.snapshot);
    keep_containers(&mut rebuilt.snapshot, hosts);
    Ok(rebuilt)
}

const fn empty(project: Project) -> ProjectSnapshot {
    ProjectSnapshot {
        project,
        services: Vec::new(),
        releases: BTreeMap::new(),
        replicas: Vec::new(),
        jobs: Vec::new(),
        networks: Vec::new(),
        volumes: Vec::new(),
        deployment: None,
        adoption: None,
    }
}

fn replica(
    container: &Container<'_>,
    addresses: Vec<hosting_model::hosting::Address>,
    now: RunningTime,
) -> Replica {
    Replica {
        id: container.spec.replica_id.clone(),
        service_id: container.spec.service_id.clone(),
        release_id: container.spec.release_id.clone(),
        host_id: container.host.id.clone(),
        number: container.spec.number,
        phase: Phase::Serving,
        phase_since: now,
        addresses,
        created_at: now,
        report: None,
        reported_since: None,
        history: Default::default(),
    }
}

fn add_release(
    rebuilt: &mut Rebuilt,
    containers: &[Container<'_>],
    all: &[Container<'_>],
    now: RunningTime,
) -> Result<(), Underivable> {
    let first = containers.first().ok_or(Underivable::Invalid("container"))?;
    let sent = first.spec;
    if !is_resource_name(&sent.service) {
        return Err(Underivable::Invalid("service name"));
    }
    let snapshot = &mut rebuilt.snapshot;
    let siblings: Vec<_> =
        all.iter().filter(|other| other.spec.service_id == sent.service_id).copied().collect();
    let ports = networks::ports(&siblings);
    let mut container = container::derive(sent, &ports)?;
    container.networks = networks::attachments(snapshot, first, &siblings);
    let files = storage::mount(snapshot, first, &mut container)?;
    let is_restarted = sent.restart.policy == RestartPolicy::UnlessStopped;
    let spec = ServiceSpec {
        format: FORMAT,
        shared: SharedResources::of(&container, &snapshot.project.networks, &snapshot.project.volumes),
        scale: scale(&siblings, containers),
        placement: Placement {
            reserve: Reservation { cpu_millis: None, memory_bytes: sent.resources.memory_reserved_bytes },
            // Its placement rules are lost, and it must not gain access to another host by a failover.
            host: (sent.host_access && siblings.iter().all(|other| other.host.id == first.host.id))
                .then(|| first.host.name.clone()),
            direct_addresses: !networks::has_stable_address(&siblings),
            ..Placement::default()
        },
        update: Update::new(match sent.update_order {
            UpdateOrder::StartFirst => Order::StartFirst,
            UpdateOrder::StopFirst | UpdateOrder::Unknown => Order::StopFirst,
        }),
        ports,
        domains: Vec::new(),
        depends_on: dependencies(sent, all),
        one_shot: !is_restarted && containers.iter().all(Container::is_idle),
        host_access: sent.host_access,
        image_pins: image_pins(&container, containers),
        jobs: BTreeMap::new(),
        canary: None,
        image_updates: Default::default(),
        backup: None,
        rehearse: Default::default(),
        preview_password: None,
        inherited_hashes: BTreeMap::new(),
        container,
    };
    let earlier = snapshot.releases.values().filter(|release| release.service_id == sent.service_id).count();
    let release = Release {
        id: sent.release_id.clone(),
        service_id: sent.service_id.clone(),
        number: u32::try_from(earlier + 1).unwrap_or(u32::MAX),
        container_hash: container_hash(&spec.container, &files)
            .map_err(|_| Underivable::Invalid("container"))?,
        spec,
        files,
        author: AUTHOR.to_owned(),
        message: "Rebuilt from its containers".to_owned(),
        created_at: now,
    };
    if earlier == 0 {
        snapshot.services.push(Service {
            id: sent.service_id.clone(),
            project_id: snapshot.project.id.clone(),
            name: sent.service.clone(),
            current: Some(release.id.clone()),
            created_at: now,
        });
    }
    snapshot.releases.insert(release.id.clone(), release);
    Ok(())
}

fn scale(of_service: &[Container<'_>], of_release: &[Container<'_>]) -> Scale {
    let numbers = |containers: &[Container<'_>]| {
        containers.iter().map(|container| container.spec.number).collect::<BTreeSet<_>>().len()
    };
    if of_release.iter().any(|container| container.spec.kind == Kind::Singleton) {
        return Scale::Singleton;
    }
    // Only a global service has one number on several hosts.
    if numbers(of_release) < of_release.len() {
        return Scale::Global;
    }
    Scale::Replicas { count: u32::try_from(numbers(of_service)).unwrap_or(u32::MAX) }
}

fn dependencies(spec: &ReplicaSpec, all: &[Container<'_>]) -> Vec<Dependency> {
    let awaited = all.iter().filter(|other| spec.boot_after.contains(&other.spec.service_id));
    let names: BTreeSet<&String> = awaited.map(|other| &other.spec.service).collect();
    names
        .into_iter()
        .map(|name| Dependency { service: name.clone(), condition: Condition::Started })
        .collect()
}

/// A digest may be the ID of a local image, so each is pinned only on its host.
fn image_pins(
    derived: &hosting_model::service::ContainerSpec,
    containers: &[Container<'_>],
) -> BTreeMap<String, String> {
    if derived.image.digest().is_some() {
        return BTreeMap::new();
    }
    let pin = |container: &Container<'_>| {
        Some((container.host.id.to_string(), container.spec.image.digest.clone()?))
    };
    containers.iter().filter_map(pin).collect()
}

fn domains(project: &ProjectSnapshot, hosts: &[HostState<'_>]) -> Vec<(ServiceId, Domain)> {
    let mut by_key = BTreeMap::new();
    for route in hosts.iter().flat_map(|host| &host.state.ingress).flat_map(|ingress| &ingress.routes) {
        if project.services.iter().any(|service| service.id == route.service_id) {
            by_key.insert(route.domain.key(), (route.service_id.clone(), route.domain.clone()));
        }
    }
    by_key.into_values().collect()
}

/// A container whose release was derived exactly has the hash that it runs with. The others inherit theirs.
fn keep_containers(project: &mut ProjectSnapshot, hosts: &[HostState<'_>]) {
    for difference in differing_hashes(project, hosts) {
        // No Compose file gives this hash, so a deployment replaces the containers in its usual way.
        if let Some(release) = project.releases.get_mut(&difference.release) {
            release.container_hash = spec_hash(release.id.as_str(), []);
        }
    }
    for difference in differing_hashes(project, hosts) {
        if let Some(release) = project.releases.get_mut(&difference.release) {
            release.spec.inherited_hashes.insert(difference.computed, difference.running);
        }
    }
}

struct DifferingHash {
    release: ReleaseId,
    computed: String,
    running: String,
}

fn differing_hashes(project: &ProjectSnapshot, hosts: &[HostState<'_>]) -> Vec<DifferingHash> {
    let mut differing = Vec::new();
    for &HostState { host, state } in hosts {
        let running: BTreeMap<&ReplicaId, &String> =
            state.replicas.iter().map(|spec| (&spec.replica_id, &spec.spec_hash)).collect();
        let inputs = HostInputs {
            host,
            epoch: &state.epoch,
            generation: state.generation,
            projects: std::slice::from_ref(project),
            files: &BTreeMap::new(),
            registries: &[],
            unknown: 0,
        };
        for computed in desired_state(&inputs).replicas {
            if let Some(&hash) = running.get(&computed.replica_id)
                && *hash != computed.spec_hash
            {
                differing.push(DifferingHash {
                    release: computed.release_id,
                    computed: computed.spec_hash,
                    running: hash.clone(),
                });
            }
        }
    }
    differing
}
