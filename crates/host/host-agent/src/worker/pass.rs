//! One reconcile pass: observe, plan, run the steps phase by phase, and report the result.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use host_drivers::docker::ObserveRequest;
use host_drivers::health::targets;
use host_proto::desired::{DesiredState, Section};
use host_proto::id::ReplicaId;
use host_proto::limits::{MAX_ORPHANED_VOLUMES, MAX_USED_SUBNETS};
use host_proto::message::{HostLogLevel, HostLogSource, ToServer};
use host_proto::report::{ItemResult, ItemState, ReplicaReport, ReplicaState};
use reconcile::adoption::{reserve_unclaimed_subnets, with_unclaimed};
use reconcile::images::pull_name;
use reconcile::report::{ReportContext, reports};
use reconcile::reporter::Pass;
use reconcile::{
    Actual, AllowedActions, Item, Observed, Phase, Plan, RetryState, Run, Step, has_capacity, plan,
};
use tokio::sync::oneshot::error::TryRecvError;
use tokio::task::AbortHandle;

use super::{ActivePass, GC_INTERVAL, PASSES_PER_LISTING, StepResult, Worker};
use crate::handles::Snapshot;
use crate::hostlog::{HostLog, LogSubject};

/// Number of consecutive passes with changes that may start without delay.
const MAX_IMMEDIATE_PASSES: u32 = 20;
/// Retry delay if the engine or netd does not respond.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// Delay between passes after `MAX_IMMEDIATE_PASSES` is exceeded.
const THROTTLE_DELAY: Duration = Duration::from_secs(2);

impl Worker {
    /// Starts a pass. It supersedes the current one, whose running steps continue to completion.
    pub(super) async fn pass(&mut self) {
        let started_at = self.deps.clock.now();
        self.passes += 1;
        self.next_pass = started_at + self.interval;
        let mut request = std::mem::take(&mut self.next_observation);
        self.ended.clear();
        request.busy = self.busy_replicas();
        request.refresh_lists |= self.passes % PASSES_PER_LISTING == 1;
        // Listing many containers takes the engine longer than creating one, so reuse a current observation. Another
        // pass verifies the result, as after any change.
        let (new_state, observation_current) =
            (std::mem::take(&mut self.new_state), std::mem::take(&mut self.observation_current));
        request.reuse_containers =
            new_state && observation_current && !request.refresh_lists && request.changed.is_empty();
        let reuse_observation = request.reuse_containers;
        let state = self.target.as_ref().map(|target| target.state.clone());
        // The firewall depends only on the state, so it runs concurrently with the observation.
        let observe = self.deps.engines.observe(state.as_ref(), &request);
        let (mut actual, firewall) = self.deps.net.firewall_during(state.as_deref(), observe).await;
        self.track_engine_status(&actual, request);
        let state = self.adopt(&mut actual).or(state);
        let now = self.deps.clock.now();
        self.crashes.observe(now, &actual);
        self.update_probe_targets(state.as_deref(), &actual).await;
        if let Some(drivers) = self.deps.engines.drivers() {
            self.early_checker.update(&drivers.engine, &mut actual);
        }
        actual.set_health(&self.prober.states().borrow());
        if let Some(state) = &state {
            let checks = reconcile::ready_ports::checks(state, &actual);
            actual.closed_ports = self.port_checker.run(checks).await;
            actual.probed = self.domain_prober.update(reconcile::domain_probes::targets(state, &actual));
        }
        let by_name =
            self.deps.engines.drivers().is_some_and(|drivers| drivers.engine.picks_gateway_by_name());
        self.deps.net.observe(state.as_deref(), &actual, by_name).await;
        self.cancel_unneeded_pulls(state.as_deref());
        let plan = self.compute_plan(&actual);
        let retries = &mut self.retries;
        let is_mentioned = |item: &Item| plan.mentions(item);
        retries.retain(is_mentioned);
        if !plan.is_idle() {
            tracing::debug!("{plan}");
        }
        let changed = !plan.is_idle();
        self.active_pass = Some(ActivePass {
            run: Run::new(plan.clone()),
            plan,
            actual: Arc::new(actual),
            phase: 0,
            started_at,
            firewall,
            firewall_error: None,
            net_items: Vec::new(),
            idle: Vec::new(),
            changed,
            reused_observation: reuse_observation,
        });
        self.publish();
        // The write usually ends during the observation. Another event must not supersede this pass before it acts.
        self.cache_write.take_if(|write| !matches!(write.try_recv(), Err(TryRecvError::Empty)));
        self.advance().await;
    }

