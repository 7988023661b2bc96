//! Handles host reports: replica reports trigger reconciliation, item results are cached for the scheduler and the API,
//! and host log lines are stored.

use std::collections::BTreeSet;

use host_proto::id::{HostId, ReplicaId, VolumeId};
use host_proto::message::{Hello, HostLogsTail, Metrics, ReplicaStatus, StateApplied};
use host_proto::report::{ReplicaReport, ReplicaState};
use hosting_model::hosting::{Phase, agent_version};
use hosting_store::{LogBudget, TimedReport};
use server_base::clock;
use store::StoreError;

use crate::live::DepartingReplicas;
use crate::live::tracker::AssignedReplicas;
use crate::services::Services;

/// Maximum number of alerts kept per host.
const MAX_ALERTS: usize = 10;

impl Services {
    /// Handles a hello by comparing what the host runs with what is assigned to it.
    pub async fn handle_hello(&self, id: &HostId, hello: &Hello) -> Result<(), StoreError> {
        let assigned = self.assigned_replicas(id).await?;
        self.live.with_entry(id, |entry| entry.state.on_connect(hello, &assigned, skew(&hello.time_at)));
        if hello.replicas_known {
            let reported: BTreeSet<&ReplicaId> = hello.replicas.iter().map(|it| &it.replica_id).collect();
            self.delete_replica_records(id, &assigned, assigned.keys().filter(|it| !reported.contains(it)))
                .await?;
        }
        self.handle_replica_reports(id, &hello.replicas).await?;
        if self.live.monitor().is_failed_over(id) {
            self.invalidate_unreported(id).await?;
        }
        self.live.with_entry(id, |entry| entry.features = Some(agent_version::usable_features(hello)));
        Ok(())
    }

    /// Marks unreported replicas as unknown. A report from before an outage must not outrank the replacement replica,
    /// for example when the host returns without its engine.
    pub async fn invalidate_unreported(&self, id: &HostId) -> Result<(), StoreError> {
        let replicas = self.store.projects_on(id.clone()).await?.into_iter().flat_map(|it| it.replicas);
        let stale: Vec<_> = replicas
            .filter(|it| it.host_id == *id && it.is_ready())
            .filter(|it| self.live.with_entry(id, |entry| !entry.state.reports.contains_key(&it.id)))
            .filter_map(|it| Some(ReplicaReport { state: ReplicaState::Unknown, ..it.report? }))
            .collect();
        self.handle_replica_reports(id, &stale).await
    }

    /// Compares a host's cached reports with its replicas again, after records have changed without a report.
    pub(super) async fn recount_unknown_replicas(&self, id: &HostId) -> Result<(), StoreError> {
        let assigned = self.assigned_replicas(id).await?;
        self.live.with_entry(id, |entry| {
            let cached: Vec<_> = entry.state.reports.values().cloned().collect();
            entry.state.track_unknown_replicas(cached.iter(), &assigned);
            entry.state.reports.retain(|replica, _| assigned.contains_key(replica));
        });
        Ok(())
    }

    /// Replaces the stored reports of a host by the cached ones. A host reports only changes.
    pub(super) async fn store_reports_again(&self, id: &HostId) -> Result<(), StoreError> {
        self.recount_unknown_replicas(id).await?;
        let cached = self.live.with_entry(id, |entry| {
            entry.state.inventory = None;
            entry.state.reports.clone()
        });
        let mut reports: Vec<_> = cached.into_values().collect();
        self.mask_reports(id, &mut reports).await?;
        let since = clock::now();
        let reports = reports.into_iter().map(|report| TimedReport { report, since }).collect();
        self.store.report_replicas(id.clone(), reports).await?;
        self.invalidate_unreported(id).await
    }

    /// Returns the replicas assigned to a host. Reports about other replicas are neither cached nor stored.
    async fn assigned_replicas(&self, id: &HostId) -> Result<AssignedReplicas, StoreError> {
        Ok(self.store.replicas_on(id.clone()).await?.into_iter().collect())
    }

    /// Handles changes of replicas, and the progress of a state that is not fully applied yet.
    pub async fn handle_replica_status(&self, id: &HostId, status: &ReplicaStatus) -> Result<(), StoreError> {
        self.handle_replica_reports(id, &status.replicas).await?;
        let Some(progress) = &status.progress else { return Ok(()) };
        if self.live.with_entry(id, |entry| entry.state.record_progress(progress, clock::now())) {
            self.enqueue_unsettled_on(id).await?;
        }
        self.store_reports(id, self.live.with_entry(id, |entry| entry.state.take_requested_reports())).await
    }

