//! Backup lifecycle: running on a host, uploading until verified at the target (H56, H57), and deletion.

use host_proto::Secret;
use host_proto::desired::VolumeKind;
use host_proto::id::TaskId;
use host_proto::report::ReplicaState;
use host_proto::task::backup::{Backup, BackupLocation, DIRECTORIES, XATTRS};
use host_proto::task::{JobKind, Outcome};
use hosting_api::volumes::{BackupMode, BackupOptions, NewBackup, SERVER_TARGET};
use hosting_model::dump;
use hosting_model::hosting::{ProjectSnapshot, Replica, Task, TaskKind, VolumePlacement};
use hosting_model::service::backup::MAX_COMMAND_BYTES;
use hosting_model::service::bind;
use hosting_store::backups::Filter;
use hosting_store::tasks::TaskWrite;
use hosting_store::trash::{Deletion, Entry, Item, TrashedBackup};
use model::WallTime;
use model::alert::event::Event;
use scheduler::Presence;
use scheduler::restore::{RESTORING, base_name, users};
use scheduler::storage::directories::{locate, with_directories};
use scheduler::storage::{database_in, primary_copy};
use serde_json::json;
use server_base::blobs::location::BlobLocation;
use server_base::blobs::s3::describe;
use server_base::clock;
use server_base::http::problem::ApiError;
use store::{AuditEntry, StoreError};

use super::records::{BackupRecord, BackupState, RestoreRecord, warnings};
use super::target::{TargetRecord, remote};
use super::{declared, invalid, method, notify_changed, scan, schedule, transfer};
use crate::Context;

/// A dump of this size has content. An empty tar archive has 10 KiB.
const MAX_EMPTY_DUMP_BYTES: u64 = 16 << 10;
const RETRY: backoff::Exponential = backoff::Exponential::seconds(5, 15 * 60);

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
        dump = Some((database.dump_command(mount_point), Some(&service.name)));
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
    let format = if backup.is_archive() { "tar" } else { "dump" };
    format!(
        "{}/{}/{time:.15}Z-{}.{format}.zst.age",
        key_segment(&backup.project),
        key_segment(&backup.volume),
        backup.id
    )
}

/// Advances a running backup once its host has reported.
pub(crate) async fn await_host(context: &Context, backup: &BackupRecord) -> Result<(), ApiError> {
    let Some((task, host)) = &backup.task else { return Ok(()) };
    let outcome = match super::outcome(context, task).await? {
        Some(outcome) => outcome,
        None if backup.file.is_none() && context.services.live.presence(host) == Presence::Offline => {
            context
                .store
                .write_tasks(vec![TaskWrite::Cancel(task.clone())], Vec::new(), clock::now())
                .await?;
            Outcome::failed(format!("host {} went offline", backup.host))
        }
        None => return Ok(()),
    };
    let (digest, xattrs, failure) = (outcome.digest.clone(), outcome.xattrs, super::failure(outcome));
    let failure = match failure {
        None if backup.mode == BackupMode::Dump => reject_empty_dump(context, backup).await?,
        failure => failure,
    };
    let finish = move |it: &mut BackupRecord| {
        let was_running = it.state == BackupState::Running;
        let received = it.file.as_ref().is_some_and(|it| Some(&it.content_digest) == digest.as_ref());
        it.error = failure
            .clone()
            .or_else(|| (!received).then(|| "the server did not receive what the host sent".into()));
        it.state = BackupState::Uploading;
        it.xattrs = xattrs;
        if it.error.is_some() {
            it.state = BackupState::Failed;
            it.file = None;
            it.finished_at = Some(clock::now().0);
        }
        was_running
    };
    let changes = context.backups.changes.lock().await;
    let Some(backup) = context.store.change_record(&backup.id, None, finish).await? else { return Ok(()) };
    drop(changes);
    if backup.state == BackupState::Failed {
        let _ = tokio::fs::remove_file(context.backups.directory.join(&backup.key)).await;
        report_failure(context, &backup).await?;
    }
    notify_changed(context, &backup.project);
    Ok(())
}

