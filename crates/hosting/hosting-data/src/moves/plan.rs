//! Checks a request for a move, chooses the host, and describes or starts the move.

use std::collections::BTreeSet;

use bytesize::ByteSize;
use futures_util::future::join_all;
use host_proto::task::sync::FEATURE;
use hosting::context::scope::may_place;
use hosting_api::moves::NewMove;
use hosting_api::services::Plan;
use hosting_core::services::views::HostViewQuery;
use hosting_model::hosting::traffic::Baselines;
use hosting_model::hosting::{ProjectSnapshot, VolumePlacement};
use hosting_model::service::{HostAccess, StorageKind};
use scheduler::desired::engine_volume_name;
use scheduler::moves::{Group, MoveRefusal, TargetRefusal, is_copied, volumes_of};
use scheduler::{HostView, Presence};
use serde_json::json;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use thiserror::Error;

use super::change::Change;
use super::records::{Leg, MoveRecord, MoveState, Side};
use crate::{Context, busy, replacement, space};

/// How many hosts' refusals an error names.
const MAX_REFUSALS: usize = 3;

#[derive(Debug, Error)]
pub(super) enum Refusal {
    #[error("a hold concerns {project}; answer it first, see muster approve")]
    Held { project: String },
    #[error("{service} is already on {host}")]
    AlreadyThere { service: String, host: String },
    #[error("{service} has no volume on {host:.64}")]
    NoVolumeThere { service: String, host: String },
    #[error("{service} has no volume to move; set x-muster.placement and deploy, or drain its host")]
    NoVolume { service: String },
    #[error("{service} has volumes on several hosts; choose one with --from")]
    SeveralHosts { service: String },
    #[error("there is no other host; add one with muster hosts add")]
    NoOtherHost,
    #[error(
        "{to} is {state} and may have newer data than {from}; wait for it, or give that data up with --force"
    )]
    NewerData { from: String, to: String, state: &'static str },
    #[error("move {id} is {}, and can no longer be cancelled", .state.as_str())]
    TooLateToCancel { id: String, state: MoveState },
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        Self::conflict(refusal.to_string())
    }
}

/// Why a host cannot take part, as the rest of a sentence about it.
#[derive(Debug, Error)]
enum Unavailable {
    #[error("is offline")]
    Offline,
    #[error("is reconnecting")]
    Reconnecting,
    #[error("has an agent that is too old for moves; see muster hosts upgrade")]
    OutdatedAgent,
    #[error("has no reachable container engine")]
    EngineDown,
    #[error("is on hold; see muster approve")]
    Held,
}

#[derive(Debug, Error)]
enum CannotLeave {
    #[error("host {host} {reason}")]
    Host { host: String, reason: Unavailable },
    #[error("{0}")]
    Group(MoveRefusal),
    #[error("cannot read volume {volume}: {}", .report.as_deref().unwrap_or("its host did not answer"))]
    Unreadable { volume: String, report: Option<String> },
}

#[derive(Debug, Error)]
enum CannotReceive {
    #[error("it {0}")]
    Host(Unavailable),
    #[error("{0}")]
    Placement(TargetRefusal),
    #[error("{}", .0.detail())]
    NoSpace(ApiError),
}

/// A move that has passed its checks.
pub(super) struct PlannedMove {
    pub(super) plan: Plan,
    snapshot: ProjectSnapshot,
    hosts: Vec<HostView>,
    service: String,
    services: BTreeSet<String>,
    volumes: Vec<VolumePlacement>,
    leg: Leg,
    size_bytes: u64,
}

