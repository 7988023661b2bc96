//! Starts backups. [`progress`] follows them to their target, and [`deletion`] removes them.

mod deletion;
mod progress;

pub(crate) use deletion::{delete, keep, mark_for_purge, purge};
use host_proto::Secret;
use host_proto::desired::VolumeKind;
use host_proto::id::TaskId;
use host_proto::report::ReplicaState;
use host_proto::task::JobKind;
use host_proto::task::backup::{Backup, BackupLocation, DIRECTORIES, XATTRS};
use hosting_api::volumes::{BackupMode, BackupOptions, NewBackup, SERVER_TARGET};
use hosting_model::hosting::{ProjectSnapshot, Replica, Task, TaskKind, VolumePlacement};
use hosting_model::service::backup::MAX_COMMAND_BYTES;
use hosting_model::service::bind;
use hosting_model::{dump, wal};
use hosting_store::backups::Filter;
use model::WallTime;
pub(crate) use progress::{await_host, report_failure, transfer};
use scheduler::restore::{RESTORING, base_name, users};
use scheduler::storage::directories::{locate, with_directories};
use scheduler::storage::{database_in, primary_copy};
use serde_json::json;
use server_base::blobs::location::BlobLocation;
use server_base::clock;
use server_base::http::problem::ApiError;
use store::{AuditEntry, StoreError};

use super::records::{BackupRecord, BackupState, RestoreRecord, warnings};
use super::target::TargetRecord;
use super::{continuous, declared, invalid, method, notify_changed};
use crate::Context;

/// Validates options and fills in their defaults, from the volume's schedule if it has one.
pub(crate) fn resolve(options: BackupOptions, defaults: BackupOptions) -> Result<BackupOptions, ApiError> {
    let implied = options.dump_command.as_ref().map(|_| BackupMode::Dump);
    let mode = options.mode.or(implied).or(defaults.mode).unwrap_or_default();
    let target = options.target.or(defaults.target.clone()).unwrap_or_else(|| SERVER_TARGET.to_owned());
    // A restore command belongs to the dump command that it came with.
    let defaults =
        if mode == BackupMode::Dump && implied.is_none() { defaults } else { BackupOptions::default() };
    let options = BackupOptions {
        target: Some(target),
        mode: Some(mode),
        dump_command: options.dump_command.or(defaults.dump_command),
        restore_command: options.restore_command.or(defaults.restore_command),
        service: options.service.or(defaults.service),
    };
    let has_command = options.dump_command.is_some() || options.restore_command.is_some();
    for (field, command) in
        [("dump_command", &options.dump_command), ("restore_command", &options.restore_command)]
    {
        match (mode, command) {
            (BackupMode::Dump, Some(command)) => check_command(field, command)?,
            (BackupMode::Dump, None) if !has_command => {}
            (BackupMode::Dump, None) => {
                return Err(invalid(field, "the dump mode needs a dump command and a restore command"));
            }
            (_, Some(_)) => {
                return Err(invalid(field, "dump and restore commands apply only to the dump mode"));
            }
            (_, None) => {}
        }
    }
    Ok(options)
}

pub(crate) fn check_command(field: &str, command: &str) -> Result<(), ApiError> {
    match command.trim().is_empty() || command.len() > MAX_COMMAND_BYTES || command.contains('\0') {
        true => Err(invalid(field, format!("a command must have 1 to {MAX_COMMAND_BYTES} bytes"))),
        false => Ok(()),
    }
}

/// Returns the location where a target stores its files.
pub(crate) async fn target_location(context: &Context, name: &str) -> Result<String, ApiError> {
    if name == SERVER_TARGET {
        if let bucket @ BlobLocation::S3 { .. } = context.blobs.backend().location() {
            return Ok(format!("{bucket}/{}", super::DIRECTORY));
        }
        let directory = &context.backups.directory;
        return Ok(std::path::absolute(directory).as_ref().unwrap_or(directory).display().to_string());
    }
    let unknown =
        || invalid("target", format!("backup target {name:?} not found; see muster volumes targets list"));
    Ok(context.store.record::<TargetRecord>(name).await?.ok_or_else(unknown)?.location)
}

