//! The updater: adds missing replicas, replaces old ones with ready ones, and completes a deployment or its rollback. It
//! asks `permits` before each change, and derives everything from its inputs, so a restarted server continues where it
//! left off.

mod advance;
mod confirmations;
mod dependencies;
mod finalize;
mod min_ready;
mod permits;
mod relocate;
mod removal;
mod rolling_update;
mod scope;
mod stall;
mod surge;

use std::collections::BTreeMap;
use std::time::Duration;

use host_proto::id::{HostId, NetworkId, ReleaseId, ReplicaId, ServiceId};
use hosting_model::hosting::{
    Deployment, DeploymentFailure, DeploymentStage, DeploymentState, ItemOutcome, Phase, ProjectSnapshot,
    Release, Replica, Service, VolumePlacement,
};
use hosting_model::service::{ANY_HOST, MountSource, Order, Scale, VolumeSpec};
pub use min_ready::unconfirmed;
use model::RunningTime;
pub(crate) use scope::Scope;

use crate::blocks::{can_move, is_attached, subnet_conflict};
use crate::decide::{Finder, FoundFailure, Input, Observed, RehearsalGate};
use crate::global::{Slots, slots};
use crate::host_view::{HostView, Presence, find_view, offline_host};
use crate::place::{PlacementResult, matches_placement, place};
use crate::verdict::Wait;
use crate::{adoption, anonymous, canary, data_steps};

/// Delay between removing a replica from DNS and routes and stopping it. It equals the DNS TTL, and lets requests
/// finish that the kernel has already translated to the replica. An idle replica needs neither.
pub const DRAIN_DELAY: Duration = Duration::from_secs(2);
/// Maximum wait for a host to confirm that a replica is drained.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Polling interval for hosts that may be reconnecting.
const RECONNECT_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// An address becomes free only when something else is removed, perhaps in another project.
const ADDRESS_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// A change to a project. A step's changes are applied atomically and in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Creates a replica. The caller allocates its ID and addresses.
    Add {
        service_id: ServiceId,
        release_id: ReleaseId,
        number: u32,
        host_id: HostId,
        /// The initial phase: starting immediately, or preparing to replace another replica.
        phase: Phase,
    },
    /// Moves a replica to another phase.
    Phase { replica_id: ReplicaId, phase: Phase },
    /// Reassigns a replica to another release with an identical container.
    Adopt {
        replica_id: ReplicaId,
        /// The replica's new release.
        release_id: ReleaseId,
    },
    /// Pins a release to the image that its first replica runs.
    PinImage {
        release_id: ReleaseId,
        /// The key in its `image_pins`.
        scope: String,
        /// The digest or image id.
        digest: String,
    },
    /// Records an anonymous volume.
    RecordVolume {
        host_id: HostId,
        /// The volume's project and engine names.
        spec: Box<VolumeSpec>,
    },
    /// Ends an adoption.
    EndAdoption {
        /// If false, the project drops the volumes and directories that it was adopting.
        succeeded: bool,
    },
    /// Deletes the record of a removed replica.
    Forget(ReplicaId),
    /// Releases a network's unusable subnet. It gets a new one when a replica next needs it.
    ReleaseSubnet {
        network_id: NetworkId,
        /// Human-readable cause.
        reason: String,
    },
    /// Records that a service in the deployment has finished or failed.
    Item { service_id: ServiceId, outcome: ItemOutcome },
    /// Advances a service's canary.
    Canary {
        service_id: ServiceId,
        /// All its stages.
        stages: Vec<hosting_model::service::canary::Stage>,
    },
    /// Updates the deployment's watch.
    Watch(hosting_model::hosting::Watch),
    /// Updates the deployment's data steps.
    Data(Box<hosting_model::hosting::DataSteps>),
    /// Keeps a service on this release, although the deployment that would have changed it has taken effect.
    Keep { service_id: ServiceId, release_id: Option<ReleaseId> },
    /// Moves the deployment to another state. With `DeploymentState::Done`, its target releases become the current
    /// ones. A deployment that rolls back after that makes the previous ones current again.
    Deployment { state: DeploymentState, failure: Option<DeploymentFailure> },
    /// Moves the deployment to another stage of its state.
    Stage(DeploymentStage),
}

