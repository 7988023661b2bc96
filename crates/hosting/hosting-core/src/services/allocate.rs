//! Allocates IDs and addresses for the scheduler's changes. Only the controller allocates, so whatever it finds free is
//! still free when it writes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use host_proto::desired::SERVICE_ADDRESSES;
use host_proto::id::{HostId, NetworkId, ReplicaId, VolumeId};
use hosting_model::hosting::{
    Address, Adoption, Deployment, DeploymentId, NetworkPlacement, Phase, PlacementState, ProjectSnapshot,
    Release, Replica, Subnet, VolumePlacement,
};
use hosting_model::service::{JoinedNetwork, NetworkSpec, Order, VolumeSpec};
use hosting_store::{Consent, ProjectWrite};
use model::RunningTime;
use scheduler::address::free_aliasable_ip;
use scheduler::blocks::{existing_network, subnet_conflict};
use scheduler::host_view::find_view;
use scheduler::leftover::{Leftover, find_leftover};
use scheduler::place::undefined_reference;
use scheduler::{Change, HostView, stable};
use store::StoreError;

use super::Services;

/// Turns the changes of one step into writes, and remembers what it has allocated so far.
pub(super) struct Allocator<'a> {
    services: &'a Services,
    snapshot: &'a ProjectSnapshot,
    hosts: &'a [HostView],
    now: RunningTime,
    new_networks: Vec<NetworkPlacement>,
    /// By network. The search for a free address continues after the last one.
    new_addresses: BTreeMap<NetworkId, Vec<Ipv4Addr>>,
    /// The project's volumes as they are after `writes`.
    volumes: Vec<VolumePlacement>,
    writes: Vec<ProjectWrite>,
}

/// A container to allocate for. That of a job has its own copy of the release.
pub(super) struct NewReplica<'a> {
    pub(super) release: &'a Release,
    pub(super) host_id: HostId,
    pub(super) number: u32,
    pub(super) phase: Phase,
}

/// What else has addresses on a new replica's host.
struct Neighbours {
    /// Loaded only if the replica is on a network that projects share.
    projects: Vec<ProjectSnapshot>,
    /// After a restore, a host runs containers that got their addresses after the backup.
    unknown_addresses: Vec<Ipv4Addr>,
}

impl Services {
    /// Allocates resources for `changes` and returns the resulting writes. `deployment` is the one that they change, if any.
    pub async fn allocate(
        &self,
        snapshot: &ProjectSnapshot,
        deployment: Option<&Deployment>,
        hosts: &[HostView],
        changes: Vec<Change>,
        now: RunningTime,
    ) -> Result<Vec<ProjectWrite>, StoreError> {
        let mut allocator = Allocator::new(self, snapshot, hosts, now);
        for change in changes {
            allocator.apply(change, deployment.map(|deployment| deployment.id)).await?;
        }
        Ok(allocator.into_writes())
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
                ProjectWrite::RemoveNetwork(id) => {
                    snapshot.to_mut().networks.retain(|network| network.id != *id)
                }
                _ => {}
            }
        }
        let mut changed = Vec::new();
        for placement in &snapshot.networks {
            let host = &placement.host_id;
            if self.live.has_feature(host, SERVICE_ADDRESSES) != Some(true) {
                continue;
            }
            let mut used: BTreeSet<Ipv4Addr> = used_addresses(&snapshot, host).collect();
            if !stable::is_due(&snapshot, placement, &used) {
                continue;
            }
            used.extend(self.live.unknown_addresses(host));
            let others = self.store.shared_projects_on(host.clone()).await?;
            for other in others.iter().filter(|other| other.project.id != snapshot.project.id) {
                used.extend(used_addresses(other, host).chain(stable_addresses(other, host)));
            }
            let mut next = placement.clone();
            next.spec.stable = stable::assign(&snapshot, placement, &used, now);
            if next != *placement {
                changed.push(next);
            }
        }
        Ok(changed)
    }
}