    fn busy_replicas(&self) -> BTreeSet<ReplicaId> {
        let replicas = self.in_flight.values().filter_map(|(item, _)| match item {
            Item::Replica(id) => Some(id.clone()),
            _ => None,
        });
        replicas.collect()
    }

    /// Tracks whether the engine responds, and schedules a retry if it does not.
    fn track_engine_status(&mut self, actual: &Actual, request: ObserveRequest) {
        match &actual.containers {
            Observed::Unknown(reason) => {
                if !std::mem::replace(&mut self.engine_down, true) {
                    self.log_error(&format!("the container engine is not responding: {reason}"));
                }
                // Keep the pending inspections, and retry soon.
                self.next_observation = ObserveRequest { refresh_lists: true, ..request };
                self.next_pass = self.deps.clock.now() + RETRY_DELAY;
            }
            Observed::Known(_) => {
                if std::mem::replace(&mut self.engine_down, false) {
                    tracing::info!("the container engine is responding again");
                }
            }
        }
    }

    /// Keeps serving unclaimed replicas while their containers exist. The firewall is narrowed in the next pass.
    fn adopt(&mut self, actual: &mut Actual) -> Option<Arc<DesiredState>> {
        let in_progress = step_in_progress(&self.ended, &self.retries);
        let target = self.target.as_mut()?;
        let unclaimed = target.received.unclaimed.as_ref()?;
        let observed = actual.containers.known()?;
        let adopted = with_unclaimed(&target.received.state, unclaimed, Some(observed), in_progress);
        reserve_unclaimed_subnets(&adopted, &target.received.state, actual, MAX_USED_SUBNETS);
        target.unclaimed = adopted.unclaimed;
        if *target.state != adopted.state {
            target.state = Arc::new(adopted.state);
            self.due = true;
        }
        Some(target.state.clone())
    }

    /// Updates the prober with the replicas whose health checks the agent runs.
    async fn update_probe_targets(&mut self, state: Option<&DesiredState>, actual: &Actual) {
        let Some(state) = state.filter(|_| actual.containers.known().is_some()) else { return };
        let targets = targets(state, actual);
        if self.probe_targets != targets {
            self.probe_targets.clone_from(&targets);
            self.prober.set_targets(targets).await;
        }
    }

    /// Cancels pulls of images that the state no longer needs, which frees their slots.
    fn cancel_unneeded_pulls(&self, state: Option<&DesiredState>) {
        let Some(state) = state else { return };
        let needed = |image: &str| state.replicas.iter().any(|spec| pull_name(&spec.image) == image);
        for (item, task) in self.in_flight.values() {
            if let Item::Image(image) = item
                && !needed(image)
            {
                task.abort();
            }
        }
    }

    fn compute_plan(&self, actual: &Actual) -> Plan {
        let Some(target) = &self.target else { return Plan::default() };
        let allowed = AllowedActions {
            fresh: target.fresh,
            adopt: target.received.adopt || target.state.adopt,
            removals: target.state.removals,
            unclaimed: target.unclaimed.clone(),
        };
        plan(&target.state, actual, &allowed, &self.retries, self.deps.clock.now())
    }

    /// Starts the steps that are ready and advances through the phases (STATE-2). Nothing starts before the state is
    /// cached (STATE-3).
    pub(super) async fn advance(&mut self) {
        if self.cache_write.is_some() {
            return;
        }
        loop {
            let Some(active) = &mut self.active_pass else { return };
            let Some(phase) = Self::phase(active) else { return self.finish() };
            loop {
                let in_flight = self.in_flight.values().map(|(item, _)| item);
                let Some(step) = active.run.next(phase, |item| has_capacity(in_flight.clone(), item)) else {
                    break;
                };
                let item = step.item.clone();
                self.retries.begin(&item);
                let task = spawn_step(&mut self.steps, &self.deps, self.target.as_ref(), step);
                self.in_flight.insert(task.id(), (item, task));
            }
            if !active.run.is_finished(phase) {
                return;
            }
            active.phase += 1;
            match phase {
                Phase::Networks => self.check_firewall(),
                Phase::Files => self.withdraw_traffic().await,
                Phase::Replicas => self.serve().await,
                Phase::Volumes | Phase::Cleanup => {}
            }
        }
    }