/// The result of one scheduling step.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Step {
    /// The changes to apply.
    pub changes: Vec<Change>,
    /// Human-readable description of what each service is waiting for.
    pub pending_reasons: BTreeMap<ServiceId, String>,
    /// When to reconcile again, unless an event occurs earlier.
    pub requeue_at: Option<RunningTime>,
    /// A desired replica has no host. The project must be reconciled again when any host changes, which its own hosts
    /// do not report.
    pub unplaced: bool,
    /// Why services cannot reach their desired releases.
    failed: BTreeMap<ServiceId, String>,
    /// What the ingress gate keeps each service waiting for, and the first failure that it has found.
    gated: BTreeMap<ServiceId, String>,
    refused: Option<FoundFailure>,
    /// The step is valid only if it was computed with these inputs.
    needs_all_hosts: bool,
    needs_ingress: bool,
    needs_past: bool,
}

impl Step {
    /// Asks for the next reconcile at `when` or earlier.
    pub(crate) fn requeue_by(&mut self, when: RunningTime) {
        self.requeue_at = Some(self.requeue_at.map_or(when, |current| current.min(when)));
    }

    fn set_phase(&mut self, replica: &Replica, phase: Phase) {
        // A replica can be retired both by its own service and by the one that takes over its volume.
        let is_set = self
            .changes
            .iter()
            .any(|change| matches!(change, Change::Phase { replica_id, .. } if *replica_id == replica.id));
        if !is_set {
            self.changes.push(Change::Phase { replica_id: replica.id.clone(), phase });
        }
    }

    fn wait_until(&mut self, service: &ServiceId, wait: Wait) {
        self.requeue_by(wait.until);
        self.pending_reasons.entry(service.clone()).or_insert(wait.awaited);
    }

    fn wait(&mut self, service: &Service, description: impl Into<String>) {
        self.pending_reasons.entry(service.id.clone()).or_insert_with(|| description.into());
    }
}

/// The project's deployment, unless it is finished or rolling back.
pub(crate) fn running_deployment(snapshot: &ProjectSnapshot) -> Option<&Deployment> {
    snapshot.deployment.as_ref().filter(|deployment| deployment.state == DeploymentState::Running)
}

/// Whether a replica's container is the one that `release` describes, even if another release created it.
pub(crate) fn runs_container_of(snapshot: &ProjectSnapshot, replica: &Replica, release: &Release) -> bool {
    snapshot.release_of(replica).is_some_and(|own| own.container_hash == release.container_hash)
}

pub(crate) fn find_service<'a>(snapshot: &'a ProjectSnapshot, id: &ServiceId) -> Option<&'a Service> {
    snapshot.services.iter().find(|service| service.id == *id)
}

/// Computes the updater's next step. If there is a failure, that counts instead.
pub(crate) fn update<'a>(
    snapshot: &'a ProjectSnapshot,
    observed: &Observed<'_>,
    now: RunningTime,
) -> Result<(Step, Option<FoundFailure>), Input<'a>> {
    let deployment = snapshot.deployment.as_ref();
    let held = match (deployment, &observed.rehearsal) {
        (Some(it), RehearsalGate::Wait(awaited)) => &hold_all(it, awaited),
        (Some(it), _) if it.stage == DeploymentStage::Data => &data_steps::held(it),
        _ => &observed.jobs.held,
    };
    let hosts = observed.all_hosts.as_deref().unwrap_or(observed.hosts);
    let updater = Updater { snapshot, scope: Scope { snapshot, held }, hosts, observed, now };
    let mut step = Step { pending_reasons: held.clone(), ..Step::default() };
    // Reading the ingress also sends its hosts their new routes without delay.
    step.needs_ingress = deployment.is_some_and(|it| it.items.iter().any(|item| !item.canary.is_empty()))
        || snapshot.replicas.iter().any(|replica| replica.phase == Phase::Draining);
    let failure = updater.advance(&mut step).err();
    match deployment {
        _ if step.needs_all_hosts && observed.all_hosts.is_none() => Err(Input::AllHosts),
        _ if step.needs_ingress && observed.ingress.is_none() => Err(Input::Ingress),
        Some(deployment) if step.needs_past && observed.past.is_none() => Err(Input::Past(deployment)),
        _ => Ok((step, failure)),
    }
}

/// Lets every service of a deployment wait for the same thing.
pub(crate) fn hold_all(deployment: &Deployment, awaited: &str) -> BTreeMap<ServiceId, String> {
    deployment.items.iter().map(|item| (item.service_id.clone(), awaited.to_owned())).collect()
}

