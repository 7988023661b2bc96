//! Computes a project's next changes: adds missing replicas, replaces old ones with ready ones, and
//! completes or rolls back the deployment. It is stateless and derives everything from its inputs, so a restarted
//! server continues where it left off.

mod advance;
mod confirmations;
mod dependencies;
mod finalize;
mod min_ready;
mod relocate;
mod removal;
mod rolling_update;
mod stall;
mod surge;

use std::collections::BTreeMap;
use std::time::Duration;

use host_proto::id::{HostId, NetworkId, ReleaseId, ReplicaId, ServiceId};
use hosting_model::hosting::{
    Deployment, DeploymentState, DesiredReplicas, ItemOutcome, Phase, ProjectSnapshot, Release, Replica,
    Service, VolumePlacement,
};
use hosting_model::service::{ANY_HOST, MountSource, Order, Scale, VolumeSpec};
pub use min_ready::unconfirmed;
use model::RunningTime;

use crate::blocks::{can_move, is_attached, subnet_conflict};
use crate::global::{Slots, slots};
use crate::host_view::{HostView, Presence, find_view, offline_host};
use crate::place::{PlacementResult, matches_placement, place};
use crate::{adoption, anonymous};

/// Delay between removing a replica from DNS and routes and stopping it. It equals the DNS TTL, and lets requests
/// finish that the kernel has already translated to the replica. An idle replica needs neither.
pub const DRAIN_DELAY: Duration = Duration::from_secs(2);
/// Maximum wait for a host to confirm that a replica is drained.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Polling interval for hosts that may be reconnecting.
const RECONNECT_POLL_INTERVAL: Duration = Duration::from_secs(1);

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
    Deployment {
        state: DeploymentState,
        /// The cause of a rollback.
        reason: Option<String>,
    },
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
    /// None of the project's current hosts can take a new replica, so the decision is valid only if all hosts were
    /// considered.
    pub needs_all_hosts: bool,
    /// A desired replica has no host. The project must be reconciled again when any host changes, which its own hosts
    /// do not report.
    pub unplaced: bool,
}

