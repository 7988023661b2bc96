//! Starts restores (R75), on request or for a deployment that waits for one. [`plan`] decides about them, and [`steps`]
//! configures `crate::replacement` to carry them out, with the work in [`jobs`] and the plan of the [`switch`].
//! A restore needs [`room`], reports its [`progress`], and has a way to cancel and to undo it.

mod cancel;
mod failure;
mod in_use;
mod jobs;
mod loader;
mod lock;
mod plan;
mod progress;
mod room;
mod steps;
mod switch;
mod undo;

use std::collections::BTreeMap;

pub(crate) use cancel::cancel;
use host_proto::id::{HostId, VolumeId};
use host_proto::task::repository::SnapshotAccess;
use hosting_api::services::Plan;
use hosting_api::volumes::NewRestore;
use hosting_core::services::allocate::{random, unsigned_millis};
use hosting_core::services::views::HostViewQuery;
use hosting_model::hosting::{Deployment, ProjectSnapshot};
use hosting_store::ProjectWrite;
use hosting_store::backups::Filter;
pub(crate) use lock::advance;
pub(crate) use plan::destination;
pub(crate) use progress::{Meter, Restores};
use room::Demand;
use scheduler::HostView;
use scheduler::restore::VolumeSwitch;
use scheduler::storage::directories::with_directories;
use scheduler::storage::primary_copy;
use serde_json::json;
use server_base::clock;
use server_base::http::problem::ApiError;
use store::{AuditEntry, Expected, StoreError};
pub(crate) use switch::abandon;
pub(crate) use undo::{switch_back, undo};

use super::continuous::replay;
use super::points::{self, Selection, Source};
use super::records::{BackupRecord, Evacuation, RestoreRecord, RestoreState, RestoreVolume};
use super::refusal::RestoreRefusal;
use super::routes::find;
use super::{lines, notify_changed};
use crate::Context;

const MAX_BACKUPS: usize = 32;

/// A host that can carry out a restore.
struct CheckedHost {
    id: HostId,
    name: String,
}

/// Checks a request, chooses the host, and records the restore unless it is a dry run. Also returns its plan.
pub(crate) async fn start(
    context: &Context,
    request: NewRestore,
    entry: AuditEntry,
) -> Result<(RestoreRecord, Plan), ApiError> {
    // The future is large, and every caller's stack frame would hold copies of it.
    Box::pin(start_with(context, request, None, entry)).await
}

/// Like [`start`], for a restore that may also take other services off a dead host.
pub(crate) async fn start_with(
    context: &Context,
    request: NewRestore,
    evacuation: Option<Evacuation>,
    entry: AuditEntry,
) -> Result<(RestoreRecord, Plan), ApiError> {
    match &request.all_of {
        Some(project) => points::store_logs(context, project).await?,
        None if (1..=MAX_BACKUPS).contains(&request.backups.len()) => {
            replay::store_latest(context, &request).await?
        }
        None => return Err(RestoreRefusal::BackupCount { max: MAX_BACKUPS }.into()),
    }
    let _changes = context.backups.changes.lock().await;
    let origin = match &request.all_of {
        Some(project) => project.clone(),
        None => find::<BackupRecord>(context, "backup", &request.backups[0]).await?.project,
    };
    let snapshot = super::project(context, request.project.as_ref().unwrap_or(&origin)).await?;
    let Selection { sources, mut risks, notes } = select(context, &snapshot, &request).await?;
    let items = items(context, &snapshot, &origin, &sources, &request).await?;
    require_as_planned(&request, &items)?;
    require_ready(context, &snapshot, &items).await?;
    let Placed { items, host, hosts, switch, space } = place(context, &snapshot, items, &request).await?;
    // Services without their data are down anyway, and that data should come back.
    if evacuation.is_none() && !brings_back_lost_data(&snapshot, &items) {
        require_restartable(context, &snapshot, &switch).await?;
    }
    let origin = context.store.project(&origin).await?;
    let mut backups = Vec::new();
    for item in &items {
        let backup: BackupRecord = find(context, "backup", &item.backup).await?;
        risks.push(plan::earlier_data(item, &backup));
        risks.extend(plan::lost_by_import(item, &backup));
        risks.extend(plan::files_outside_dump(&snapshot, &backup, &item.volume));
        risks.extend(
            origin.as_ref().and_then(|origin| plan::other_database_name(origin, &snapshot, &item.volume)),
        );
        backups.push(backup);
    }
    let arrival = lock::Arrival::plan(&snapshot, origin.as_ref(), &backups, request.kind.as_deref())?;
    let mut plan = plan::describe(&snapshot, &items, &switch, &hosts, risks);
    plan.text.extend(arrival.describe(&snapshot.project.name));
    plan.text.extend(notes.into_iter().chain(space));
    for item in &items {
        plan.warnings.extend(warnings(context, &snapshot, item).await?);
    }
    let restore = RestoreRecord {
        services: switch.services.into_iter().collect(),
        empty_volumes: request.empty_volumes,
        evacuation,
        state: if request.dry_run { RestoreState::Planned } else { RestoreState::Copying },
        ..record(context, &snapshot, items, host, &entry.actor.name)?
    };
    if !request.dry_run {
        arrival.apply(context, &restore.project, &entry).await?;
        save(context, &restore, entry).await?;
    }
    Ok((restore, plan))
}

