//! Computes a project's next changes: adds missing replicas, replaces old ones with ready ones, and
//! completes or rolls back the deployment. It is stateless and derives everything from its inputs, so a restarted
//! server continues where it left off.

mod advance;
mod finalize;
mod min_ready;
mod relocate;
mod stall;

use std::collections::BTreeMap;
use std::time::Duration;

use host_proto::id::{HostId, NetworkId, ReleaseId, ReplicaId, ServiceId};
use hosting_model::hosting::{
    DeploymentState, DesiredReplicas, ItemOutcome, NetworkPlacement, Phase, ProjectSnapshot, Release,
    Replica, Service,
};
use hosting_model::service::{ANY_HOST, Order, Scale, VolumeSpec};
pub use min_ready::unconfirmed;
use model::RunningTime;

use crate::blocks::{can_move, subnet_conflict};
use crate::global::{Slots, slots};
use crate::host_view::{HostView, Presence, offline_host};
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
        spec: VolumeSpec,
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
    fn requeue_by(&mut self, when: RunningTime) {
        self.requeue_at = Some(self.requeue_at.map_or(when, |current| current.min(when)));
    }

    fn set_phase(&mut self, replica: &Replica, phase: Phase) {
        // A replica can be retired both by its own service and by the one that takes over its volume.
        if !self
            .changes
            .iter()
            .any(|it| matches!(it, Change::Phase { replica_id, .. } if *replica_id == replica.id))
        {
            self.changes.push(Change::Phase { replica_id: replica.id.clone(), phase });
        }
    }

    fn wait(&mut self, service: &Service, description: impl Into<String>) {
        self.pending_reasons.entry(service.id.clone()).or_insert_with(|| description.into());
    }
}

/// Computes a project's next changes. `hosts` must include the hosts that it uses; if those are not enough, the step
/// sets `Step::needs_all_hosts`.
pub fn step(snapshot: &ProjectSnapshot, hosts: &[HostView], now: RunningTime) -> Step {
    let mut step = Step::default();
    let mut failed = finalize::failures(snapshot, hosts, now);
    for service in &snapshot.services {
        if crate::moves::moving(snapshot, &service.name).is_some() {
            step.wait(service, "its move to end; see muster services moves");
            continue;
        }
        if let Some(volume) = crate::restore::awaited(snapshot, service) {
            let name = crate::restore::base_name(&volume.spec.name);
            step.wait(service, format!("`{name}` to be restored"));
            if volume.spec.lost {
                failed.insert(
                    service.id.clone(),
                    format!("`{name}` must be restored first; see muster status"),
                );
            } else {
                step.requeue_by(now.after(crate::data_steps::POLL_INTERVAL));
            }
            continue;
        }
        let desired = snapshot.desired(service);
        let slots = desired.release.map(|it| slots(snapshot, service, it, hosts)).unwrap_or_default();
        if desired.release.is_some_and(|it| it.spec.scale == Scale::Global) {
            // Any host that joins or changes may need a replica.
            step.needs_all_hosts = true;
            step.unplaced = true;
        }
        let context = ServiceContext { snapshot, hosts, now, service, desired, slots };
        context.advance(&mut step, &mut failed);
    }
    finalize::advance_deployment(snapshot, hosts, &failed, now, &mut step);
    step.end_if_stalled(snapshot, hosts, now);
    step.changes.splice(0..0, observations(snapshot));
    step.changes.extend(adoption::end(snapshot, hosts));
    step
}

