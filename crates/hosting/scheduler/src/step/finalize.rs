//! Finalizes a deployment as a whole: it is done when every service has reached its target, and rolls back entirely when
//! one cannot, so that releases that belong together stay together.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use host_proto::desired::Section;
use host_proto::id::{NetworkId, ReleaseId, ReplicaId, RouteId, ServiceId};
use host_proto::report::{ItemResult, ItemState, ReplicaState};
use hosting_model::hosting::{
    Deployment, DeploymentItem, DeploymentState, ItemOutcome, Phase, ProjectSnapshot, Replica,
};
use hosting_model::service::Port;
use model::RunningTime;

use super::{Change, Failures, Step, min_ready};
use crate::host_view::{HostView, Presence, age_ms, offline_host};
use crate::readiness::{ERROR_GRACE_MS, SETTLE_MS, takes_traffic};

/// Maximum wait for a host to confirm its routes, once everything else is ready.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(10);
/// Docker waits up to a minute between restarts.
const CLIENT_TIMEOUT: Duration = Duration::from_mins(3);

/// Services of the deployment whose ports cannot be opened.
pub(super) fn failures(snapshot: &ProjectSnapshot, hosts: &[HostView], now: RunningTime) -> Failures {
    let mut failures = Failures::new();
    let Some(deployment) = snapshot.deployment.as_ref().filter(|it| it.state == DeploymentState::Running)
    else {
        return failures;
    };
    // A port that was just released may still be held.
    if age_ms(now, deployment.created_at) < ERROR_GRACE_MS / 2 {
        return failures;
    }
    for item in &deployment.items {
        let Some(service) = snapshot.services.iter().find(|service| service.id == item.service_id) else {
            continue;
        };
        // A port that the service already had is not this deployment's fault.
        for port in new_ports(snapshot, item) {
            let Some(id) = crate::desired::route_of(service, port) else { continue };
            for (view, fault) in hosts.iter().filter_map(|view| Some((view, route_failure(view, &id)?))) {
                let cause = fault.error.as_deref().unwrap_or("it cannot be opened");
                let number = match port.host_ip {
                    Some(ip) => std::net::SocketAddr::new(ip, port.host).to_string(),
                    None => port.host.to_string(),
                };
                let text = format!("port {number}/{} on {}: {cause}", port.protocol, view.host.name);
                failures.entry(item.service_id.clone()).or_insert(text);
            }
        }
    }
    failures
}

/// Advances the deployment's state.
pub(super) fn advance_deployment(
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    failed: &Failures,
    now: RunningTime,
    step: &mut Step,
) {
    let Some(deployment) = &snapshot.deployment else { return };
    match deployment.state {
        DeploymentState::Running => advance_running(snapshot, hosts, failed, now, step),
        DeploymentState::RollingBack => advance_rollback(snapshot, deployment, hosts, failed, now, step),
        DeploymentState::Done
        | DeploymentState::Failed
        | DeploymentState::RolledBack
        | DeploymentState::Superseded => {}
    }
}

fn name_of<'a>(snapshot: &'a ProjectSnapshot, service: &ServiceId) -> &'a str {
    snapshot.services.iter().find(|it| it.id == *service).map_or("", |it| it.name.as_str())
}

/// Ends a rollback once every service is restored or blocked. The reason lists the blocked services, so that operators
/// can proceed.
fn advance_rollback(
    snapshot: &ProjectSnapshot,
    deployment: &Deployment,
    hosts: &[HostView],
    failed: &Failures,
    now: RunningTime,
    step: &mut Step,
) {
    let mut missing: Vec<&DeploymentItem> = deployment.items.iter().collect();
    missing.retain(|item| !is_converged(snapshot, hosts, item, item.from.as_ref()));
    let mut blocked: BTreeMap<&str, String> = BTreeMap::new();
    loop {
        let before = missing.len();
        missing.retain(|item| {
            let cause = rollback_blocker(snapshot, hosts, failed, &blocked, item);
            let is_blocked = cause.is_some();
            blocked.extend(cause.map(|cause| (name_of(snapshot, &item.service_id), cause)));
            !is_blocked
        });
        if missing.len() == before {
            break;
        }
    }
    if !missing.is_empty() {
        return;
    }
    if let Some(until) =
        deployment.items.iter().filter_map(|item| stop_deadline(snapshot, hosts, item, now)).max()
    {
        return step.requeue_by(until);
    }
    let Some(originals) = crate::adoption::restored(snapshot, hosts) else { return };
    let mut reason = deployment.reason.clone().unwrap_or_default() + &originals;
    for (name, cause) in blocked {
        reason.push_str(&format!("; {name} was not fully rolled back: {cause}"));
    }
    let reason = Some(reason).filter(|it| !it.is_empty());
    step.changes.push(Change::Deployment { state: DeploymentState::RolledBack, reason });
}

