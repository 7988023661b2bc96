//! Plans containers: one per replica, identified by its `spec_hash` (R27). Removals are planned first, because an
//! address or a singleton's slot must be released before it is reused.

pub(crate) use create::dependencies;
mod create;
mod removal;
pub(crate) mod writers;

use std::collections::{BTreeMap, BTreeSet};

use host_proto::desired::{DesiredRun, ReplicaSpec, RestartPolicy};
use host_proto::id::ReplicaId;

use crate::action::Action;
use crate::actual::{Container, ContainerState, Observed};
use crate::item::{Item, Phase};
use crate::plan::{HoldReason, Planner, Step};

/// A container is recreated after this many consecutive start failures.
const MAX_START_FAILURES: u32 = 3;

/// Returns a replica's display name.
pub(crate) fn title(spec: &ReplicaSpec) -> String {
    format!("{}/{}-{}", spec.project, spec.service, spec.number)
}

/// Containers grouped into the primary one of each replica, and duplicates.
#[derive(Default)]
struct Grouped<'a> {
    primary: BTreeMap<&'a ReplicaId, &'a Container>,
    duplicates: Vec<&'a Container>,
}

/// Plans all container actions.
pub(crate) fn reconcile(planner: &mut Planner<'_>) {
    let containers = match &planner.actual.containers {
        Observed::Known(containers) => containers,
        Observed::Unknown(reason) => return hold_all(planner, reason),
    };
    let specs: BTreeMap<&ReplicaId, &ReplicaSpec> =
        planner.desired.replicas.iter().map(|spec| (&spec.replica_id, spec)).collect();
    let grouped = group(containers, &specs);
    removal::plan(planner, &specs, &grouped);
    for spec in &planner.desired.replicas {
        plan_replica(planner, spec, &grouped);
    }
    report_unclaimed(planner, &grouped);
}

/// Reports every existing unclaimed replica that the plan does not already mention.
fn report_unclaimed(planner: &mut Planner<'_>, grouped: &Grouped<'_>) {
    for id in &planner.allowed.unclaimed {
        let item = Item::Replica(id.clone());
        if let Some(container) = grouped.primary.get(id)
            && !planner.plan.mentions(&item)
        {
            planner.hold(item, container.title.clone(), HoldReason::Adopt);
        }
    }
}

/// Holds every replica because the engine did not respond.
fn hold_all(planner: &mut Planner<'_>, reason: &str) {
    for spec in &planner.desired.replicas {
        planner.hold(
            Item::Replica(spec.replica_id.clone()),
            title(spec),
            HoldReason::Unknown(reason.to_owned()),
        );
    }
}

fn group<'a>(containers: &'a [Container], specs: &BTreeMap<&ReplicaId, &ReplicaSpec>) -> Grouped<'a> {
    let mut grouped = Grouped::default();
    for container in containers {
        let hash = specs.get(&container.replica_id).map(|spec| spec.spec_hash.as_str());
        let rank = |one: &Container| (Some(one.spec_hash.as_str()) == hash, one.is_active());
        match grouped.primary.get_mut(&container.replica_id) {
            None => {
                grouped.primary.insert(&container.replica_id, container);
            }
            Some(primary) if rank(container) > rank(primary) => {
                grouped.duplicates.push(std::mem::replace(primary, container))
            }
            Some(_) => grouped.duplicates.push(container),
        }
    }
    grouped
}

fn plan_replica(planner: &mut Planner<'_>, spec: &ReplicaSpec, grouped: &Grouped<'_>) {
    let primary = grouped.primary.get(&spec.replica_id).copied();
    match (spec.desired, primary) {
        (DesiredRun::Absent | DesiredRun::Unknown, _) => {}
        (_, None) => create::create(planner, spec, grouped, None),
        (_, Some(container)) if container.spec_hash != spec.spec_hash => {
            create::create(planner, spec, grouped, Some(container));
        }
        (DesiredRun::Job, Some(_)) => {}
        (DesiredRun::Stopped, Some(container)) => stop(planner, spec, container),
        (DesiredRun::Running, Some(container)) => ensure_running(planner, spec, container, grouped),
    }
}

/// Ensures that an up-to-date container is running.
fn ensure_running(
    planner: &mut Planner<'_>,
    spec: &ReplicaSpec,
    container: &Container,
    grouped: &Grouped<'_>,
) {
    match container.state {
        ContainerState::Running => attach(planner, spec, container),
        ContainerState::Created => start(planner, spec, container, grouped),
        ContainerState::Exited if has_ended(spec, container) => {}
        ContainerState::Exited => start(planner, spec, container, grouped),
        ContainerState::Dead => create::create(planner, spec, grouped, Some(container)),
        // The engine is working on it, a user paused it, or the state is unknown: leave it unchanged.
        ContainerState::Restarting
        | ContainerState::Removing
        | ContainerState::Paused
        | ContainerState::Unknown => {}
    }
}