/// Records reported facts that must outlive a replica: its exact image and its anonymous volumes.
fn observations(snapshot: &ProjectSnapshot) -> Vec<Change> {
    let mut changes = Vec::new();
    for service in &snapshot.services {
        for replica in snapshot.replicas_of(&service.id) {
            let host = &replica.host_id;
            let volumes = anonymous::unrecorded(snapshot, service, replica).into_iter();
            let volumes = volumes.map(|spec| Change::RecordVolume { host_id: host.clone(), spec });
            let unpinned =
                snapshot.release_of(replica).is_some_and(|it| it.spec.image_digest(host).is_none());
            let image = replica.report.as_ref().and_then(|it| it.resolved_image.as_ref());
            let pin = image.filter(|_| unpinned).map(|image| Change::PinImage {
                release_id: replica.release_id.clone(),
                scope: if image.local { host.to_string() } else { ANY_HOST.to_owned() },
                digest: image.digest.clone(),
            });
            for change in volumes.chain(pin) {
                if !changes.contains(&change) {
                    changes.push(change);
                }
            }
        }
    }
    changes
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
        let hash = |release: &Release| release.container_hash.clone();
        let (actual, desired) = (self.snapshot.release_of(replica).map(hash), self.desired.release.map(hash));
        actual.is_some() && actual == desired
    }

    /// Whether a replica's number is one that the service should have.
    fn has_slot(&self, replica: &Replica) -> bool {
        self.slots.contains_key(&replica.number)
    }

    /// The hosts that a replica number may go to. It stays with its anonymous volumes unless the placement excludes their host.
    fn candidates(&self, number: u32, release: &Release) -> &[HostView] {
        let fixed = self
            .slots
            .get(&number)
            .and_then(Option::as_ref)
            .or_else(|| anonymous::volume_host(self.snapshot, self.service, number));
        let view =
            self.hosts.iter().find(|view| Some(&view.host.id) == fixed && matches_placement(release, view));
        view.map_or(self.hosts, std::slice::from_ref)
    }

    fn order(&self) -> Order {
        if anonymous::in_use(self.snapshot, self.service) {
            return Order::StopFirst;
        }
        self.desired
            .release
            .map_or(Order::StopFirst, |release| crate::storage::desired_order(self.snapshot, release))
    }

    /// Returns the replicas of other services on a host that must release their data before this release starts there.
    fn predecessors(&self, release: &Release, host: &HostId) -> Vec<&Replica> {
        let mut all = crate::storage::predecessors(self.snapshot, release);
        all.retain(|it| it.host_id == *host);
        all
    }

    /// Whether a replica's host is online.
    fn is_online(&self, replica: &Replica) -> bool {
        self.hosts.iter().any(|view| view.host.id == replica.host_id && view.presence == Presence::Online)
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
        let Some(view) = self.hosts.iter().find(|view| view.host.id == replica.host_id) else { return false };
        let is_attached =
            |network: &&NetworkPlacement| replica.addresses.iter().any(|it| it.network_id == network.id);
        let conflict = self
            .snapshot
            .networks
            .iter()
            .filter(is_attached)
            .find_map(|it| Some((it, subnet_conflict(self.snapshot, view, it)?)));
        let Some((network, reason)) = conflict else { return false };
        let reason = format!("the network {} on {}: {reason}", network.spec.name, view.host.name);
        if !can_move(view) {
            self.fail(step, failed, reason);
            return true;
        }
        let change = Change::ReleaseSubnet { network_id: network.id.clone(), reason: reason.clone() };
        if !step.changes.contains(&change) {
            step.changes.push(change);
        }
        step.set_phase(replica, Phase::Removing);
        step.wait(self.service, format!("a new subnet, because {reason}"));
        true
    }

    /// Adds a replica, or records why it cannot be placed.
    fn add(&self, step: &mut Step, failed: &mut Failures, number: u32, release: &Release, phase: Phase) {
        let pending = |change: &Change| match change {
            Change::Add { service_id, host_id, .. } if *service_id == self.service.id => {
                Some(host_id.clone())
            }
            _ => None,
        };
        let pending: Vec<HostId> = step.changes.iter().filter_map(pending).collect();
        let placement =
            place(self.snapshot, self.service, release, self.candidates(number, release), &pending);
        step.needs_all_hosts |= !placement.fits_current_hosts;
        step.unplaced |= placement.host.is_none();
        match placement.host {
            Some(host_id) => step.changes.push(Change::Add {
                service_id: self.service.id.clone(),
                release_id: release.id.clone(),
                number,
                phase: if self.predecessors(release, &host_id).is_empty()
                    && adoption::pending(self.snapshot).is_none()
                {
                    phase
                } else {
                    Phase::Preparing
                },
                host_id,
            }),
            None if placement.transient => {
                step.wait(
                    self.service,
                    placement.blocked_by.unwrap_or_else(|| "its hosts to reconnect".to_owned()),
                );
                step.requeue_by(self.now.after(RECONNECT_POLL_INTERVAL));
            }
            None => self.fail(step, failed, placement.failure_reason()),
        }
    }
}