impl<'a> Allocator<'a> {
    pub(super) fn new(
        services: &'a Services,
        snapshot: &'a ProjectSnapshot,
        hosts: &'a [HostView],
        now: RunningTime,
    ) -> Self {
        Self {
            services,
            snapshot,
            hosts,
            now,
            new_networks: Vec::new(),
            new_addresses: BTreeMap::new(),
            volumes: snapshot.volumes.clone(),
            writes: Vec::new(),
        }
    }

    pub(super) fn into_writes(self) -> Vec<ProjectWrite> {
        let changes_networks = self
            .writes
            .iter()
            .any(|write| matches!(write, ProjectWrite::PutNetwork(_) | ProjectWrite::RemoveNetwork(_)));
        if changes_networks {
            self.services.topology.invalidate();
        }
        self.writes
    }

    async fn apply(&mut self, change: Change, deployment: Option<DeploymentId>) -> Result<(), StoreError> {
        let snapshot = self.snapshot;
        let write = match change {
            Change::Add { release_id, number, host_id, phase, .. } => {
                let Some(release) = snapshot.releases.get(&release_id) else { return Ok(()) };
                let replica = self.replica(NewReplica { release, host_id, number, phase }).await?;
                replica.map(|replica| ProjectWrite::AddReplica(Box::new(replica)))
            }
            Change::Phase { replica_id, phase } => Some(ProjectWrite::Phase(replica_id, phase)),
            Change::Adopt { replica_id, release_id } => {
                Some(ProjectWrite::SetRelease(replica_id, release_id))
            }
            Change::PinImage { release_id, scope, digest } => {
                Some(ProjectWrite::PinImage(release_id, scope, digest))
            }
            Change::RecordVolume { host_id, spec } => {
                Some(ProjectWrite::PutVolume(new_volume_placement(snapshot, host_id, *spec, self.now)?))
            }
            Change::EndAdoption { succeeded: true } => {
                let finished =
                    snapshot.adoption.clone().map(|adoption| Adoption { pending: None, ..adoption });
                Some(ProjectWrite::Adoption(finished))
            }
            Change::EndAdoption { succeeded: false } => {
                self.return_adopted_volumes();
                Some(ProjectWrite::Adoption(None))
            }
            Change::Forget(id) => Some(ProjectWrite::DeleteReplica(id)),
            Change::ReleaseSubnet { network_id, .. } => self.release_subnet(network_id),
            Change::Item { service_id, outcome } => {
                deployment.map(|id| ProjectWrite::Item(id, service_id, outcome))
            }
            Change::Canary { service_id, stages } => {
                deployment.map(|id| ProjectWrite::Canary(id, service_id, stages))
            }
            Change::Deployment { state, failure } => {
                deployment.map(|id| ProjectWrite::Deployment(id, state, failure))
            }
            Change::Stage(stage) => deployment.map(|id| ProjectWrite::Stage(id, stage)),
            Change::Data(data) => deployment.map(|id| ProjectWrite::Data(id, data)),
            Change::Keep { service_id, release_id } => Some(ProjectWrite::SetCurrent(service_id, release_id)),
            Change::Watch(watch) => deployment.map(|id| ProjectWrite::Watch(id, watch)),
        };
        self.writes.extend(write);
        Ok(())
    }

    /// After a failure the volumes belong to Docker Compose again, so removing the project must not touch them.
    fn return_adopted_volumes(&mut self) {
        let Some(adoption) = &self.snapshot.adoption else { return };
        let local = self.snapshot.volumes.iter().filter(|volume| volume.host_id == adoption.host_id);
        let adopted = local.filter(|volume| volume.spec.engine_name.is_some()).map(|volume| &volume.id);
        let consent = Consent::default().detach(adopted.clone());
        self.writes.extend(consent.confirm(adopted.cloned().map(ProjectWrite::AbandonVolume).collect()));
    }