    /// Handles replica status reports.
    pub async fn handle_replica_reports(
        &self,
        id: &HostId,
        reports: &[ReplicaReport],
    ) -> Result<(), StoreError> {
        let changed_reports = self.live.changed_reports(id, reports);
        if changed_reports.is_empty() {
            return Ok(());
        }
        let assigned = self.assigned_replicas(id).await?;
        if self.live.with_entry(id, |entry| {
            entry.state.track_unknown_replicas(changed_reports.iter().copied(), &assigned)
        }) {
            self.live.state_changed(id);
            self.retry_unplaced();
        }
        let changed_reports =
            changed_reports.into_iter().filter(|it| assigned.contains_key(&it.replica_id)).cloned();
        let (removed, changed_reports): (Vec<_>, Vec<_>) =
            changed_reports.partition(|it| it.state == ReplicaState::Removed);
        self.delete_replica_records(id, &assigned, removed.iter().map(|it| &it.replica_id)).await?;
        self.live.cache_reports(id, &assigned, &changed_reports);
        self.store_reports(id, changed_reports).await
    }

    async fn store_reports(&self, id: &HostId, mut reports: Vec<ReplicaReport>) -> Result<(), StoreError> {
        if reports.is_empty() {
            return Ok(());
        }
        self.mask_reports(id, &mut reports).await?;
        let since = clock::now();
        let reports = reports.into_iter().map(|report| TimedReport { report, since }).collect();
        for project in self.store.report_replicas(id.clone(), reports).await? {
            self.live.state_changed(id);
            self.enqueue_reconcile(project);
        }
        self.hub.hosts_changed([id.to_string()]);
        Ok(())
    }

    /// Handles the result of applying a desired state.
    pub async fn handle_state_applied(&self, id: &HostId, applied: &StateApplied) -> Result<(), StoreError> {
        let now = clock::now();
        let stored = self.live.with_entry(id, |entry| entry.state.inventory.clone());
        // An agent that lists volumes without an inventory predates it, and may have replaced one that sent it.
        let inventory_changed =
            applied.left_volumes.is_some() && stored.as_deref() != Some(&applied.inventory);
        if inventory_changed {
            self.store.put_inventory(id.clone(), applied.inventory.as_ref()).await?;
            self.live.with_entry(id, |entry| entry.state.inventory = Some(applied.inventory.clone().into()));
        }
        let occupied = self.occupied_in_pool(id);
        let (changed, resources_changed, deleted) = self.live.with_entry(id, |entry| {
            let tracker = &mut entry.state;
            let before = tracker.resources();
            let changed = tracker.record_applied(applied, now);
            (changed, tracker.resources() != before, tracker.deleted_volumes(applied))
        });
        if self.occupied_in_pool(id) != occupied {
            self.topology.invalidate();
        }
        if !applied.removed.is_empty() {
            let assigned = self.assigned_replicas(id).await?;
            self.delete_replica_records(id, &assigned, applied.removed.iter()).await?;
        }
        self.handle_deleted_volumes(id, deleted).await?;
        self.delete_lost_replicas(id).await?;
        self.handle_replica_reports(id, &applied.replicas).await?;
        self.store_reports(id, self.live.with_entry(id, |entry| entry.state.take_requested_reports()))
            .await?;
        if resources_changed || inventory_changed {
            self.enqueue_projects_on(id).await?;
        } else if changed {
            self.enqueue_unsettled_on(id).await?;
        }
        if changed || inventory_changed {
            // Unplaced replicas depend on which volumes the host has.
            self.retry_unplaced();
        }
        self.hub.hosts_changed([id.to_string()]);
        Ok(())
    }

