//! Starts restores (R75), on request or for a deployment that waits for one. [`steps`] carries them out, and [`switch`]
//! moves services between their old and new volumes.

mod loader;
mod steps;
mod switch;

use host_proto::id::{HostId, VolumeId};
use host_proto::task::backup::{DIRECTORIES, REPLAY, XATTRS};
use hosting_api::services::Plan;
use hosting_api::volumes::NewRestore;
use hosting_core::services::allocate::{random, unsigned_millis};
use hosting_core::services::views::HostViewQuery;
use hosting_model::hosting::RiskKind;
use hosting_model::hosting::{Deployment, ProjectSnapshot, VolumePlacement};
use hosting_model::service::bind;
use hosting_store::ProjectWrite;
use model::WallTime;
use scheduler::restore::{REPLACED, VolumeSwitch, services_of, staged, switch};
use scheduler::storage::directories::with_directories;
use scheduler::storage::primary_copy;
use scheduler::{HostView, Presence};
use serde_json::json;
use server_base::clock;
use server_base::http::problem::ApiError;
pub(crate) use steps::advance;
use store::{AuditEntry, Expected, StoreError};
pub(crate) use switch::{abandon, replace};

use super::continuous::replay;
use super::records::{BackupRecord, RestoreRecord, RestoreState, RestoreVolume};
use super::{invalid, notify_changed};
use crate::Context;

const MAX_BACKUPS: usize = 32;

/// Checks a request, chooses the host, and records the restore unless it is a dry run. Also returns its plan.
pub(crate) async fn start(
    context: &Context,
    request: NewRestore,
    entry: AuditEntry,
) -> Result<(RestoreRecord, Plan), ApiError> {
    if !(1..=MAX_BACKUPS).contains(&request.backups.len()) {
        return Err(invalid("backups", format!("name 1 to {MAX_BACKUPS} backups")));
    }
    replay::store_latest(context, &request).await?;
    let _changes = context.backups.changes.lock().await;
    let (snapshot, items) = items(context, &request).await?;
    let project = &snapshot.project.name;
    crate::busy::require_idle(context, &snapshot).await?;
    if let Some((service, _)) =
        items.iter().filter_map(|it| it.load.as_ref()).find(|it| snapshot.service(&it.0).is_none())
    {
        return Err(ApiError::conflict(format!("{project} has no service {service} to load the dump")));
    }
    let hosts = all_hosts(context, &snapshot).await?;
    let (target, switch) = choose_host(&snapshot, &hosts, &items, &request)?;
    let host = check_host(context, &target.host.id, &items).await?;
    let plan = describe(context, &snapshot, &items, &switch, &host).await?;
    let restore = RestoreRecord {
        services: switch.services.into_iter().collect(),
        empty_volumes: request.empty_volumes,
        state: if request.dry_run { RestoreState::Planned } else { RestoreState::Copying },
        ..record(context, &snapshot, items, (target.host.id.clone(), host), &entry.actor.name)?
    };
    if !request.dry_run {
        save(context, &restore, entry).await?;
    }
    Ok((restore, plan))
}