    fn release_subnet(&self, id: NetworkId) -> Option<ProjectWrite> {
        let network = self.snapshot.networks.iter().find(|network| network.id == id)?;
        self.services.live.record_refused_subnet(&network.host_id, network.subnet);
        Some(ProjectWrite::RemoveNetwork(id))
    }

    /// Allocates a replica's ID, volumes and addresses. Returns `None` if it cannot be created now.
    pub(super) async fn replica(&mut self, new: NewReplica<'_>) -> Result<Option<Replica>, StoreError> {
        let release = new.release;
        let Some(view) = find_view(self.hosts, &new.host_id) else { return Ok(None) };
        // Never send a replica to a host without everything that its release references.
        if let Some(missing) = undefined_reference(release) {
            tracing::error!(host = %new.host_id, "cannot create a replica: {missing}");
            return Ok(None);
        }
        self.place_volumes(release, view)?;
        self.claim_volumes(release, &new.host_id);
        let Some(addresses) = self.addresses(&new, view).await? else {
            tracing::error!(host = %new.host_id, "no free addresses for another network or replica");
            return Ok(None);
        };
        Ok(Some(Replica {
            id: ReplicaId::generate(unsigned_millis(self.now), random()?),
            service_id: release.service_id.clone(),
            release_id: release.id.clone(),
            host_id: new.host_id,
            number: new.number,
            phase: new.phase,
            phase_since: self.now,
            addresses,
            created_at: self.now,
            report: None,
            reported_since: None,
            history: Default::default(),
        }))
    }

    /// Places a release's volumes on the host of its first replica. An unknown volume that already exists there is
    /// adopted with its ID.
    fn place_volumes(&mut self, release: &Release, view: &HostView) -> Result<(), StoreError> {
        let host = &view.host.id;
        for spec in &release.spec.shared.volumes {
            let name = &spec.name.base;
            if self.volumes.iter().any(|volume| is_live_on(volume, name, host)) {
                continue;
            }
            let mut volume = new_volume_placement(self.snapshot, host.clone(), spec.clone(), self.now)?;
            if let Leftover::Found(_, leftover) =
                find_leftover(self.snapshot, name, std::slice::from_ref(view))
            {
                tracing::warn!(%host, "{} adopts volume {}", self.snapshot.project.name, leftover.name);
                volume.id = leftover.volume_id.clone();
                volume.spec.engine_name = None;
            }
            self.volumes.push(volume.clone());
            self.writes.push(ProjectWrite::PutVolume(volume));
        }
        Ok(())
    }

    /// Records that a service's data is in this host's copies of its volumes.
    fn claim_volumes(&mut self, release: &Release, host: &HostId) {
        let Some(service) = self.snapshot.services.iter().find(|service| service.id == release.service_id)
        else {
            return;
        };
        for (name, path) in release.spec.claims() {
            let Some(volume) = self.volumes.iter_mut().find(|volume| is_live_on(volume, name, host)) else {
                continue;
            };
            let has_changed = scheduler::storage::review::claim(volume, &service.name, release, path);
            if has_changed {
                self.writes.push(ProjectWrite::PutVolume(volume.clone()));
            }
        }
    }

    /// Allocates an address on each of a release's networks. Returns `None` if one is exhausted.
    async fn addresses(
        &mut self,
        new: &NewReplica<'_>,
        view: &HostView,
    ) -> Result<Option<Vec<Address>>, StoreError> {
        let neighbours = self.neighbours(new.release, view).await?;
        let mut addresses = Vec::new();
        for spec in &new.release.spec.shared.networks {
            let Some(network) = self.network(spec, view, &neighbours)? else { return Ok(None) };
            let mut ip =
                fixed_ip(new.release, spec).or_else(|| self.inherited_ip(new, &network, &neighbours));
            if ip.is_none() {
                ip = self.next_free_ip(&network, &neighbours).await?;
            }
            let Some(ip) = ip else { return Ok(None) };
            addresses.push(Address { network_id: network.id, ip });
        }
        Ok(Some(addresses))
    }