/// Finds the single volume with a name or ID, and checks that it can be backed up in `mode`.
pub(crate) fn find_volume<'a>(
    snapshot: &'a ProjectSnapshot,
    name: &str,
    mode: Option<BackupMode>,
) -> Result<&'a VolumePlacement, ApiError> {
    let named =
        |it: &&VolumePlacement| !it.pending_deletion && (it.spec.name == name || it.id.as_str() == name);
    let volume = match snapshot.volumes.iter().filter(named).collect::<Vec<_>>()[..] {
        [one] if !one.spec.name.starts_with(RESTORING) => one,
        [_, _, ..] => primary_copy(snapshot, name).ok_or_else(|| {
            ApiError::conflict(format!("several hosts have a volume {name}; name one by its ID"))
        })?,
        _ => {
            return Err(ApiError::not_found(format!(
                "volume {name:?} not found in {}; see muster volumes list",
                snapshot.project.name
            )));
        }
    };
    match mode == Some(BackupMode::Dump)
        || (volume.spec.kind() == VolumeKind::Directory && volume.spec.driver.is_none())
    {
        true => Ok(volume),
        false => Err(invalid(
            "mode",
            format!("volume {name} is not a local directory; back it up with a dump command"),
        )),
    }
}

/// Creates the record of a backup that has not started.
pub(crate) fn record(
    context: &Context,
    request: &NewBackup,
    entry: &AuditEntry,
    scheduled: bool,
) -> Result<BackupRecord, StoreError> {
    // Backups sort by ID, also among those that another server has taken.
    let id = TaskId::generate(
        clock::wall().0.try_into().unwrap_or(0),
        hosting_core::services::allocate::random()?,
    );
    Ok(BackupRecord {
        id: id.as_str().replace("tsk_", "bak_"),
        project: request.project.clone(),
        volume: request.volume.clone(),
        mode: request.options.mode.unwrap_or_default(),
        restore_command: request.options.restore_command.clone(),
        target: request.options.target.clone().unwrap_or_default(),
        scheduled,
        lost_at: context.history.lost_at(),
        created_by: entry.actor.name.clone(),
        created_at: clock::to_wall(entry.at).0,
        ..BackupRecord::default()
    })
}

/// Dispatches a backup to the volume's host.
pub(crate) async fn start(
    context: &Context,
    mut request: NewBackup,
    entry: AuditEntry,
    scheduled: bool,
) -> Result<BackupRecord, ApiError> {
    let _changes = context.backups.changes.lock().await;
    let snapshot = with_directories(&super::project(context, &request.project).await?);
    let volume = find_volume(&snapshot, &request.volume, Some(BackupMode::Dump))?;
    let is_chosen = !scheduled && request.options.mode.is_some();
    let options = resolve(request.options, scheduled_options(context, &snapshot, volume).await?)?;
    request.options = method::for_stopped_database(&snapshot, volume, options);
    // An older agent copies relative bind mounts only all at once.
    let is_relative = bind::is_directory(&volume.spec.name) && !volume.spec.name.starts_with('/');
    if scheduled
        && is_relative
        && request.options.mode != Some(BackupMode::Dump)
        && context.services.live.has_feature(&volume.host_id, DIRECTORIES) == Some(false)
    {
        request.volume = bind::DATA_VOLUME.to_owned();
        request.options.mode = Some(BackupMode::Stop);
    }
    let mut backup = record(context, &request, &entry, scheduled)?;
    if scheduled && backup.mode == BackupMode::Dump {
        backup.log = continuous::new_log(context, &snapshot, volume).await?;
    }
    backup.may_stop = !is_chosen && stops_if_needed(context, &snapshot, volume).await?;
    dispatch(context, &snapshot, &request, backup, entry).await
}

/// Starts the most consistent backup of a volume that needs the least downtime, and returns its ID.
pub(crate) async fn start_best(
    context: &Context,
    project: &str,
    volume: &str,
    entry: AuditEntry,
) -> Result<String, ApiError> {
    if let Some(point) = continuous::restore_point(context, (project, volume), &entry, false).await? {
        return Ok(point.id);
    }
    let _changes = context.backups.changes.lock().await;
    let snapshot = with_directories(&super::project(context, project).await?);
    let volume = find_volume(&snapshot, volume, Some(BackupMode::Dump))?;
    let options = method::best(&snapshot, volume, scheduled_options(context, &snapshot, volume).await?);
    let request = NewBackup { project: project.to_owned(), volume: volume.id.to_string(), options };
    let may_stop = stops_if_needed(context, &snapshot, volume).await?;
    let backup = BackupRecord { may_stop, ..record(context, &request, &entry, false)? };
    Ok(dispatch(context, &snapshot, &request, backup, entry).await?.id)
}

/// Starts a dump of every database in a volume, whatever its schedule says, and returns its ID.
pub(crate) async fn start_full_dump(
    context: &Context,
    snapshot: &ProjectSnapshot,
    volume: &str,
    entry: AuditEntry,
) -> Result<String, ApiError> {
    let _changes = context.backups.changes.lock().await;
    let volume = find_volume(snapshot, volume, Some(BackupMode::Dump))?;
    let target = scheduled_options(context, snapshot, volume).await?.target;
    let options = BackupOptions { target, mode: Some(BackupMode::Dump), ..BackupOptions::default() };
    let (project, options) = (snapshot.project.name.clone(), resolve(options, BackupOptions::default())?);
    let request = NewBackup { project, volume: volume.id.to_string(), options };
    Ok(dispatch(context, snapshot, &request, record(context, &request, &entry, false)?, entry).await?.id)
}