/// Returns why a dump whose command succeeded is no backup. A compressor writes a header even without input.
async fn reject_empty_dump(context: &Context, backup: &BackupRecord) -> Result<Option<String>, ApiError> {
    let (path, identity) = (context.backups.directory.join(&backup.key), super::identity(context).await?);
    let start =
        server_base::tasks::blocking(move || transfer::read_start(&path, &[identity], MAX_EMPTY_DUMP_BYTES));
    Ok(match start.await.map_err(|error| ApiError::internal(&error))? {
        Ok(start) if start.len() as u64 == MAX_EMPTY_DUMP_BYTES || !dump::is_empty(&start) => None,
        Ok(_) => Some("the dump is empty; check the dump command with muster exec".to_owned()),
        Err(error) => Some(format!("cannot read the dump that the host sent: {error}")),
    })
}

pub(crate) async fn report_failure(context: &Context, backup: &BackupRecord) -> Result<(), ApiError> {
    if backup.temporary {
        return Ok(());
    }
    let BackupRecord { project, volume, id, error, .. } = backup;
    let others: Vec<BackupRecord> = context.store.records(Filter::Project(Some(project.clone()))).await?;
    if backup.is_still_empty(&others) {
        return schedule::apply_retention(context, backup).await;
    }
    let reason = error.as_deref().unwrap_or_default();
    let event = Event::backup_failed(id, project, volume, reason);
    tracing::warn!(backup = id, "{}", event.text);
    context.store.raise_event(event, clock::now()).await?;
    schedule::apply_retention(context, backup).await
}

/// Uploads, verifies or deletes a backup's file. After a failure it is tried again, with backoff.
pub(crate) async fn transfer(context: Context, backup: BackupRecord) {
    let attempt = async {
        let target = context.store.record::<TargetRecord>(&backup.target).await?;
        let result = match backup.state {
            BackupState::Deleting => delete_files(&context, &backup, target).await,
            BackupState::Verifying => scan::verify(&context, &backup, target).await,
            _ => upload(&context, &backup, target).await,
        };
        match result {
            Ok(()) if backup.state == BackupState::Deleting => {
                Ok(context.store.delete_record::<BackupRecord>(&backup.id, None).await.map(drop)?)
            }
            Ok(()) if backup.state == BackupState::Verifying => Ok(()),
            Ok(()) => succeed(&context, &backup).await,
            Err(error) => schedule_retry(&context, &backup, error).await,
        }
    };
    if let Err(error) = attempt.await {
        tracing::warn!(backup = backup.id, "cannot update a backup: {}", error.detail());
        tokio::time::sleep(RETRY.delay(0)).await;
    }
    notify_changed(&context, &backup.project);
}

async fn upload(
    context: &Context,
    backup: &BackupRecord,
    target: Option<TargetRecord>,
) -> Result<(), String> {
    let file = backup.file.as_ref().ok_or("it has no file")?;
    let stored = match remote(context, target, &backup.key)? {
        None => transfer::read_local(context, backup).await.map_err(describe),
        Some(object) => {
            let written = object.write(&context.backups.directory.join(&backup.key)).await;
            written.map_err(|error| format!("cannot upload to {}: {error}", backup.target))?;
            object.read(None).await.map_err(describe)
        }
    };
    let verified = async { transfer::verify(stored?, file).await }.await;
    verified.map_err(|error| format!("cannot verify the copy at {}: {error}", backup.target))
}

async fn succeed(context: &Context, backup: &BackupRecord) -> Result<(), ApiError> {
    let finish = |it: &mut BackupRecord| {
        let was_uploading = it.state == BackupState::Uploading;
        it.state = BackupState::Succeeded;
        it.error = None;
        it.finished_at = Some(clock::now().0);
        was_uploading
    };
    let is_uploaded = backup.target != SERVER_TARGET
        || matches!(context.blobs.backend().location(), BlobLocation::S3 { .. });
    if context.store.change_record(&backup.id, None, finish).await?.is_some() && is_uploaded {
        let _ = tokio::fs::remove_file(context.backups.directory.join(&backup.key)).await;
    }
    schedule::apply_retention(context, backup).await
}