    async fn neighbours(&self, release: &Release, view: &HostView) -> Result<Neighbours, StoreError> {
        let host = &view.host.id;
        let shares_network = release.spec.shared.networks.iter().any(|spec| self.is_shared(spec, view));
        let projects =
            if shares_network { self.services.store.projects_on(host.clone()).await? } else { Vec::new() };
        Ok(Neighbours { projects, unknown_addresses: self.services.live.unknown_addresses(host) })
    }

    fn is_shared(&self, spec: &NetworkSpec, view: &HostView) -> bool {
        let shared = &view.subnets.shared;
        if shared.contains_key(&spec.global_name(&self.snapshot.project.name)) {
            return true;
        }
        let Some(own) = existing_network(self.snapshot, &view.host.id, &spec.name) else { return false };
        shared.has_subnet(own.subnet)
    }

    /// In a stop-first update or rename a replica keeps its addresses, for clients that resolved its name once.
    fn inherited_ip(
        &self,
        new: &NewReplica<'_>,
        network: &NetworkPlacement,
        neighbours: &Neighbours,
    ) -> Option<Ipv4Addr> {
        if new.phase != Phase::Preparing {
            return None;
        }
        let mut predecessors: Vec<_> = self.snapshot.replicas_of(&new.release.service_id).collect();
        if new.release.spec.update.order == Order::StopFirst
            && let Some(renamed) = self.snapshot.counterpart(&new.release.service_id)
        {
            predecessors.extend(self.snapshot.replicas_of(renamed));
        }
        predecessors.retain(|old| old.number == new.number);
        let on_network = predecessors
            .iter()
            .flat_map(|old| &old.addresses)
            .filter(|address| address.network_id == network.id);
        on_network.map(|address| address.ip).find(|ip| !neighbours.unknown_addresses.contains(ip))
    }

    async fn next_free_ip(
        &mut self,
        network: &NetworkPlacement,
        neighbours: &Neighbours,
    ) -> Result<Option<Ipv4Addr>, StoreError> {
        let allocated = self.new_addresses.entry(network.id.clone()).or_default();
        let after = match allocated.last() {
            Some(ip) => Some(*ip),
            None => self.services.store.last_address(network.id.clone()).await?,
        };
        let projects = neighbours.projects.iter().chain([self.snapshot]);
        let mut used: BTreeSet<Ipv4Addr> =
            allocated.iter().chain(&neighbours.unknown_addresses).copied().collect();
        used.extend(projects.clone().flat_map(|project| used_addresses(project, &network.host_id)));
        used.insert(network.gateway());
        let mut used_or_stable = used.clone();
        used_or_stable.extend(projects.flat_map(|project| stable_addresses(project, &network.host_id)));
        // A stable address is reused only when the subnet is otherwise full.
        let ip = free_aliasable_ip(network.subnet, &used_or_stable, after)
            .or_else(|| free_aliasable_ip(network.subnet, &used, after));
        allocated.extend(ip);
        Ok(ip)
    }