/// Returns what prevents a service from returning to its previous release, if waiting will not resolve it.
fn rollback_blocker(
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    failed: &Failures,
    blocked: &BTreeMap<&str, String>,
    item: &DeploymentItem,
) -> Option<String> {
    // A new service only has to be removed, which needs no response from an offline host.
    let release = item.from.as_ref().and_then(|id| snapshot.releases.get(id))?;
    let leaving = snapshot.replicas_of(&item.service_id).filter(|it| it.phase != Phase::Serving);
    let offline =
        || leaving.filter_map(|it| offline_host(hosts, it)).next().map(|host| format!("{host} is offline"));
    let blocked_dependency = || {
        let mut needed = release.spec.depends_on.iter().map(|it| it.service.as_str());
        let blocked_dependency = needed.find(|name| blocked.contains_key(name));
        blocked_dependency.map(|name| format!("it is waiting for {name}"))
    };
    failed.get(&item.service_id).cloned().or_else(offline).or_else(blocked_dependency)
}

fn advance_running(
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    failed: &Failures,
    now: RunningTime,
    step: &mut Step,
) {
    let Some(deployment) = &snapshot.deployment else { return };
    let first_failure = deployment.items.iter().find_map(|item| Some((item, failed.get(&item.service_id)?)));
    if let Some((item, cause)) = first_failure {
        let name = name_of(snapshot, &item.service_id);
        // Replicas created for the deployment are retired in the next step, when the previous releases are the desired
        // ones again.
        step.changes.clear();
        step.changes.push(Change::Item {
            service_id: item.service_id.clone(),
            outcome: ItemOutcome::Failed(cause.clone()),
        });
        step.changes.push(Change::Deployment {
            state: DeploymentState::RollingBack,
            reason: Some(format!("{name}: {cause}")),
        });
        return;
    }
    let mut all_done = true;
    for item in &deployment.items {
        let mut is_done = is_converged(snapshot, hosts, item, item.to.as_ref());
        if item.to.as_ref().and_then(|id| snapshot.releases.get(id)).is_some_and(|it| it.spec.is_collector())
        {
            // Its hosts are known only once the other services are placed.
            is_done &= deployment.items.iter().all(|it| is_converged(snapshot, hosts, it, it.to.as_ref()));
        }
        let pending_wait = || {
            let labelled =
                |until: Option<RunningTime>, description: &str| Some((until?, description.to_owned()));
            labelled(ports_open_deadline(snapshot, hosts, &item.service_id, now), "its ports to be open")
                .or_else(|| {
                    labelled(
                        ports_routed_deadline(snapshot, hosts, item, now),
                        "its ports to be routed to it",
                    )
                })
                .or_else(|| {
                    labelled(isolation_deadline(snapshot, hosts, item, now), "its networks to be isolated")
                })
                .or_else(|| labelled(stop_deadline(snapshot, hosts, item, now), "its old replicas to stop"))
                .or_else(|| min_ready::pending(snapshot, &item.service_id, now))
        };
        if is_done && let Some((until, description)) = pending_wait() {
            is_done = false;
            step.requeue_by(until);
            if let Some(service) = snapshot.services.iter().find(|it| it.id == item.service_id) {
                step.wait(service, description);
            }
        }
        all_done &= is_done;
        if is_done && item.outcome == ItemOutcome::Waiting {
            step.changes
                .push(Change::Item { service_id: item.service_id.clone(), outcome: ItemOutcome::Done });
        }
    }
    if all_done {
        finish(snapshot, deployment, now, step);
    }
}