    /// Handles replicas that no longer exist on the host, deleting those in `assigned` that were being removed.
    async fn delete_replica_records<'a>(
        &self,
        id: &HostId,
        assigned: &AssignedReplicas,
        absent: impl Iterator<Item = &'a ReplicaId>,
    ) -> Result<(), StoreError> {
        let absent: BTreeSet<_> = absent.collect();
        self.live.with_entry(id, |entry| entry.state.reports.retain(|replica, _| !absent.contains(replica)));
        let removed = absent.into_iter().filter(|it| assigned.get(*it) == Some(&Phase::Removing));
        let removed: Vec<_> = removed.cloned().collect();
        if removed.is_empty() {
            return Ok(());
        }
        self.guard.containers_gone(id, &removed).await?;
        let projects = self.store.confirm_replicas_removed(id.clone(), removed, clock::now()).await?;
        if !projects.is_empty() {
            // Networks that only these replicas used can be removed next.
            self.live.state_changed(id);
        }
        projects.into_iter().for_each(|project| self.enqueue_reconcile(project));
        // Their ports are free for others.
        self.retry_unplaced();
        Ok(())
    }

    async fn handle_deleted_volumes(&self, id: &HostId, removed: Vec<VolumeId>) -> Result<(), StoreError> {
        if removed.is_empty() {
            return Ok(());
        }
        tracing::info!(host = %id, "host {id} deleted {} volumes as requested", removed.len());
        for project in self.store.confirm_volumes_deleted(id.clone(), removed).await? {
            self.enqueue_reconcile(project);
        }
        self.hub.hosts_changed([id.to_string()]);
        self.live.state_changed(id);
        Ok(())
    }

    /// Handles a recomputed desired state that equals the last one sent, although the departing replicas may differ.
    pub(super) async fn handle_unchanged_state(
        &self,
        id: &HostId,
        number: u64,
        departing: DepartingReplicas,
    ) -> Result<(), StoreError> {
        let now = clock::now();
        if self.live.with_current_connection(id, number, |tracker| tracker.update_departing(departing, now))
            == Some(true)
        {
            self.enqueue_unsettled_on(id).await?;
        }
        self.delete_lost_replicas(id).await
    }

    /// Deletes replicas that are known to be gone because a state without them was applied.
    async fn delete_lost_replicas(&self, id: &HostId) -> Result<(), StoreError> {
        let lost = self.live.with_entry(id, |entry| entry.state.lost_replicas());
        if lost.is_empty() {
            return Ok(());
        }
        let assigned = self.assigned_replicas(id).await?;
        self.delete_replica_records(id, &assigned, lost.iter()).await
    }

    pub async fn enqueue_projects_on(&self, id: &HostId) -> Result<(), StoreError> {
        for snapshot in self.store.shared_projects_on(id.clone()).await? {
            self.enqueue_reconcile(snapshot.project.id.clone());
        }
        Ok(())
    }

    /// Queues the projects that may wait for a host to open a port, isolate a network, or start or drain a replica.
    async fn enqueue_unsettled_on(&self, id: &HostId) -> Result<(), StoreError> {
        for snapshot in self.store.shared_projects_on(id.clone()).await? {
            if snapshot.deployment.is_some()
                || scheduler::adoption::pending(&snapshot).is_some()
                || snapshot.containers().any(|it| it.phase != Phase::Serving)
            {
                self.enqueue_reconcile(snapshot.project.id.clone());
            }
        }
        Ok(())
    }

    /// Handles a host's metrics report.
    pub async fn handle_metrics(&self, id: &HostId, mut metrics: Metrics) -> Result<(), StoreError> {
        let links = metrics.mesh.as_mut().map(|it| std::mem::take(&mut it.links)).unwrap_or_default();
        // Counters and round-trip times differ in every report, so consoles poll for them.
        let same_tunnels = !self.live.record_tunnels(id, links);
        let same_mesh = |before: &Metrics| same_tunnels && before.mesh == metrics.mesh;
        let disk_problems = |metrics: &Metrics| crate::live::disks::problems(&metrics.host.disk);
        if self.live.with_entry(id, |entry| {
            let before = entry.state.metrics.as_deref();
            !before.is_some_and(|it| same_mesh(it) && disk_problems(it) == disk_problems(&metrics))
        }) {
            self.hub.hosts_changed([id.to_string()]);
        }
        let engine = metrics.engine.facts.clone().filter(|_| metrics.engine.up);
        // An agent that omits engine facts from its metrics sent them in its hello.
        let reports_engine = engine.is_some() || !metrics.engine.up;
        let changed = self.live.with_entry(id, |entry| {
            server_base::lock(&self.live.usage).report(id, &metrics, &entry.state.reports, clock::now());
            entry.state.record_metrics(metrics);
            let changed = reports_engine && entry.state.engine != engine;
            if changed {
                entry.state.engine.clone_from(&engine);
            }
            changed
        });
        if !changed {
            return Ok(());
        }
        // A brief engine outage must not block placement, so the last known engine facts stay stored.
        if let Some(engine) = engine {
            self.store.set_host_engine(id.clone(), engine).await?;
            self.retry_unplaced();
        }
        self.hub.hosts_changed([id.to_string()]);
        Ok(())
    }

    /// Stores host log lines. Lines beyond the rate limit are dropped, and the number dropped is recorded.
    pub async fn handle_host_log(&self, id: &HostId, tail: HostLogsTail) -> Result<(), StoreError> {
        let now = self.live.now();
        let count = tail.lines.len() as u64;
        let allowed = self.live.with_entry(id, |entry| match entry.log_limiter.available(now) {
            0 => {
                entry.dropped_log_lines = entry.dropped_log_lines.saturating_add(count);
                None
            }
            max_lines => Some((max_lines, std::mem::take(&mut entry.dropped_log_lines))),
        });
        let Some((max_lines, missed)) = allowed else { return Ok(()) };
        let written =
            self.store.add_host_log(id.clone(), tail.lines, LogBudget { max_lines, missed }).await?;
        self.live.with_entry(id, |entry| {
            entry.log_limiter.take(now, written);
            if written == 0 {
                entry.dropped_log_lines = entry.dropped_log_lines.saturating_add(missed);
            }
        });
        Ok(())
    }

    /// Records an operator-facing alert about a host.
    pub fn alert(&self, id: &HostId, text: String) {
        tracing::warn!(host = %id, "host {id}: {text}");
        self.live.with_entry(id, |entry| {
            let alerts = &mut entry.state.alerts;
            alerts.retain(|(_, it)| *it != text);
            alerts.push((clock::now(), text));
            if alerts.len() > MAX_ALERTS {
                alerts.remove(0);
            }
        });
        self.hub.hosts_changed([id.to_string()]);
    }
}

/// How far a host's clock is ahead, in milliseconds.
fn skew(text: &str) -> Option<i64> {
    let host_time = clock::parse(text)?;
    Some(host_time.0.saturating_sub(clock::wall().0))
}