    /// The firewall must be in place before any container is attached (R34). If it is not, the pass ends, because
    /// containers would be exposed.
    fn check_firewall(&mut self) {
        let Some(active) = &mut self.active_pass else { return };
        match std::mem::replace(&mut active.firewall, Ok(Vec::new())) {
            Ok(items) => active.net_items.extend(items),
            Err(error) => {
                active.phase = Phase::ALL.len();
                active.firewall_error = Some(error.clone());
                self.log_error(&format!(
                    "cannot apply firewall rules, so no containers are started: {error}"
                ));
            }
        }
    }

    /// Updates routes before stopping replicas: a host that was offline can receive a replica's removal without ever
    /// having received its replacement.
    async fn withdraw_traffic(&mut self) {
        let stops = self.active_pass.as_ref().is_some_and(|active| active.plan.stops_any());
        let Some(state) = self.target.as_ref().map(|target| target.state.clone()) else { return };
        // A replica may need a service on another host as soon as it starts.
        let needs_mesh =
            state.mesh.is_some() && self.active_pass.as_ref().is_some_and(|active| active.changed);
        if stops || needs_mesh {
            self.deps.net.withdraw_traffic(&state).await;
        }
        if stops {
            self.deps.net.delete_former_backend_flows(&state).await;
        }
    }

    async fn serve(&mut self) {
        let Some(state) = self.target.as_ref().map(|target| target.state.clone()) else { return };
        let items = self.deps.net.serve(&state).await;
        self.log_port_errors(&items);
        if self.deps.net.last_error.is_some() {
            self.next_pass = self.next_pass.min(self.deps.clock.now() + RETRY_DELAY);
        }
        if let Some(active) = &mut self.active_pass {
            active.net_items.extend(items);
            // Any other pass is repeated before its result is reported.
            if !active.changed && !active.reused_observation {
                active.idle = self.deps.net.idle_replicas(&state).await;
            }
        }
    }

    /// Logs each port error once, until it changes.
    fn log_port_errors(&mut self, items: &[ItemResult]) {
        let is_error = |it: &&ItemResult| matches!(it.state, ItemState::Failed | ItemState::Refused);
        let errors: BTreeSet<String> = items.iter().filter(is_error).map(describe_item).collect();
        for text in errors.difference(&self.logged_port_errors) {
            tracing::warn!("{text}");
            self.deps.log.push(HostLogLevel::Error, HostLogSource::Net, LogSubject::default(), text);
        }
        self.logged_port_errors = errors;
    }

    /// Ends the pass. If it changed something, another pass verifies the result.
    fn finish(&mut self) {
        self.publish();
        let Some(active) = self.active_pass.take() else { return };
        let now = self.deps.clock.now();
        let elapsed = now.since(active.started_at);
        self.deps.snapshot.send_modify(|snapshot| {
            snapshot.reconciles += 1;
            snapshot.reconciles_with_changes += u64::from(active.changed);
            snapshot.reconcile_last_us = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
        });
        if active.reused_observation {
            self.due = true;
            return;
        }
        if active.changed && active.firewall_error.is_none() {
            // A plan that never converges, due to a bug here or in the engine, must not keep the host busy.
            self.changing_passes += 1;
            if self.changing_passes > MAX_IMMEDIATE_PASSES {
                self.next_pass = now + THROTTLE_DELAY;
            } else {
                self.due = true;
            }
            return;
        }
        self.changing_passes = 0;
        if !self.ended.is_empty() {
            // The observation predates the end of these steps.
            self.due = true;
        } else if self.steps.is_empty() {
            self.observation_current = active.actual.containers.known().is_some();
            return self.report_settled(active);
        }
        self.report_progress(active);
    }

