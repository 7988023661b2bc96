//! The reconcile loop. It wakes when a project changes and reconciles the whole project. Decisions are persisted before
//! any host is notified, and a concurrent change triggers another reconcile.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use host_proto::id::{HostId, ProjectId};
use hosting_model::hosting::{DeploymentState, ProjectSnapshot};
use hosting_store::ProjectWrite;
use model::RunningTime;
use scheduler::jobs::{JobStep, gated_step};
use scheduler::{Change, HostView, Step, migration};
use serde_json::json;
use server_base::tasks::stopped;
use server_base::{clock, error_chain};
use store::{AuditEntry, Expected, StoreError};
use tokio::sync::watch;
use tokio::time::Instant;

use super::Services;
use super::views::{HostViewQuery, has_ports};
use super::watch::WatchStep;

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
        let Some(jobs) = self.step_jobs(&snapshot).await? else { return Ok(StepResult::Continue) };
        self.step_services(&snapshot, &jobs).await
    }

    async fn step_services(
        &self,
        snapshot: &ProjectSnapshot,
        jobs: &JobStep,
    ) -> Result<StepResult, StoreError> {
        // Counted before the hosts are read, so that a host that changes meanwhile is not missed.
        let host_changes = self.host_changes();
        let host_query = HostViewQuery::project_hosts(snapshot, has_ports(snapshot));
        let mut hosts = self.host_views(&host_query).await?;
        let mut now = clock::now();
        let recheck_at = match self.step_watches(snapshot, &hosts, now).await? {
            WatchStep::Wait(at) => at,
            WatchStep::Change(watched, changes, mut writes) => {
                writes.extend(self.allocate(&watched, &hosts, changes.clone(), now).await?);
                return self.commit(&watched, &changes, writes, now).await;
            }
        };
        // Nothing moves until it is known whether the failure can be rolled back.
        if let Some(reasons) = migration::await_decision(snapshot, now) {
            self.set_pending_reasons(&[], reasons);
            return Ok(StepResult::Wait(Some(migration::POLL_INTERVAL)));
        }
        let mut step = gated_step(snapshot, &hosts, jobs, now);
        if step.needs_all_hosts {
            hosts = self.host_views(&host_query.all_hosts()).await?;
            now = clock::now();
            step = gated_step(snapshot, &hosts, jobs, now);
        }
        self.ingress.advance_canaries(&mut step, snapshot, now).await?;
        self.ingress.hold_stops(&mut step, snapshot, now).await?;
        self.ingress.gate_step(&mut step, snapshot, &hosts, &self.topology.get(), now).await?;
        migration::defer_rollback(snapshot, &mut step.changes);
        let writes = self.writes_for_step(&mut step, snapshot, &hosts, jobs, now).await?;

        let services: Vec<_> = snapshot.services.iter().map(|service| service.id.clone()).collect();
        self.set_pending_reasons(&services, step.pending_reasons);
        self.set_unplaced(&snapshot.project.id, step.unplaced, host_changes);
        if !writes.is_empty() {
            return self.commit(snapshot, &step.changes, writes, now).await;
        }
        for replica in scheduler::unconfirmed(snapshot, now) {
            self.live.request_report(replica);
        }
        let delays = [
            step.requeue_at.map(|at| until(now, at)),
            recheck_at.map(|at| until(now, at)),
            // No event reports that a host has gone offline, so poll during a deployment.
            snapshot.deployment.is_some().then_some(DEPLOYMENT_POLL_INTERVAL),
        ];
        Ok(StepResult::Wait(delays.into_iter().flatten().min()))
    }

    /// Allocates a step's resources. If none of its new replicas gets an address, the step becomes a wait.
    async fn writes_for_step(
        &self,
        step: &mut Step,
        snapshot: &ProjectSnapshot,
        hosts: &[HostView],
        jobs: &JobStep,
        now: RunningTime,
    ) -> Result<Vec<ProjectWrite>, StoreError> {
        self.name_jobs(snapshot, &mut step.changes).await?;
        let mut writes = self.allocate(snapshot, hosts, step.changes.clone(), now).await?;
        if writes.is_empty() && !step.changes.is_empty() {
            wait_for_addresses(step, snapshot, hosts, jobs, now);
            migration::defer_rollback(snapshot, &mut step.changes);
            self.name_jobs(snapshot, &mut step.changes).await?;
            writes = self.allocate(snapshot, hosts, step.changes.clone(), now).await?;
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
        Ok(writes)
    }

    /// Stores the writes for `changes` and notifies the hosts that they affect.
    async fn commit(
        &self,
        snapshot: &ProjectSnapshot,
        changes: &[Change],
        writes: Vec<ProjectWrite>,
        now: RunningTime,
    ) -> Result<StepResult, StoreError> {
        let id = &snapshot.project.id;
        log_changes(snapshot, changes);
        let entries = audit_entries(snapshot, changes, now);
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
        let new_state = changes.iter().find_map(|change| match change {
            Change::Deployment { state, .. } => Some(*state),
            _ => None,
        });
        // A project's record waits for the end of its deployment.
        if snapshot.deployment.is_none() || new_state.is_some() {
            self.records_due.notify_one();
        }
        if let Some(state) = new_state
            && counts_in_metrics(snapshot)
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

/// Replaces the additions of a step by a wait, because an address becomes free only when something else is removed.
fn wait_for_addresses(
    step: &mut Step,
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    jobs: &JobStep,
    now: RunningTime,
) {
    for change in std::mem::take(&mut step.changes) {
        if let Change::Add { service_id, .. } = change {
            step.pending_reasons.insert(service_id, "a free address on its networks".to_owned());
        }
    }
    // A pending cron run must not prevent stall detection.
    if step.requeue_at == jobs.requeue_at {
        step.requeue_at = None;
    }
    step.end_if_stalled(snapshot, hosts, now);
    if let Some(at) = jobs.requeue_at {
        step.requeue_by(at);
    }
    step.requeue_by(now.after(DEPLOYMENT_POLL_INTERVAL));
}

/// Whether a new state of the project's deployment counts as an outcome.
fn counts_in_metrics(snapshot: &ProjectSnapshot) -> bool {
    if snapshot.project.is_copy() {
        return false;
    }
    // A deployment that recovers was counted when it was first done.
    !snapshot.deployment.as_ref().is_some_and(|deployment| deployment.state.is_finished())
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
            Change::Item { .. } | Change::Canary { .. } | Change::Watch(_) | Change::Data(_) => {}
            // Open ports are derived from the desired releases.
            Change::PinImage { .. }
            | Change::Keep { .. }
            | Change::Deployment { .. }
            | Change::EndAdoption { .. } => hosts.extend(snapshot.hosts().into_iter().cloned()),
        }
    }
    hosts
}

