//! Allocates IDs and addresses for the scheduler's changes. Only the controller allocates, so whatever it finds free is
//! still free when it writes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use host_proto::desired::SERVICE_ADDRESSES;
use host_proto::id::{HostId, NetworkId, ReplicaId, ServiceId, VolumeId};
use hosting_model::hosting::{
    Address, Adoption, DeploymentId, NetworkPlacement, Phase, ProjectSnapshot, Release, Replica,
    VolumePlacement,
};
use hosting_model::service::{JoinedNetwork, NetworkSpec};
use hosting_store::ProjectWrite;
use model::RunningTime;
use scheduler::address::free_aliasable_ip;
use scheduler::blocks::{existing_network, subnet_conflict};
use scheduler::leftover::{Leftover, find_leftover};
use scheduler::place::undefined_reference;
use scheduler::{Change, HostView, stable};
use store::StoreError;

use super::Services;

/// In a stop-first update a replica keeps its addresses, for clients that resolved its name once.
fn previous_addresses(
    snapshot: &ProjectSnapshot,
    service: &ServiceId,
    number: u32,
    phase: Phase,
) -> Vec<Address> {
    let previous =
        snapshot.replicas_of(service).filter(|it| it.number == number && phase == Phase::Preparing);
    previous.flat_map(|it| it.addresses.clone()).collect()
}

/// Resources allocated in the current step.
#[derive(Default)]
struct Allocations {
    networks: Vec<NetworkPlacement>,
    volumes: Vec<VolumePlacement>,
    /// By network. The search for a free address continues after the last one.
    addresses: BTreeMap<NetworkId, Vec<Ipv4Addr>>,
    writes: Vec<ProjectWrite>,
}

impl Services {
    /// Allocates resources for `changes` and returns the resulting writes.
    pub async fn allocate(
        &self,
        snapshot: &ProjectSnapshot,
        hosts: &[HostView],
        changes: Vec<Change>,
        now: RunningTime,
    ) -> Result<Vec<ProjectWrite>, StoreError> {
        let mut allocations = Allocations { volumes: snapshot.volumes.clone(), ..Allocations::default() };
        let deployment = snapshot.deployment.as_ref().map(|it| it.id);
        for change in changes {
            let write = match change {
                Change::Add { service_id, release_id, number, host_id, phase } => {
                    let Some(release) = snapshot.releases.get(&release_id) else { continue };
                    let Some(host) = hosts.iter().find(|view| view.host.id == host_id) else { continue };
                    // Never send a replica to a host without everything that its release references.
                    if let Some(missing) = undefined_reference(release) {
                        tracing::error!(host = %host_id, "cannot create a replica: {missing}");
                        continue;
                    }
                    self.allocate_volumes(snapshot, release, host, &mut allocations, now)?;
                    let previous = previous_addresses(snapshot, &service_id, number, phase);
                    let addresses =
                        self.allocate_addresses(snapshot, release, host, &previous, &mut allocations).await?;
                    let Some(addresses) = addresses else {
                        tracing::error!(host = %host_id, "no free addresses for another network or replica");
                        continue;
                    };
                    ProjectWrite::AddReplica(Box::new(Replica {
                        id: ReplicaId::generate(unsigned_millis(now), random()?),
                        service_id,
                        release_id,
                        host_id,
                        number,
                        phase,
                        phase_since: now,
                        addresses,
                        created_at: now,
                        report: None,
                        reported_since: None,
                        history: Default::default(),
                    }))
                }
                Change::Phase { replica_id, phase } => ProjectWrite::Phase(replica_id, phase),
                Change::Adopt { replica_id, release_id } => ProjectWrite::SetRelease(replica_id, release_id),
                Change::PinImage { release_id, scope, digest } => {
                    ProjectWrite::PinImage(release_id, scope, digest)
                }
                Change::RecordVolume { host_id, spec } => {
                    ProjectWrite::PutVolume(new_volume_placement(snapshot, host_id, spec, now)?)
                }
                Change::EndAdoption { succeeded } => {
                    end_adoption(snapshot, succeeded, &mut allocations.writes)
                }
                Change::Forget(id) => ProjectWrite::DeleteReplica(id),
                Change::ReleaseSubnet { network_id, .. } => {
                    let Some(placement) = snapshot.networks.iter().find(|it| it.id == network_id) else {
                        continue;
                    };
                    self.live.record_refused_subnet(&placement.host_id, placement.subnet);
                    ProjectWrite::RemoveNetwork(network_id)
                }
                Change::Item { .. }
                | Change::Canary { .. }
                | Change::Deployment { .. }
                | Change::Watch(_) => {
                    let Some(write) = deployment.and_then(|id| deployment_write(id, change)) else {
                        continue;
                    };
                    write
                }
            };
            allocations.writes.push(write);
        }
        let is_network = |it: &_| matches!(it, ProjectWrite::PutNetwork(_) | ProjectWrite::RemoveNetwork(_));
        if allocations.writes.iter().any(is_network) {
            self.topology.invalidate();
        }
        Ok(allocations.writes)
    }