    /// A slow pull or stop must not delay the drains and the readiness of other replicas.
    fn report_progress(&mut self, active: ActivePass) {
        let Some(target) = self.target.as_ref().filter(|target| target.fresh) else { return };
        let is_routed = active.firewall_error.is_none() && self.deps.net.last_error.is_none();
        if !is_routed || active.actual.containers.known().is_none() {
            return;
        }
        if let Some(status) = self.reporter.progress(&target.state, active.idle) {
            self.send_if_online(ToServer::ReplicaStatus(status));
        }
    }

    /// Reports the result once no steps are left.
    fn report_settled(&mut self, active: ActivePass) {
        let Some(target) = &self.target else { return };
        let now = self.deps.clock.now();
        let mut items = active.plan.items(&self.retries, now);
        items.extend(active.net_items);
        self.deps.status.set_applied(items.iter().map(describe_item).collect(), target.state.replicas.len());
        let engine_error = match &active.actual.containers {
            Observed::Known(_) => None,
            Observed::Unknown(reason) => Some(reason.clone()),
        };
        let orphaned_volumes =
            reconcile::volumes::orphaned(&target.received.state, &active.actual, MAX_ORPHANED_VOLUMES);
        let failed: Vec<Section> = items.iter().map(|item| item.section).collect();
        let state = target.state.clone();
        self.deps.snapshot.send_modify(|snapshot| snapshot.from_cache = !target.fresh);
        if engine_error.is_none() {
            self.deps.snapshot.send_modify(|snapshot| {
                snapshot.sections = state.section_hashes.clone();
                snapshot.sections.retain(|section, _| !failed.contains(section));
            });
        }
        if !target.fresh {
            return;
        }
        self.maintain_images();
        let pass = Pass {
            state: &state,
            items,
            engine_error,
            firewall_error: active.firewall_error,
            netd_error: self.deps.net.last_error.clone(),
            idle: active.idle,
            refused_removals: active.plan.refused.any(),
            selftest: self.deps.net.selftest.clone(),
            used_subnets: active.actual.used_subnets.known().cloned(),
            orphaned_volumes,
            inventory: reconcile::takeover::inventory(&state, &active.actual),
            duration_ms: u64::try_from(now.since(self.state_received_at).as_millis()).unwrap_or(u64::MAX),
        };
        if let Some(applied) = self.reporter.applied(pass) {
            self.send_if_online(ToServer::StateApplied(applied));
        }
    }

    /// Records image usage, and periodically removes unused images (R43).
    fn maintain_images(&mut self) {
        let now = self.deps.clock.now();
        let due = now >= self.next_gc;
        let Some(drivers) = self.deps.engines.drivers() else { return };
        if due {
            self.next_gc = now + GC_INTERVAL;
        }
        let collector = self.deps.collector.clone();
        tokio::spawn(async move {
            collector.record_usage().await;
            if due || collector.has_leftovers() {
                collector.collect(&drivers.engine, |gc| gc).await;
            }
        });
    }

    /// Publishes the snapshot and reports replica changes to the server.
    fn publish(&mut self) {
        let Some(active) = &self.active_pass else { return };
        let desired = self.target.as_ref().map(|target| target.state.as_ref());
        let context = ReportContext {
            desired,
            actual: &active.actual,
            plan: &active.plan,
            retries: &self.retries,
            crashes: &self.crashes,
            now: self.deps.clock.now(),
        };
        let mut observed = reports(&context);
        // Trailing log lines are displayed and stored by the server, so they must be masked. An agent that started
        // after a replica was unlisted does not know its secrets, so those lines are dropped.
        let listed: BTreeSet<&ReplicaId> =
            desired.iter().flat_map(|state| &state.replicas).map(|spec| &spec.replica_id).collect();
        for report in observed.iter_mut().flatten() {
            if !listed.contains(&report.replica_id) {
                report.last_log_lines.clear();
            }
            // An error may be what a health check printed.
            for text in report.last_log_lines.iter_mut().chain(&mut report.last_error) {
                *text = self.deps.log.masked(text);
            }
        }
        self.unhealthy = log_newly_unhealthy(
            &self.deps.log,
            desired,
            observed.as_deref().unwrap_or_default(),
            &self.unhealthy,
        );
        let in_progress = step_in_progress(&self.ended, &self.retries);
        if let Some(reports) = &observed
            && self.online
            && let Some(status) = self.reporter.changes(reports, &in_progress)
        {
            self.send_if_online(ToServer::ReplicaStatus(status));
        }
        let reported = |id: &ReplicaId| observed.iter().flatten().any(|report| report.replica_id == *id);
        let unlisted = self.reporter.known().any(|id| !reported(id) && in_progress(id));
        let info = self.deps.engines.info.clone();
        let actual = active.actual.clone();
        self.deps.snapshot.send_modify(|snapshot| {
            snapshot.in_progress = unlisted;
            snapshot.desired = self.target.as_ref().map(|it| it.state.clone());
            update_snapshot(snapshot, observed, info);
            snapshot.actual = Some(actual);
        });
    }
}