/// Ends a deployment. If it has replaced a database, it first waits for the clients that exited meanwhile.
fn finish(snapshot: &ProjectSnapshot, deployment: &Deployment, now: RunningTime, step: &mut Step) {
    let reloaded = deployment.items.iter().filter(|it| deployment.data.reloads(&it.service_name));
    let back_at = reloaded.flat_map(|it| snapshot.replicas_of(&it.service_id)).map(|it| it.phase_since).max();
    let is_recovering = |it: &&Replica| {
        let has_restarted = it.last_restart().is_some_and(|at| at >= deployment.created_at);
        let is_steady = snapshot.is_working(it) && age_ms(now, it.state_since()) >= SETTLE_MS;
        it.phase == Phase::Serving
            && (it.state() == ReplicaState::Restarting || (has_restarted && !is_steady))
    };
    let client = snapshot.replicas.iter().find(is_recovering).and_then(|it| snapshot.service_of(it));
    let reason = match back_at.zip(client) {
        Some((at, service)) if now.since(at) < CLIENT_TIMEOUT => {
            step.wait(service, "its next start, now that the data is back");
            return step.requeue_by(now.after(Duration::from_secs(1)));
        }
        found => found.map(|(_, it)| format!("{} keeps restarting; see muster logs", it.name)),
    };
    let state = if reason.is_some() { DeploymentState::RollingBack } else { DeploymentState::Done };
    step.changes.push(Change::Deployment { state, reason });
}

/// Returns the deadline for a service's hosts to confirm that the deployment's new ports are open. `None` if they have,
/// or if there are no new ports.
pub(super) fn ports_open_deadline(
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    service: &ServiceId,
    now: RunningTime,
) -> Option<RunningTime> {
    let running = |it: &&Deployment| it.state == DeploymentState::Running;
    let deployment = snapshot.deployment.as_ref().filter(running)?;
    let item = deployment.items.iter().find(|it| it.service_id == *service)?;
    let service = snapshot.services.iter().find(|it| it.id == *service)?;
    let ports = new_ports(snapshot, item);
    let routes: Vec<RouteId> = ports.filter_map(|port| crate::desired::route_of(service, port)).collect();
    confirmation_deadline(hosts, now, |view| {
        let mut local = snapshot
            .replicas_of(&service.id)
            .filter(|it| it.host_id == view.host.id && it.is_active())
            .peekable();
        local.peek()?;
        let is_open = |id: &RouteId| view.routes.contains_key(id) && route_failure(view, id).is_none();
        // A host applies containers first, and acknowledges only when everything is applied.
        let since = local.filter_map(|it| it.reported_since).fold(deployment.created_at, Ord::max);
        (!routes.iter().all(is_open)).then_some(since)
    })
}

/// Returns the deadline for online hosts that have not confirmed yet. `since` returns when the wait for a host began,
/// or `None` if it has confirmed or has nothing to confirm.
fn confirmation_deadline(
    hosts: &[HostView],
    now: RunningTime,
    since: impl Fn(&HostView) -> Option<RunningTime>,
) -> Option<RunningTime> {
    let online = hosts.iter().filter(|view| view.presence == Presence::Online);
    let last = online.filter_map(since).max()?.after(CONFIRM_TIMEOUT);
    (now < last).then_some(last)
}

/// Returns the deadline for hosts to confirm that a service's ports have an upstream, so that a finished deployment is
/// reachable. A port that still routes to a draining replica has no gap, and one that cannot be opened is reported
/// elsewhere.
fn ports_routed_deadline(
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    item: &DeploymentItem,
    now: RunningTime,
) -> Option<RunningTime> {
    let release = snapshot.releases.get(item.to.as_ref()?)?;
    let service = snapshot.services.iter().find(|it| it.id == item.service_id)?;
    let routes: Vec<RouteId> =
        release.spec.ports.iter().filter_map(|port| crate::desired::route_of(service, port)).collect();
    confirmation_deadline(hosts, now, |view| {
        let local = || snapshot.replicas_of(&service.id).filter(|it| it.host_id == view.host.id);
        let since = local().filter(|it| takes_traffic(it)).map(|it| it.phase_since).max()?;
        let is_served = |upstreams: &BTreeSet<ReplicaId>| {
            let is_routable = |it: &Replica| matches!(it.phase, Phase::Serving | Phase::Draining);
            local().any(|it| is_routable(it) && upstreams.contains(&it.id))
        };
        let is_routed =
            |id: &RouteId| view.routes.get(id).is_some_and(is_served) || route_failure(view, id).is_some();
        (!routes.iter().all(is_routed)).then_some(since)
    })
}