pub(super) async fn plan(
    context: &Context,
    caller: &Caller,
    project: &str,
    service: &str,
    request: &NewMove,
) -> Result<PlannedMove, ApiError> {
    let snapshot = crate::volumes::project(context, project).await?;
    if snapshot.service(service).is_none_or(|service| snapshot.desired(service).release.is_none()) {
        return Err(ApiError::not_found(format!("there is no service {project}/{service}")));
    }
    busy::require_idle(context, &snapshot).await?;
    let is_held = context.services.guard.check(&snapshot.project.id, Some(&snapshot)).await?.is_some();
    if is_held || context.history.frozen_since().is_some() {
        return Err(Refusal::Held { project: project.to_owned() }.into());
    }
    let hosts =
        context.services.host_views(&HostViewQuery::project_hosts(&snapshot, true).all_hosts()).await?;
    let source = find_source(&snapshot, service, &hosts, request)?;
    let refuse =
        |reason: CannotLeave| ApiError::conflict(format!("cannot move {project}/{service}: {reason}"));
    if let Err(reason) = check_agent(context, source) {
        return Err(refuse(CannotLeave::Host { host: source.host.name.clone(), reason }));
    }
    let group = Group::of(&snapshot, service, &source.host.id);
    let neighbours = context.store.projects_on(source.host.id.clone()).await?;
    group.check(source, &neighbours).map_err(CannotLeave::Group).map_err(refuse)?;
    let sizes = measure_all(context, &snapshot, &group).await.map_err(refuse)?;
    let size_bytes = sizes.iter().sum();
    let candidates = candidates(caller, &snapshot, source, &hosts, request)?;
    let target = choose_target(context, &group, candidates, &hosts, size_bytes).await?;
    let leg = Leg::new(side(source), side(target));
    let plan = describe(&snapshot, service, &group, &sizes, &leg);
    let services = group.services.clone();
    let volumes = group.volumes.iter().copied().cloned().collect();
    Ok(PlannedMove { plan, snapshot, hosts, service: service.to_owned(), services, volumes, leg, size_bytes })
}

impl PlannedMove {
    pub(super) async fn start(self, context: &Context, caller: &Caller) -> Result<MoveRecord, ApiError> {
        let Self { snapshot, hosts, service, services, volumes, leg, size_bytes, .. } = self;
        let project = &snapshot.project.name;
        let entry = caller.entry("move.start", format!("service/{project}/{service}"));
        let record = MoveRecord {
            id: hosting_core::services::tasks::new_id()?.as_str().replace("tsk_", "mov_"),
            project: snapshot.project.name.clone(),
            service,
            services,
            state: MoveState::Copying,
            leg,
            return_reason: None,
            replaced: Vec::new(),
            awaited: BTreeSet::new(),
            baselines: Baselines::new(),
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
        let _backups = context.backups.changes.lock().await;
        let _moves = context.moves.changes.lock().await;
        // The plan was made without these locks.
        busy::require_idle(context, &snapshot).await?;
        let mut change = Change::new(context, snapshot, hosts, record);
        change.begin(volumes)?;
        let record = change.record.clone();
        change.edit.entry = Some(entry.with(None, Some(json!(record.view(context)))));
        replacement::commit(context, &mut change, record.clone()).await?;
        Ok(record)
    }
}

fn side(view: &HostView) -> Side {
    Side { id: view.host.id.clone(), name: view.host.name.clone() }
}

fn is_named(view: &HostView, name: &str) -> bool {
    view.host.name == name || view.host.id.as_str() == name
}

fn find_source<'a>(
    snapshot: &ProjectSnapshot,
    service: &str,
    hosts: &'a [HostView],
    request: &NewMove,
) -> Result<&'a HostView, Refusal> {
    let volumes = volumes_of(snapshot, service);
    let service = service.to_owned();
    let mut holders: Vec<_> = hosts.iter().collect();
    holders.retain(|view| volumes.iter().any(|volume| volume.host_id == view.host.id));
    if let Some(from) = &request.from {
        holders.retain(|view| is_named(view, from));
        if holders.is_empty() {
            return Err(Refusal::NoVolumeThere { service, host: from.clone() });
        }
    }
    let source = match holders[..] {
        [] => return Err(Refusal::NoVolume { service }),
        [only] => only,
        _ => return Err(Refusal::SeveralHosts { service }),
    };
    if request.to.as_ref().is_some_and(|to| is_named(source, to)) {
        return Err(Refusal::AlreadyThere { service, host: source.host.name.clone() });
    }
    Ok(source)
}

fn check_agent(context: &Context, view: &HostView) -> Result<(), Unavailable> {
    match context.services.live.has_feature(&view.host.id, FEATURE) {
        None if view.presence == Presence::Offline => Err(Unavailable::Offline),
        None => Err(Unavailable::Reconnecting),
        Some(false) => Err(Unavailable::OutdatedAgent),
        Some(true) if view.engine_down => Err(Unavailable::EngineDown),
        Some(true) if view.host.adopting => Err(Unavailable::Held),
        Some(true) => Ok(()),
    }
}

/// Returns the size of each volume.
async fn measure_all(
    context: &Context,
    snapshot: &ProjectSnapshot,
    group: &Group<'_>,
) -> Result<Vec<u64>, CannotLeave> {
    let mut requests = Vec::new();
    for volume in &group.volumes {
        requests.push(measure(context, snapshot, volume));
    }
    join_all(requests).await.into_iter().collect()
}