/// The backups that a request names, or those that the server chooses for a whole project.
async fn select(
    context: &Context,
    snapshot: &ProjectSnapshot,
    request: &NewRestore,
) -> Result<Selection, ApiError> {
    if let Some(origin) = &request.all_of {
        return points::select(context, snapshot, origin, request.at.as_deref()).await;
    }
    let sources = request.backups.iter().map(|id| Source { backup: id.clone(), at: request.at.clone() });
    Ok(Selection { sources: sources.collect(), ..Selection::default() })
}

/// Refuses the restore of a project if a backup has been taken or deleted since its plan was shown.
fn require_as_planned(request: &NewRestore, items: &[RestoreVolume]) -> Result<(), ApiError> {
    let Some(project) = request.all_of.as_ref().filter(|_| !request.backups.is_empty()) else {
        return Ok(());
    };
    if items.len() == request.backups.len() && items.iter().all(|item| request.backups.contains(&item.backup))
    {
        return Ok(());
    }
    Err(ApiError::conflict(format!("the backups of {project} have changed since the plan; try again")))
}

/// Refuses a project that is busy, or lacks the service that loads a dump.
async fn require_ready(
    context: &Context,
    snapshot: &ProjectSnapshot,
    items: &[RestoreVolume],
) -> Result<(), ApiError> {
    if brings_back_lost_data(snapshot, items) {
        crate::busy::require_no_replacement(context, snapshot).await?;
    } else {
        crate::busy::require_idle(context, snapshot).await?;
    }
    for load in items.iter().filter_map(|item| item.load.as_ref()) {
        if snapshot.service(&load.service).is_none() {
            let project = snapshot.project.name.clone();
            return Err(RestoreRefusal::UnknownService { project, service: load.service.clone() }.into());
        }
    }
    Ok(())
}

/// Refuses a switch that would stop a service for good.
async fn require_restartable(
    context: &Context,
    snapshot: &ProjectSnapshot,
    switch: &VolumeSwitch,
) -> Result<(), ApiError> {
    for name in &switch.services {
        let Some(service) = snapshot.service(name) else { continue };
        let Some(release) = snapshot.desired(service).release else { continue };
        context.services.require_stored_uploads(name, release).await?;
    }
    Ok(())
}

/// A restore's items on their hosts.
struct Placed {
    items: Vec<RestoreVolume>,
    /// The first host.
    host: CheckedHost,
    /// The names of all hosts, and a line about the space of each, for the plan.
    hosts: String,
    space: Vec<String>,
    switch: VolumeSwitch,
}

async fn place(
    context: &Context,
    snapshot: &ProjectSnapshot,
    items: Vec<RestoreVolume>,
    request: &NewRestore,
) -> Result<Placed, ApiError> {
    let views = all_hosts(context, snapshot).await?;
    let is_spread = request.all_of.is_some() && request.host.is_none();
    let groups = if is_spread { plan::by_host(snapshot, items) } else { vec![items] };
    let mut by_target = BTreeMap::<HostId, Vec<RestoreVolume>>::new();
    let mut switch = VolumeSwitch::default();
    for group in groups {
        let placement = plan::choose_host(snapshot, &views, &group, request)?;
        by_target.entry(placement.target.host.id.clone()).or_default().extend(group);
        switch.merge(placement.switch);
    }
    let demand = if request.ignore_space { Demand::Least } else { Demand::Estimate };
    let mut items = Vec::new();
    let mut checked = Vec::new();
    let mut space = Vec::new();
    for (host, group) in by_target {
        checked.push(check_host(context, &host, &group).await?);
        space.push(room::require(context, &host, &group, demand).await?);
        items.extend(group.into_iter().map(|item| RestoreVolume { host: Some(host.clone()), ..item }));
    }
    let hosts = checked.iter().map(|host| host.name.as_str()).collect::<Vec<_>>().join(" and ");
    let host = checked.into_iter().next().ok_or(StoreError::Missing("host"))?;
    Ok(Placed { items, host, hosts, space, switch })
}