/// The inputs for one step of a project.
#[derive(Clone, Copy)]
struct Updater<'a> {
    snapshot: &'a ProjectSnapshot,
    scope: Scope<'a>,
    hosts: &'a [HostView],
    observed: &'a Observed<'a>,
    now: RunningTime,
}

impl Updater<'_> {
    fn advance(&self, step: &mut Step) -> Result<(), FoundFailure> {
        let Self { snapshot, hosts, observed, now, .. } = *self;
        if let RehearsalGate::Fail(cause) = &observed.rehearsal {
            return Err(FoundFailure::of_project(cause.clone()));
        }
        if let Some(job) = &observed.jobs.failed {
            return Err(FoundFailure::of(&job.service_id, job.reason.clone(), Finder::Updater));
        }
        let rollback = snapshot.deployment.as_ref().filter(|it| it.stage == DeploymentStage::RollingBack);
        // The previous releases must find their previous volumes.
        if let Some(deployment) = rollback.filter(|it| it.data.is_pending()) {
            step.pending_reasons = hold_all(deployment, "its volumes to be put back");
            step.requeue_by(now.after(data_steps::POLL_INTERVAL));
            return Ok(());
        }
        self.advance_services(step);
        if let Some(deployment) = rollback {
            self.advance_rollback(deployment, step);
        } else if let Some(deployment) = &snapshot.deployment {
            self.advance_running(deployment, step)?;
        }
        self.end_if_stalled(step)?;
        let is_ending = step.changes.iter().any(|change| matches!(change, Change::Deployment { .. }));
        if !is_ending && let Some(ingress) = &observed.ingress {
            canary::advance(step, snapshot, now, &ingress.canaries)?;
        }
        step.pending_reasons.append(&mut step.gated);
        step.changes.splice(0..0, observations(snapshot));
        step.changes.extend(adoption::end(snapshot, hosts));
        // These come last, because a timer keeps a step from counting as stalled.
        let retry_at = observed.lacks_addresses.then(|| now.after(ADDRESS_POLL_INTERVAL));
        retry_at.into_iter().chain(observed.jobs.requeue_at).for_each(|at| step.requeue_by(at));
        Ok(())
    }

    fn advance_services(&self, step: &mut Step) {
        let Self { snapshot, scope, hosts, now, .. } = *self;
        step.failed = self.port_failures();
        let mut unwanted = Vec::new();
        for service in &snapshot.services {
            if crate::moves::moving(snapshot, &service.name).is_some() {
                step.wait(service, "its move to end; see muster services moves");
                continue;
            }
            let desired = scope.desired(service);
            if let Some(volume) = crate::restore::awaited(snapshot, service, desired) {
                wait_for_restore(step, service, volume, now);
                continue;
            }
            let slots = desired.map(|release| slots(snapshot, service, release, hosts)).unwrap_or_default();
            if desired.is_some_and(|release| release.spec.scale == Scale::Global) {
                // Any host that joins or changes may need a replica.
                step.needs_all_hosts = true;
                step.unplaced = true;
            }
            let context = ServiceContext { updater: self, snapshot, hosts, now, service, desired, slots };
            context.advance(step);
            if desired.is_none() {
                unwanted.push(context);
            }
        }
        for context in &unwanted {
            context.remove(step);
        }
    }

    /// The failure of a service that cannot reach its target.
    fn failure_of(&self, service: &ServiceId, cause: String) -> FoundFailure {
        let records = observations(self.snapshot);
        FoundFailure { records, ..FoundFailure::of(service, cause, Finder::Updater) }
    }
}

fn wait_for_restore(step: &mut Step, service: &Service, volume: &VolumePlacement, now: RunningTime) {
    let name = &volume.spec.name.base;
    step.wait(service, format!("`{name}` to be restored"));
    if volume.state.lost {
        step.failed.insert(service.id.clone(), format!("`{name}` must be restored first; see muster status"));
    } else {
        step.requeue_by(now.after(data_steps::POLL_INTERVAL));
    }
}

