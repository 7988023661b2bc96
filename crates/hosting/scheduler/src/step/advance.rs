//! Advances one service towards the desired number of working replicas of its desired release.

use hosting_model::hosting::{Phase, Release, Replica};
use hosting_model::service::{Condition, Order, Scale};
use model::RunningTime;

use super::finalize::ports_open_deadline;
use super::{
    Change, DRAIN_DELAY, DRAIN_TIMEOUT, Failures, RECONNECT_POLL_INTERVAL, ServiceContext, Step, min_ready,
};
use crate::adoption::{self, Progress};
use crate::canary::{self, Canary};
use crate::data_steps;
use crate::host_view::Presence;
use crate::readiness::{Verdict, evaluate, evaluate_prepared};

impl ServiceContext<'_> {
    /// Computes the next changes for this service.
    pub(super) fn advance(&self, step: &mut Step, failed: &mut Failures) {
        self.retire_abandoned(step);
        let replicas: Vec<&Replica> = self.replicas().collect();
        for replica in &replicas {
            self.advance_replica(step, failed, replica);
        }
        if let Some(reason) = min_ready::failure(self.snapshot, &self.service.id, self.now) {
            failed.entry(self.service.id.clone()).or_insert(reason);
        }
        match self.desired.release {
            Some(release) => {
                self.fill_slots(step, failed, release, &replicas);
                for replica in replicas.iter().filter(|it| it.is_active() && !self.has_slot(it)) {
                    self.retire(step, replica);
                }
            }
            None => {
                let leaving = replicas.iter().filter(|it| it.is_active() && !self.awaits_successor(it));
                leaving.for_each(|it| self.retire(step, it));
            }
        }
    }

    /// Whether a renamed service's replica keeps serving: it is retired once its successor's container is created.
    fn awaits_successor(&self, replica: &Replica) -> bool {
        let is_preparing = |service| {
            let mut replicas = self.snapshot.replicas_of(service).filter(|it| it.is_active());
            replicas.all(|it| it.phase == Phase::Preparing && it.host_id == replica.host_id)
        };
        replica.phase == Phase::Serving
            && self.is_deploying()
            && crate::storage::successors(self.snapshot, &self.service.id).any(is_preparing)
    }

    /// Advances a replica through its own phases, independently of the others.
    fn advance_replica(&self, step: &mut Step, failed: &mut Failures, replica: &Replica) {
        // A surplus replica is retired whether or not it is healthy.
        let is_desired = self.is_current(replica) && self.has_slot(replica) && !self.is_surplus(replica);
        if replica.is_active() && is_desired && self.handle_subnet_conflict(step, failed, replica) {
            return;
        }
        match replica.phase {
            Phase::Preparing if is_desired => self.check_prepared(step, failed, replica),
            // It serves nobody, and whoever isolated it judges and replaces it.
            Phase::Starting if is_desired && data_steps::is_isolated(self.snapshot, replica) => {
                let deployment = data_steps::pending(self.snapshot);
                step.wait(
                    self.service,
                    deployment.map_or_else(|| "its data to be loaded".to_owned(), data_steps::describe),
                );
                step.requeue_by(self.now.after(data_steps::POLL_INTERVAL));
            }
            Phase::Starting if is_desired => self.check_starting(step, failed, replica),
            Phase::Preparing | Phase::Starting | Phase::Serving => {}
            Phase::Draining => match self.drained_at(replica) {
                Some(at) if self.now < at => step.requeue_by(at),
                _ => step.set_phase(replica, Phase::Removing),
            },
            Phase::Removing => {
                if replica.state() == host_proto::report::ReplicaState::Removed {
                    step.changes.push(Change::Forget(replica.id.clone()));
                }
            }
        }
    }

    /// Returns when a draining replica may be stopped: shortly after its host confirms that no traffic is routed to it,
    /// or after a timeout. `None` means immediately: it is idle, or the host is offline and applies its state later.
    fn drained_at(&self, replica: &Replica) -> Option<RunningTime> {
        let view = self.hosts.iter().find(|view| view.host.id == replica.host_id)?;
        let deadline = replica.phase_since.after(DRAIN_TIMEOUT);
        // Ingress hosts do not report which Collectors they export to.
        let is_collector = self.snapshot.release_of(replica).is_some_and(|it| it.spec.is_collector());
        match view.presence {
            Presence::Online if view.idle.contains(&replica.id) && !is_collector => None,
            Presence::Online => {
                let drained = view.drained.get(&replica.id).map(|since| since.after(DRAIN_DELAY));
                Some(drained.map_or(deadline, |at| at.min(deadline)))
            }
            Presence::Awaited => Some(self.now.after(RECONNECT_POLL_INTERVAL)),
            Presence::Offline => None,
        }
    }

    /// Returns the name of a replica's host if it is connected but its engine is unreachable, so that no container can
    /// be created.
    fn without_engine(&self, replica: &Replica) -> Option<&str> {
        let view = self.hosts.iter().find(|view| view.host.id == replica.host_id)?;
        (view.presence == Presence::Online && view.engine_down).then_some(view.host.name.as_str())
    }

    fn describe_wait(&self, replica: &Replica, until: &str) -> String {
        match self.without_engine(replica) {
            Some(host) => format!("the container engine on {host} to respond"),
            None => format!("replica {} to be {until}", replica.number),
        }
    }

    fn failure(&self, replica: &Replica, reason: String) -> String {
        match self.without_engine(replica) {
            Some(host) => format!("the container engine on {host} is not responding"),
            None => reason,
        }
    }

    fn check_starting(&self, step: &mut Step, failed: &mut Failures, replica: &Replica) {
        let Some(release) = self.desired.release else { return };
        if let Some(host) = self.offline_host(replica) {
            // A replica that must never run twice is moved only by an operator (OFF-2).
            let moves =
                self.order() == Order::StartFirst && matches!(release.spec.scale, Scale::Replicas { .. });
            let placement = moves.then(|| self.place(release));
            step.needs_all_hosts |= placement.as_ref().is_some_and(|it| !it.fits_current_hosts);
            if placement.is_some_and(|it| it.host.is_some()) {
                step.set_phase(replica, Phase::Removing);
            } else {
                self.fail(step, failed, format!("the host {host} of replica {} is offline", replica.number));
            }
            return;
        }
        match evaluate(replica, release, self.now) {
            Verdict::Ready if self.replaces(replica) && self.awaits_min_ready(step) => {}
            Verdict::Ready if Canary::of(self.snapshot, &self.service.id).is_some() => {
                step.requeue_by(self.now.after(canary::INTERVAL));
            }
            Verdict::Ready => {
                match ports_open_deadline(self.snapshot, self.hosts, &self.service.id, self.now) {
                    // Otherwise its predecessor would already be gone when the port turns out to be taken.
                    Some(until) if self.replaces(replica) => {
                        step.requeue_by(until);
                        step.wait(self.service, "its ports to be open".to_owned());
                    }
                    _ => step.set_phase(replica, Phase::Serving),
                }
            }
            Verdict::Pending { recheck_at } => {
                step.requeue_by(recheck_at);
                step.wait(self.service, self.describe_wait(replica, "ready"));
            }
            Verdict::Failed(reason) => {
                let reason = self.failure(replica, reason);
                failed.entry(self.service.id.clone()).or_insert(reason);
            }
        }
    }

    /// Whether the old replicas must stay, because no new one has been up for long enough.
    fn awaits_min_ready(&self, step: &mut Step) -> bool {
        let Some((until, description)) = min_ready::pending(self.snapshot, &self.service.id, self.now) else {
            return false;
        };
        step.requeue_by(until);
        step.wait(self.service, description);
        true
    }

    /// The predecessor keeps running until this replica's container is created, and stops before it starts. An
    /// unavailable image therefore causes no downtime.
    fn check_prepared(&self, step: &mut Step, failed: &mut Failures, replica: &Replica) {
        let Some(release) = self.desired.release else { return };
        if let Some(host) = self.offline_host(replica) {
            return self.fail(
                step,
                failed,
                format!("the host {host} of replica {} is offline", replica.number),
            );
        }
        match evaluate_prepared(replica, release, self.now) {
            Verdict::Ready if self.awaits_adoption(step, failed, release) => {}
            Verdict::Ready => {
                let older = self.older(replica);
                let serving: Vec<&Replica> =
                    older.iter().copied().filter(|it| it.phase == Phase::Serving).collect();
                let predecessors = self.predecessors(release, &replica.host_id);
                if let Some(service) = predecessors.first().and_then(|it| self.snapshot.service_of(it)) {
                    step.wait(
                        self.service,
                        format!("{} to stop, because it writes to the same data", service.name),
                    );
                    predecessors.into_iter().for_each(|it| self.retire(step, it));
                } else if older.is_empty() {
                    step.set_phase(replica, Phase::Starting);
                } else if serving.is_empty() {
                    self.wait_for_removal(step, failed, replica.number, &older);
                } else if self.has_starting_replica() {
                    step.wait(self.service, "the previous replica to be ready".to_owned());
                } else if let Some(until) =
                    ports_open_deadline(self.snapshot, self.hosts, &self.service.id, self.now)
                {
                    step.requeue_by(until);
                    step.wait(self.service, "its ports to be open".to_owned());
                } else if !self.awaits_min_ready(step) {
                    serving.into_iter().for_each(|it| self.retire(step, it));
                }
            }
            Verdict::Pending { recheck_at } => {
                step.requeue_by(recheck_at);
                step.wait(self.service, self.describe_wait(replica, "made"));
            }
            Verdict::Failed(reason) => {
                let reason = self.failure(replica, reason);
                failed.entry(self.service.id.clone()).or_insert(reason);
            }
        }
    }

    /// In an adoption all replicas are prepared at once. Each starts after the original containers have stopped, and
    /// after its dependencies.
    fn awaits_adoption(&self, step: &mut Step, failed: &mut Failures, release: &Release) -> bool {
        let awaited = match adoption::stopped(self.snapshot, self.hosts, self.now) {
            Progress::Done => adoption::pending(self.snapshot).and_then(|_| self.unmet_dependency(release)),
            Progress::Waiting => Some("the Compose containers to stop".to_owned()),
            Progress::Failed(reason) => {
                self.fail(step, failed, reason);
                return true;
            }
        };
        awaited.map(|description| step.wait(self.service, description)).is_some()
    }

    /// Gives each slot, from 1 to the desired count, a replica of the desired release.
    fn fill_slots(&self, step: &mut Step, failed: &mut Failures, release: &Release, replicas: &[&Replica]) {
        if failed.contains_key(&self.service.id) && self.is_deploying() {
            return;
        }
        // While a new replica is not ready, only the rest of its batch is replaced. Empty slots are filled immediately.
        let replaced = |old: &Replica| {
            let has_replaced = |it: &&Replica| it.phase == Phase::Serving && it.number == old.number;
            replicas.iter().copied().filter(has_replaced).any(|it| self.is_current(it))
        };
        let is_leaving = |it: &&Replica| {
            // An adopting host removes nothing, so there is nothing to wait for.
            let is_kept = self.hosts.iter().any(|view| view.host.id == it.host_id && view.host.adopting);
            if it.phase == Phase::Removing && is_kept {
                return false;
            }
            let is_stopping = matches!(it.phase, Phase::Draining | Phase::Removing);
            let is_local = self.has_slot(it) && self.is_online(it);
            is_local && !self.is_current(it) && (is_stopping || replaced(it))
        };
        let is_incoming =
            |it: &&Replica| it.is_pending() && self.is_current(it) && self.has_older(it, replicas);
        let awaited = replicas.iter().copied().find(|it| is_incoming(it) || is_leaving(it));
        let incoming = replicas.iter().copied().filter(is_incoming).count();
        let mut budget = Canary::of(self.snapshot, &self.service.id)
            .map_or(usize::from(awaited.is_none()), |it| it.size(self.slots.len()).saturating_sub(incoming));
        let mut spare = self.batch(release, replicas).saturating_sub(incoming + budget);
        for number in self.slots.keys().copied() {
            let numbered: Vec<&Replica> = replicas.iter().copied().filter(|it| it.number == number).collect();
            let (new, old): (Vec<&Replica>, Vec<&Replica>) =
                numbered.into_iter().partition(|it| it.is_active() && self.is_current(it));
            if let Some(replica) = new.iter().find(|it| it.release_id != release.id) {
                let change = Change::Adopt { replica_id: replica.id.clone(), release_id: release.id.clone() };
                step.changes.push(change);
            }
            // Replicas that were still starting for another release are no longer needed.
            old.iter().filter(|it| it.is_pending()).for_each(|it| self.retire(step, it));
            let staying: Vec<&Replica> =
                old.iter().copied().filter(|it| it.phase == Phase::Serving).collect();
            if let Some(replica) = self.survivor(&new) {
                // Surplus copies of the same number are retired with the old replicas (OFF-3).
                let surplus = new.iter().filter(|it| it.id != replica.id);
                staying.into_iter().chain(surplus.copied()).for_each(|it| self.retire(step, it));
            } else if new.is_empty() {
                if let Some(first) =
                    self.unmet_dependency(release).filter(|_| adoption::pending(self.snapshot).is_none())
                {
                    step.wait(self.service, first);
                } else if staying.is_empty() {
                    let can_start = old.is_empty() || self.order() == Order::StartFirst;
                    if can_start {
                        self.add(step, failed, number, release, Phase::Starting);
                    } else if old.iter().all(|it| self.is_online(it)) {
                        // Add it while its predecessor is still on record, so that it inherits that replica's
                        // addresses.
                        self.add(step, failed, number, release, Phase::Preparing);
                    } else {
                        self.wait_for_removal(step, failed, number, &old);
                    }
                } else if budget > 0 {
                    budget -= 1;
                    match self.order_for(&staying) {
                        Order::StartFirst => self.add(step, failed, number, release, Phase::Starting),
                        // Do not give up a replica on an offline host for one that cannot start there.
                        Order::StopFirst if staying.iter().any(|it| self.offline_host(it).is_some()) => {
                            self.wait_for_removal(step, failed, number, &staying);
                        }
                        Order::StopFirst => self.add(step, failed, number, release, Phase::Preparing),
                    }
                } else if spare > 0 && staying.iter().all(|it| !self.runs_desired(it)) {
                    spare -= 1;
                    // A replica that does not fit beside the others waits for its turn.
                    self.add(step, &mut Failures::new(), number, release, Phase::Starting);
                } else if let Some(other) = awaited {
                    let description = if other.is_pending() { "ready" } else { "removed from its host" };
                    step.wait(self.service, format!("replica {} to be {description}", other.number));
                }
            }
        }
    }

    /// How many replicas may be replaced at once; 0 if they go singly. The first always does, so that a bad release
    /// starts only once.
    fn batch(&self, release: &Release, replicas: &[&Replica]) -> usize {
        let is_proven =
            replicas.iter().any(|it| it.phase == Phase::Serving && it.is_ready() && self.is_current(it));
        let has_canary = Canary::of(self.snapshot, &self.service.id).is_some();
        let batch = release.spec.update.batch(u32::try_from(self.slots.len()).unwrap_or(u32::MAX));
        let is_parallel = batch > 1 && is_proven && !has_canary && self.order() == Order::StartFirst;
        if is_parallel { batch as usize } else { 0 }
    }

    /// Waits for a slot's previous replica to be removed. Fails if its host is offline, because that host cannot
    /// confirm the removal.
    fn wait_for_removal(&self, step: &mut Step, failed: &mut Failures, number: u32, occupants: &[&Replica]) {
        match occupants.iter().find_map(|it| self.offline_host(it)) {
            Some(host) => {
                let reason =
                    format!("replica {number} of the previous release is on {host}, which is offline");
                self.fail(step, failed, reason);
            }
            None => {
                step.wait(self.service, format!("replica {number} of the previous release to be removed"))
            }
        }
    }

    /// Starts removing a replica, draining it first if it receives traffic.
    fn retire(&self, step: &mut Step, replica: &Replica) {
        let is_canary = || self.snapshot.release_of(replica).is_some_and(|it| it.spec.canary.is_some());
        match replica.phase {
            Phase::Starting if replica.is_ready() && is_canary() => step.set_phase(replica, Phase::Draining),
            Phase::Preparing | Phase::Starting => step.set_phase(replica, Phase::Removing),
            Phase::Serving => {
                step.set_phase(replica, Phase::Draining);
            }
            Phase::Draining | Phase::Removing => {}
        }
    }

    fn replaces(&self, replica: &Replica) -> bool {
        let replicas: Vec<&Replica> = self.replicas().collect();
        self.has_older(replica, &replicas)
    }

    /// Whether a new replica of the service is not ready yet.
    fn has_starting_replica(&self) -> bool {
        let starts = |it: &Replica| it.phase == Phase::Starting && self.is_current(it);
        self.replicas().any(starts)
    }

    /// Returns the other replicas with the same number.
    fn older(&self, replica: &Replica) -> Vec<&Replica> {
        let same = |it: &&Replica| it.number == replica.number && it.id != replica.id;
        self.replicas().filter(same).collect()
    }

    /// Whether a replica replaces one that still runs.
    fn has_older(&self, replica: &Replica, replicas: &[&Replica]) -> bool {
        replicas
            .iter()
            .any(|it| it.number == replica.number && it.id != replica.id && it.phase != Phase::Removing)
    }

    fn is_deploying(&self) -> bool {
        let running = |it: &hosting_model::hosting::Deployment| {
            it.state == hosting_model::hosting::DeploymentState::Running
                && it.items.iter().any(|item| item.service_id == self.service.id)
        };
        self.snapshot.deployment.as_ref().is_some_and(running)
    }

    /// Describes the first dependency whose condition is not met, if any.
    fn unmet_dependency(&self, release: &Release) -> Option<String> {
        release.spec.depends_on.iter().find_map(|dependency| {
            let service = self.snapshot.service(&dependency.service)?;
            let desired = self.snapshot.desired(service);
            desired.release?;
            // An old migration may fail on a newer schema. That must not keep the old release from coming back.
            let rolling_back = self
                .snapshot
                .deployment
                .as_ref()
                .is_some_and(|it| it.state == hosting_model::hosting::DeploymentState::RollingBack);
            if dependency.condition == Condition::Completed && rolling_back {
                return None;
            }
            let has_desired_hash = |replica: &&Replica| {
                self.snapshot.release_of(replica).map(|it| &it.container_hash)
                    == desired.release.map(|it| &it.container_hash)
            };
            let is_met = self
                .snapshot
                .replicas_of(&service.id)
                .filter(has_desired_hash)
                .filter(|it| it.is_active())
                .any(|replica| match dependency.condition {
                    Condition::Completed => self.snapshot.is_completed(replica),
                    Condition::Started => {
                        self.snapshot.is_completed(replica)
                            || matches!(
                                replica.state(),
                                host_proto::report::ReplicaState::Running
                                    | host_proto::report::ReplicaState::Starting
                            )
                    }
                    Condition::Healthy => replica.phase == Phase::Serving && replica.is_ready(),
                });
            let condition = match dependency.condition {
                Condition::Started => "to run",
                Condition::Completed => "to complete",
                Condition::Healthy => "to be healthy",
            };
            (!is_met && desired.count > 0).then(|| format!("{} {condition}", dependency.service))
        })
    }
}
