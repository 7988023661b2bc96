//! Builds replica reports from the observed state, the plan and the retry state (CONNECT-3, R27), and detects crash
//! loops.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::time::Duration;

use host_proto::desired::{DesiredRun, ReplicaSpec, RestartPolicy};
use host_proto::id::ReplicaId;
use host_proto::report::{HealthState, ReplicaReport, ReplicaState};
use host_proto::{DesiredState, Moment};

use crate::actual::{Actual, Container, ContainerState, Observed};
use crate::containers::{dependencies, writers};
use crate::images::pull_name;
use crate::item::Item;
use crate::plan::{HoldReason, Plan};
use crate::retry::RetryState;

/// Window for counting restarts.
pub const CRASH_WINDOW: Duration = Duration::from_secs(60);
/// Number of restarts within the window that indicates a crash loop.
pub const CRASH_LOOP_RESTARTS: usize = 3;
/// A crash loop ends once the container has run this long without a restart.
pub const STEADY_AFTER: Duration = Duration::from_secs(10);

/// Detects containers that restart repeatedly even though each observation finds them running.
#[derive(Debug, Clone, Default)]
pub struct CrashLoopDetector {
    restarts: BTreeMap<String, Restarts>,
}

#[derive(Debug, Clone)]
struct Restarts {
    count: u64,
    at: VecDeque<Moment>,
}

impl CrashLoopDetector {
    /// Updates the restart history from an observation.
    pub fn observe(&mut self, now: Moment, actual: &Actual) {
        let Observed::Known(containers) = &actual.containers else { return };
        let present: BTreeSet<&str> = containers.iter().map(|container| container.id.as_str()).collect();
        self.restarts.retain(|id, _| present.contains(id.as_str()));
        for container in containers {
            let Some(count) = container.details.as_ref().map(|details| details.restarts) else { continue };
            let observed = self
                .restarts
                .entry(container.id.clone())
                .or_insert_with(|| Restarts { count, at: VecDeque::new() });
            // The engine resets the count after a manual start.
            for _ in 0..count.saturating_sub(observed.count).min(CRASH_LOOP_RESTARTS as u64) {
                observed.at.push_back(now);
            }
            observed.count = count;
            while observed.at.len() > CRASH_LOOP_RESTARTS
                || observed.at.front().is_some_and(|at| now.since(*at) > CRASH_WINDOW)
            {
                observed.at.pop_front();
            }
        }
    }

    /// Whether a container is in a crash loop.
    pub fn is_looping(&self, now: Moment, container: &str) -> bool {
        self.restarts.get(container).is_some_and(|observed| {
            observed.at.len() >= CRASH_LOOP_RESTARTS
                && observed.at.back().is_some_and(|at| now.since(*at) < STEADY_AFTER)
        })
    }
}

/// Inputs for building reports.
#[derive(Debug, Clone, Copy)]
pub struct ReportContext<'a> {
    /// Absent before the first state.
    pub desired: Option<&'a DesiredState>,
    pub actual: &'a Actual,
    pub plan: &'a Plan,
    pub retries: &'a RetryState,
    pub crashes: &'a CrashLoopDetector,
    /// Time of the observation.
    pub now: Moment,
}

/// Returns one report per managed container and per desired replica without one. Returns `None` while the engine does
/// not respond (R29).
pub fn reports(context: &ReportContext<'_>) -> Option<Vec<ReplicaReport>> {
    let containers = context.actual.containers.known()?;
    let specs: BTreeMap<&ReplicaId, &ReplicaSpec> = context
        .desired
        .iter()
        .flat_map(|desired| &desired.replicas)
        .map(|spec| (&spec.replica_id, spec))
        .collect();
    let mut reports: BTreeMap<&ReplicaId, ReplicaReport> = BTreeMap::new();
    for container in containers {
        let spec = specs.get(&container.replica_id).copied();
        let is_current = spec.is_some_and(|spec| spec.spec_hash == container.spec_hash);
        if is_current || !reports.contains_key(&container.replica_id) {
            reports.insert(&container.replica_id, container_report(context, container, spec));
        }
    }
    for spec in specs.into_values() {
        let expects_container =
            matches!(spec.desired, DesiredRun::Running | DesiredRun::Stopped | DesiredRun::Job);
        if expects_container && !reports.contains_key(&spec.replica_id) {
            reports.insert(&spec.replica_id, missing_container_report(context, spec));
        }
    }
    Some(reports.into_values().collect())
}