    /// Returns the networks whose stable addresses change once `writes` are stored. They are written together with a
    /// new replica, so that clients never resolve the replica's own address first.
    pub(super) async fn with_stable_addresses(
        &self,
        snapshot: &ProjectSnapshot,
        writes: &[ProjectWrite],
        now: RunningTime,
    ) -> Result<Vec<NetworkPlacement>, StoreError> {
        let mut snapshot = std::borrow::Cow::Borrowed(snapshot);
        for write in writes {
            match write {
                ProjectWrite::AddReplica(replica) => snapshot.to_mut().replicas.push((**replica).clone()),
                ProjectWrite::PutNetwork(placement) => snapshot.to_mut().networks.push(placement.clone()),
                ProjectWrite::RemoveNetwork(id) => snapshot.to_mut().networks.retain(|it| it.id != *id),
                _ => {}
            }
        }
        let mut changed = Vec::new();
        for placement in &snapshot.networks {
            let host = &placement.host_id;
            let mut used: BTreeSet<Ipv4Addr> = used_addresses(&snapshot, host).collect();
            if self.live.has_feature(host, SERVICE_ADDRESSES) != Some(true)
                || !stable::is_due(&snapshot, placement, &used)
            {
                continue;
            }
            used.extend(self.live.unknown_addresses(host));
            let others = self.store.shared_projects_on(host.clone()).await?;
            for other in others.iter().filter(|it| it.project.id != snapshot.project.id) {
                used.extend(used_addresses(other, host).chain(stable_addresses(other, host)));
            }
            let mut next = placement.clone();
            next.spec.stable = stable::assign(&snapshot, placement, &used, now);
            changed.extend((next != *placement).then_some(next));
        }
        Ok(changed)
    }

    /// Places a release's volumes on the host of its first replica. An unknown volume that already exists there is
    /// adopted with its ID.
    fn allocate_volumes(
        &self,
        snapshot: &ProjectSnapshot,
        release: &Release,
        view: &HostView,
        allocations: &mut Allocations,
        now: RunningTime,
    ) -> Result<(), StoreError> {
        let host = &view.host.id;
        for spec in &release.spec.shared.volumes {
            let is_match = |it: &VolumePlacement| {
                it.spec.name == spec.name && it.host_id == *host && !it.pending_deletion
            };
            if allocations.volumes.iter().any(is_match) {
                continue;
            }
            let mut placement = new_volume_placement(snapshot, host.clone(), spec.clone(), now)?;
            if let Leftover::Found(_, it) = find_leftover(snapshot, &spec.name, std::slice::from_ref(view)) {
                tracing::warn!(%host, "{} adopts volume {}", snapshot.project.name, it.name);
                placement.id = it.volume_id.clone();
                placement.spec.engine_name = None;
            }
            allocations.volumes.push(placement.clone());
            allocations.writes.push(ProjectWrite::PutVolume(placement));
        }
        let Some(service) = snapshot.services.iter().find(|it| it.id == release.service_id) else {
            return Ok(());
        };
        for (volume, path) in release.spec.claims() {
            if let Some(placement) = allocations
                .volumes
                .iter_mut()
                .find(|it| it.spec.name == volume && it.host_id == *host && !it.pending_deletion)
                && scheduler::storage::review::claim(&mut placement.spec, &service.name, release, path)
            {
                allocations.writes.push(ProjectWrite::PutVolume(placement.clone()));
            }
        }
        Ok(())
    }