/// Why an item may not have the data that a person expects.
async fn warnings(
    context: &Context,
    snapshot: &ProjectSnapshot,
    item: &RestoreVolume,
) -> Result<Vec<String>, ApiError> {
    let gap = replay::LogGap::of(context, &snapshot.project.name, &item.volume).await?;
    let mut warnings = Vec::from_iter(gap.map(|gap| gap.to_string()));
    let backup: BackupRecord = find(context, "backup", &item.backup).await?;
    let of_origin = Filter::Project(Some(backup.project.clone()));
    let backups: Vec<BackupRecord> = context.store.records(of_origin.clone()).await?;
    if let Some(earlier) = lines::discarded_for(&backup, &backups) {
        warnings
            .push(format!("backup {} has data that was discarded by restoring {}", backup.id, earlier.id));
    }
    let restores: Vec<RestoreRecord> = context.store.records(of_origin).await?;
    if let Some(time) = plan::discarded_after(item, &restores) {
        let time = clock::rfc3339(time);
        warnings
            .push(format!("backup {} has data that was discarded by the restore to {time:.19}Z", backup.id));
    }
    warnings
        .extend(lines::LineWarning::of(&with_directories(snapshot), &backup).map(|line| line.to_string()));
    Ok(warnings)
}

/// Whether every item restores a volume that is marked as lost.
fn brings_back_lost_data(snapshot: &ProjectSnapshot, items: &[RestoreVolume]) -> bool {
    items.iter().all(|item| super::backup::is_lost(snapshot, &item.volume))
}

/// Starts the restore that carries out a deployment's reloads. Each volume stays on its host.
pub(crate) async fn start_reloads(
    context: &Context,
    snapshot: &ProjectSnapshot,
    deployment: &Deployment,
) -> Result<(), ApiError> {
    let _changes = context.backups.changes.lock().await;
    let data = &deployment.data;
    let mut items = Vec::new();
    let mut first_host = None;
    for reload in &data.reloads {
        let linked = || data.backups.iter().find(|backup| backup.volume == reload.from)?.id.as_ref();
        let id = reload.backup.as_ref().or_else(linked).ok_or(StoreError::Missing("backup"))?;
        let backup = find(context, "backup", id).await?;
        let mut item = item(context, snapshot, backup, reload.into.clone(), &NewRestore::default()).await?;
        if let Some(load) = &mut item.load {
            load.service.clone_from(&reload.service);
        } else if data.undoes.is_none() {
            // This is a major upgrade, and the new version cannot read the old one's files.
            return Err(RestoreRefusal::NotADump { backup: id.clone() }.into());
        }
        let host = require_host_of(snapshot, &reload.from)?;
        let checked = check_host(context, host, std::slice::from_ref(&item)).await?;
        // The deployment has checked the size of the volume itself.
        room::require(context, host, std::slice::from_ref(&item), Demand::Least).await?;
        first_host.get_or_insert(checked);
        items.push(item);
    }
    let host = first_host.ok_or(StoreError::Missing("volume"))?;
    let restore = RestoreRecord {
        services: data.reloads.iter().map(|reload| reload.service.clone()).collect(),
        deployment: Some(deployment.id.0),
        ..record(context, snapshot, items, host, &deployment.created_by)?
    };
    save(context, &restore, AuditEntry::system(clock::now(), "restore.start", "project")).await
}

/// The host of a volume that a deployment replaces.
pub(crate) fn require_host_of<'a>(
    snapshot: &'a ProjectSnapshot,
    volume: &str,
) -> Result<&'a HostId, ApiError> {
    let missing = || ApiError::from(RestoreRefusal::NoPrimaryCopy { volume: volume.to_owned() });
    primary_copy(snapshot, volume).map(|primary| &primary.host_id).ok_or_else(missing)
}

/// The host on which the deployment in progress reloads into a volume.
fn reload_host(snapshot: &ProjectSnapshot, into: &str) -> Option<HostId> {
    let reload = snapshot.deployment.as_ref()?.data.reloads.iter().find(|reload| reload.into == into)?;
    require_host_of(&with_directories(snapshot), &reload.from).ok().cloned()
}

/// Checks that a host can restore the items.
async fn check_host(
    context: &Context,
    id: &HostId,
    items: &[RestoreVolume],
) -> Result<CheckedHost, ApiError> {
    let host = super::require_host(context, id).await?;
    if context.store.host(id.as_str()).await?.is_some_and(|found| found.facts.published_format) {
        return Err(RestoreRefusal::PublishedFormat { host }.into());
    }
    for item in items {
        snapshot_access(context, item, id).await?;
    }
    Ok(CheckedHost { id: id.clone(), name: host })
}

/// What a host needs to read an item from its repository. `None` for an archive or a dump.
async fn snapshot_access(
    context: &Context,
    item: &RestoreVolume,
    host: &HostId,
) -> Result<Option<SnapshotAccess>, ApiError> {
    let Some(backup) = context.store.record::<BackupRecord>(item.source()).await? else { return Ok(None) };
    super::repository::access(context, &backup, host).await
}