fn container_report(
    context: &ReportContext<'_>,
    container: &Container,
    spec: Option<&ReplicaSpec>,
) -> ReplicaReport {
    let item = Item::Replica(container.replica_id.clone());
    let health = spec.map_or(container.health, |spec| container.effective_health(&spec.health.check));
    let failed = last_error(context, &item, spec);
    let held = held_message(context, &item);
    let state = replica_state(context, container, health, spec);
    let details = container.details.clone().unwrap_or_default();
    let is_running = container.state == ContainerState::Running;
    let closed_port = context.actual.closed_ports.get(&container.replica_id);
    let probed = context.actual.probed.get(&container.replica_id).cloned().unwrap_or_default();
    let port_error = match closed_port {
        Some(closed) => Some(closed.to_string()),
        None if health == HealthState::Healthy => None,
        None => spec.and_then(|spec| crate::domain_probes::health_port_error(spec, &probed.listeners)),
    };
    // At boot, the engine fails on purpose to start a container that must wait.
    let engine_error = details.error.filter(|_| state != ReplicaState::Held);
    let ip = primary_address(container, spec);
    ReplicaReport {
        replica_id: container.replica_id.clone(),
        service_id: container.service_id.clone(),
        release_id: container.release_id.clone(),
        spec_hash: container.spec_hash.clone(),
        container_id: Some(container.id.clone()),
        state,
        health: if is_running { health } else { HealthState::None },
        started_at: details.started_at,
        exit_code: reported_exit_code(container, spec, state),
        oom_killed: details.oom_killed,
        oom_kills: details.oom_kills,
        layer_databases: details.layer_databases,
        layer_uploads: details.layer_uploads,
        restarts: details.restarts,
        ip,
        other_ips: other_addresses(container, spec, ip),
        image_digest: spec
            .and_then(|spec| spec.image.digest.clone())
            .or_else(|| Some(container.image.clone())),
        last_error: failed.or(engine_error).or(port_error),
        probes: probed.probes,
        listeners: probed.listeners,
        last_log_lines: details.last_log_lines,
        held_reason: held,
        resolved_image: details.resolved_image,
        anonymous_volumes: anonymous_volumes(container, spec),
        warning: spec.and_then(|spec| warning(context, container, spec)),
    }
}

fn reported_exit_code(container: &Container, spec: Option<&ReplicaSpec>, state: ReplicaState) -> Option<i64> {
    let details = container.details.as_ref();
    let code = details.and_then(|details| details.exit_code).or(container.exit_code)?;
    if code != 0 || state != ReplicaState::Exited {
        return Some(code);
    }
    let can_complete = spec.is_some_and(|spec| spec.restart.policy != RestartPolicy::UnlessStopped);
    let has_completed = details.is_some_and(|details| details.completed);
    // A server process also exits with 0 when it is stopped, which the control plane would mistake for completion.
    if can_complete && !has_completed {
        return None;
    }
    Some(code)
}

/// Returns the most serious of a replica's warnings.
fn warning(context: &ReportContext<'_>, container: &Container, spec: &ReplicaSpec) -> Option<String> {
    if container.state == ContainerState::Running
        && let Some(second_writer) = writers::warning(context.desired?, context.actual, spec)
    {
        return Some(second_writer);
    }
    if let Some(outdated_files) = crate::uploads::warning(context.actual, spec) {
        return Some(outdated_files);
    }
    if let Some(from_engine) = container.details.as_ref().and_then(|details| details.warning.clone()) {
        return Some(from_engine);
    }
    let listeners = &context.actual.probed.get(&spec.replica_id)?.listeners;
    crate::domain_probes::published_port_warning(context.desired?, &spec.replica_id, listeners)
}

/// An external volume can have a generated name too, and must never be mistaken for an anonymous one.
fn anonymous_volumes(container: &Container, spec: Option<&ReplicaSpec>) -> BTreeMap<String, String> {
    let Some(spec) = spec else { return BTreeMap::new() };
    let mut volumes = container.anonymous_volumes.clone();
    for mount in &spec.mounts {
        volumes.remove(&mount.target);
    }
    volumes
}

fn replica_state(
    context: &ReportContext<'_>,
    container: &Container,
    health: HealthState,
    spec: Option<&ReplicaSpec>,
) -> ReplicaState {
    let item = Item::Replica(container.replica_id.clone());
    let should_not_run = spec.is_none_or(|spec| spec.desired != DesiredRun::Running);
    if should_not_run && context.retries.is_stuck(&item) {
        return ReplicaState::Stuck;
    }
    if should_not_run && container.is_active() && context.retries.is_busy(&item) {
        return ReplicaState::Removing;
    }
    match container.state {
        ContainerState::Running => running_state(context, container, health),
        ContainerState::Paused => ReplicaState::Running,
        ContainerState::Restarting => ReplicaState::Restarting,
        ContainerState::Removing => ReplicaState::Removing,
        ContainerState::Created | ContainerState::Exited if context.retries.failures(&item) > 0 => {
            ReplicaState::Failed
        }
        ContainerState::Created if is_blocked(context, &item) => ReplicaState::Held,
        ContainerState::Created => ReplicaState::Creating,
        ContainerState::Exited
            if spec.is_some_and(|spec| !spec.boot_after.is_empty()) && is_blocked(context, &item) =>
        {
            ReplicaState::Held
        }
        ContainerState::Exited => ReplicaState::Exited,
        ContainerState::Dead => ReplicaState::Failed,
        ContainerState::Unknown => ReplicaState::Unknown,
    }
}