impl Step {
    /// Asks for the next reconcile at `when` or earlier.
    pub fn requeue_by(&mut self, when: RunningTime) {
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

    /// Fails a service and rolls the whole deployment back.
    pub(crate) fn roll_back(&mut self, service: &ServiceId, service_name: &str, cause: String) {
        let reason = Some(format!("{service_name}: {cause}"));
        self.changes.push(Change::Item { service_id: service.clone(), outcome: ItemOutcome::Failed(cause) });
        self.changes.push(Change::Deployment { state: DeploymentState::RollingBack, reason });
    }

    fn wait_until(&mut self, service: &Service, wait: TimedWait) {
        self.requeue_by(wait.until);
        self.wait(service, wait.description);
    }

    fn wait(&mut self, service: &Service, description: impl Into<String>) {
        self.pending_reasons.entry(service.id.clone()).or_insert_with(|| description.into());
    }
}

/// Something that a service waits for, and when to check again.
struct TimedWait {
    until: RunningTime,
    description: String,
}

impl TimedWait {
    fn new(until: RunningTime, description: &str) -> Self {
        Self { until, description: description.to_owned() }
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

/// A service's name; empty if the project has no such service.
pub(crate) fn service_name<'a>(snapshot: &'a ProjectSnapshot, id: &ServiceId) -> &'a str {
    find_service(snapshot, id).map_or("", |service| &service.name)
}

/// Computes a project's next changes. `hosts` must include the hosts that it uses; if those are not enough, the step
/// sets `Step::needs_all_hosts`.
pub fn step(snapshot: &ProjectSnapshot, hosts: &[HostView], now: RunningTime) -> Step {
    let mut step = Step::default();
    let mut failed = confirmations::port_failures(snapshot, hosts, now);
    let mut unwanted = Vec::new();
    for service in &snapshot.services {
        if crate::moves::moving(snapshot, &service.name).is_some() {
            step.wait(service, "its move to end; see muster services moves");
            continue;
        }
        if let Some(volume) = crate::restore::awaited(snapshot, service) {
            wait_for_restore(&mut step, &mut failed, service, volume, now);
            continue;
        }
        let desired = snapshot.desired(service);
        let slots =
            desired.release.map(|release| slots(snapshot, service, release, hosts)).unwrap_or_default();
        if desired.release.is_some_and(|release| release.spec.scale == Scale::Global) {
            // Any host that joins or changes may need a replica.
            step.needs_all_hosts = true;
            step.unplaced = true;
        }
        let context = ServiceContext { snapshot, hosts, now, service, desired, slots };
        context.advance(&mut step, &mut failed);
        if desired.release.is_none() {
            unwanted.push(context);
        }
    }
    for context in &unwanted {
        context.remove(&mut step, &failed);
    }
    finalize::advance_deployment(snapshot, hosts, &failed, now, &mut step);
    step.end_if_stalled(snapshot, hosts, now);
    step.changes.splice(0..0, observations(snapshot));
    step.changes.extend(adoption::end(snapshot, hosts));
    step
}

fn wait_for_restore(
    step: &mut Step,
    failed: &mut Failures,
    service: &Service,
    volume: &VolumePlacement,
    now: RunningTime,
) {
    let name = &volume.spec.name.base;
    step.wait(service, format!("`{name}` to be restored"));
    if volume.state.lost {
        failed.insert(service.id.clone(), format!("`{name}` must be restored first; see muster status"));
    } else {
        step.requeue_by(now.after(crate::data_steps::POLL_INTERVAL));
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

/// Failure reasons of the deployment's services.
pub(crate) type Failures = BTreeMap<ServiceId, String>;

/// The inputs for deciding about one service.
struct ServiceContext<'a> {
    snapshot: &'a ProjectSnapshot,
    hosts: &'a [HostView],
    now: RunningTime,
    service: &'a Service,
    desired: DesiredReplicas<'a>,
    slots: Slots,
}

impl ServiceContext<'_> {
    /// Whether a replica runs the desired release and is not being evicted.
    fn is_current(&self, replica: &Replica) -> bool {
        self.runs_desired(replica) && self.eviction(replica).is_none()
    }

    /// Whether a replica runs the desired container, on any host.
    fn runs_desired(&self, replica: &Replica) -> bool {
        self.desired.release.is_some_and(|release| runs_container_of(self.snapshot, replica, release))
    }

    /// Whether the running deployment changes this service.
    fn is_deploying(&self) -> bool {
        let Some(deployment) = running_deployment(self.snapshot) else { return false };
        deployment.items.iter().any(|item| item.service_id == self.service.id)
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
        self.desired
            .release
            .map_or(Order::StopFirst, |release| crate::storage::desired_order(self.snapshot, release))
    }

    /// Returns the replicas of other services that must be gone before this release starts on a host.
    fn predecessors(&self, release: &Release, host: &HostId) -> Vec<&Replica> {
        let mut all = crate::storage::predecessors(self.snapshot, release);
        all.retain(|replica| replica.host_id == *host);
        let replicas = self.snapshot.replicas.iter();
        all.extend(
            replicas.filter(|replica| removal::must_stop_first(self.snapshot, replica, release, host)),
        );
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

    fn place(&self, release: &Release) -> PlacementResult {
        place(self.snapshot, self.service, release, self.hosts, &[])
    }

    /// Marks the service as failed.
    fn fail(&self, step: &mut Step, failed: &mut Failures, reason: String) {
        step.wait(self.service, reason.clone());
        failed.entry(self.service.id.clone()).or_insert(reason);
    }

    /// Removes a replica whose network has a subnet conflict, so that its replacement gets a new subnet. Returns
    /// whether there is a conflict.
    fn handle_subnet_conflict(&self, step: &mut Step, failed: &mut Failures, replica: &Replica) -> bool {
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
                step.set_phase(replica, Phase::Removing);
            } else {
                self.fail(step, failed, reason);
            }
            return true;
        }
        false
    }

    /// Adds a replica, or records why it cannot be placed.
    fn add(&self, step: &mut Step, failed: &mut Failures, number: u32, release: &Release, phase: Phase) {
        let candidates = self.candidates(number, release);
        let placement = place(self.snapshot, self.service, release, candidates, &self.hosts_chosen_in(step));
        step.needs_all_hosts |= !placement.fits_current_hosts;
        let Some(host_id) = placement.host else {
            return self.handle_unplaced(step, failed, &placement);
        };
        step.changes.push(Change::Add {
            service_id: self.service.id.clone(),
            release_id: release.id.clone(),
            number,
            phase: self.initial_phase(release, &host_id, phase),
            host_id,
        });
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
        wanted
    }

    /// Whether a rollback returns this service to the release that it ran before.
    fn is_rolling_back(&self) -> bool {
        let Some(deployment) = &self.snapshot.deployment else { return false };
        deployment.state == DeploymentState::RollingBack
            && deployment.items.iter().any(|item| item.service_id == self.service.id && item.from != item.to)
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

    fn handle_unplaced(&self, step: &mut Step, failed: &mut Failures, placement: &PlacementResult) {
        step.unplaced = true;
        if !placement.transient {
            return self.fail(step, failed, placement.failure().to_string());
        }
        match &placement.blocked_by {
            Some(blocker) => step.wait(self.service, blocker.to_string()),
            None => step.wait(self.service, "its hosts to reconnect"),
        }
        step.requeue_by(self.now.after(RECONNECT_POLL_INTERVAL));
    }
}
