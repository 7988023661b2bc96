//! Computes a host's desired state from stored data: the networks and volumes in use, files, replicas in every phase
//! except removal, and the ports and DNS names that route to working replicas.

mod cache;
pub(crate) mod isolation;
pub mod lan;
pub(crate) mod names;
mod namespaces;
mod part;
mod replicas;
mod routes;
mod uploads;

use std::collections::BTreeMap;
use std::fmt::Display;

pub use cache::{HairpinCache, ProbeCache, ProjectCache};
use host_proto::desired::{
    DesiredState, Dns, Egress, File, Gc, Mode, Network, Registry, RegistryAuth, Removals, ReplicaSpec,
    Volume, VolumeOrigin, VolumeState,
};
use host_proto::id::{FileId, HostId, NetworkId, ReplicaId, VolumeId};
use host_proto::secret::Secret;
use hosting_model::hosting::{
    Address, Host, HostMode, NetworkPlacement, Phase, ProjectSnapshot, Release, Replica, Service,
    VolumePlacement,
};
use hosting_model::service::{StorageKind, bind};
use model::RunningTime;
pub use routes::{route_of, routes_of};

use self::part::Part;
use crate::blocks::is_internal;
use crate::host_view::IsolatedNetworks;
use crate::mobility::uses_volume;
use crate::storage::data_sets;

/// DNS zone that only containers can resolve.
pub const DOMAIN: &str = "internal";
/// TTL of DNS answers, in seconds (R59).
pub const TTL_S: u32 = 2;
/// Removal budget for unused networks. It is large because removing a network loses no data, and a leftover subnet
/// blocks the next project that is assigned it. The agent never removes a network that has containers.
const MAX_NETWORK_REMOVALS: u32 = 1_024;

/// Inputs for computing one host's desired state.
#[derive(Debug, Clone)]
pub struct HostInputs<'a, P = ProjectSnapshot> {
    pub host: &'a Host,
    /// The epoch that `generation` belongs to.
    pub epoch: &'a str,
    /// The generation of this state.
    pub generation: u64,
    /// Projects that have something on the host.
    pub projects: &'a [P],
    /// The files that their replicas mount.
    pub files: &'a BTreeMap<FileId, FileContent>,
    /// Credentials for registries.
    pub registries: &'a [RegistryAuth],
    /// Number of replicas on the host that the server does not know. They are removed once the host may remove
    /// anything.
    pub unknown: usize,
}

/// A file as it is sent to a host.
#[derive(Debug, Clone)]
pub struct FileContent {
    /// SHA-256 of the content, in hexadecimal.
    pub sha256: String,
    /// Length in bytes.
    pub size_bytes: u64,
    /// The content in base64.
    pub b64: Secret,
    /// Whether it is a secret.
    pub secret: bool,
}

/// Computes the desired state of a host, without its hashes.
pub fn desired_state<P: std::borrow::Borrow<ProjectSnapshot>>(inputs: &HostInputs<'_, P>) -> DesiredState {
    let projects: Vec<&ProjectSnapshot> = inputs.projects.iter().map(P::borrow).collect();
    let parts: Vec<_> = projects.iter().map(|project| Part::new(project, &projects, inputs.host)).collect();
    let mut state = assemble(inputs, &parts.iter().collect::<Vec<_>>());
    state.replicas = parts.into_iter().flat_map(|part| part.replicas).collect();
    for names in projects.iter().map(|project| names::local(project, &inputs.host.id)) {
        state.dns.records.extend(names.records);
        state.dns.service_addresses.extend(names.service_addresses);
    }
    state
}