/// Starts the restore that carries out a deployment's reloads. Each volume stays on its host.
pub(crate) async fn start_reloads(
    context: &Context,
    snapshot: &ProjectSnapshot,
    deployment: &Deployment,
) -> Result<(), ApiError> {
    let _changes = context.backups.changes.lock().await;
    let (data, mut items, mut first_host) = (&deployment.data, Vec::new(), None);
    for reload in &data.reloads {
        let linked = || data.backups.iter().find(|it| it.volume == reload.from)?.id.as_ref();
        let id = reload.backup.as_ref().or_else(linked).ok_or(StoreError::Missing("backup"))?;
        let backup = super::routes::find(context, "backup", id).await?;
        let mut item = item(context, snapshot, backup, reload.into.clone(), &NewRestore::default()).await?;
        match &mut item.load {
            Some((service, _)) => service.clone_from(&reload.service),
            None if data.undoes.is_none() => {
                return Err(ApiError::conflict(format!("backup {id} is no dump")));
            }
            None => {}
        }
        let host = require_host_of(snapshot, &reload.from)?;
        let name = check_host(context, host, std::slice::from_ref(&item)).await?;
        first_host.get_or_insert((host.clone(), name));
        items.push(item);
    }
    let host = first_host.ok_or(StoreError::Missing("volume"))?;
    let restore = RestoreRecord {
        services: data.reloads.iter().map(|it| it.service.clone()).collect(),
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
    let missing = || ApiError::conflict(format!("volume {volume} has been deleted, or is on several hosts"));
    primary_copy(snapshot, volume).map(|it| &it.host_id).ok_or_else(missing)
}

/// The host on which the deployment in progress reloads into a volume.
fn host_of(snapshot: &ProjectSnapshot, into: &str) -> Option<HostId> {
    let reload = snapshot.deployment.as_ref()?.data.reloads.iter().find(|it| it.into == into)?;
    require_host_of(&with_directories(snapshot), &reload.from).ok().cloned()
}

/// Returns the name of a host that can restore the items. A compressed backup is the least that they need.
async fn check_host(context: &Context, id: &HostId, items: &[RestoreVolume]) -> Result<String, ApiError> {
    let host = super::require_host(context, id).await?;
    if items.iter().any(|it| it.xattrs) && !context.services.live.supports(id, XATTRS) {
        return Err(ApiError::conflict(format!(
            "the agent on {host} would drop the backup's extended attributes; upgrade it, or choose another host"
        )));
    }
    if let Some(item) = items.iter().find(|it| bind::is_directory(&it.volume))
        && !context.services.live.supports(id, DIRECTORIES)
    {
        let text =
            format!("the agent on {host} is too old to restore {}; see muster hosts upgrade", item.volume);
        return Err(ApiError::conflict(text));
    }
    if items.iter().any(|it| it.replay.is_some()) && !context.services.live.supports(id, REPLAY) {
        let text = format!(
            "the agent on {host} is too old to restore a continuous backup; see muster hosts upgrade"
        );
        return Err(ApiError::conflict(text));
    }
    let mut bytes: u64 = items.iter().filter_map(|it| Some(it.replay.as_ref()?.log_bytes)).sum();
    for item in items {
        bytes += context
            .store
            .record::<BackupRecord>(item.source())
            .await?
            .and_then(|it| it.file)
            .map_or(0, |it| it.size);
    }
    crate::space::require(context, id, bytes).await.map(|()| host)
}

fn record(
    context: &Context,
    snapshot: &ProjectSnapshot,
    items: Vec<RestoreVolume>,
    (host_id, host): (HostId, String),
    author: &str,
) -> Result<RestoreRecord, StoreError> {
    let now = clock::now().0;
    Ok(RestoreRecord {
        id: hosting_core::services::tasks::new_id()?.as_str().replace("tsk_", "rst_"),
        project: snapshot.project.name.clone(),
        items,
        services: Vec::new(),
        host_id,
        host,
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
    })
}

async fn save(context: &Context, restore: &RestoreRecord, entry: AuditEntry) -> Result<(), ApiError> {
    let entry =
        entry.with_object(format!("project/{}", restore.project)).with(None, Some(json!(restore.view())));
    context.store.put_record(restore.clone(), Vec::new(), Some(entry), clock::now()).await?;
    notify_changed(context, &restore.project);
    Ok(())
}

async fn describe(
    context: &Context,
    snapshot: &ProjectSnapshot,
    items: &[RestoreVolume],
    switch: &VolumeSwitch,
    host: &str,
) -> Result<Plan, ApiError> {
    let mut destructive = Vec::new();
    for item in items {
        let backup: BackupRecord = super::routes::find(context, "backup", &item.backup).await?;
        let (volume, time) = (
            &item.volume,
            clock::rfc3339(item.replay.as_ref().map_or(WallTime(backup.created_at), |it| it.at)),
        );
        destructive.push(RiskKind::EarlierData.to(
            &[volume, &backup.id],
            format!("volume {volume} returns to {time:.19}Z ({}), without later writes", backup.id),
        ));
    }
    let after = ProjectSnapshot { volumes: switch.volumes.clone(), ..snapshot.clone() };
    for volume in &switch.volumes {
        let replaced = volume.spec.name.strip_prefix(REPLACED);
        let left_behind = replaced.filter(|name| items.iter().all(|it| it.volume != *name));
        destructive.extend(left_behind.map(|name| {
            RiskKind::EmptyVolume.to(&[name, host], format!("volume {name} starts empty on {host}"))
        }));
        if scheduler::adoption::unknown_to_compose(&after, volume).is_some() {
            let name = &volume.spec.name;
            destructive.push(RiskKind::UnusedData.to(
                &[name],
                format!(
                    "volume {name} gets a new Docker name, so Docker Compose would start on its old data"
                ),
            ));
        }
    }
    for copy in snapshot.volumes.iter().filter(|it| it.spec.name == bind::DATA_VOLUME) {
        let Some(now) = switch.claimed.iter().find(|it| it.id == copy.id) else { continue };
        let moved = copy.spec.claims.difference(&now.spec.claims).map(|(_, path)| bind::relative_path(path));
        for name in moved.filter(|name| items.iter().all(|it| it.volume != *name)) {
            destructive.push(
                RiskKind::EmptyVolume
                    .to(&[&name, host], format!("{name} has only its uploaded files on {host}")),
            );
        }
    }
    let project = snapshot.project.name.clone();
    let kept = if items.iter().all(|it| it.replay.is_some()) { "go to the trash" } else { "are kept" };
    let summary = format!("Restore into new volumes of {project} on {host}. The old volumes {kept}.");
    let lines = switch.services.iter().map(|it| format!("~ {it} restarts on them"));
    Ok(Plan { project, ..Plan::new(summary, destructive, lines) })
}

/// Returns the target project and the volumes to restore.
async fn items(
    context: &Context,
    request: &NewRestore,
) -> Result<(ProjectSnapshot, Vec<RestoreVolume>), ApiError> {
    let project = super::routes::find::<BackupRecord>(context, "backup", &request.backups[0]).await?.project;
    let snapshot = super::project(context, request.project.as_ref().unwrap_or(&project)).await?;
    let mut items = Vec::<RestoreVolume>::new();
    for id in &request.backups {
        let backup: BackupRecord = super::routes::find(context, "backup", id).await?;
        let volume = destination(&snapshot, &backup);
        if project != backup.project || items.iter().any(|it| it.volume == volume) {
            return Err(invalid("backups", "the backups must be of different volumes of one project"));
        }
        items.push(item(context, &snapshot, backup, volume, request).await?);
    }
    Ok((snapshot, items))
}

/// The volume or directory that a backup is for. A dump of all relative bind mounts goes to its database's directory
/// if others have been added since.
pub(crate) fn destination(snapshot: &ProjectSnapshot, backup: &BackupRecord) -> String {
    let volume = super::scan::volume_name(snapshot, backup);
    let is_part = volume == bind::DATA_VOLUME
        && !backup.is_archive()
        && scheduler::storage::database_in(snapshot, &volume).is_none();
    let service = backup.service.as_ref().filter(|_| is_part && backup.engine.is_some());
    service.and_then(|it| scheduler::storage::database_volume(snapshot, it)).unwrap_or(volume)
}

async fn item(
    context: &Context,
    snapshot: &ProjectSnapshot,
    backup: BackupRecord,
    volume: String,
    request: &NewRestore,
) -> Result<RestoreVolume, ApiError> {
    let point = backup.point.as_ref().filter(|_| request.at.is_none()).map(|_| backup.id.clone());
    let (backup, replay) = replay::resolve(context, backup, request.at.as_deref()).await?;
    let Some(file) = backup.file.clone().filter(|_| backup.is_restorable()) else {
        let (id, state) = (&backup.id, backup.view().state);
        return Err(ApiError::conflict(format!("backup {id} cannot be restored: its state is {state}")));
    };
    let mut item = RestoreVolume {
        replay,
        load: load_command(snapshot, &backup, &volume, request)?,
        is_beside: false,
        backup: point.unwrap_or_else(|| backup.id.clone()),
        digest: file.content_digest,
        volume,
        volume_id: VolumeId::generate(unsigned_millis(clock::now()), random()?),
        xattrs: backup.xattrs,
    };
    if let Some((service, command)) = item.load.as_mut().filter(|_| backup.log.is_some()) {
        replay::require_match(snapshot, service, &backup)?;
        *command = hosting_model::wal::replay_command(snapshot.project.name != backup.project);
    }
    Ok(item)
}

/// Returns the service and command that load a dump. A file that was found without a manifest specifies neither.
fn load_command(
    snapshot: &ProjectSnapshot,
    backup: &BackupRecord,
    volume: &str,
    request: &NewRestore,
) -> Result<Option<(String, String)>, ApiError> {
    if backup.is_archive() {
        return Ok(None);
    }
    let id = &backup.id;
    let command = request.restore_command.clone().or_else(|| backup.load_command()).ok_or_else(|| {
        invalid("restore_command", format!("dump {id} has no saved restore command; pass --restore-command"))
    })?;
    // The service may have been renamed since the dump.
    let service = backup.service.as_ref().filter(|it| snapshot.service(it).is_some());
    let service = service.or_else(|| scheduler::storage::database_in(snapshot, volume).map(|it| &it.0.name));
    match (service, &services_of(snapshot, volume)[..]) {
        (Some(service), _) => {
            let is_automatic = request.restore_command.is_none() && backup.restore_command.is_none();
            let database = loader::database(snapshot, service)
                .filter(|it| is_automatic && Some(it.engine) == backup.engine);
            Ok(Some((service.clone(), database.map_or(command, |it| it.load_command()))))
        }
        (None, [(only, _)]) => Ok(Some((only.name.clone(), command))),
        (None, _) => match &backup.service {
            Some(service) => Ok(Some((service.clone(), command))),
            None => Err(ApiError::conflict(format!(
                "dump {id} names no service, so exactly one must mount {volume}"
            ))),
        },
    }
}

async fn all_hosts(context: &Context, snapshot: &ProjectSnapshot) -> Result<Vec<HostView>, StoreError> {
    context.services.host_views(&HostViewQuery::project_hosts(snapshot, true).all_hosts()).await
}

fn new_volumes(snapshot: &ProjectSnapshot, items: &[RestoreVolume], host: &HostId) -> Vec<VolumePlacement> {
    items
        .iter()
        .map(|it| staged(snapshot, &it.volume, it.volume_id.clone(), host.clone(), clock::now()))
        .collect()
}

/// Chooses the requested host; otherwise the volume's host, unless it is offline; otherwise the least loaded host that
/// can run the services.
fn choose_host<'a>(
    snapshot: &ProjectSnapshot,
    hosts: &'a [HostView],
    items: &[RestoreVolume],
    request: &NewRestore,
) -> Result<(&'a HostView, VolumeSwitch), ApiError> {
    let placed = with_directories(snapshot);
    let has_volume = |view: &HostView| {
        placed
            .volumes
            .iter()
            .any(|it| it.host_id == view.host.id && items.iter().any(|item| item.volume == it.spec.name))
    };
    let mut candidates: Vec<_> = hosts.iter().collect();
    match &request.host {
        Some(name) => candidates.retain(|it| it.host.name == *name || it.host.id.as_str() == name),
        None => candidates.retain(|it| it.presence != Presence::Offline),
    }
    if candidates.iter().any(|it| has_volume(it)) {
        candidates.retain(|it| has_volume(it));
    }
    candidates.sort_by_key(|it| it.replicas);
    let mut refusals = Vec::new();
    for target in candidates {
        match switch(
            snapshot,
            hosts,
            target,
            &new_volumes(snapshot, items, &target.host.id),
            request.empty_volumes,
        ) {
            Ok(plan) => return Ok((target, plan)),
            Err(reason) => refusals.push(format!("cannot restore on {}: {reason}", target.host.name)),
        }
    }
    Err(match &request.host {
        _ if !refusals.is_empty() => ApiError::conflict(refusals[..refusals.len().min(3)].join("; ")),
        Some(name) => ApiError::not_found(format!("host {name:?} not found; see muster hosts list")),
        None => ApiError::conflict("no host is online"),
    })
}

/// Writes project changes and notifies the project's hosts and the controller.
pub(crate) async fn write(
    context: &Context,
    snapshot: &ProjectSnapshot,
    expected: Expected,
    writes: Vec<ProjectWrite>,
    entry: Option<AuditEntry>,
) -> Result<(), StoreError> {
    let (project, writes) = (snapshot.project.id.clone(), ProjectWrite::confirmed(writes));
    context.store.write_steps(project, expected, writes, Vec::from_iter(entry), clock::now()).await?;
    notify_project(context, snapshot);
    Ok(())
}

fn notify_project(context: &Context, snapshot: &ProjectSnapshot) {
    snapshot.hosts().into_iter().for_each(|host| context.services.live.state_changed(host));
    context.services.enqueue_reconcile(snapshot.project.id.clone());
    notify_changed(context, &snapshot.project.name);
}
