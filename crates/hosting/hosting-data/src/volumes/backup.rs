//! Starts backups. [`request`] validates them, [`progress`] follows them to their target, and [`deletion`] removes them.

mod deletion;
mod progress;
pub(crate) mod request;

pub(crate) use deletion::{delete, expire, keep, mark_for_purge, purge};
use host_proto::Secret;
use host_proto::id::TaskId;
use host_proto::task::JobKind;
use host_proto::task::backup::{Backup, BackupLocation};
use host_proto::task::repository::FEATURE;
use hosting_api::volumes::{BackupMode, BackupOptions, NewBackup, SERVER_TARGET};
use hosting_core::services::tasks::new_id;
use hosting_model::hosting::{ProjectSnapshot, Task, TaskKind, VolumePlacement};
use hosting_model::service::StorageKind;
use hosting_model::{dump, wal};
use hosting_store::backups::Filter;
pub(crate) use progress::{accept_snapshot, await_host, has_reported_snapshot, report_failure, transfer};
pub(crate) use request::{check_command, is_lost};
use request::{
    database_on, dump_replica, find_volume, find_volume_for_mode, is_automatic_dump, require_commands,
};
use scheduler::data_steps::QUICK;
use scheduler::desired::engine_volume_name;
use scheduler::storage::directories::{locate, with_directories};
use serde_json::json;
use server_base::blobs::location::BlobLocation;
use server_base::clock;
use server_base::http::problem::ApiError;
use store::{AuditEntry, StoreError};

use super::policy::Method;
pub(crate) use super::policy::Need;
use super::records::{BackupRecord, HostTask, RestoreRecord, mode_warning};
use super::refusal::BackupRefusal;
use super::target::TargetRecord;
use super::{continuous, declared, installation, lines, notify_changed, repository};
use crate::Context;

/// What starts a backup, which decides how long it is kept.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trigger {
    /// A person or a deployment.
    Request,
    /// A deployment that does without it, unless it is quick. As a last resort, it copies any database while in use.
    Precaution { is_last_resort: bool },
    /// A schedule, whose retention applies to it.
    Schedule,
    /// A continuous schedule whose bases fail. Its retention applies too.
    Fallback,
    /// An isolated copy, with which it is deleted.
    IsolatedCopy,
}

impl Trigger {
    fn is_scheduled(self) -> bool {
        matches!(self, Self::Schedule | Self::Fallback)
    }
}

/// Whether a backup's target is a bucket, and not the server's disk.
pub(super) fn goes_to_bucket(context: &Context, backup: &BackupRecord) -> bool {
    backup.target != SERVER_TARGET || matches!(context.blobs.backend().location(), BlobLocation::S3 { .. })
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
    let unknown = || BackupRefusal::UnknownTarget { target: name.to_owned() };
    Ok(context.store.record::<TargetRecord>(name).await?.ok_or_else(unknown)?.location)
}

/// Creates the record of a backup that has not started.
pub(crate) fn record(
    context: &Context,
    request: &NewBackup,
    entry: &AuditEntry,
    trigger: Trigger,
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
        scheduled: trigger.is_scheduled(),
        is_fallback: trigger == Trigger::Fallback,
        temporary: trigger == Trigger::IsolatedCopy,
        is_quick: matches!(trigger, Trigger::Precaution { .. }),
        fails_if_stop_needed: trigger == Trigger::Precaution { is_last_resort: false },
        lost_at: context.history.lost_at(),
        created_by: entry.actor.name.clone(),
        created_at: clock::to_wall(entry.at),
        ..BackupRecord::default()
    })
}