/// Returns the deadline for hosts to confirm that a service's internal networks are isolated, so that they are when the
/// deployment finishes.
fn isolation_deadline(
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    item: &DeploymentItem,
    now: RunningTime,
) -> Option<RunningTime> {
    let release = snapshot.releases.get(item.to.as_ref()?)?;
    let started_at = snapshot.deployment.as_ref()?.created_at;
    let internal = |id: &NetworkId| {
        let placement = snapshot.networks.iter().find(|placement| placement.id == *id);
        let spec = placement.and_then(|placement| release.spec.shared.network(&placement.spec.name));
        spec.is_some_and(|spec| spec.internal)
    };
    confirmation_deadline(hosts, now, |view| {
        let local = || snapshot.replicas.iter().filter(|it| it.host_id == view.host.id);
        let own = local().filter(|it| it.service_id == item.service_id && it.is_active());
        let open = |id: &NetworkId| {
            internal(id)
                && snapshot.networks.iter().any(|it| it.id == *id && !view.isolated.contains(it.engine_id()))
        };
        let is_open = own.flat_map(|it| &it.addresses).any(|address| open(&address.network_id));
        // The replicas that needed external access were removed last.
        is_open.then(|| local().map(|it| it.phase_since).fold(started_at, Ord::max))
    })
}

/// Returns the deadline for replaced containers to stop, so that only the final release runs when a deployment ends. A
/// container that outlives its grace period does not block the deployment.
fn stop_deadline(
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    item: &DeploymentItem,
    now: RunningTime,
) -> Option<RunningTime> {
    let killed_at = |it: &Replica| {
        let grace_ms = snapshot.release_of(it)?.spec.container.stop.grace_ms;
        Some(it.phase_since.after(Duration::from_millis(grace_ms)))
    };
    confirmation_deadline(hosts, now, |view| {
        let local = snapshot
            .replicas_of(&item.service_id)
            .filter(|it| it.host_id == view.host.id && !view.engine_down);
        local.filter(|it| it.phase == Phase::Removing).filter_map(killed_at).max()
    })
}

/// The ports that a service publishes and did not publish before.
fn new_ports<'a>(snapshot: &'a ProjectSnapshot, item: &DeploymentItem) -> impl Iterator<Item = &'a Port> {
    let release = |id: &Option<ReleaseId>| id.as_ref().and_then(|id| snapshot.releases.get(id));
    let (before, after) = (release(&item.from), release(&item.to));
    let is_new = move |port: &&Port| before.is_none_or(|before| !before.spec.ports.contains(port));
    after.into_iter().flat_map(|it| &it.spec.ports).filter(is_new)
}

/// Returns the failure that a host reports for a route.
fn route_failure<'a>(view: &'a HostView, route: &RouteId) -> Option<&'a ItemResult> {
    view.items.iter().find(|it| {
        it.section == Section::Routes
            && it.id == route.as_str()
            && matches!(it.state, ItemState::Failed | ItemState::Refused)
    })
}

/// Whether a service runs all replicas of this release, and nothing else that takes traffic.
pub(super) fn is_converged(
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    item: &DeploymentItem,
    release: Option<&ReleaseId>,
) -> bool {
    let release = release.and_then(|id| snapshot.releases.get(id));
    let service = snapshot.services.iter().find(|it| it.id == item.service_id);
    let slots = service
        .zip(release)
        .map(|(service, release)| crate::global::slots(snapshot, service, release, hosts))
        .unwrap_or_default();
    let mut numbers = std::collections::BTreeSet::new();
    for replica in snapshot.replicas_of(&item.service_id) {
        let same = release.is_some_and(|it| {
            snapshot.release_of(replica).is_some_and(|other| other.container_hash == it.container_hash)
        });
        match replica.phase {
            Phase::Serving if same && slots.contains_key(&replica.number) => {
                numbers.insert(replica.number);
            }
            // Replicas being removed do not block, unless the whole service is being removed. An offline host removes
            // them when it returns.
            Phase::Removing if release.is_some() || offline_host(hosts, replica).is_some() => {}
            _ => return false,
        }
    }
    numbers.len() == slots.len()
}