    /// Returns a network's placement on a host. An existing one is kept, even if its spec changed, unless its subnet
    /// conflicts with another.
    fn network(
        &mut self,
        spec: &NetworkSpec,
        view: &HostView,
        neighbours: &Neighbours,
    ) -> Result<Option<NetworkPlacement>, StoreError> {
        let host = &view.host.id;
        let project = &self.snapshot.project;
        if let Some(new) =
            self.new_networks.iter().find(|new| new.spec.name == spec.name && new.host_id == *host)
        {
            return Ok(Some(new.clone()));
        }
        if let Some(existing) = existing_network(self.snapshot, host, &spec.name) {
            let Some(conflict) = subnet_conflict(self.snapshot, view, existing) else {
                return Ok(Some(existing.clone()));
            };
            let name = &spec.name;
            tracing::warn!(%host, "assigning a new subnet to network {name} of {}: {conflict}", project.name);
            self.writes.push(ProjectWrite::RemoveNetwork(existing.id.clone()));
        }
        let shared = view.subnets.shared.get(&spec.global_name(&project.name)).copied();
        let Some(subnet) = shared.or(spec.fixed_subnet()).or_else(|| self.next_free_subnet(view)) else {
            return Ok(None);
        };
        let mut network = NetworkPlacement {
            id: NetworkId::generate(unsigned_millis(server_base::clock::now()), random()?),
            project_id: project.id.clone(),
            host_id: host.clone(),
            spec: spec.clone(),
            subnet,
        };
        if shared.is_some() {
            join_shared(&mut network, &neighbours.projects);
        }
        self.new_networks.push(network.clone());
        self.writes.push(ProjectWrite::PutNetwork(network.clone()));
        Ok(Some(network))
    }

    fn next_free_subnet(&self, view: &HostView) -> Option<Subnet> {
        let mut subnets = view.subnets.clone();
        subnets.managed.extend(self.new_networks.iter().map(|network| network.subnet));
        // The project's fixed subnets may not be placed yet.
        subnets.local.extend(self.snapshot.project.networks.iter().filter_map(NetworkSpec::fixed_subnet));
        subnets.next()
    }
}

/// Makes a network use the engine network that another project has on its subnet, with that one's settings.
fn join_shared(network: &mut NetworkPlacement, projects: &[ProjectSnapshot]) {
    for owner in projects {
        let shared = owner
            .networks
            .iter()
            .find(|other| other.host_id == network.host_id && other.subnet == network.subnet);
        if let Some(shared) = shared {
            let name = scheduler::desired::network_name(&owner.project.name, shared);
            network.spec.joined = Some(JoinedNetwork { id: shared.engine_id().clone(), name });
            network.spec.gateway = shared.spec.gateway;
            network.spec.mtu = shared.spec.mtu;
            return;
        }
    }
}

fn fixed_ip(release: &Release, network: &NetworkSpec) -> Option<Ipv4Addr> {
    release.spec.container.networks.iter().find(|attachment| attachment.network == network.name)?.ipv4_address
}

fn is_live_on(volume: &VolumePlacement, name: &str, host: &HostId) -> bool {
    volume.spec.name.is_live_named(name) && volume.host_id == *host && !volume.pending_deletion
}

fn new_volume_placement(
    snapshot: &ProjectSnapshot,
    host_id: HostId,
    spec: VolumeSpec,
    now: RunningTime,
) -> Result<VolumePlacement, StoreError> {
    let id = VolumeId::generate(unsigned_millis(now), random()?);
    Ok(VolumePlacement {
        id,
        project_id: snapshot.project.id.clone(),
        host_id,
        spec,
        pending_deletion: false,
        state: PlacementState::default(),
        created_at: now,
    })
}

/// Returns the addresses that a project's replicas use on a host, and the fixed ones that its releases request.
fn used_addresses<'a>(snapshot: &'a ProjectSnapshot, host: &'a HostId) -> impl Iterator<Item = Ipv4Addr> {
    let local = snapshot
        .containers()
        .filter(move |replica| replica.host_id == *host)
        .flat_map(|replica| &replica.addresses);
    let fixed = snapshot
        .releases
        .values()
        .flat_map(|release| &release.spec.container.networks)
        .filter_map(|attachment| attachment.ipv4_address);
    local.map(|address| address.ip).chain(fixed)
}

fn stable_addresses<'a>(snapshot: &'a ProjectSnapshot, host: &'a HostId) -> impl Iterator<Item = Ipv4Addr> {
    snapshot
        .networks
        .iter()
        .filter(move |network| network.host_id == *host)
        .flat_map(|network| network.spec.stable.ips())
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