async fn schedule_retry(context: &Context, backup: &BackupRecord, error: String) -> Result<(), ApiError> {
    let state = backup.state;
    let record_failure = move |it: &mut BackupRecord| {
        it.retry_at = clock::now().after(RETRY.delay(it.failures)).0;
        it.error = Some(error.clone());
        it.failures = it.failures.saturating_add(1);
        it.state == state
    };
    match context.store.change_record(&backup.id, None, record_failure).await? {
        Some(backup) if backup.failures == 1 && state == BackupState::Uploading => {
            report_failure(context, &backup).await
        }
        _ => Ok(()),
    }
}

async fn delete_files(
    context: &Context,
    backup: &BackupRecord,
    target: Option<TargetRecord>,
) -> Result<(), String> {
    if backup.key.is_empty() {
        return Ok(());
    }
    match tokio::fs::remove_file(context.backups.directory.join(&backup.key)).await {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error.to_string()),
        _ => {}
    }
    if backup.file.is_none() && backup.scanned_size.is_none() {
        return Ok(());
    }
    match remote(context, target, &backup.key)? {
        Some(object) => object.delete().await.map_err(describe),
        None => Ok(()),
    }
}

/// Moves a backup to the trash. One that has no file, or was taken only for a rehearsal, is purged.
pub(crate) async fn delete(
    context: &Context,
    backup: &BackupRecord,
    entry: AuditEntry,
) -> Result<(), ApiError> {
    let has_file = backup.file.is_some() || backup.scanned_size.is_some();
    if !has_file || backup.temporary || matches!(backup.state, BackupState::Running | BackupState::Deleting) {
        return purge(context, backup, entry).await;
    }
    let _changes = context.backups.changes.lock().await;
    require_unused(context, backup).await?;
    let is_in_bucket = backup.target != SERVER_TARGET
        || matches!(context.blobs.backend().location(), BlobLocation::S3 { .. });
    let trashed = TrashedBackup {
        volume: backup.volume.clone(),
        target: backup.target.clone(),
        size: backup.file.as_ref().map(|it| it.size).or(backup.scanned_size),
        is_local: !is_in_bucket || backup.state == BackupState::Uploading,
        created_at: backup.started_at(),
    };
    let reason = if entry.action == "backup.delete" { "deleted" } else { "expired" };
    let deletion = Deletion::new(
        &entry.actor.name,
        format!("{reason}; taken at {:.19}Z", clock::rfc3339(trashed.created_at)),
    );
    let trashed = Entry::new(&backup.id, &backup.project, Item::Backup(trashed), deletion, entry.at);
    context
        .store
        .put_in_trash(trashed, entry.with(Some(json!({ "location": backup.location })), None))
        .await?;
    notify_changed(context, &backup.project);
    Ok(())
}

/// Cancels a backup if it is running, and schedules its files for deletion, without the trash.
pub(crate) async fn purge(
    context: &Context,
    backup: &BackupRecord,
    entry: AuditEntry,
) -> Result<(), ApiError> {
    let _changes = context.backups.changes.lock().await;
    require_unused(context, backup).await?;
    if let Some((task, _)) = backup.task.as_ref().filter(|_| backup.state == BackupState::Running) {
        context.store.write_tasks(vec![TaskWrite::Cancel(task.clone())], Vec::new(), clock::now()).await?;
    }
    let mark = |it: &mut BackupRecord| {
        mark_for_purge(it);
        true
    };
    let entry = entry.with(Some(json!({ "location": backup.location })), None);
    context.store.change_record(&backup.id, Some(entry), mark).await?;
    notify_changed(context, &backup.project);
    Ok(())
}

async fn require_unused(context: &Context, backup: &BackupRecord) -> Result<(), ApiError> {
    let restores: Vec<RestoreRecord> = context.store.records(Filter::Active).await?;
    match restores.iter().find(|it| it.reads(&backup.id)) {
        Some(restore) => Err(ApiError::conflict(format!("restore {} is using this backup", restore.id))),
        None => Ok(()),
    }
}

pub(crate) fn mark_for_purge(backup: &mut BackupRecord) {
    backup.state = BackupState::Deleting;
    backup.error = None;
    backup.failures = 0;
    backup.retry_at = 0;
}

/// Exempts a backup from retention, which would otherwise expire one from the trash again.
pub(crate) const fn keep(backup: &mut BackupRecord) {
    backup.scheduled = false;
}
