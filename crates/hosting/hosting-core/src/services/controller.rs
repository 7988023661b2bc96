//! The reconcile loop. It wakes when a project changes and reconciles the whole project. Decisions are persisted before
//! any host is notified, and a concurrent change triggers another reconcile.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use host_proto::id::{HostId, ProjectId};
use hosting_model::hosting::{DeploymentState, ProjectSnapshot};
use hosting_store::ProjectWrite;
use model::RunningTime;
use scheduler::Change;
use serde_json::json;
use server_base::clock;
use server_base::error_chain;
use server_base::tasks::stopped;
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
    loop {
        match services.store.project_ids().await {
            Ok(projects) => {
                break projects.into_iter().for_each(|project| services.enqueue_reconcile(project));
            }
            Err(error) => tracing::error!(error = %error_chain(&error), "cannot list the projects; retrying"),
        }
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
            project = dirty.recv() => match project {
                Some(project) => drop(due.insert(project)),
                None => return,
            },
            () = timer => {}
            // The deadlines of cron jobs stand for dates.
            _ = calendar.changed() => due.extend(deadlines.keys().cloned()),
            () = invalidated => {
                if let Err(error) = services.refresh_topology(None).await {
                    tracing::error!("cannot update the mesh: {error}", error = error_chain(&error));
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                // After a join, every host gets a new list of all others. Project steps do not wait for this pause.
                let hosts = u32::try_from(services.live.connected().len()).unwrap_or(u32::MAX);
                rebuild_at = Instant::now() + (REBUILD_PAUSE * hosts * hosts).min(MAX_REBUILD_PAUSE);
            }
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

    /// A held project is not stepped, so that its deployment neither finishes nor times out.
    async fn is_held(&self, id: &ProjectId, snapshot: Option<&ProjectSnapshot>) -> Result<bool, StoreError> {
        let reason = match (self.guard.check(id, snapshot).await?, snapshot) {
            (Some(held), _) => format!("a decision on the hold project:{}", held.running.project.name),
            (None, Some(it)) if self.guard.is_outdated(it).await? => {
                "its hosts' holds to be released".to_owned()
            }
            (None, _) => return self.guard.expire_confirmations(id, snapshot).await.map(|()| false),
        };
        let services = snapshot.into_iter().flat_map(|it| &it.services);
        self.set_pending_reasons(
            &[],
            services.map(|it| (it.id.clone(), format!("{reason}; see muster holds"))).collect(),
        );
        Ok(true)
    }

    async fn step(&self, id: &ProjectId) -> Result<StepResult, StoreError> {
        let snapshot = self.store.project(id.as_str()).await?;
        if self.is_held(id, snapshot.as_ref()).await? {
            return Ok(StepResult::Wait(Some(DEPLOYMENT_POLL_INTERVAL)));
        }
        let Some(snapshot) = snapshot else { return Ok(StepResult::Wait(None)) };
        if self.release_volumes(&snapshot).await? {
            return Ok(StepResult::Continue);
        }
        self.refresh_topology(Some(&snapshot)).await?;
        let Some(jobs) = self.step_jobs(&snapshot).await? else { return Ok(StepResult::Continue) };
        let changes = self.host_changes();
        let host_query = HostViewQuery::project_hosts(&snapshot, has_ports(&snapshot));
        let mut hosts = self.host_views(&host_query).await?;
        let mut now = clock::now();
        let recheck_at = match self.step_watches(&snapshot, &hosts, now).await? {
            WatchStep::Wait(at) => at,
            WatchStep::Change(watched, changes, mut writes) => {
                writes.extend(self.allocate(&watched, &hosts, changes.clone(), now).await?);
                return self.commit(&watched, &changes, writes, now).await;
            }
        };
        let mut step = scheduler::jobs::gated_step(&snapshot, &hosts, &jobs, now);
        if step.needs_all_hosts {
            hosts = self.host_views(&host_query.all_hosts()).await?;
            now = clock::now();
            step = scheduler::jobs::gated_step(&snapshot, &hosts, &jobs, now);
        }
        self.ingress.advance_canaries(&mut step, &snapshot, now).await?;
        self.ingress.hold_stops(&mut step, &snapshot, now).await?;
        self.name_jobs(&snapshot, &mut step.changes).await?;
        let mut writes = self.allocate(&snapshot, &hosts, step.changes.clone(), now).await?;
        if writes.is_empty() && !step.changes.is_empty() {
            // No address was free for the new replicas, and one becomes free only when something else is removed.
            for change in std::mem::take(&mut step.changes) {
                if let Change::Add { service_id, .. } = change {
                    step.pending_reasons.insert(service_id, "a free address on its networks".to_owned());
                }
            }
            // A pending cron run must not prevent stall detection.
            step.requeue_at.take_if(|at| Some(*at) == jobs.requeue_at);
            step.end_if_stalled(&snapshot, &hosts, now);
            step.requeue_at = [step.requeue_at, jobs.requeue_at, Some(now.after(DEPLOYMENT_POLL_INTERVAL))]
                .into_iter()
                .flatten()
                .min();
            self.name_jobs(&snapshot, &mut step.changes).await?;
            writes = self.allocate(&snapshot, &hosts, step.changes.clone(), now).await?;
        }
        let readdressed = self.with_stable_addresses(&snapshot, &writes, now).await?;
        writes.extend(readdressed.into_iter().map(ProjectWrite::PutNetwork));
        let services: Vec<_> = snapshot.services.iter().map(|service| service.id.clone()).collect();
        self.set_pending_reasons(&services, step.pending_reasons);
        self.set_unplaced(id, step.unplaced, changes);
        if writes.is_empty() {
            scheduler::unconfirmed(&snapshot, now).into_iter().for_each(|it| self.live.request_report(it));
            let until = step.requeue_at.into_iter().chain(recheck_at).min().map(|at| until(now, at));
            // No event reports that a host has gone offline, so poll during a deployment.
            let poll_interval = snapshot.deployment.is_some().then_some(DEPLOYMENT_POLL_INTERVAL);
            return Ok(StepResult::Wait(until.into_iter().chain(poll_interval).min()));
        }
        self.commit(&snapshot, &step.changes, writes, now).await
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
        affected_hosts.extend(writes.iter().filter_map(|write| match write {
            ProjectWrite::PutNetwork(placement) => Some(placement.host_id.clone()),
            _ => None,
        }));
        // A deployment that recovers was counted when it was first done.
        let was_finished = snapshot.deployment.as_ref().is_some_and(|it| it.state.is_finished());
        let state = changes.iter().find_map(|change| match change {
            Change::Deployment { state, .. } if !was_finished && !snapshot.project.is_copy() => Some(*state),
            _ => None,
        });
        let expected = Expected::OneOf(vec![snapshot.project.version]);
        match self.store.write_steps(id.clone(), expected, writes, entries, now).await {
            Ok(()) => {}
            Err(StoreError::Changed(_)) => return Ok(StepResult::Continue),
            Err(error) => return Err(error),
        }
        self.ingress.project_changed(id);
        if snapshot.deployment.is_none() || changes.iter().any(|it| matches!(it, Change::Deployment { .. })) {
            self.records_due.notify_one();
        }
        state.into_iter().for_each(|state| self.outcomes.record(state));
        self.hub.projects_changed([snapshot.project.name.clone()]);
        let refreshed = self.refresh_topology(None).await;
        affected_hosts.iter().for_each(|host| self.live.state_changed(host));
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
            Change::Add { host_id, .. } | Change::RecordVolume { host_id, .. } => {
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
            // Open ports are derived from the desired releases.
            Change::Item { .. } | Change::Canary { .. } | Change::Watch(_) => {}
            Change::PinImage { .. } | Change::Deployment { .. } | Change::EndAdoption { .. } => {
                hosts.extend(snapshot.hosts().into_iter().cloned())
            }
        }
    }
    hosts
}

/// Returns audit entries for a deployment's automatic state changes.
fn audit_entries(snapshot: &ProjectSnapshot, changes: &[Change], now: RunningTime) -> Vec<AuditEntry> {
    let deployment = snapshot.deployment.as_ref().filter(|_| !snapshot.project.is_copy());
    let Some(deployment) = deployment else { return Vec::new() };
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
            let number = snapshot.deployment.as_ref().map_or(0, |it| it.id.0);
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