    /// Allocates an address on each of a release's networks. Returns `None` if one is exhausted.
    async fn allocate_addresses(
        &self,
        snapshot: &ProjectSnapshot,
        release: &Release,
        view: &HostView,
        previous: &[Address],
        allocations: &mut Allocations,
    ) -> Result<Option<Vec<Address>>, StoreError> {
        let mut addresses = Vec::new();
        let is_shared = |spec: &NetworkSpec| {
            let own = existing_network(snapshot, &view.host.id, &spec.name).map(|it| it.subnet);
            let name = spec.global_name(&snapshot.project.name);
            view.subnets.shared.iter().any(|(other, subnet)| *other == name || Some(*subnet) == own)
        };
        let neighbours = match release.spec.shared.networks.iter().any(is_shared) {
            true => self.store.projects_on(view.host.id.clone()).await?,
            false => Vec::new(),
        };
        // After a restore, a host runs containers that got their addresses after the backup.
        let unknown = self.live.unknown_addresses(&view.host.id);
        for spec in &release.spec.shared.networks {
            let Some(placement) = Self::allocate_network(snapshot, spec, view, &neighbours, allocations)?
            else {
                return Ok(None);
            };
            let attachment = release.spec.container.networks.iter().find(|it| it.network == spec.name);
            let previous_ip = previous
                .iter()
                .find(|it| it.network_id == placement.id && !unknown.contains(&it.ip))
                .map(|it| it.ip);
            if let Some(ip) = attachment.and_then(|it| it.ipv4_address).or(previous_ip) {
                addresses.push(Address { network_id: placement.id, ip });
                continue;
            }
            let allocated = allocations.addresses.get(&placement.id).map(Vec::as_slice).unwrap_or_default();
            let mut used: BTreeSet<Ipv4Addr> = allocated.iter().chain(&unknown).copied().collect();
            used.extend(neighbours.iter().chain([snapshot]).flat_map(|it| used_addresses(it, &view.host.id)));
            used.insert(placement.gateway());
            let after = match allocated.last() {
                Some(ip) => Some(*ip),
                None => self.store.last_address(placement.id.clone()).await?,
            };
            // A stable address is reused only when the subnet is otherwise full.
            let reserved =
                neighbours.iter().chain([snapshot]).flat_map(|it| stable_addresses(it, &view.host.id));
            let free = free_aliasable_ip(placement.subnet, &reserved.chain(used.clone()).collect(), after);
            let Some(ip) = free.or_else(|| free_aliasable_ip(placement.subnet, &used, after)) else {
                return Ok(None);
            };
            allocations.addresses.entry(placement.id.clone()).or_default().push(ip);
            addresses.push(Address { network_id: placement.id, ip });
        }
        Ok(Some(addresses))
    }

    /// Returns a network's placement on a host. An existing one is kept, even if its spec changed, unless its subnet
    /// conflicts with another.
    fn allocate_network(
        snapshot: &ProjectSnapshot,
        spec: &NetworkSpec,
        view: &HostView,
        neighbours: &[ProjectSnapshot],
        allocations: &mut Allocations,
    ) -> Result<Option<NetworkPlacement>, StoreError> {
        let host = &view.host.id;
        if let Some(placement) =
            allocations.networks.iter().find(|it| it.spec.name == spec.name && it.host_id == *host)
        {
            return Ok(Some(placement.clone()));
        }
        if let Some(placement) = existing_network(snapshot, host, &spec.name) {
            let Some(reason) = subnet_conflict(snapshot, view, placement) else {
                return Ok(Some(placement.clone()));
            };
            let name = &spec.name;
            tracing::warn!(%host, "assigning a new subnet to network {name} of {}: {reason}",
                snapshot.project.name);
            allocations.writes.push(ProjectWrite::RemoveNetwork(placement.id.clone()));
        }
        let mut blocks = view.subnets.clone();
        blocks.managed.extend(allocations.networks.iter().map(|it| it.subnet));
        blocks.local.extend(snapshot.project.networks.iter().filter_map(NetworkSpec::fixed_subnet));
        let shared = view.subnets.shared.get(&spec.global_name(&snapshot.project.name)).copied();
        let Some(subnet) = shared.or(spec.fixed_subnet()).or_else(|| blocks.next()) else { return Ok(None) };
        let mut spec = spec.clone();
        let mut others = neighbours
            .iter()
            .flat_map(|it| it.networks.iter().map(|placement| (&it.project.name, placement)));
        if let Some((owner, other)) = others.find(|(_, it)| it.host_id == *host && Some(it.subnet) == shared)
        {
            spec.joined = Some(JoinedNetwork {
                id: other.engine_id().clone(),
                name: scheduler::desired::network_name(owner, other),
            });
            spec.gateway = other.spec.gateway;
            spec.mtu = other.spec.mtu;
        }
        let placement = NetworkPlacement {
            id: NetworkId::generate(unsigned_millis(server_base::clock::now()), random()?),
            project_id: snapshot.project.id.clone(),
            host_id: host.clone(),
            spec,
            subnet,
        };
        allocations.networks.push(placement.clone());
        allocations.writes.push(ProjectWrite::PutNetwork(placement.clone()));
        Ok(Some(placement))
    }
}

