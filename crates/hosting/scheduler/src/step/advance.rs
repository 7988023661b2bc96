//! Advances a service's replicas through their phases.

use host_proto::report::ReplicaState;
use hosting_model::hosting::{DeploymentState, Phase, Release, Replica};
use hosting_model::service::{Order, Scale};
use model::RunningTime;

use super::{Change, DRAIN_DELAY, DRAIN_TIMEOUT, RECONNECT_POLL_INTERVAL, ServiceContext, Step, min_ready};
use crate::adoption::{self, Progress};
use crate::host_view::Presence;
use crate::storage::MisplacedMount;
use crate::verdict::{Evidence, Verdict, Wait};
use crate::{canary, data_steps};

impl ServiceContext<'_> {
    /// Computes the next changes for this service.
    pub(super) fn advance(&self, step: &mut Step) {
        self.retire_abandoned(step);
        let replicas: Vec<&Replica> = self.replicas().collect();
        for replica in &replicas {
            self.advance_replica(step, replica);
        }
        if let Some(reason) = min_ready::failure(self.updater.scope, &self.service.id, self.now) {
            step.failed.entry(self.service.id.clone()).or_insert(reason);
        }
        let Some(release) = self.desired else { return };
        self.fill_slots(step, release, &replicas);
        if self.awaits_stopping_clients(step, release) {
            return;
        }
        for replica in replicas.iter().filter(|replica| replica.is_active() && !self.has_slot(replica)) {
            self.retire(step, replica);
        }
    }

    /// Advances a replica through its own phases, independently of the others.
    fn advance_replica(&self, step: &mut Step, replica: &Replica) {
        match replica.phase {
            Phase::Preparing | Phase::Starting | Phase::Serving => self.advance_active(step, replica),
            Phase::Draining if self.can_return(replica) => step.set_phase(replica, Phase::Serving),
            Phase::Draining => match self.drained_at(replica) {
                Some(at) if self.now < at => step.requeue_by(at),
                _ => self.stop(step, replica),
            },
            Phase::Removing => {
                if replica.state() == ReplicaState::Removed {
                    step.changes.push(Change::Forget(replica.id.clone()));
                }
            }
        }
    }

    /// Whether a rollback finds a replica still running, so that it can serve again at once.
    pub(super) fn can_return(&self, replica: &Replica) -> bool {
        let deployment = self.snapshot.deployment.as_ref();
        let is_rolling_back =
            deployment.is_some_and(|deployment| deployment.state == DeploymentState::RollingBack);
        let is_usable = replica.phase == Phase::Draining && replica.is_ready() && self.is_online(replica);
        let is_replaced = self
            .replicas()
            .any(|other| shares_slot(replica, other) && other.is_active() && self.is_current(other));
        is_rolling_back && is_usable && self.is_current(replica) && self.has_slot(replica) && !is_replaced
    }

    fn advance_active(&self, step: &mut Step, replica: &Replica) {
        let Some(release) = self.desired else { return };
        if !self.is_current(replica) || !self.has_slot(replica) {
            return;
        }
        // A surplus replica is retired whether or not it is healthy.
        if self.is_surplus(replica) {
            return;
        }
        if self.handle_subnet_conflict(step, replica) {
            return;
        }
        match replica.phase {
            Phase::Preparing => self.check_prepared(step, replica, release),
            Phase::Starting => self.check_starting(step, replica, release),
            Phase::Serving | Phase::Draining | Phase::Removing => {}
        }
    }

    /// Returns when a draining replica may be stopped: shortly after its host confirms that no traffic is routed to it,
    /// or after a timeout. `None` means immediately: it is idle, or the host is offline and applies its state later.
    fn drained_at(&self, replica: &Replica) -> Option<RunningTime> {
        let view = self.host_of(replica)?;
        let deadline = replica.phase_since.after(DRAIN_TIMEOUT);
        // Ingress hosts do not report which Collectors they export to.
        let is_collector =
            self.snapshot.release_of(replica).is_some_and(|release| release.spec.is_collector());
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
        let view = self.host_of(replica)?;
        (view.presence == Presence::Online && view.engine_down).then_some(view.host.name.as_str())
    }

    fn await_replica(&self, step: &mut Step, replica: &Replica, wait: Wait) {
        let awaited = match self.without_engine(replica) {
            Some(host) => format!("the container engine on {host} to respond"),
            None => wait.awaited,
        };
        step.wait_until(&self.service.id, Wait { awaited, ..wait });
    }

    /// Fails the service for a replica. If its engine is unreachable, that is the reported cause.
    fn fail_replica(&self, step: &mut Step, replica: &Replica, reason: String) {
        let cause = match self.without_engine(replica) {
            Some(host) => engine_failure(host),
            None => match MisplacedMount::in_replica(self.snapshot, replica) {
                Some(mount) => format!("{reason}; {mount}"),
                None => reason,
            },
        };
        step.failed.entry(self.service.id.clone()).or_insert(cause);
    }

    fn fail_offline(&self, step: &mut Step, replica: &Replica, host: &str) {
        self.fail(step, format!("the host {host} of replica {} is offline", replica.number));
    }

    fn check_starting(&self, step: &mut Step, replica: &Replica, release: &Release) {
        // An isolated replica serves nobody, and whoever isolated it judges and replaces it.
        if data_steps::is_isolated(self.snapshot, replica) {
            match data_steps::pending(self.snapshot) {
                Some(deployment) => step.wait(self.service, data_steps::describe(deployment)),
                None => step.wait(self.service, "its data to be loaded"),
            }
            return step.requeue_by(self.now.after(data_steps::POLL_INTERVAL));
        }
        if let Some(host) = self.offline_host(replica) {
            return self.handle_offline_start(step, replica, release, host);
        }
        if crate::restore::is_proven_ready(self.snapshot, replica) {
            return self.promote(step, replica);
        }
        match Evidence::of(self.snapshot, self.now).replica(replica) {
            Verdict::Works => self.promote_once_confirmed(step, replica),
            Verdict::Unknown(wait) => self.await_replica(step, replica, wait),
            Verdict::Broken(fault) => self.fail_replica(step, replica, fault.evidence),
        }
    }

    /// Gives up a replica whose host went offline while it was starting, if another host can take its place.
    fn handle_offline_start(&self, step: &mut Step, replica: &Replica, release: &Release, host: &str) {
        // A replica that must never run twice is moved only by an operator (OFF-2).
        let may_run_twice =
            self.order() == Order::StartFirst && matches!(release.spec.scale, Scale::Replicas { .. });
        if !may_run_twice {
            return self.fail_offline(step, replica, host);
        }
        let placement = crate::place(self.snapshot, self.service, release, self.hosts, &[]);
        step.needs_all_hosts |= !placement.fits_current_hosts;
        if placement.host.is_none() {
            return self.fail_offline(step, replica, host);
        }
        self.stop(step, replica);
    }

    /// The report of a container's exit may be late, so silence does not prove that it still runs.
    fn promote_once_confirmed(&self, step: &mut Step, replica: &Replica) {
        let Some(until) = min_ready::settle_deadline(self.updater.scope, replica, self.now) else {
            return self.promote(step, replica);
        };
        if self.now < until {
            let awaited = format!("replica {} to be ready", replica.number);
            return self.await_replica(step, replica, Wait::new(until, awaited));
        }
        // Nothing is decided about a host that may be reconnecting (OFF-4).
        if !self.is_online(replica) {
            return step.requeue_by(self.now.after(RECONNECT_POLL_INTERVAL));
        }
        if let Some(host) = self.without_engine(replica) {
            return self.fail(step, engine_failure(host));
        }
        // An older agent confirms nothing during a long pull, but it would have reported an exit by now.
        self.promote(step, replica);
    }

    /// Puts a ready replica into service, which lets its predecessor go.
    fn promote(&self, step: &mut Step, replica: &Replica) {
        let is_replacement = self.replicas().any(|other| replaces(replica, other));
        let takes_over = is_replacement || self.renames_serving_service();
        if takes_over && let Some(wait) = self.min_ready_wait() {
            return step.wait_until(&self.service.id, wait);
        }
        // Until its last stage, a canary gets only the requests that the ingress splits off.
        if self.canary().is_some() {
            return step.requeue_by(self.now.after(canary::INTERVAL));
        }
        // Otherwise its predecessor would already be gone when the port turns out to be taken.
        if is_replacement && let Some(wait) = self.updater.open_ports_wait(&self.service.id) {
            return step.wait_until(&self.service.id, wait);
        }
        if self.may_promote(step, replica) {
            step.set_phase(replica, Phase::Serving);
        }
    }

    /// The old replicas stay until a new one has been up for long enough.
    fn min_ready_wait(&self) -> Option<Wait> {
        min_ready::pending(self.updater.scope, &self.service.id, self.now)
    }

    /// The predecessor keeps running until this replica's container is created, and stops before it starts. An
    /// unavailable image therefore causes no downtime.
    fn check_prepared(&self, step: &mut Step, replica: &Replica, release: &Release) {
        if let Some(host) = self.offline_host(replica) {
            return self.fail_offline(step, replica, host);
        }
        if let Some(version) = crate::storage::major_version::unplanned_version(self.snapshot, replica) {
            return self.fail_replica(step, replica, version.to_string());
        }
        match Evidence::of(self.snapshot, self.now).replica(replica) {
            Verdict::Works => self.start_prepared(step, replica, release),
            Verdict::Unknown(wait) => self.await_replica(step, replica, wait),
            Verdict::Broken(fault) => self.fail_replica(step, replica, fault.evidence),
        }
    }

    /// Starts a replica whose container exists, once everything that it replaces is gone.
    fn start_prepared(&self, step: &mut Step, replica: &Replica, release: &Release) {
        match adoption::stopped(self.snapshot, self.hosts, self.now) {
            Progress::Done => {}
            Progress::Waiting => return step.wait(self.service, "the Compose containers to stop"),
            Progress::Failed(failure) => return self.fail(step, failure.to_string()),
        }
        // An adoption prepares all replicas at once, so their dependencies have not been checked yet.
        if adoption::pending(self.snapshot).is_some()
            && let Some(dependency) = self.unmet_dependency(release)
        {
            return step.wait(self.service, dependency);
        }
        let writers = self.predecessors(release, &replica.host_id);
        if let Some(service) = writers.first().and_then(|writer| self.snapshot.service_of(writer)) {
            step.wait(self.service, format!("{} to stop, because the two cannot run together", service.name));
            for writer in writers {
                self.retire(step, writer);
            }
            return;
        }
        let occupants: Vec<&Replica> = self.replicas().filter(|other| shares_slot(replica, other)).collect();
        if !occupants.is_empty() {
            self.vacate_slot(step, replica.number, &occupants);
        } else if self.may_switch(step, replica) {
            step.set_phase(replica, Phase::Starting);
        }
    }

    /// Stops the replicas whose place a prepared one takes.
    fn vacate_slot(&self, step: &mut Step, number: u32, occupants: &[&Replica]) {
        if !occupants.iter().any(|occupant| occupant.phase == Phase::Serving) {
            return self.wait_for_removal(step, number, occupants);
        }
        // Only one slot is down at a time.
        if self.has_starting_replica() {
            return step.wait(self.service, "the previous replica to be ready");
        }
        if let Some(wait) = self.updater.open_ports_wait(&self.service.id) {
            return step.wait_until(&self.service.id, wait);
        }
        if let Some(wait) = self.min_ready_wait() {
            return step.wait_until(&self.service.id, wait);
        }
        for occupant in occupants.iter().filter(|occupant| occupant.phase == Phase::Serving) {
            self.retire(step, occupant);
        }
    }

    /// Waits for a slot's previous replica to be removed. Fails if its host is offline, because that host cannot
    /// confirm the removal.
    pub(super) fn wait_for_removal(&self, step: &mut Step, number: u32, occupants: &[&Replica]) {
        match occupants.iter().find_map(|occupant| self.offline_host(occupant)) {
            Some(host) => {
                let reason =
                    format!("replica {number} of the previous release is on {host}, which is offline");
                self.fail(step, reason);
            }
            None => {
                step.wait(self.service, format!("replica {number} of the previous release to be removed"))
            }
        }
    }

    /// Starts removing a replica, draining it first if it receives traffic.
    pub(super) fn retire(&self, step: &mut Step, replica: &Replica) {
        let is_canary =
            || self.snapshot.release_of(replica).is_some_and(|release| release.spec.canary.is_some());
        let has_traffic = match replica.phase {
            Phase::Preparing => false,
            Phase::Starting => replica.is_ready() && is_canary(),
            Phase::Serving => true,
            Phase::Draining | Phase::Removing => return,
        };
        if !has_traffic {
            self.stop(step, replica);
        } else if self.may_switch(step, replica) {
            step.set_phase(replica, Phase::Draining);
        }
    }

    pub(super) fn stop(&self, step: &mut Step, replica: &Replica) {
        if self.may_stop(step, replica) {
            step.set_phase(replica, Phase::Removing);
        }
    }

    /// Whether a new replica of the service is not ready yet.
    fn has_starting_replica(&self) -> bool {
        self.replicas().any(|replica| replica.phase == Phase::Starting && self.is_current(replica))
    }
}

fn engine_failure(host: &str) -> String {
    format!("the container engine on {host} is not responding")
}

/// Whether two different replicas of a service have the same number.
fn shares_slot(replica: &Replica, other: &Replica) -> bool {
    other.number == replica.number && other.id != replica.id
}

/// Whether `replica` takes the place of `other`, which still runs.
pub(super) fn replaces(replica: &Replica, other: &Replica) -> bool {
    shares_slot(replica, other) && other.phase != Phase::Removing
}
