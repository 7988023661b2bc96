//! Checks a request for a move, chooses the host, and describes or starts the move.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use host_proto::task::sync::FEATURE;
use hosting::context::scope::may_place;
use hosting_api::moves::NewMove;
use hosting_api::services::Plan;
use hosting_core::services::views::HostViewQuery;
use hosting_model::hosting::ProjectSnapshot;
use hosting_model::service::HostAccess;
use scheduler::desired::engine_volume_name;
use scheduler::moves::{Group, is_copied, volumes_of};
use scheduler::{HostView, Presence};
use serde_json::json;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;

use super::change::Change;
use super::records::{Leg, MoveRecord, MoveState, Side};
use crate::{Context, busy, space};

/// How many hosts' refusals an error names.
const MAX_REFUSALS: usize = 3;

/// Returns the plan, and the move unless this is a dry run.
pub(super) async fn start(
    context: &Context,
    caller: &Caller,
    (project, service): (&str, &str),
    request: &NewMove,
    dry_run: bool,
) -> Result<(Plan, Option<MoveRecord>), ApiError> {
    let snapshot = crate::volumes::project(context, project).await?;
    if snapshot.service(service).is_none_or(|it| snapshot.desired(it).release.is_none()) {
        return Err(ApiError::not_found(format!("there is no service {project}/{service}")));
    }
    busy::require_idle(context, &snapshot).await?;
    let is_held = context.services.guard.check(&snapshot.project.id, Some(&snapshot)).await?.is_some();
    if is_held || context.history.frozen_since().is_some() {
        return Err(ApiError::conflict(format!(
            "a hold concerns {project}; answer it first, see muster holds"
        )));
    }
    let hosts =
        context.services.host_views(&HostViewQuery::project_hosts(&snapshot, true).all_hosts()).await?;
    let source = find_source(&snapshot, service, &hosts, request)?;
    let refuse = |reason| ApiError::conflict(format!("cannot move {project}/{service}: {reason}"));
    check_agent(context, source).map_err(|it| refuse(format!("host {} {it}", source.host.name)))?;
    let group = Group::of(&snapshot, service, &source.host.id);
    group.check(source, &context.store.projects_on(source.host.id.clone()).await?).map_err(refuse)?;
    let sizes = measure(context, &snapshot, &group).await.map_err(refuse)?;
    let size_bytes = sizes.iter().sum();
    let target = choose_target(context, caller, (&snapshot, &group), &hosts, request, size_bytes).await?;
    let plan = describe(&snapshot, service, &group, &sizes, [source, target]);
    if dry_run {
        return Ok((plan, None));
    }
    let side = |it: &HostView| Side { id: it.host.id.clone(), name: it.host.name.clone() };
    let entry = caller.entry("move.start", format!("service/{project}/{service}"));
    let record = MoveRecord {
        id: hosting_core::services::tasks::new_id()?.as_str().replace("tsk_", "mov_"),
        project: snapshot.project.name.clone(),
        service: service.to_owned(),
        services: group.services.clone(),
        state: MoveState::Copying,
        leg: Leg::new(side(source), side(target)),
        return_reason: None,
        replaced: Vec::new(),
        awaited: BTreeSet::new(),
        size_bytes,
        cancellation: None,
        waiting_for: None,
        is_cancelled: false,
        may_have_switched: false,
        downtime_ms: None,
        error: None,
        created_by: entry.actor.name.clone(),
        created_at: entry.at,
        lost_at: context.history.lost_at(),
        finished_at: None,
    };
    let (_backups, _moves) = (context.backups.changes.lock().await, context.moves.changes.lock().await);
    busy::require_idle(context, &snapshot).await?;
    let mut change = Change::new(context, snapshot.clone(), hosts.clone(), record);
    change.begin(group.volumes.iter().map(|it| (*it).clone()).collect())?;
    change.entry = Some(entry.with(None, Some(json!(change.record.view(context)))));
    Ok((plan, Some(change.commit().await?)))
}

fn is_named(view: &HostView, name: &str) -> bool {
    view.host.name == name || view.host.id.as_str() == name
}

fn find_source<'a>(
    snapshot: &ProjectSnapshot,
    service: &str,
    hosts: &'a [HostView],
    request: &NewMove,
) -> Result<&'a HostView, ApiError> {
    let volumes = volumes_of(snapshot, service);
    let holders = hosts.iter().filter(|view| volumes.iter().any(|it| it.host_id == view.host.id));
    let holders: Vec<_> = holders.filter(|it| request.from.iter().all(|name| is_named(it, name))).collect();
    Err(ApiError::conflict(match (&holders[..], &request.from) {
        ([one], _) if request.to.as_ref().is_some_and(|name| is_named(one, name)) => {
            format!("{service} is already on {}", one.host.name)
        }
        ([one], _) => return Ok(*one),
        ([], Some(from)) => format!("{service} has no volume on {from:.64}"),
        ([], None) => {
            format!("{service} has no volume to move; set x-muster.placement and deploy, or drain its host")
        }
        _ => format!("{service} has volumes on several hosts; choose one with --from"),
    }))
}