/// Returns audit entries for a deployment's automatic state changes.
fn audit_entries(snapshot: &ProjectSnapshot, changes: &[Change], now: RunningTime) -> Vec<AuditEntry> {
    if snapshot.project.is_copy() {
        return Vec::new();
    }
    let Some(deployment) = &snapshot.deployment else { return Vec::new() };
    let entry = |change: &Change| {
        let Change::Deployment { state, reason } = change else { return None };
        let action = match state {
            DeploymentState::Done => "deployment.done",
            DeploymentState::RollingBack | DeploymentState::Failed => "deployment.fail",
            DeploymentState::RolledBack => "deployment.rolled-back",
            DeploymentState::Running | DeploymentState::Superseded => return None,
        };
        let before = json!({"state": deployment.state.as_str()});
        let mut after = json!({"state": state.as_str(), "project": snapshot.project.name});
        if let Some(reason) = reason {
            after["reason"] = first_line(reason).into();
        }
        let entry = AuditEntry::system(now, action, format!("deployment/{}", deployment.id.0));
        Some(entry.with(Some(before), Some(after)))
    };
    changes.iter().filter_map(entry).collect()
}

/// Returns the first line of a reason. Any further lines are container output.
fn first_line(reason: &str) -> &str {
    reason.lines().next().unwrap_or_default()
}

/// Logs the changes that matter to operators.
fn log_changes(snapshot: &ProjectSnapshot, changes: &[Change]) {
    let project = &snapshot.project.name;
    for change in changes {
        if let Change::ReleaseSubnet { reason, .. } = change {
            tracing::warn!(project, "assigning a new subnet to a network of {project}: {reason}");
        }
        if let Change::Deployment { state, reason } = change {
            let number = snapshot.deployment.as_ref().map_or(0, |deployment| deployment.id.0);
            match state {
                DeploymentState::RollingBack | DeploymentState::Failed => {
                    let state = state.as_str();
                    // Log only the first line, so that a container cannot forge log lines.
                    let reason = reason.as_deref().map(first_line).unwrap_or_default();
                    tracing::warn!(project, number, "deployment {number} of {project} is {state}: {reason}");
                }
                state => {
                    let state = state.as_str();
                    tracing::info!(project, number, "deployment {number} of {project} is {state}");
                }
            }
        }
    }
}