/// Joins the parts to a state without replicas and names.
fn assemble<P>(inputs: &HostInputs<'_, P>, parts: &[&Part]) -> DesiredState {
    let mut state = DesiredState::empty(inputs.epoch, inputs.generation);
    state.adopt = inputs.host.adopting;
    state.mode = match inputs.host.mode {
        HostMode::Normal => Mode::Normal,
        HostMode::Cordoned => Mode::Cordoned,
        HostMode::Draining => Mode::Draining,
        HostMode::Maintenance => Mode::Maintenance,
    };
    state.gc = Gc::default();
    state.dns = Dns { domain: DOMAIN.to_owned(), ttl_s: TTL_S, ..Dns::default() };
    state.removals = Removals {
        replicas: saturating_u32(inputs.unknown),
        networks: MAX_NETWORK_REMOVALS,
        ..Removals::default()
    };
    for part in parts {
        state.networks.extend_from_slice(&part.networks);
        state.volumes.extend_from_slice(&part.volumes);
        state.firewall.extend_from_slice(&part.firewall);
        state.takeovers.extend_from_slice(&part.takeovers);
        state.routes.extend_from_slice(&part.routes);
        state.files.extend(part.files.iter().filter_map(|file| content(inputs, file)));
        state.removals.replicas += saturating_u32(part.removing);
        // Ports are cheap to open again, so their removal needs no budget of its own.
        state.removals.routes = u32::MAX;
    }
    if parts.iter().any(|part| part.joins_networks) {
        // The host gets a shared network once. It is internal if any project declares it internal.
        state.networks.sort_by_cached_key(|network| {
            (network.id.clone(), network.egress == Egress::Allow, network.project_id.clone())
        });
        state.networks.dedup_by(|a, b| a.id == b.id);
    }
    // Send a host only the credentials that its own images need.
    let is_needed = |auth: &&RegistryAuth| {
        parts.iter().flat_map(|part| &part.registries).any(|registry| auth.is_for(registry))
    };
    let auth = inputs.registries.iter().filter(is_needed).cloned().collect();
    state.registry = Registry { address: None, auth };
    state.files.sort_by(|a, b| a.id.cmp(&b.id));
    state.files.dedup_by(|a, b| a.id == b.id);
    state
}

fn content<P>(inputs: &HostInputs<'_, P>, file_use: &replicas::FileUse) -> Option<File> {
    let content = inputs.files.get(&file_use.file)?;
    Some(File {
        id: file_use.id.clone(),
        sha256: content.sha256.clone(),
        size_bytes: content.size_bytes,
        inline_b64: Some(content.b64.clone()),
        mode: file_use.access.mode,
        uid: file_use.access.uid,
        gid: file_use.access.gid,
        secret: content.secret,
    })
}

fn network(project: &ProjectSnapshot, placement: &NetworkPlacement) -> Network {
    Network {
        id: placement.engine_id().clone(),
        name: network_name(&project.project.name, placement),
        bridge: bridge(placement.engine_id()),
        project_id: project.project.id.clone(),
        project: project.project.name.clone(),
        subnet: placement.subnet.to_string(),
        gateway: placement.gateway(),
        mtu: placement.spec.mtu,
        egress: if is_internal(project, placement) { Egress::Deny } else { Egress::Allow },
        trusted_interface: None,
        internal_dns: true,
    }
}

/// The engine's name for a network of a project.
pub fn network_name(project: &str, placement: &NetworkPlacement) -> String {
    match &placement.spec.joined {
        Some(joined) => joined.name.clone(),
        None => format!("muster-{project}-{}-{}", placement.spec.name, id_suffix(placement.id.as_str())),
    }
}

/// Returns a replica of a release as it would be sent to a host, with the longest number and addresses.
pub(crate) fn probe(
    project: &ProjectSnapshot,
    service: &Service,
    release: &Release,
    host: &Host,
) -> ReplicaSpec {
    let address =
        || Address { network_id: NetworkId::generate(0, [0; 10]), ip: std::net::Ipv4Addr::BROADCAST };
    let replica = Replica {
        id: ReplicaId::generate(0, [0; 10]),
        service_id: service.id.clone(),
        release_id: release.id.clone(),
        host_id: host.id.clone(),
        number: hosting_model::service::MAX_REPLICAS,
        phase: Phase::Preparing,
        phase_since: RunningTime(0),
        addresses: release.spec.shared.networks.iter().map(|_| address()).collect(),
        created_at: RunningTime(0),
        report: None,
        reported_since: None,
        history: Default::default(),
    };
    replicas::replica(project, service, release, &replica, host).spec
}

/// Returns the networks in a state that have no external access.
pub fn internal_networks(state: &DesiredState) -> IsolatedNetworks {
    let internal = state.networks.iter().filter(|network| network.egress != Egress::Allow);
    internal.map(|network| network.id.clone()).collect()
}

/// A volume that is marked for deletion stays present. Only [`crate::trash`] deletes one.
fn volume(project: &ProjectSnapshot, placement: &VolumePlacement) -> Volume {
    let needs_proof = data_sets::needs_proof(project, placement);
    Volume {
        id: placement.id.clone(),
        name: engine_volume_name(project, placement),
        origin: volume_origin(project, placement),
        uploads: uploads::volume_uploads(project, placement),
        driver: placement.spec.driver.clone().unwrap_or_else(|| "local".to_owned()),
        options: placement.spec.options.clone(),
        state: VolumeState::Present,
        delete_confirmation: None,
        owner_service_id: None,
        incarnation: placement.spec.is_local().then_some(placement.state.incarnation),
        data_set: needs_proof.then(|| placement.data_set()),
        has_data: needs_proof
            && data_sets::is_expected(placement)
            && !is_needed_by_restore(project, placement),
    }
}