/// Returns why a host cannot take part, as the rest of a sentence about it.
fn check_agent(context: &Context, view: &HostView) -> Result<(), &'static str> {
    match context.services.live.has_feature(&view.host.id, FEATURE) {
        None if view.presence == Presence::Offline => Err("is offline"),
        None => Err("is reconnecting"),
        Some(false) => Err("has an agent that is too old for moves; see muster hosts upgrade"),
        Some(true) if view.engine_down => Err("has no reachable container engine"),
        Some(true) if view.host.adopting => Err("is on hold; see muster holds"),
        Some(true) => Ok(()),
    }
}

/// Returns the size of each volume.
async fn measure(
    context: &Context,
    snapshot: &ProjectSnapshot,
    group: &Group<'_>,
) -> Result<Vec<u64>, String> {
    let mut requests = Vec::new();
    for volume in group.volumes.iter().copied() {
        requests.push(async move {
            if !is_copied(volume) {
                return Ok(0);
            }
            let name = Some(engine_volume_name(snapshot, volume));
            let answer = space::ask(context, &volume.host_id, name, true).await.unwrap_or_default();
            let cause = answer.error.as_deref().unwrap_or("its host did not answer");
            answer.bytes.ok_or_else(|| format!("cannot read volume {}: {cause}", volume.spec.name))
        });
    }
    join_all(requests).await.into_iter().collect()
}

/// Chooses the requested host; otherwise one that the project uses, and then the least loaded.
async fn choose_target<'a>(
    context: &Context,
    caller: &Caller,
    (snapshot, group): (&ProjectSnapshot, &Group<'_>),
    hosts: &'a [HostView],
    request: &NewMove,
    size_bytes: u64,
) -> Result<&'a HostView, ApiError> {
    let mut candidates: Vec<_> = hosts.iter().collect();
    candidates.retain(|it| it.host.id != *group.host && may_place(caller, &it.host));
    candidates.retain(|it| request.to.iter().all(|name| is_named(it, name)));
    candidates.sort_by_key(|it| (!snapshot.is_on(&it.host.id), it.replicas));
    let mut refusals = Vec::new();
    for target in candidates {
        let checked = check_agent(context, target).map_err(|it| format!("it {it}"));
        let reason = match checked.and_then(|()| group.check_target(target, hosts)) {
            Ok(()) => match space::require(context, &target.host.id, size_bytes).await {
                Ok(()) => return Ok(target),
                Err(error) => error.detail().to_owned(),
            },
            Err(reason) => reason,
        };
        refusals.push(format!("cannot move to {}: {reason}", target.host.name));
    }
    Err(match &request.to {
        _ if !refusals.is_empty() => {
            ApiError::conflict(refusals[..refusals.len().min(MAX_REFUSALS)].join("; "))
        }
        Some(name) => ApiError::not_found(format!("host {name:.64} not found; see muster hosts list")),
        None => ApiError::conflict("there is no other host; add one with muster hosts add"),
    })
}

fn describe(
    snapshot: &ProjectSnapshot,
    service: &str,
    group: &Group<'_>,
    sizes: &[u64],
    [source, target]: [&HostView; 2],
) -> Plan {
    let (project, from, to) = (&snapshot.project.name, &source.host.name, &target.host.name);
    let (mut lines, mut warnings) = (Vec::new(), Vec::new());
    for (volume, size) in group.volumes.iter().zip(sizes) {
        let name = &volume.spec.name;
        lines.push(match is_copied(volume) {
            true => format!(
                "+ volume {name} ({}) is copied; the old copy goes to the trash",
                space::format_bytes(*size)
            ),
            false => format!("+ volume {name} is mounted on {to}, and is not copied"),
        });
        if let Some((_, docker_name)) = volume.spec.engine_name.as_ref().filter(|_| !name.contains(":/")) {
            warnings.push(format!("volume {name} is not called {docker_name} in Docker on {to}"));
        }
    }
    for (name, release) in group.releases() {
        let reason = if name == service { "" } else { ", because it shares a volume or a namespace" };
        lines.push(match release.spec.scale.count() {
            0 => format!("= {name} stays stopped, and will start on {to}"),
            _ => format!("~ {name} stops for the last changes and starts on {to}{reason}"),
        });
        let ports = release.spec.ports.iter();
        warnings.extend(
            ports.map(|it| format!("port {}/{} closes on {from} and opens on {to}", it.host, it.protocol)),
        );
        let paths =
            release.spec.needed_host_access().into_iter().filter(|it| matches!(it, HostAccess::Path(_)));
        warnings.extend(paths.map(|it| format!("the {it} of {name} is not copied, and must exist on {to}")));
    }
    let summary = format!("Move {project}/{service} with its data from {from} to {to}.");
    Plan { project: project.clone(), warnings, ..Plan::new(summary, Vec::new(), lines) }
}
