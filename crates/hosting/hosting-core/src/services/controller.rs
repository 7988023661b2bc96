//! The reconcile loop. It wakes when a project changes and reconciles the whole project. Decisions are persisted before
//! any host is notified, and a concurrent change triggers another reconcile.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use host_proto::id::{HostId, ProjectId};
use hosting_model::hosting::{Deployment, DeploymentFailure, DeploymentState, ProjectSnapshot};
use hosting_store::ProjectWrite;
use model::RunningTime;
use scheduler::{Change, Decision, HostView, Input, Observed, RehearsalGate, Step, migration};
use serde_json::json;
use server_base::tasks::stopped;
use server_base::{clock, error_chain};
use store::{AuditEntry, Expected, StoreError};
use tokio::sync::watch;
use tokio::time::Instant;

use super::Services;
use super::views::{HostViewQuery, has_ports};
use super::watch::{confirm_removals, new_state};

/// Maximum number of consecutive steps per project, since one step can enable another.
const MAX_STEPS: usize = 16;
/// Delay before reconciling a project again after a database error.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// Maximum interval between reconciles of a deployment in progress.
const DEPLOYMENT_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Delay between topology rebuilds, per pair of connected hosts, and its limit.
const REBUILD_PAUSE: Duration = Duration::from_micros(5);
const MAX_REBUILD_PAUSE: Duration = Duration::from_secs(5);