/// Whether a restore needs the host to create a volume again, although its data is gone.
fn is_needed_by_restore(project: &ProjectSnapshot, placement: &VolumePlacement) -> bool {
    // The job that loads a dump mounts its service's other volumes. The service itself waits for a lost one.
    if placement.state.lost {
        return project.volumes.iter().any(|other| other.state.loader.is_some() && !other.pending_deletion);
    }
    placement.spec.name.is_live_named(bind::DATA_VOLUME)
        && is_restoring_directory(project, &placement.host_id)
}

/// How the host finds a volume. `None` stands for a private volume, which the host creates if it is missing.
fn volume_origin(project: &ProjectSnapshot, placement: &VolumePlacement) -> Option<VolumeOrigin> {
    let VolumePlacement { spec, state, .. } = placement;
    let is_named = placement.storage() != StorageKind::Anonymous;
    let is_host_path = placement.storage() == StorageKind::HostPath;
    // Hosts let no container mount a private volume by name, and a move creates containers before its switch.
    if is_move_target(placement) && is_named && !is_host_path {
        return None;
    }
    // The job that loads a dump also mounts its volume before the switch.
    if state.loader.is_some() && is_named {
        return None;
    }
    // A restored directory needs this volume, even on a host that has lost it.
    if spec.name.is_live_named(bind::DATA_VOLUME) && is_restoring_directory(project, &placement.host_id) {
        return None;
    }
    let origin = spec.engine_name.as_ref().map(|(origin, _)| *origin);
    let had_data = !state.claims.is_empty() || spec.name.is_replaced();
    // A host never creates an external volume, so it cannot hide the loss of this data behind an empty one.
    if had_data && origin != Some(VolumeOrigin::Anonymous) && !is_mounted(project, placement) {
        return Some(VolumeOrigin::External);
    }
    if origin.is_some() && has_own_name(project, placement) {
        return None;
    }
    origin
}

/// Whether a move is filling this volume.
fn is_move_target(volume: &VolumePlacement) -> bool {
    volume.spec.name.is_restoring() && volume.state.moving.is_some()
}

fn is_restoring_directory(project: &ProjectSnapshot, host: &HostId) -> bool {
    let mut local =
        project.volumes.iter().filter(|volume| volume.host_id == *host && !volume.pending_deletion);
    local.any(|volume| volume.spec.name.is_restoring() && volume.storage().is_bind_mount())
}

fn is_mounted(project: &ProjectSnapshot, volume: &VolumePlacement) -> bool {
    let mut local = project
        .containers()
        .filter(|replica| replica.host_id == volume.host_id && replica.phase != Phase::Removing);
    local.any(|replica| uses_volume(project, replica, &volume.spec.name))
}

/// Whether a volume has the private name that it was created with. One that was set aside has recorded that name.
pub fn has_own_name(project: &ProjectSnapshot, placement: &VolumePlacement) -> bool {
    engine_volume_name(project, placement)
        == volume_name(&project.project.name, &placement.spec.name, &placement.id)
}

/// The name that a volume has in the engine.
pub fn engine_volume_name(project: &ProjectSnapshot, placement: &VolumePlacement) -> String {
    match &placement.spec.engine_name {
        Some((_, name)) => name.clone(),
        None => volume_name(&project.project.name, &placement.spec.name, &placement.id),
    }
}

/// The engine's name for a volume of a project.
pub(crate) fn volume_name(project: &str, volume: impl Display, id: &VolumeId) -> String {
    format!("muster-{project}-{volume}-{}", id_suffix(id.as_str()))
}

/// Returns a network's interface name: at most 15 bytes, with a prefix that the firewall recognises.
pub fn bridge(id: &NetworkId) -> String {
    format!("mst{}", &crate::hash::spec_hash(id.as_str(), [])[..10])
}

/// Returns the end of an ID in lower case, which is enough to distinguish objects with the same name.
pub(crate) fn id_suffix(id: &str) -> String {
    let from = id.len().saturating_sub(6);
    id.get(from..).unwrap_or(id).to_ascii_lowercase()
}

/// The name of a replica's container.
pub fn container_name(project: &str, service: &str, number: u32, id: &ReplicaId) -> String {
    format!("{project}-{service}-{number}-{}", id_suffix(id.as_str()))
}

fn saturating_u32(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