/// Starts a temporary backup that stops no container. Returns `None` if only stopping a database would be consistent.
pub(crate) async fn start_online(
    context: &Context,
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
    entry: AuditEntry,
) -> Result<Option<BackupRecord>, ApiError> {
    let name = (snapshot.project.name.as_str(), volume.spec.name.as_str());
    if let Some(point) = continuous::restore_point(context, name, &entry, true).await? {
        return Ok(Some(point));
    }
    let _changes = context.backups.changes.lock().await;
    let scheduled = scheduled_options(context, snapshot, volume).await?;
    let Some(options) = method::online(snapshot, volume, scheduled) else { return Ok(None) };
    let request =
        NewBackup { project: snapshot.project.name.clone(), volume: volume.id.to_string(), options };
    let backup = BackupRecord { temporary: true, ..record(context, &request, &entry, false)? };
    dispatch(context, snapshot, &request, backup, entry).await.map(Some)
}

async fn stops_if_needed(
    context: &Context,
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
) -> Result<bool, StoreError> {
    let name = &volume.spec.name;
    let is_declared = scheduler::storage::declared(snapshot).get(name).is_some_and(|it| it.stops_if_needed());
    Ok(is_declared
        && !context.store.volumes_scheduled_by_command(&snapshot.project.name).await?.contains(name))
}

async fn scheduled_options(
    context: &Context,
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
) -> Result<BackupOptions, StoreError> {
    let mut schedules = declared::schedules(context, snapshot).await?.into_iter();
    Ok(schedules
        .find(|it| it.volume == base_name(&volume.spec.name))
        .map(|it| it.options)
        .unwrap_or_default())
}

/// Returns an error unless the options of a dump have commands, or Muster has its own for the volume.
pub(crate) fn require_commands(
    snapshot: &ProjectSnapshot,
    volume: &str,
    options: &BackupOptions,
) -> Result<(), ApiError> {
    let is_automatic = options.mode == Some(BackupMode::Dump) && options.dump_command.is_none();
    match is_automatic && database_in(snapshot, volume).is_none() {
        true => Err(invalid(
            "dump_command",
            "the dump mode needs a dump command and a restore command, unless the volume holds only a recognised database",
        )),
        false => Ok(()),
    }
}

/// Sends a request with resolved options to the volume's host. The caller holds the lock on changes.
async fn dispatch(
    context: &Context,
    snapshot: &ProjectSnapshot,
    request: &NewBackup,
    mut backup: BackupRecord,
    entry: AuditEntry,
) -> Result<BackupRecord, ApiError> {
    if snapshot.project.is_copy() {
        return Err(ApiError::conflict("an isolated copy cannot be backed up"));
    }
    let volume = find_volume(snapshot, &request.volume, request.options.mode)?;
    require_commands(snapshot, &volume.spec.name, &request.options)?;
    backup.project.clone_from(&snapshot.project.name);
    backup.volume = base_name(&volume.spec.name).to_owned();
    backup.warnings = warnings(snapshot, &volume.spec.name, backup.mode);
    let location = target_location(context, &backup.target).await?;
    backup.host = super::require_host(context, &volume.host_id).await?;
    require_idle(context, &backup).await?;
    let mut dump = request.options.dump_command.clone().map(|it| (it, request.options.service.as_deref()));
    if let Some((service, database, mount_point)) =
        database_in(snapshot, &volume.spec.name).filter(|_| backup.mode == BackupMode::Dump && dump.is_none())
    {
        backup.engine = Some(database.engine);
        let base = backup.log.as_ref().map(|it| wal::base_command(it.max_mib));
        dump = Some((base.unwrap_or_else(|| database.dump_command(mount_point)), Some(&service.name)));
    }
    let source = match dump {
        None => files_of(context, snapshot, volume)?,
        Some((command, service)) => {
            let replica = dump_replica(snapshot, volume, service)?;
            backup.service = snapshot.service_of(replica).map(|it| it.name.clone());
            BackupLocation::Command {
                replica_id: replica.id.clone(),
                command: Secret::new(dump::with_pipefail(&command)),
            }
        }
    };
    if backup.mode != BackupMode::Dump {
        backup.xattrs = context.services.live.supports(&volume.host_id, XATTRS);
        if !backup.xattrs {
            let text = "its backups omit extended attributes, ACLs and file capabilities; upgrade its agent";
            context.services.alert(&volume.host_id, text.to_owned());
        }
    }
    backup.key = key(&backup);
    backup.location = format!("{location}/{}", backup.key);
    let names = [backup.project.as_str(), "", &backup.volume];
    let mut task = Task::new(
        hosting_core::services::tasks::new_id()?,
        TaskKind::Backup,
        names,
        &backup.created_by,
        entry.at,
    );
    let only_if_needed = backup.may_stop && backup.mode == BackupMode::Live;
    let stop = only_if_needed || backup.mode == BackupMode::Stop;
    task.details.stops_volume = stop.then(|| scheduler::desired::engine_volume_name(snapshot, volume));
    backup.task = Some((task.id.clone(), volume.host_id.clone()));
    let work = JobKind::Backup(Backup { backup_id: backup.id.clone(), source, stop, only_if_needed });
    let writes = super::launch(context, task, &volume.host_id, work)?;
    let after = json!({ "backup": backup.id, "options": request.options });
    let entry =
        entry.with_object(format!("volume/{}/{}", backup.project, backup.volume)).with(None, Some(after));
    context.store.put_record(backup.clone(), writes, Some(entry), clock::now()).await?;
    notify_changed(context, &backup.project);
    Ok(backup)
}