fn record(
    context: &Context,
    snapshot: &ProjectSnapshot,
    items: Vec<RestoreVolume>,
    host: CheckedHost,
    author: &str,
) -> Result<RestoreRecord, StoreError> {
    let now = clock::now();
    Ok(RestoreRecord {
        id: hosting_core::services::tasks::new_id()?.as_str().replace("tsk_", "rst_"),
        project: snapshot.project.name.clone(),
        items,
        services: Vec::new(),
        host_id: host.id,
        host: host.name,
        empty_volumes: false,
        state: RestoreState::Copying,
        task: None,
        since: now,
        error: None,
        created_by: author.to_owned(),
        created_at: now,
        lost_at: context.history.lost_at(),
        deployment: None,
        previous: Vec::new(),
        is_loaded: false,
        is_swapping: false,
        was_interrupted: false,
        evacuation: None,
        baselines: hosting_model::hosting::traffic::Baselines::new(),
        has_swapped: false,
        is_cancelled: false,
        undoes: None,
        is_undone: false,
    })
}

async fn save(context: &Context, restore: &RestoreRecord, entry: AuditEntry) -> Result<(), ApiError> {
    let entry =
        entry.with_object(format!("project/{}", restore.project)).with(None, Some(json!(restore.view())));
    context.store.put_record(restore.clone(), Vec::new(), Some(entry), clock::now()).await?;
    notify_changed(context, &restore.project);
    Ok(())
}

/// The volumes to restore into `snapshot`, from backups of the project `origin`.
async fn items(
    context: &Context,
    snapshot: &ProjectSnapshot,
    origin: &str,
    sources: &[Source],
    request: &NewRestore,
) -> Result<Vec<RestoreVolume>, ApiError> {
    let mut items = Vec::<RestoreVolume>::new();
    for source in sources {
        let backup: BackupRecord = find(context, "backup", &source.backup).await?;
        let volume = destination(snapshot, &backup);
        let volume = scheduler::anonymous::successor(snapshot, &volume).unwrap_or(volume);
        if backup.project != origin || plan::is_restored(&items, &volume) {
            return Err(RestoreRefusal::MixedBackups.into());
        }
        let request = NewRestore { at: source.at.clone(), ..request.clone() };
        items.push(item(context, snapshot, backup, volume, &request).await?);
    }
    Ok(items)
}

async fn item(
    context: &Context,
    snapshot: &ProjectSnapshot,
    backup: BackupRecord,
    volume: String,
    request: &NewRestore,
) -> Result<RestoreVolume, ApiError> {
    let is_to_restore_point = backup.point.is_some() && request.at.is_none();
    let requested_id = backup.id.clone();
    let replay::Resolved { backup, replay } = replay::resolve(context, backup, request.at.as_deref()).await?;
    let digest = match &backup.file {
        Some(file) if backup.is_restorable() => file.content_digest.clone(),
        _ => return Err(RestoreRefusal::NotRestorable { backup: backup.id, state: backup.state }.into()),
    };
    let mut item = RestoreVolume {
        replay,
        load: plan::dump_load(snapshot, &backup, &volume, request)?,
        is_postgres_dump: plan::is_postgres_dump(&backup, request),
        trial: loader::trial(snapshot, &backup, &volume),
        data_set: plan::continued_data_set(snapshot, &backup, &volume),
        replaces: plan::replaced(snapshot, &volume),
        bytes: room::read_bytes(&backup),
        host: None,
        is_beside: false,
        backup: if is_to_restore_point { requested_id } else { backup.id.clone() },
        digest,
        volume,
        volume_id: VolumeId::generate(unsigned_millis(clock::now()), random()?),
        xattrs: backup.xattrs,
    };
    if backup.log.is_some()
        && let Some(load) = &mut item.load
    {
        replay::require_match(snapshot, &load.service, &backup)?;
        let is_copy = snapshot.project.name != backup.project;
        load.command = hosting_model::wal::replay_command(is_copy);
    }
    Ok(item)
}

async fn all_hosts(context: &Context, snapshot: &ProjectSnapshot) -> Result<Vec<HostView>, StoreError> {
    context.services.host_views(&HostViewQuery::project_hosts(snapshot, true).all_hosts()).await
}

/// Writes project changes and notifies the project's hosts and the controller. It confirms no effect.
pub(crate) async fn write(
    context: &Context,
    snapshot: &ProjectSnapshot,
    expected: Expected,
    writes: Vec<ProjectWrite>,
    entry: Option<AuditEntry>,
) -> Result<(), StoreError> {
    let project = snapshot.project.id.clone();
    context.store.write_steps(project, expected, writes, Vec::from_iter(entry), clock::now()).await?;
    crate::notify::notify_project(context, snapshot);
    Ok(())
}