async fn measure(
    context: &Context,
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
) -> Result<u64, CannotLeave> {
    if !is_copied(volume) {
        return Ok(0);
    }
    let name = engine_volume_name(snapshot, volume);
    let answer = space::measure(context, &volume.host_id, name).await.unwrap_or_default();
    match answer.bytes {
        Some(bytes) => Ok(bytes),
        None => Err(CannotLeave::Unreadable { volume: volume.spec.name.to_string(), report: answer.error }),
    }
}

/// The requested host; otherwise all others, first those that the project uses, and then the least loaded.
fn candidates<'a>(
    caller: &Caller,
    snapshot: &ProjectSnapshot,
    source: &HostView,
    hosts: &'a [HostView],
    request: &NewMove,
) -> Result<Vec<&'a HostView>, ApiError> {
    let mut candidates: Vec<_> = hosts.iter().collect();
    candidates.retain(|view| view.host.id != source.host.id && may_place(caller, &view.host));
    if let Some(name) = &request.to {
        candidates.retain(|view| is_named(view, name));
        if candidates.is_empty() {
            return Err(ApiError::not_found(format!("host {name:.64} not found; see muster hosts list")));
        }
    }
    if candidates.is_empty() {
        return Err(Refusal::NoOtherHost.into());
    }
    candidates.sort_by_key(|view| (!snapshot.is_on(&view.host.id), view.replicas));
    Ok(candidates)
}

async fn choose_target<'a>(
    context: &Context,
    group: &Group<'_>,
    candidates: Vec<&'a HostView>,
    hosts: &[HostView],
    size_bytes: u64,
) -> Result<&'a HostView, ApiError> {
    let mut sentences = Vec::new();
    for target in candidates {
        match check_target(context, group, target, hosts, size_bytes).await {
            Ok(()) => return Ok(target),
            Err(reason) => sentences.push(format!("cannot move to {}: {reason}", target.host.name)),
        }
    }
    sentences.truncate(MAX_REFUSALS);
    Err(ApiError::conflict(sentences.join("; ")))
}

async fn check_target(
    context: &Context,
    group: &Group<'_>,
    target: &HostView,
    hosts: &[HostView],
    size_bytes: u64,
) -> Result<(), CannotReceive> {
    check_agent(context, target).map_err(CannotReceive::Host)?;
    group.check_target(target, hosts).map_err(CannotReceive::Placement)?;
    space::require(context, &target.host.id, size_bytes).await.map_err(CannotReceive::NoSpace)
}

fn describe(snapshot: &ProjectSnapshot, service: &str, group: &Group<'_>, sizes: &[u64], leg: &Leg) -> Plan {
    let project = &snapshot.project.name;
    let from = &leg.from.name;
    let to = &leg.to.name;
    let mut lines = Vec::new();
    let mut warnings = Vec::new();
    for (volume, size) in group.volumes.iter().zip(sizes) {
        let name = &volume.spec.name;
        if is_copied(volume) {
            let size = ByteSize(*size);
            lines.push(format!("+ volume {name} ({size}) is copied; the old copy goes to the trash"));
        } else {
            lines.push(format!("+ volume {name} is mounted on {to}, and is not copied"));
        }
        if let Some((_, docker_name)) = &volume.spec.engine_name
            && StorageKind::of(&name.base) != StorageKind::Anonymous
        {
            warnings.push(format!("volume {name} is not called {docker_name} in Docker on {to}"));
        }
    }
    for (name, release) in group.releases() {
        let reason = if name == service { "" } else { ", because it shares a volume or a namespace" };
        lines.push(match release.spec.scale.count() {
            0 => format!("= {name} stays stopped, and will start on {to}"),
            _ => format!("~ {name} stops for the last changes and starts on {to}{reason}"),
        });
        for port in &release.spec.ports {
            warnings.push(format!("port {}/{} closes on {from} and opens on {to}", port.host, port.protocol));
        }
        for access in release.spec.needed_host_access() {
            if matches!(access, HostAccess::Path(_)) {
                warnings.push(format!("the {access} of {name} is not copied, and must exist on {to}"));
            }
        }
    }
    let summary = format!("Move {project}/{service} with its data from {from} to {to}.");
    Plan { project: project.clone(), warnings, ..Plan::new(summary, Vec::new(), lines) }
}