/// Starts a backup of a volume, given by name or ID, as its policy and the need say.
pub(crate) async fn start(
    context: &Context,
    project: &str,
    volume: &str,
    need: Need,
    entry: AuditEntry,
    trigger: Trigger,
) -> Result<BackupRecord, ApiError> {
    // A log has all the data at once.
    if matches!(need, Need::Complete | Need::Online) {
        let snapshot = with_directories(&super::project(context, project).await?);
        if let Some(name) = find_volume(&snapshot, volume)?.spec.name.as_live()
            && let Some(point) = continuous::restore_point(context, project, name, &entry, trigger).await?
        {
            return Ok(point);
        }
    }
    let _changes = context.backups.changes.lock().await;
    let snapshot = with_directories(&super::project(context, project).await?);
    let volume = find_volume(&snapshot, volume)?;
    let is_default = matches!(need, Need::Default(_));
    let Method { options, may_stop } = declared::policy(context, &snapshot, volume).await?.method(need)?;
    let request = NewBackup { project: project.to_owned(), volume: volume.id.to_string(), options };
    let mut backup = BackupRecord { may_stop, is_default, ..record(context, &request, &entry, trigger)? };
    if trigger == Trigger::Schedule && backup.mode == BackupMode::Dump {
        backup.log = continuous::new_log(context, &snapshot, volume).await?;
    }
    // Boxed, so that the futures of its many callers stay small.
    Box::pin(dispatch(context, &snapshot, &request, backup, entry)).await
}

/// Sends a request with resolved options to the volume's host. The caller holds the lock on changes.
async fn dispatch(
    context: &Context,
    snapshot: &ProjectSnapshot,
    request: &NewBackup,
    mut backup: BackupRecord,
    entry: AuditEntry,
) -> Result<BackupRecord, ApiError> {
    if snapshot.project.is_copy() && !backup.temporary {
        return Err(BackupRefusal::IsolatedCopy.into());
    }
    let volume = find_volume_for_mode(snapshot, &request.volume, request.options.mode)?;
    require_commands(snapshot, volume, &request.options)?;
    backup.project.clone_from(&snapshot.project.name);
    backup.volume.clone_from(&volume.spec.name.base);
    let warning = volume.spec.name.as_live().and_then(|name| mode_warning(snapshot, name, backup.mode));
    backup.warnings = warning.iter().map(ToString::to_string).collect();
    let writer = installation::current(context).await?;
    backup.is_of_replaced_volume = volume.spec.name.is_replaced();
    // The volume with a directory's previous files has no data set of that directory.
    let of_directory =
        lines::data_set_of(snapshot, &backup.volume).filter(|_| volume.storage().is_bind_mount());
    backup.data_set = Some(of_directory.unwrap_or_else(|| volume.data_set()));
    backup.predecessor = writer.predecessor().map(str::to_owned);
    backup.installation = Some(writer.id);
    // A drill may not write to a bucket, but its deployments still need their backups.
    if context.history.is_drill() {
        SERVER_TARGET.clone_into(&mut backup.target);
    }
    let location = target_location(context, &backup.target).await?;
    backup.host = super::require_host(context, &volume.host_id).await?;
    require_idle(context, &backup).await?;
    // A backup of a lost volume would be empty, and as the newest it would be the one to restore.
    crate::lost_hosts::require_checked(context, &volume.host_id).await?;
    crate::lost_hosts::require_own_data(context, snapshot, volume).await?;
    if volume.spec.name.is_live() && is_lost(snapshot, &backup.volume) {
        return Err(BackupRefusal::Lost { volume: backup.volume }.into());
    }

    let work = job(context, snapshot, volume, &request.options, &mut backup).await?;
    backup.key = key(&backup);
    backup.location = format!("{location}/{}", backup.key);

    let names = [backup.project.as_str(), "", &backup.volume];
    let mut task = Task::new(new_id()?, TaskKind::Backup, names, &backup.created_by, entry.at);
    task.details.stops_volume = work.stop.then(|| engine_volume_name(snapshot, volume));
    backup.task = Some(HostTask { id: task.id.clone(), host: volume.host_id.clone() });
    if backup.is_quick {
        task.details.timeout_ms = QUICK.as_secs() * 1000;
    }
    let writes = super::launch(context, task, &volume.host_id, JobKind::Backup(work))?;
    let after = json!({ "backup": backup.id, "options": request.options });
    let entry =
        entry.with_object(format!("volume/{}/{}", backup.project, backup.volume)).with(None, Some(after));
    context.store.put_record(backup.clone(), writes, Some(entry), clock::now()).await?;
    notify_changed(context, &backup.project);
    Ok(backup)
}