/// Runs until the server stops.
pub async fn run(services: Arc<Services>, mut stopping: watch::Receiver<bool>) {
    let mut dirty = services.queue.lock().await;
    // Deadlines are kept only in memory, so every project is due after a start or a panic.
    while let Err(error) = services.enqueue_all_projects().await {
        tracing::error!(error = %error_chain(&error), "cannot list the projects; retrying");
        tokio::select! {
            () = tokio::time::sleep(RETRY_DELAY) => {}
            () = stopped(&mut stopping) => return,
        }
    }
    let mut deadlines: BTreeMap<ProjectId, Instant> = BTreeMap::new();
    let mut rebuild_at = Instant::now();
    let mut calendar = clock::subscribe();
    loop {
        let next = deadlines.values().min().copied();
        let timer = async {
            match next {
                Some(at) => tokio::time::sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        let invalidated = async {
            tokio::time::sleep_until(rebuild_at).await;
            services.topology.invalidated.notified().await;
        };
        let mut due: BTreeSet<ProjectId> = BTreeSet::new();
        tokio::select! {
            project = dirty.recv() => {
                let Some(project) = project else { return };
                due.insert(project);
            }
            () = timer => {}
            // The deadlines of cron jobs stand for dates.
            _ = calendar.changed() => due.extend(deadlines.keys().cloned()),
            () = invalidated => rebuild_at = services.rebuild_mesh().await,
            () = stopped(&mut stopping) => return,
        }
        while let Ok(project) = dirty.try_recv() {
            due.insert(project);
        }
        let now = Instant::now();
        due.extend(deadlines.iter().filter(|(_, at)| **at <= now).map(|(project, _)| project.clone()));
        for project in due {
            deadlines.remove(&project);
            let wait = services.advance(&project).await;
            services.update_remote_names(&project);
            if let Some(wait) = wait {
                deadlines.insert(project, Instant::now() + wait);
            }
        }
    }
}

impl Services {
    async fn enqueue_all_projects(&self) -> Result<(), StoreError> {
        for project in self.store.project_ids().await? {
            self.enqueue_reconcile(project);
        }
        Ok(())
    }

    /// Rebuilds the topology, and returns the earliest time for the next rebuild.
    async fn rebuild_mesh(&self) -> Instant {
        if let Err(error) = self.refresh_topology(None).await {
            tracing::error!("cannot update the mesh: {error}", error = error_chain(&error));
            tokio::time::sleep(RETRY_DELAY).await;
        }
        // After a join, every host gets a new list of all others. Project steps do not wait for this pause.
        let hosts = u32::try_from(self.live.connected().len()).unwrap_or(u32::MAX);
        Instant::now() + (REBUILD_PAUSE * hosts * hosts).min(MAX_REBUILD_PAUSE)
    }

    /// Advances a project as far as possible. Returns the maximum delay before it must be reconciled again.
    async fn advance(&self, project: &ProjectId) -> Option<Duration> {
        for _ in 0..MAX_STEPS {
            match self.step(project).await {
                Ok(StepResult::Continue) => {}
                Ok(StepResult::Wait(until)) => return until,
                Err(error) => {
                    let error: &dyn std::error::Error = &error;
                    tracing::error!(error, %project, "cannot reconcile project {project}");
                    return Some(RETRY_DELAY);
                }
            }
        }
        Some(Duration::ZERO)
    }

    /// Describes what a held project waits for; `None` if it is not held.
    async fn describe_hold(
        &self,
        id: &ProjectId,
        snapshot: Option<&ProjectSnapshot>,
    ) -> Result<Option<String>, StoreError> {
        if let Some(held) = self.guard.check(id, snapshot).await? {
            return Ok(Some(format!("a decision on the hold project:{}", held.running.project.name)));
        }
        if let Some(snapshot) = snapshot
            && self.guard.is_outdated(snapshot).await?
        {
            return Ok(Some("its hosts' holds to be released".to_owned()));
        }
        Ok(None)
    }

    async fn step(&self, id: &ProjectId) -> Result<StepResult, StoreError> {
        let snapshot = self.store.project(id.as_str()).await?;
        // A held project is not stepped, so that its deployment neither finishes nor times out.
        if let Some(hold) = self.describe_hold(id, snapshot.as_ref()).await? {
            let services = snapshot.iter().flat_map(|snapshot| &snapshot.services);
            let reasons = services.map(|service| (service.id.clone(), format!("{hold}; see muster approve")));
            self.set_pending_reasons(&[], reasons.collect());
            return Ok(StepResult::Wait(Some(DEPLOYMENT_POLL_INTERVAL)));
        }
        self.guard.expire_confirmations(id, snapshot.as_ref()).await?;
        let Some(snapshot) = snapshot else { return Ok(StepResult::Wait(None)) };
        if self.release_volumes(&snapshot).await? {
            return Ok(StepResult::Continue);
        }
        self.refresh_topology(Some(&snapshot)).await?;
        let rehearsal = self.rehearsal_gate(&snapshot).await?;
        let jobs = self.step_jobs(&snapshot, rehearsal != RehearsalGate::Open).await?;
        let Some(jobs) = jobs else { return Ok(StepResult::Continue) };
        self.step_services(&snapshot, Observed { rehearsal, jobs, ..Observed::default() }).await
    }

    /// Loads the rest of what is observed, and applies the scheduler's decision.
    async fn step_services(
        &self,
        snapshot: &ProjectSnapshot,
        observed: Observed<'_>,
    ) -> Result<StepResult, StoreError> {
        // Counted before the hosts are read, so that a host that changes meanwhile is not missed.
        let host_changes = self.host_changes();
        let hosts = self.host_views(&HostViewQuery::project_hosts(snapshot, has_ports(snapshot))).await?;
        let mut now = clock::now();
        let (watched, with_releases) = self.watched(snapshot, now).await?;
        for deployment in snapshot.deployment.iter().chain(&watched) {
            if let Some((data, mut writes)) = self.read_schemas(&with_releases, deployment, now).await? {
                writes.push(ProjectWrite::Data(deployment.id, Box::new(data)));
                return self.commit(snapshot, Some(deployment), &[], writes, now).await;
            }
        }
        let reindexing = self.start_reindexing(snapshot, now).await?;
        if !reindexing.is_empty() {
            return self.commit(snapshot, snapshot.deployment.as_ref(), &[], reindexing, now).await;
        }
        let traffic = self.ingress.traffic_of(snapshot);
        let ingress = OnceLock::new();
        let mut observed = Observed { hosts: &hosts, traffic, ..observed };
        observed.watched = Some((watched.as_slice(), &*with_releases));
        if snapshot.deployment.is_some() || !watched.is_empty() {
            observed.is_transferring = self.is_transferring(snapshot).await?;
        }
        let (step, writes) = loop {
            match scheduler::decide(snapshot, &observed, now) {
                Err(input) => {
                    self.observe(snapshot, input, &ingress, &mut observed).await?;
                    if input == Input::AllHosts {
                        now = clock::now();
                    }
                }
                Ok(Decision::Judge(deployment, changes)) => {
                    let judged = Some(deployment);
                    let mut writes = confirm_removals(deployment, &changes);
                    writes.extend(self.allocate(snapshot, judged, &hosts, changes.clone(), now).await?);
                    return self.commit(snapshot, judged, &changes, writes, now).await;
                }
                Ok(Decision::Examine(reasons)) => {
                    self.set_pending_reasons(&[], reasons);
                    return Ok(StepResult::Wait(Some(migration::POLL_INTERVAL)));
                }
                Ok(Decision::Update(step)) => {
                    let hosts = observed.all_hosts.as_ref().unwrap_or(&hosts);
                    match self.writes_for_step(&step, snapshot, hosts, now).await? {
                        Some(writes) => break (step, writes),
                        None => observed.lacks_addresses = true,
                    }
                }
            }
        };
        let services: Vec<_> = snapshot.services.iter().map(|service| service.id.clone()).collect();
        self.set_pending_reasons(&services, step.pending_reasons);
        self.set_unplaced(&snapshot.project.id, step.unplaced, host_changes);
        if !writes.is_empty() {
            return self.commit(snapshot, snapshot.deployment.as_ref(), &step.changes, writes, now).await;
        }
        for replica in scheduler::unconfirmed(snapshot, now) {
            self.live.request_report(replica);
        }
        let delays = [
            step.requeue_at.map(|at| until(now, at)),
            // No event reports that a host has gone offline, so poll during a deployment.
            snapshot.deployment.is_some().then_some(DEPLOYMENT_POLL_INTERVAL),
        ];
        Ok(StepResult::Wait(delays.into_iter().flatten().min()))
    }

    /// Allocates a step's resources. Returns `None` if it only adds replicas, and none of them gets an address.
    async fn writes_for_step(
        &self,
        step: &Step,
        snapshot: &ProjectSnapshot,
        hosts: &[HostView],
        now: RunningTime,
    ) -> Result<Option<Vec<ProjectWrite>>, StoreError> {
        let deployment = snapshot.deployment.as_ref();
        let mut writes = self.allocate(snapshot, deployment, hosts, step.changes.clone(), now).await?;
        if writes.is_empty() && step.changes.iter().any(|change| matches!(change, Change::Add { .. })) {
            return Ok(None);
        }
        writes.extend(self.trash_replaced_data(snapshot, &step.changes).await?);
        // Only in a step of its own, because other writes may change the same volumes.
        if step.changes.is_empty() {
            let mut learned = scheduler::storage::data_sets::newly_proven(snapshot, hosts);
            if learned.is_empty() {
                learned = scheduler::storage::newly_located(snapshot);
            }
            writes.extend(learned.into_iter().map(ProjectWrite::PutVolume));
        }
        let readdressed = self.with_stable_addresses(snapshot, &writes, now).await?;
        writes.extend(readdressed.into_iter().map(ProjectWrite::PutNetwork));
        Ok(Some(writes))
    }

    /// Stores the writes for `changes` and notifies the hosts that they affect.
    async fn commit(
        &self,
        snapshot: &ProjectSnapshot,
        deployment: Option<&Deployment>,
        changes: &[Change],
        writes: Vec<ProjectWrite>,
        now: RunningTime,
    ) -> Result<StepResult, StoreError> {
        let id = &snapshot.project.id;
        let entries = changes.iter().filter_map(|change| report(snapshot, deployment, change, now)).collect();
        let mut affected_hosts = hosts_affected_by(snapshot, changes);
        for write in &writes {
            if let ProjectWrite::PutNetwork(network) = write {
                affected_hosts.insert(network.host_id.clone());
            }
            if let ProjectWrite::PutVolume(volume) = write {
                affected_hosts.insert(volume.host_id.clone());
            }
        }
        let starts_task = writes.iter().any(|write| matches!(write, ProjectWrite::Task(_)));
        let expected = Expected::OneOf(vec![snapshot.project.version]);
        match self.store.write_steps(id.clone(), expected, writes, entries, now).await {
            Ok(()) => {}
            Err(StoreError::Changed(_)) => return Ok(StepResult::Continue),
            Err(error) => return Err(error),
        }
        self.ingress.project_changed(id);
        if starts_task {
            self.tasks.changed.send_replace(());
        }
        let new_state = new_state(changes);
        // A project's record waits for the end of its deployment.
        if deployment.is_none() || new_state.is_some() {
            self.records_due.notify_one();
        }
        // A deployment that recovers was counted when it was first done.
        if let Some((deployment, state)) = deployment.zip(new_state)
            && !deployment.state.is_finished()
            && !snapshot.project.is_copy()
        {
            self.outcomes.record(state);
        }
        self.hub.projects_changed([snapshot.project.name.clone()]);
        let refreshed = self.refresh_topology(None).await;
        // The writes are stored, so the hosts are told even if that refresh failed.
        for host in &affected_hosts {
            self.live.state_changed(host);
        }
        refreshed.map(|()| StepResult::Continue)
    }
}

enum StepResult {
    /// The step made progress; run another.
    Continue,
    /// Nothing to do until an event occurs or this delay elapses.
    Wait(Option<Duration>),
}

fn until(now: RunningTime, at: RunningTime) -> Duration {
    // Round up, so that the deadline has passed at the next reconcile.
    at.since(now) + Duration::from_millis(1)
}

/// Returns the hosts that the changes affect.
fn hosts_affected_by(snapshot: &ProjectSnapshot, changes: &[Change]) -> BTreeSet<HostId> {
    let mut hosts = BTreeSet::new();
    for change in changes {
        match change {
            Change::Add { host_id, service_id, .. } => {
                hosts.insert(host_id.clone());
                // The replicas that it replaces are probed, to compare it with.
                if snapshot.deployment.is_some() {
                    hosts.extend(snapshot.replicas_of(service_id).take(1).map(|old| old.host_id.clone()));
                }
            }
            Change::RecordVolume { host_id, .. } => {
                hosts.insert(host_id.clone());
            }
            Change::Phase { replica_id, .. }
            | Change::Adopt { replica_id, .. }
            | Change::Forget(replica_id) => {
                hosts.extend(snapshot.replica(replica_id).map(|replica| replica.host_id.clone()));
            }
            Change::ReleaseSubnet { network_id, .. } => {
                let placement = snapshot.networks.iter().find(|placement| placement.id == *network_id);
                hosts.extend(placement.map(|placement| placement.host_id.clone()));
            }
            Change::Item { .. }
            | Change::Canary { .. }
            | Change::Watch(_)
            | Change::Data(_)
            | Change::Stage(_) => {}
            // Open ports are derived from the desired releases.
            Change::PinImage { .. }
            | Change::Keep { .. }
            | Change::Deployment { .. }
            | Change::EndAdoption { .. } => hosts.extend(snapshot.hosts().into_iter().cloned()),
        }
    }
    hosts
}

/// Logs a change that matters to operators, and returns its audit entry, if it has one.
fn report(
    snapshot: &ProjectSnapshot,
    deployment: Option<&Deployment>,
    change: &Change,
    now: RunningTime,
) -> Option<AuditEntry> {
    let project = &snapshot.project.name;
    if let Change::ReleaseSubnet { reason, .. } = change {
        tracing::warn!(project, "assigning a new subnet to a network of {project}: {reason}");
    }
    let (Change::Deployment { state, failure }, Some(deployment)) = (change, deployment) else { return None };
    let action = match state {
        DeploymentState::Done => "deployment.done",
        DeploymentState::RollingBack | DeploymentState::Failed => "deployment.fail",
        DeploymentState::RolledBack => "deployment.rolled-back",
        DeploymentState::Running | DeploymentState::Superseded => return None,
    };
    let number = deployment.id.0;
    let message = format!("deployment {number} of {project} is {}", state.as_str());
    let reason = failure.as_ref().map(DeploymentFailure::headline);
    match &reason {
        Some(reason) if *state != DeploymentState::RolledBack => {
            tracing::warn!(project, number, "{message}: {reason}")
        }
        _ => tracing::info!(project, number, "{message}"),
    }
    let before = json!({"state": deployment.state.as_str()});
    let mut after = json!({"state": state.as_str(), "project": project});
    if let Some(reason) = reason {
        after["reason"] = reason.into();
    }
    let entry = AuditEntry::system(now, action, format!("deployment/{number}"));
    (!snapshot.project.is_copy()).then(|| entry.with(Some(before), Some(after)))
}