/// Whether an exited container stays down. A finished job is reported and never rerun (R40), but one that was stopped
/// has not finished.
fn has_ended(spec: &ReplicaSpec, container: &Container) -> bool {
    match (spec.restart.policy, &container.details) {
        (RestartPolicy::UnlessStopped | RestartPolicy::Unknown, _) => false,
        (RestartPolicy::No, _) | (RestartPolicy::OnFailure, None) => true,
        // Without details, exit code 0 may be a completion.
        (RestartPolicy::UnlessCompleted, None) => container.exit_code == Some(0),
        (RestartPolicy::UnlessCompleted, Some(details)) => details.completed,
        (RestartPolicy::OnFailure, Some(details)) if details.exit_code == Some(0) => details.completed,
        (RestartPolicy::OnFailure, Some(details)) => {
            spec.restart.max_retries.is_some_and(|limit| details.restarts >= u64::from(limit))
        }
    }
}

/// Returns the actions that connect the container to its missing networks.
fn attachments(
    planner: &Planner<'_>,
    spec: &ReplicaSpec,
    container: &Container,
) -> Result<Vec<Action>, HoldReason> {
    let mut actions = Vec::new();
    for attachment in &spec.networks {
        let name = create::network_name(planner, &attachment.network_id)?;
        if !container.networks.contains_key(name) {
            let (container, network) = (container.id.clone(), name.to_owned());
            actions.push(Action::Connect { container, network, ip: attachment.ip });
        }
    }
    Ok(actions)
}

fn attach(planner: &mut Planner<'_>, spec: &ReplicaSpec, container: &Container) {
    let prepared = attachments(planner, spec, container);
    match prepared {
        Ok(actions) if actions.is_empty() => {}
        Ok(actions) => step_with_dependencies(planner, spec, actions, Vec::new()),
        Err(reason) => planner.hold(Item::Replica(spec.replica_id.clone()), title(spec), reason),
    }
}

/// Starts a container that does not run. Allowed without a fresh state too (R28), never for a fenced replica (R85).
fn start(planner: &mut Planner<'_>, spec: &ReplicaSpec, container: &Container, grouped: &Grouped<'_>) {
    // An engine that was killed while starting a container may never start it again, so recreate it. Unclaimed replicas
    // are never recreated.
    let may_recreate = planner.allowed.fresh && !planner.allowed.unclaimed.contains(&spec.replica_id);
    if may_recreate && planner.retries.failures(&Item::Replica(spec.replica_id.clone())) >= MAX_START_FAILURES
    {
        return create::create(planner, spec, grouped, Some(container));
    }
    let is_first_start = container.state == ContainerState::Created;
    let prepared = create::may_start(planner, spec, grouped, is_first_start)
        .and_then(|()| match is_first_start {
            true => create::conflicting_removals(planner, spec, grouped),
            false => create::volume_conflict_removals(planner, spec, grouped),
        })
        .and_then(|blockers| Ok([blockers, writers::check(planner, spec, grouped)?].concat()))
        .and_then(|blockers| Ok((blockers, attachments(planner, spec, container)?)));
    match prepared {
        Err(reason) => planner.hold(Item::Replica(spec.replica_id.clone()), title(spec), reason),
        Ok((blockers, mut actions)) => {
            actions.push(Action::Start { container: container.id.clone() });
            step_with_dependencies(planner, spec, actions, blockers);
        }
    }
}

/// Plans `actions` after the replica's networks, volumes and files, and after `blockers`.
fn step_with_dependencies(
    planner: &mut Planner<'_>,
    spec: &ReplicaSpec,
    actions: Vec<Action>,
    blockers: Vec<Item>,
) {
    let item = Item::Replica(spec.replica_id.clone());
    match planner.needs(dependencies(spec).into_iter().chain(blockers)) {
        Err(reason) => planner.hold(item, title(spec), reason),
        Ok(needs) => {
            planner.step(Step { item, title: title(spec), phase: Phase::Replicas, needs, actions });
        }
    }
}

/// Stops a running container that should be stopped. Requires a fresh state (STATE-5).
fn stop(planner: &mut Planner<'_>, spec: &ReplicaSpec, container: &Container) {
    if !container.is_active() {
        return;
    }
    let item = Item::Replica(spec.replica_id.clone());
    if !planner.allowed.fresh {
        return planner.hold(item, title(spec), HoldReason::NotFresh);
    }
    let container = container.id.clone();
    let action = match planner.retries.failures(&item) {
        0 => Action::Stop { container, grace_ms: Some(spec.stop.grace_ms) },
        _ => Action::Kill { container },
    };
    let needs = Vec::new();
    planner.step(Step { item, title: title(spec), phase: Phase::Replicas, needs, actions: vec![action] });
}

/// Returns the ids of the containers that the plan removes.
fn planned_removals(planner: &Planner<'_>) -> BTreeSet<String> {
    planner
        .plan
        .steps
        .iter()
        .flat_map(|step| &step.actions)
        .filter_map(|action| match action {
            Action::RemoveContainer { container, .. } => Some(container.clone()),
            _ => None,
        })
        .collect()
}