/// Returns the write for a change of a deployment's own records.
fn deployment_write(id: DeploymentId, change: Change) -> Option<ProjectWrite> {
    match change {
        Change::Item { service_id, outcome } => Some(ProjectWrite::Item(id, service_id, outcome)),
        Change::Canary { service_id, stages } => Some(ProjectWrite::Canary(id, service_id, stages)),
        Change::Deployment { state, reason } => Some(ProjectWrite::Deployment(id, state, reason)),
        Change::Watch(watch) => Some(ProjectWrite::Watch(id, watch)),
        _ => None,
    }
}

/// After a failure the volumes belong to Docker Compose again, so removing the project must not touch them.
fn end_adoption(snapshot: &ProjectSnapshot, succeeded: bool, writes: &mut Vec<ProjectWrite>) -> ProjectWrite {
    let host = snapshot.adoption.as_ref().map(|it| &it.host_id);
    let returned = snapshot
        .volumes
        .iter()
        .filter(|it| !succeeded && Some(&it.host_id) == host && it.spec.engine_name.is_some());
    writes.extend(ProjectWrite::confirmed(
        returned.map(|it| ProjectWrite::AbandonVolume(it.id.clone())).collect(),
    ));
    ProjectWrite::Adoption(
        snapshot.adoption.clone().filter(|_| succeeded).map(|it| Adoption { pending: None, ..it }),
    )
}

pub(super) fn new_volume_placement(
    snapshot: &ProjectSnapshot,
    host_id: HostId,
    spec: hosting_model::service::VolumeSpec,
    now: RunningTime,
) -> Result<VolumePlacement, StoreError> {
    let id = VolumeId::generate(unsigned_millis(now), random()?);
    Ok(VolumePlacement {
        id,
        project_id: snapshot.project.id.clone(),
        host_id,
        spec,
        pending_deletion: false,
        created_at: now,
    })
}

/// Returns the addresses that a project's replicas use on a host, and the fixed ones that its releases request.
fn used_addresses<'a>(snapshot: &'a ProjectSnapshot, host: &'a HostId) -> impl Iterator<Item = Ipv4Addr> {
    let local = snapshot.containers().filter(move |it| it.host_id == *host).flat_map(|it| &it.addresses);
    let fixed = snapshot
        .releases
        .values()
        .flat_map(|it| &it.spec.container.networks)
        .filter_map(|it| it.ipv4_address);
    local.map(|it| it.ip).chain(fixed)
}

fn stable_addresses<'a>(snapshot: &'a ProjectSnapshot, host: &'a HostId) -> impl Iterator<Item = Ipv4Addr> {
    snapshot.networks.iter().filter(move |it| it.host_id == *host).flat_map(|it| it.spec.stable.ips())
}

/// Random bytes, for identifiers and secrets that are stored.
pub fn random<const N: usize>() -> Result<[u8; N], StoreError> {
    server_base::random::bytes().map_err(|source| StoreError::File {
        action: "get random bytes from",
        path: "/dev/urandom".into(),
        source,
    })
}

/// The time of a new ID. It is wall time, so that IDs keep their order across a restore.
pub fn unsigned_millis(now: RunningTime) -> u64 {
    u64::try_from(server_base::clock::to_wall(now).0).unwrap_or(0)
}