/// Records reported facts that must outlive a replica: its exact image and its anonymous volumes.
fn observations(snapshot: &ProjectSnapshot) -> Vec<Change> {
    let mut changes = Vec::new();
    for service in &snapshot.services {
        for replica in snapshot.replicas_of(&service.id) {
            for spec in anonymous::unrecorded(snapshot, service, replica) {
                let spec = Box::new(spec);
                push_once(&mut changes, Change::RecordVolume { host_id: replica.host_id.clone(), spec });
            }
            if let Some(pin) = image_pin(snapshot, replica) {
                push_once(&mut changes, pin);
            }
        }
    }
    changes
}

/// Pins a release to the image that a replica reports, unless it already has a digest for that host.
fn image_pin(snapshot: &ProjectSnapshot, replica: &Replica) -> Option<Change> {
    let image = replica.report.as_ref()?.resolved_image.as_ref()?;
    let release = snapshot.release_of(replica)?;
    if release.spec.image_digest(&replica.host_id).is_some() {
        return None;
    }
    Some(Change::PinImage {
        release_id: replica.release_id.clone(),
        scope: if image.local { replica.host_id.to_string() } else { ANY_HOST.to_owned() },
        digest: image.digest.clone(),
    })
}

fn push_once(changes: &mut Vec<Change>, change: Change) {
    if !changes.contains(&change) {
        changes.push(change);
    }
}

/// Whether a release is a one-shot service that may change a database's schema.
pub(crate) fn may_migrate(release: &Release) -> bool {
    let mut writable = release.spec.container.mounts.iter().filter(|mount| !mount.read_only);
    let writes_volume = writable.any(|mount| matches!(mount.source, MountSource::Volume { .. }));
    // One that only fills a volume, as with assets or a configuration, must write the earlier files again.
    let only_writes_files = writes_volume && release.spec.depends_on.is_empty();
    release.spec.one_shot && !only_writes_files
}

/// The inputs for deciding about one service.
struct ServiceContext<'a> {
    updater: &'a Updater<'a>,
    snapshot: &'a ProjectSnapshot,
    hosts: &'a [HostView],
    now: RunningTime,
    service: &'a Service,
    desired: Option<&'a Release>,
    slots: Slots,
}