/// Whether a replica's observation may be stale: its step is running, or ended after the observation started.
fn step_in_progress<'a>(
    ended: &'a BTreeSet<ReplicaId>,
    retries: &'a RetryState,
) -> impl Fn(&ReplicaId) -> bool + 'a {
    |id| ended.contains(id) || retries.is_busy(&Item::Replica(id.clone()))
}

/// Logs the replicas that became unhealthy, and returns all unhealthy ones.
fn log_newly_unhealthy(
    log: &HostLog,
    desired: Option<&DesiredState>,
    observed: &[ReplicaReport],
    before: &BTreeSet<ReplicaId>,
) -> BTreeSet<ReplicaId> {
    let mut unhealthy = BTreeSet::new();
    for report in observed.iter().filter(|report| report.state == ReplicaState::Unhealthy) {
        let id = &report.replica_id;
        unhealthy.insert(id.clone());
        if !before.contains(id) {
            let spec = desired.iter().flat_map(|state| &state.replicas).find(|spec| spec.replica_id == *id);
            let name = spec.map_or(id.as_str(), |spec| spec.name.as_str());
            let reason = report.last_error.as_deref().unwrap_or("its health check is failing");
            let subject = LogSubject { replica: Some(id.clone()), release: None };
            let text = format!("{name}: unhealthy: {reason}");
            log.push(HostLogLevel::Error, HostLogSource::Replica, subject, &text);
        }
    }
    unhealthy
}

fn update_snapshot(
    snapshot: &mut Snapshot,
    replicas: Option<Vec<ReplicaReport>>,
    info: Option<host_drivers::docker::EngineInfo>,
) {
    snapshot.observed = true;
    snapshot.replicas = replicas.map(|mut replicas| {
        replicas.retain(|replica| replica.state != ReplicaState::Removed);
        replicas
    });
    snapshot.docker = info.as_ref().map(|info| info.facts.clone());
    snapshot.containers = info.map(|info| info.containers).unwrap_or_default();
}

/// Runs a step in its own task.
fn spawn_step(
    steps: &mut tokio::task::JoinSet<StepResult>,
    deps: &super::WorkerDeps,
    target: Option<&super::TargetState>,
    step: Step,
) -> AbortHandle {
    let (drivers, collector) = (deps.engines.drivers(), deps.collector.clone());
    let state = target.map(|target| target.state.clone());
    let description = step.actions.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    steps.spawn(async move {
        let result = match (drivers, &state) {
            (Some(drivers), Some(state)) => {
                let work = drivers.execute(&step, state);
                match &step.item {
                    Item::Image(name) => collector.track_pull(&drivers.engine, (name, state), work).await,
                    _ => work.await,
                }
            }
            _ => Err(reconcile::StepError {
                text: "the engine is not responding".to_owned(),
                kind: reconcile::StepErrorKind::Unavailable,
            }),
        };
        StepResult { item: step.item, title: step.title, description, result }
    })
}

/// Formats an item, such as `port 8080/tcp: address already in use`.
fn describe_item(item: &ItemResult) -> String {
    format!("{}: {}", item.name, item.error.as_deref().unwrap_or("not in the desired state"))
}