fn running_state(context: &ReportContext<'_>, container: &Container, health: HealthState) -> ReplicaState {
    if context.crashes.is_looping(context.now, &container.id) {
        return ReplicaState::Restarting;
    }
    match health {
        HealthState::Unhealthy => return ReplicaState::Unhealthy,
        HealthState::Starting => return ReplicaState::Starting,
        HealthState::None | HealthState::Healthy | HealthState::Unknown => {}
    }
    // Whatever its health check says, the ingress would answer its visitors with 502.
    if context.actual.closed_ports.contains_key(&container.replica_id) {
        return ReplicaState::Starting;
    }
    ReplicaState::Running
}

fn missing_container_report(context: &ReportContext<'_>, spec: &ReplicaSpec) -> ReplicaReport {
    let item = Item::Replica(spec.replica_id.clone());
    let failed = last_error(context, &item, Some(spec));
    let state = match &failed {
        Some(_) => ReplicaState::Failed,
        None if is_blocked(context, &item) => ReplicaState::Held,
        None => ReplicaState::Creating,
    };
    let ids = (spec.replica_id.clone(), spec.service_id.clone(), spec.release_id.clone());
    let held_reason = held_message(context, &item);
    ReplicaReport { last_error: failed, held_reason, ..ReplicaReport::new(ids, &spec.spec_hash, state) }
}

/// Returns the last error of the replica, its image or its dependencies, or why the plan refused it.
fn last_error(context: &ReportContext<'_>, item: &Item, spec: Option<&ReplicaSpec>) -> Option<String> {
    if let Some(error) = step_error(context, item) {
        return Some(error);
    }
    if let Some(error) = spec.and_then(|spec| dependency_error(context, spec)) {
        return Some(error);
    }
    refusal(context, item)
}

/// Returns the last error of the image, or of a network, volume or file that the replica depends on.
fn dependency_error(context: &ReportContext<'_>, spec: &ReplicaSpec) -> Option<String> {
    let image = Item::Image(pull_name(&spec.image));
    for item in std::iter::once(image).chain(dependencies(spec)) {
        // Any other refused dependency only holds the replica.
        let fatal_refusal = match &item {
            Item::Image(_) => refusal(context, &item),
            _ => None,
        };
        if let Some(error) = fatal_refusal.or_else(|| step_error(context, &item)) {
            return Some(format!("{}: {error}", dependency_title(context.desired?, &item)));
        }
    }
    None
}

fn dependency_title(desired: &DesiredState, item: &Item) -> String {
    match item {
        Item::Image(name) => format!("image {name}"),
        Item::Network(id) => match desired.networks.iter().find(|network| network.id == *id) {
            Some(network) => format!("network {}", network.name),
            None => "network".to_owned(),
        },
        Item::Volume(id) => match desired.volume(id) {
            Some(volume) => format!("volume {}", volume.name),
            None => "volume".to_owned(),
        },
        _ => "file".to_owned(),
    }
}

fn step_error(context: &ReportContext<'_>, item: &Item) -> Option<String> {
    context.retries.attempts(item).map(|attempts| attempts.error.clone())
}

fn refusal(context: &ReportContext<'_>, item: &Item) -> Option<String> {
    match find_hold(context, item)? {
        HoldReason::Refused(refusal) => Some(refusal.to_string()),
        _ => None,
    }
}

fn find_hold<'a>(context: &ReportContext<'a>, item: &Item) -> Option<&'a HoldReason> {
    context.plan.held.iter().find(|held| held.item == *item).map(|held| &held.reason)
}

/// Describes why the item is held, unless its step is in progress.
fn held_message(context: &ReportContext<'_>, item: &Item) -> Option<String> {
    find_hold(context, item)
        .filter(|hold_reason| !matches!(hold_reason, HoldReason::Busy))
        .map(ToString::to_string)
}

/// Whether the item waits for something other than a step in progress.
fn is_blocked(context: &ReportContext<'_>, item: &Item) -> bool {
    match find_hold(context, item) {
        None | Some(HoldReason::Busy) => false,
        Some(HoldReason::Needs { reason, .. }) => **reason != HoldReason::Busy,
        Some(_) => true,
    }
}

fn primary_address(container: &Container, spec: Option<&ReplicaSpec>) -> Option<IpAddr> {
    let observed: BTreeSet<IpAddr> =
        container.networks.values().flatten().map(|ip| IpAddr::V4(*ip)).collect();
    let first = spec.and_then(|spec| spec.networks.first()).map(|attachment| IpAddr::V4(attachment.ip));
    first.filter(|ip| observed.contains(ip)).or_else(|| observed.first().copied())
}

/// A stopped container has no address, but takes those of its specification when it starts again.
fn other_addresses(container: &Container, spec: Option<&ReplicaSpec>, first: Option<IpAddr>) -> Vec<IpAddr> {
    let assigned = spec.iter().flat_map(|spec| &spec.networks).map(|attachment| attachment.ip);
    let all: BTreeSet<IpAddr> =
        container.networks.values().flatten().copied().chain(assigned).map(IpAddr::V4).collect();
    all.into_iter().filter(|ip| Some(*ip) != first).collect()
}
