//! Finalizes a deployment as a whole: it is done when every service has reached its target, and rolls back entirely when
//! one cannot, so that releases that belong together stay together.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use host_proto::id::{ReleaseId, ServiceId};
use host_proto::report::ReplicaState;
use hosting_model::hosting::{
    DataStage, Deployment, DeploymentFailure, DeploymentItem, DeploymentState, FailureNote, ItemOutcome,
    Phase, Replica,
};

use super::{Change, Step, Updater, find_service, min_ready, runs_container_of};
use crate::adoption::{self, Originals};
use crate::data_steps::{is_revertible, reverted_to};
use crate::decide::{Finder, FoundFailure};
use crate::global::{Slots, slots};
use crate::host_view::offline_host;
use crate::migration::login_verdict;
use crate::verdict::Verdict;
use crate::verdict::limits::MIN_READY_MS;
use crate::watch::rollback::name_jobs;

/// Docker waits up to a minute between restarts.
const RECOVERY_TIMEOUT: Duration = Duration::from_mins(3);

impl Updater<'_> {
    /// Ends a rollback once every service is restored or blocked. The failure lists the blocked services, so that
    /// operators can proceed.
    pub(super) fn advance_rollback(&self, deployment: &Deployment, step: &mut Step) {
        let mut unrestored: Vec<&DeploymentItem> = deployment.items.iter().collect();
        unrestored.retain(|item| !self.is_converged(item, reverted_to(deployment, item)));
        let mut blocked: BTreeMap<&str, String> = BTreeMap::new();
        // A blocked service blocks those that depend on it, so each pass can find more.
        while !unrestored.is_empty() {
            let before = unrestored.len();
            unrestored.retain(|item| {
                let Some(cause) = self.restore_blocker(deployment, step, &blocked, item) else { return true };
                blocked.insert(&item.service_name, cause);
                false
            });
            // The rest can still be restored.
            if unrestored.len() == before {
                return;
            }
        }
        if let Some(until) = self.scope.items().filter_map(|item| Some(self.stop_wait(item)?.until)).max() {
            return step.requeue_by(until);
        }
        let mut failure = deployment.failure.clone().unwrap_or_default();
        match adoption::restored(self.snapshot, self.hosts) {
            Originals::NotAdopted => {}
            Originals::Restoring => return,
            Originals::Settled(outcome) => failure.notes.push(FailureNote::Originals(outcome.to_string())),
        }
        for (name, cause) in blocked {
            failure.notes.push(FailureNote::Unrestored { service: name.to_owned(), cause });
        }
        self.end_rollback(deployment, step, failure);
    }

    /// If services stay with the data that they have switched to, the deployment counts as failed.
    pub(super) fn end_rollback(
        &self,
        deployment: &Deployment,
        step: &mut Step,
        mut failure: DeploymentFailure,
    ) {
        let mut state = DeploymentState::RolledBack;
        if deployment.data.stage == DataStage::Switched {
            let kept = deployment.items.iter().filter(|item| !is_revertible(deployment, item));
            let kept = kept.map(|item| item.service_name.as_str()).collect::<Vec<_>>().join(", ");
            failure.notes.push(FailureNote::NotRolledBack(format!("the data has been switched: {kept}")));
            state = DeploymentState::Failed;
        } else if !self.may_finish_rollback(step, &mut failure.notes) {
            return;
        }
        // A rollback that began elsewhere, as after an abort, has not named them yet.
        if !failure.names_jobs {
            step.needs_past = true;
            let runs = self.observed.past.as_ref().map_or(&[][..], |past| &past.runs);
            name_jobs(&mut failure, self.snapshot, deployment, runs, None);
        }
        step.changes.push(Change::Deployment { state, failure: Some(failure) });
    }

    /// Returns what prevents a service from returning to its previous release, if waiting will not resolve it.
    fn restore_blocker(
        &self,
        deployment: &Deployment,
        step: &Step,
        blocked: &BTreeMap<&str, String>,
        item: &DeploymentItem,
    ) -> Option<String> {
        // A new service only has to be removed, which needs no response from an offline host.
        let release = self.snapshot.releases.get(reverted_to(deployment, item)?)?;
        if let Some(cause) = step.failed.get(&item.service_id) {
            return Some(cause.clone());
        }
        for replica in self.snapshot.replicas_of(&item.service_id) {
            if replica.phase != Phase::Serving
                && let Some(host) = offline_host(self.hosts, replica)
            {
                return Some(format!("{host} is offline"));
            }
        }
        let mut dependencies = release.spec.depends_on.iter().map(|dependency| dependency.service.as_str());
        let name = dependencies.find(|name| blocked.contains_key(name))?;
        Some(format!("it is waiting for {name}"))
    }

    pub(super) fn advance_running(
        &self,
        deployment: &Deployment,
        step: &mut Step,
    ) -> Result<(), FoundFailure> {
        let Self { scope, now, .. } = *self;
        for item in scope.items() {
            if let Some(cause) = step.failed.get(&item.service_id) {
                return Err(self.failure_of(&item.service_id, cause.clone()));
            }
        }
        let mut finished = Vec::new();
        for item in scope.items().filter(|item| self.has_reached_target(item)) {
            let login = match login_verdict(deployment, item, now) {
                Verdict::Works => None,
                Verdict::Unknown(wait) => Some(wait),
                Verdict::Broken(fault) => return Err(self.failure_of(&item.service_id, fault.evidence)),
            };
            let wait = login
                .or_else(|| self.confirmation_wait(item))
                .or_else(|| min_ready::pending(scope, &item.service_id, now));
            match wait {
                Some(wait) => step.wait_until(&item.service_id, wait),
                None => finished.push(item),
            }
        }
        let is_done = finished.len() == scope.items().count()
            && self.has_recovered(deployment, step)?
            && self.may_finish(step);
        let mut outcomes = Vec::new();
        for item in finished {
            if item.outcome == ItemOutcome::Waiting && self.may_finish_item(step, &item.service_id) {
                let service_id = item.service_id.clone();
                outcomes.push(Change::Item { service_id, outcome: ItemOutcome::Done });
            }
        }
        if let Some(failure) = step.refused.take() {
            // Without a rollback, the other services keep their new releases.
            let records = if failure.finder == Finder::FirstAnswer { outcomes } else { Vec::new() };
            return Err(FoundFailure { records, ..failure });
        }
        step.changes.extend(outcomes);
        if is_done {
            step.changes.push(Change::Deployment { state: DeploymentState::Done, failure: None });
        }
        Ok(())
    }

    fn has_reached_target(&self, item: &DeploymentItem) -> bool {
        let is_there = |item: &DeploymentItem| self.is_converged(item, item.to.as_ref());
        let target = item.to.as_ref().and_then(|id| self.snapshot.releases.get(id));
        // A Collector's hosts are known only once the other services are placed.
        if target.is_some_and(|release| release.spec.is_collector()) {
            return self.scope.items().all(is_there);
        }
        is_there(item)
    }

    /// A deployment waits for the replicas that have crashed meanwhile, if nothing else has judged them: those of a new
    /// service, and the clients of a database that it has reloaded.
    fn has_recovered(&self, deployment: &Deployment, step: &mut Step) -> Result<bool, FoundFailure> {
        let Self { snapshot, scope, now, .. } = *self;
        let has_reloaded = scope.items().any(|item| deployment.data.reloads(&item.service_name));
        let is_new = |id: &ServiceId| scope.running_item(id).is_some_and(|item| item.from.is_none());
        let mut awaited =
            snapshot.replicas.iter().filter(|replica| has_reloaded || is_new(&replica.service_id));
        let recovering = awaited.find(|replica| self.is_recovering(deployment, replica));
        let Some(service) = recovering.and_then(|replica| snapshot.service_of(replica)) else {
            return Ok(true);
        };
        // It may have needed whatever started last.
        let last_start = snapshot.replicas.iter().map(|replica| replica.phase_since).max().unwrap_or(now);
        if now.since(last_start) < RECOVERY_TIMEOUT {
            step.wait(service, "its replicas to stay up after a crash");
            step.requeue_by(now.after(Duration::from_secs(1)));
            return Ok(false);
        }
        // A client of a reloaded database need not be part of the deployment.
        if scope.running_item(&service.id).is_some() {
            return Err(self.failure_of(&service.id, "it keeps restarting; see muster logs".to_owned()));
        }
        Err(FoundFailure::of_project(format!("{} keeps restarting; see muster logs", service.name)))
    }

    /// Whether a replica has crashed during the deployment, and has not stayed up since.
    fn is_recovering(&self, deployment: &Deployment, replica: &Replica) -> bool {
        let has_crashed = replica.state() == ReplicaState::Restarting
            || replica.last_restart().is_some_and(|at| at >= deployment.created_at);
        let is_steady = replica.is_ready()
            && self.now.since(replica.state_since()) >= Duration::from_millis(MIN_READY_MS);
        replica.phase == Phase::Serving && has_crashed && !is_steady && !self.snapshot.is_completed(replica)
    }

    /// Whether a service runs all replicas of this release, and nothing else that takes traffic.
    pub(super) fn is_converged(&self, item: &DeploymentItem, release: Option<&ReleaseId>) -> bool {
        let Self { snapshot, hosts, .. } = *self;
        let mut replicas = snapshot.replicas_of(&item.service_id);
        let Some(release) = release.and_then(|id| snapshot.releases.get(id)) else {
            // The whole service is being removed. An offline host removes its replicas when it returns.
            return replicas
                .all(|replica| replica.phase == Phase::Removing && offline_host(hosts, replica).is_some());
        };
        let slots = match find_service(snapshot, &item.service_id) {
            Some(service) => slots(snapshot, service, release, hosts),
            None => Slots::new(),
        };
        let mut filled = BTreeSet::new();
        for replica in replicas.filter(|replica| replica.phase != Phase::Removing) {
            let serves_release =
                replica.phase == Phase::Serving && runs_container_of(snapshot, replica, release);
            if !serves_release || !slots.contains_key(&replica.number) {
                return false;
            }
            filled.insert(replica.number);
        }
        filled.len() == slots.len()
    }
}