fn files_of(
    context: &Context,
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
) -> Result<BackupLocation, ApiError> {
    let (name, host) = (&volume.spec.name, &volume.host_id);
    if is_lost(snapshot, name) {
        return Err(ApiError::conflict(format!("{name} was lost, and is not restored yet")));
    }
    if !bind::is_directory(name) {
        return Ok(BackupLocation::Volume(scheduler::desired::engine_volume_name(snapshot, volume)));
    }
    if !context.services.live.supports(host, DIRECTORIES) {
        return Err(ApiError::conflict(format!(
            "its host's agent is too old to copy {name}; see muster hosts upgrade"
        )));
    }
    let directory = locate(snapshot, name, host, &[]).map(BackupLocation::Directory);
    directory.ok_or_else(|| ApiError::conflict(format!("no service writes to {name}")))
}

pub(crate) fn is_lost(snapshot: &ProjectSnapshot, name: &str) -> bool {
    snapshot.volumes.iter().any(|it| it.spec.lost && !it.pending_deletion && base_name(&it.spec.name) == name)
}

/// Rejects a concurrent backup of a volume, and a backup of a volume that a restore may not have filled yet.
async fn require_idle(context: &Context, new: &BackupRecord) -> Result<(), ApiError> {
    let backups: Vec<BackupRecord> = context.store.records(Filter::Active).await?;
    let restores: Vec<RestoreRecord> = context.store.records(Filter::Active).await?;
    let same = |it: &&BackupRecord| {
        (&it.project, &it.volume, &it.host, it.state)
            == (&new.project, &new.volume, &new.host, BackupState::Running)
    };
    let restores_it =
        |it: &&RestoreRecord| it.project == new.project && it.items.iter().any(|it| it.volume == new.volume);
    match backups.iter().find(same).map(|it| &it.id).or(restores.iter().find(restores_it).map(|it| &it.id)) {
        Some(id) => {
            Err(ApiError::conflict(format!("volume {} is busy with {id}; wait for it to end", new.volume)))
        }
        None => Ok(()),
    }
}

pub(crate) fn dump_replica<'a>(
    snapshot: &'a ProjectSnapshot,
    volume: &'a VolumePlacement,
    service: Option<&str>,
) -> Result<&'a Replica, ApiError> {
    let named =
        |it: &Replica| service.is_none_or(|name| snapshot.service_of(it).is_some_and(|it| it.name == name));
    let running: Vec<_> = users(snapshot, volume)
        .filter(|it| it.is_active() && it.state() == ReplicaState::Running && named(it))
        .collect();
    match running.first() {
        Some(first) if running.iter().all(|it| it.service_id == first.service_id) => Ok(first),
        Some(_) => Err(invalid("service", "several services mount the volume; choose one with --service")),
        None => Err(ApiError::conflict(format!(
            "no running replica of {} mounts the volume",
            service.unwrap_or("any service")
        ))),
    }
}

/// Sanitizes a name for use in an object key.
pub(crate) fn key_segment(text: &str) -> String {
    text.chars().map(|it| if it.is_ascii_alphanumeric() || it == '-' { it } else { '_' }).take(128).collect()
}

/// `PROJECT/VOLUME/TIME-ID.tar.zst.age`, which is enough to find a backup without the database.
fn key(backup: &BackupRecord) -> String {
    let time = clock::rfc3339(WallTime(backup.created_at)).replace(['-', ':'], "");
    let format = match backup.log {
        Some(_) => "base",
        None if backup.is_archive() => "tar",
        None => "dump",
    };
    format!(
        "{}/{}/{time:.15}Z-{}.{format}.zst.age",
        key_segment(&backup.project),
        key_segment(&backup.volume),
        backup.id
    )
}