/// What the host is to do. Notes in the record which kind of backup that gives.
async fn job(
    context: &Context,
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
    options: &BackupOptions,
    backup: &mut BackupRecord,
) -> Result<Backup, ApiError> {
    let mut measure = None;
    let mut repository = None;
    let source = if let Some(command) = prepare_dump(snapshot, volume, options, backup)? {
        measure = files_of(snapshot, volume).ok().map(Box::new);
        command
    } else {
        let files = files_of(snapshot, volume)?;
        // An older agent sends a tar archive.
        if context.services.live.supports(&volume.host_id, FEATURE) {
            repository = Some(Box::new(Box::pin(repository::prepare(context, backup)).await?));
        }
        files
    };
    backup.xattrs = backup.mode != BackupMode::Dump;
    let only_if_needed = backup.may_stop && backup.mode == BackupMode::Live;
    let stop = only_if_needed || backup.mode == BackupMode::Stop;
    Ok(Backup {
        backup_id: backup.id.clone(),
        source,
        stop,
        only_if_needed,
        fail_if_stop_needed: backup.fails_if_stop_needed && !stop,
        data_set: backup.data_set.clone().filter(|_| !backup.temporary && volume.spec.name.is_live()),
        repository,
        measure,
    })
}

/// Returns the command that writes a dump, and notes its engine and service in the record. `None` for a copy of files.
fn prepare_dump(
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
    options: &BackupOptions,
    backup: &mut BackupRecord,
) -> Result<Option<BackupLocation>, BackupRefusal> {
    let mut command = options.dump_command.clone();
    let mut service = options.service.as_deref();
    if is_automatic_dump(options)
        && let Some(found) = database_on(snapshot, volume)
    {
        backup.engine = Some(found.database.engine);
        service = Some(found.service.name.as_str());
        command = Some(match &backup.log {
            Some(log) => wal::base_command(log.max_mib),
            None if snapshot.project.is_copy() => found.database.preview_dump_command(found.mount_point),
            None => found.database.dump_command(found.mount_point),
        });
    }
    let Some(command) = command else { return Ok(None) };
    let replica = dump_replica(snapshot, volume, service)?;
    backup.service = snapshot.service_of(replica).map(|service| service.name.clone());
    let command = Secret::new(dump::with_pipefail(&command));
    Ok(Some(BackupLocation::Command { replica_id: replica.id.clone(), command }))
}

pub(crate) fn files_of(
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
) -> Result<BackupLocation, BackupRefusal> {
    let whole_volume = || BackupLocation::Volume(engine_volume_name(snapshot, volume));
    // Replaced files are always in a volume, also those of a directory.
    let Some(name) = volume.spec.name.as_live() else { return Ok(whole_volume()) };
    if !StorageKind::of(name).is_bind_mount() {
        return Ok(whole_volume());
    }
    match locate(snapshot, name, &volume.host_id, &[]) {
        Some(directory) => Ok(BackupLocation::Directory(directory)),
        None => Err(BackupRefusal::NoWriter { directory: name.to_owned() }),
    }
}

/// Rejects a concurrent backup of a volume, and a backup of a volume that a restore may not have filled yet.
async fn require_idle(context: &Context, new: &BackupRecord) -> Result<(), ApiError> {
    let backups: Vec<BackupRecord> = context.store.records(Filter::Active).await?;
    let restores: Vec<RestoreRecord> = context.store.records(Filter::Active).await?;
    let busy_with = |operation| BackupRefusal::Busy { volume: new.volume.clone(), operation };
    for backup in backups {
        if backup.blocks_others_of(&new.project, &new.volume) && backup.host == new.host {
            return Err(busy_with(backup.id).into());
        }
    }
    for restore in restores {
        if restore.project == new.project && restore.restores(&new.volume) {
            return Err(busy_with(restore.id).into());
        }
    }
    Ok(())
}

/// Sanitizes a name for use in an object key.
pub(crate) fn key_segment(text: &str) -> String {
    let is_safe = |character: char| character.is_ascii_alphanumeric() || character == '-';
    text.chars().take(128).map(|character| if is_safe(character) { character } else { '_' }).collect()
}

/// `PROJECT/VOLUME/TIME-ID.FORMAT.zst.age`, which is enough to find a backup without the database.
pub(crate) fn key(backup: &BackupRecord) -> String {
    let time = clock::rfc3339(backup.created_at).replace(['-', ':'], "");
    let format = match backup.log {
        Some(_) => "base",
        // No scan takes this for a backup of the volume.
        None if backup.is_import => "import",
        None if backup.snapshot.is_some() => "restic",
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