impl ServiceContext<'_> {
    /// Whether a replica runs the desired release and is not being evicted.
    fn is_current(&self, replica: &Replica) -> bool {
        self.runs_desired(replica) && self.eviction(replica).is_none()
    }

    /// Whether a replica runs the desired container, on any host.
    fn runs_desired(&self, replica: &Replica) -> bool {
        self.desired.is_some_and(|release| runs_container_of(self.snapshot, replica, release))
    }

    /// Whether the running deployment changes this service.
    fn is_deploying(&self) -> bool {
        self.updater.scope.running_item(&self.service.id).is_some()
    }

    fn canary(&self) -> Option<canary::Canary<'_>> {
        if self.is_deploying() { canary::Canary::of(self.snapshot, &self.service.id) } else { None }
    }

    fn host_of(&self, replica: &Replica) -> Option<&HostView> {
        find_view(self.hosts, &replica.host_id)
    }

    /// Whether a replica's number is one that the service should have.
    fn has_slot(&self, replica: &Replica) -> bool {
        self.slots.contains_key(&replica.number)
    }

    /// The hosts that a replica number may go to. It stays with its anonymous volumes unless the placement excludes their host.
    fn candidates(&self, number: u32, release: &Release) -> &[HostView] {
        let bound = match self.slots.get(&number) {
            Some(Some(host)) => find_view(self.hosts, host).filter(|view| matches_placement(release, view)),
            _ => anonymous::bound_host(self.snapshot, self.service, number, release, self.hosts),
        };
        bound.map_or(self.hosts, std::slice::from_ref)
    }

    fn order(&self) -> Order {
        if anonymous::in_use(self.snapshot, self.service) {
            return Order::StopFirst;
        }
        self.desired.map_or(Order::StopFirst, |release| crate::storage::desired_order(self.snapshot, release))
    }

    /// Returns the replicas of other services that must be gone before this release starts on a host.
    fn predecessors(&self, release: &Release, host: &HostId) -> Vec<&Replica> {
        let mut all = crate::storage::predecessors(self.updater.scope, release);
        all.retain(|replica| replica.host_id == *host);
        let replicas = self.snapshot.replicas.iter();
        all.extend(replicas.filter(|replica| self.must_stop_first(replica, release, host)));
        all
    }

    /// Whether a replica's host is online.
    fn is_online(&self, replica: &Replica) -> bool {
        self.host_of(replica).is_some_and(|view| view.presence == Presence::Online)
    }

    /// Returns the name of a replica's host if that host is offline.
    fn offline_host(&self, replica: &Replica) -> Option<&str> {
        offline_host(self.hosts, replica)
    }

    /// Marks the service as failed.
    fn fail(&self, step: &mut Step, reason: String) {
        step.wait(self.service, reason.clone());
        step.failed.entry(self.service.id.clone()).or_insert(reason);
    }

    /// Removes a replica whose network has a subnet conflict, so that its replacement gets a new subnet. Returns
    /// whether there is a conflict.
    fn handle_subnet_conflict(&self, step: &mut Step, replica: &Replica) -> bool {
        let Some(view) = self.host_of(replica) else { return false };
        for network in self.snapshot.networks.iter().filter(|network| is_attached(replica, network)) {
            let Some(conflict) = subnet_conflict(self.snapshot, view, network) else { continue };
            let reason = format!("the network {} on {}: {conflict}", network.spec.name, view.host.name);
            if can_move(view) {
                step.wait(self.service, format!("a new subnet, because {reason}"));
                push_once(
                    &mut step.changes,
                    Change::ReleaseSubnet { network_id: network.id.clone(), reason },
                );
                self.stop(step, replica);
            } else {
                self.fail(step, reason);
            }
            return true;
        }
        false
    }

    /// Adds a replica, or records why it cannot be placed.
    fn add(&self, step: &mut Step, number: u32, release: &Release, phase: Phase) {
        let placement = self.choose_host(step, number, release);
        match placement.host {
            Some(host) => self.add_on(step, host, number, release, phase),
            None if placement.transient => {}
            None => self.fail(step, placement.failure().to_string()),
        }
    }

    /// Without a host, the service waits for one.
    fn choose_host(&self, step: &mut Step, number: u32, release: &Release) -> PlacementResult {
        let candidates = self.candidates(number, release);
        let placement = place(self.snapshot, self.service, release, candidates, &self.hosts_chosen_in(step));
        step.needs_all_hosts |= !placement.fits_current_hosts;
        step.unplaced |= placement.host.is_none();
        if placement.transient {
            let awaited = placement.blocked_by.as_ref().map(ToString::to_string);
            step.wait(self.service, awaited.as_deref().unwrap_or("its hosts to reconnect"));
            step.requeue_by(self.now.after(RECONNECT_POLL_INTERVAL));
        } else if placement.host.is_none() {
            step.wait(self.service, placement.failure().to_string());
        }
        placement
    }

    fn add_on(&self, step: &mut Step, host_id: HostId, number: u32, release: &Release, phase: Phase) {
        if self.may_add(step) {
            let phase = self.initial_phase(release, &host_id, phase);
            let service_id = self.service.id.clone();
            step.changes.push(Change::Add {
                service_id,
                release_id: release.id.clone(),
                number,
                host_id,
                phase,
            });
        }
    }

    fn initial_phase(&self, release: &Release, host: &HostId, wanted: Phase) -> Phase {
        // An earlier migration must not run on data that a later one has changed. In this phase a one-shot replica
        // counts as completed, so its container is created but never started.
        if may_migrate(release) && self.is_rolling_back() {
            return Phase::Serving;
        }
        // Another service or a Compose container may still write to its data.
        if !self.predecessors(release, host).is_empty() || adoption::pending(self.snapshot).is_some() {
            return Phase::Preparing;
        }
        let data = data_steps::pending(self.snapshot);
        if data.is_some_and(|it| data_steps::is_only_prepared(it, &self.service.id)) {
            Phase::Preparing
        } else {
            wanted
        }
    }

    /// Whether a rollback returns this service to the release that it ran before.
    fn is_rolling_back(&self) -> bool {
        let Some(deployment) = &self.snapshot.deployment else { return false };
        let Some(item) = deployment.item(&self.service.id) else { return false };
        deployment.state == DeploymentState::RollingBack
            && data_steps::reverted_to(deployment, item) != item.to.as_ref()
    }

    /// The hosts of the replicas that this step has already added to the service.
    fn hosts_chosen_in(&self, step: &Step) -> Vec<HostId> {
        let mut hosts = Vec::new();
        for change in &step.changes {
            if let Change::Add { service_id, host_id, .. } = change
                && *service_id == self.service.id
            {
                hosts.push(host_id.clone());
            }
        }
        hosts
    }
}
