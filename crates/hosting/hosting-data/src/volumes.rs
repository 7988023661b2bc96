//! Volume backups and restores. A host adds files to a restic repository, and streams a dump to the server, which
//! encrypts it. The server uploads either to the target and reads it back. A restore fills new volumes and then switches
//! services to them.
//!
//! Reading order: [`records`], [`backup`], [`transfer`], [`parts`], [`target`], [`repository`], [`restore`], [`points`],
//! [`schedule`], [`retention`], [`declared`], [`policy`], [`manifest`], [`scan`], [`tested`], [`conditions`], [`continuous`].
//! [`installation`], [`lines`], [`rewinds`] and [`writers`] keep the backups of different histories apart.
//! [`files`] gives out parts of a backup, and [`imports`] takes dumps in.
//! [`refusal`] and [`backup_failure`] name what can go wrong.

#![expect(deprecated, reason = "X25519 keys: the age tool of Debian 12 cannot read post-quantum ones")]

pub(crate) mod backup;
mod backup_failure;
mod conditions;
pub(crate) mod continuous;
pub(crate) mod declared;
pub(crate) mod editable;
pub(crate) mod files;
pub(crate) mod imports;
pub(crate) mod installation;
pub(crate) mod lines;
pub(crate) mod manifest;
mod parts;
mod pipe;
mod points;
mod policy;
mod ranges;
pub(crate) mod records;
pub(crate) mod refusal;
pub(crate) mod repository;
pub(crate) mod restore;
mod retention;
pub(crate) mod rewinds;
pub(crate) mod room;
mod routes;
pub(crate) mod scan;
mod schedule;
pub(crate) mod target;
mod target_checks;
pub(crate) mod tested;
pub(crate) mod transfer;
pub(crate) mod writers;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use age::secrecy::ExposeSecret;
use age::x25519::Identity;
pub(crate) use conditions::{Protection, watch};
use host_proto::id::{HostId, TaskId};
use host_proto::limits::MAX_TEXT_CHARS;
use host_proto::task::{JOBS, Job, JobKind, Outcome, Status};
use hosting_model::hosting::{ProjectSnapshot, Task};
use hosting_store::backups::Filter;
use hosting_store::tasks::TaskWrite;
use records::{BackupRecord, BackupState, RestoreRecord};
pub(crate) use routes::{find_for, router};
use scheduler::Presence;
use scheduler::storage::directories::with_directories;
use serde::Serialize;
use serde::de::DeserializeOwned;
use server_base::blobs::files::FileBlobs;
use server_base::clock;
use server_base::http::problem::ApiError;
use server_base::tasks::workflow::{Runner, Wake, Workflow};
use store::StoreError;
use tokio::sync::Mutex;
pub(crate) use transfer::backup_endpoint;

use crate::Context;
pub(crate) use crate::notify::notify_changed;

/// Directory of volume backups, relative to the blob store.
pub const DIRECTORY: &str = "volume-backups";
/// The directories of a target that have too many objects to be listed with the backups.
pub(crate) const UNLISTED: &[&str] = &[continuous::folder::ROOT, repository::ROOT];
/// The name of the sealed age identity.
const IDENTITY_SECRET: &str = "backup/age-identity";
/// The name of the sealed identities of other servers, one on each line.
pub(crate) const IMPORTED_SECRET: &str = "backup/imported-identities";
/// The setting that exists once someone has exported that identity.
pub(crate) const KEY_EXPORTED: &str = "backup_key_exported";
/// Timeout for a backup or restore on a host.
const TIMEOUT: Duration = Duration::from_hours(24);
const BUSY_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A restored service usually starts within this time. No task ends then, so only a poll notices.
const USUAL_START_TIME: Duration = Duration::from_secs(3);
const START_POLL_INTERVAL: Duration = Duration::from_millis(100);
const SCHEDULE_INTERVAL: Duration = Duration::from_secs(5);
const MAX_CONCURRENT_TRANSFERS: usize = 4;

/// The backup state of one server process.
#[derive(Debug)]
pub(crate) struct Backups {
    pub(crate) directory: PathBuf,
    /// Held while a change is validated against other records and written.
    pub(crate) changes: Mutex<()>,
    /// Notified when the off-site target changes, or should get the server's backup now.
    pub(crate) offsite_changed: tokio::sync::Notify,
    /// Notified when a target may have lost its files.
    pub(crate) scan_due: tokio::sync::Notify,
    creating_key: Mutex<()>,
    beginning_installation: Mutex<()>,
    uploads: parts::Uploads,
    files: files::Files,
    imports: imports::Imports,
    repositories: repository::Repositories,
    log_locks: continuous::Locks,
    pub(crate) restores: restore::Restores,
    /// Held while the backups of whole projects are read, advanced and written.
    project_runs: Mutex<()>,
}

impl Backups {
    /// Deletes incoming backups left by a crash. The caller must be the leader.
    pub(crate) fn open(blobs: &FileBlobs) -> Self {
        let directory = blobs.backend().path(DIRECTORY);
        let _ = std::fs::remove_dir_all(directory.join(transfer::INCOMING));
        Self {
            directory,
            offsite_changed: tokio::sync::Notify::new(),
            scan_due: tokio::sync::Notify::new(),
            changes: Mutex::new(()),
            creating_key: Mutex::new(()),
            beginning_installation: Mutex::new(()),
            uploads: parts::Uploads::default(),
            files: files::Files::default(),
            imports: imports::Imports::default(),
            repositories: repository::Repositories::default(),
            log_locks: continuous::Locks::default(),
            restores: restore::Restores::default(),
            project_runs: Mutex::new(()),
        }
    }
}

/// Starts scheduled backups, advances backups and restores, scans the targets and prunes repositories.
pub(crate) async fn run(context: Context) {
    // Every server backup must have the key, or it could not read the volume backups that are taken after it.
    if let Err(error) = identity(&context).await {
        tracing::warn!("cannot create the backup key: {}", error.detail());
    }
    if let Err(error) = begin_line(&context).await {
        tracing::warn!("cannot record which data the backups belong to: {}", error.detail());
    }
    let workflow = BackupsAndRestores {
        context: &context,
        transfers: BTreeMap::new(),
        mirrored: declared::Mirrored::new(),
    };
    tokio::join!(context.run_workflow(workflow), scan::run(&context), repository::prune::run(&context));
}

/// Begins a restored server's installation, and gives the backups of earlier releases the data set that their volume has.
/// They would otherwise also count for the data set of a later empty start.
async fn begin_line(context: &Context) -> Result<(), ApiError> {
    installation::current(context).await?;
    let mut unnamed: Vec<BackupRecord> = context.store.records(Filter::Project(None)).await?;
    unnamed.retain(|backup| backup.data_set.is_none() && backup.is_restorable());
    for backup in unnamed {
        let Some(snapshot) = context.store.project(&backup.project).await? else { continue };
        // It is of an earlier project with this name.
        if backup.started_at() < snapshot.project.created_at {
            continue;
        }
        let Some(data_set) = lines::data_set_of(&with_directories(&snapshot), &backup.volume) else {
            continue;
        };
        let name = move |stored: &mut BackupRecord| stored.data_set.replace(data_set.clone()).is_none();
        context.store.change_record(&backup.id, None, name).await?;
    }
    Ok(())
}

struct BackupsAndRestores<'a> {
    context: &'a Context,
    /// The backups whose file is being uploaded, verified or deleted, each with its state when that began.
    transfers: BTreeMap<String, BackupState>,
    mirrored: declared::Mirrored,
}

impl Workflow for BackupsAndRestores<'_> {
    const NAME: &'static str = "backups and restores";

    async fn step(&mut self, runner: &mut Runner) -> Result<Wake, ApiError> {
        if let Err(error) = declared::mirror_all(self.context, &mut self.mirrored).await {
            tracing::warn!("cannot update declared backup schedules: {error}");
        }
        let backups: Vec<BackupRecord> = self.context.store.records(Filter::Active).await?;
        let restores: Vec<RestoreRecord> = self.context.store.records(Filter::Active).await?;
        let is_busy = !backups.is_empty() || !restores.is_empty();
        let is_starting = restores
            .iter()
            .any(|restore| restore.is_loaded && clock::now().since(restore.since) < USUAL_START_TIME);
        for backup in backups {
            match backup.state {
                BackupState::Running if backup::has_reported_snapshot(self.context, &backup).await? => {
                    self.accept_snapshot(runner, backup);
                }
                BackupState::Running => backup::await_host(self.context, &backup).await?,
                _ => self.ensure_transfer(runner, backup),
            }
        }
        for restore in restores {
            restore::advance(self.context, &restore.id).await?;
        }
        let has_project_run = points::runs::advance(self.context).await?;
        schedule::start_due(self.context).await?;
        if is_starting {
            return Ok(Wake::Exactly(START_POLL_INTERVAL));
        }
        if is_busy || has_project_run {
            return Ok(Wake::After(BUSY_POLL_INTERVAL));
        }
        Ok(Wake::after_if(has_schedules(self.context).await?, SCHEDULE_INTERVAL))
    }
}

impl BackupsAndRestores<'_> {
    /// Checks a snapshot outside the step, because that takes time. A deployment may wait for it, so no limit applies.
    fn accept_snapshot(&mut self, runner: &mut Runner, backup: BackupRecord) {
        if runner.is_running(&backup.id) {
            return;
        }
        let may_transfer = runner.running_count() < MAX_CONCURRENT_TRANSFERS;
        let id = backup.id.clone();
        self.transfers.insert(id.clone(), backup.state);
        runner.spawn(&id, Box::pin(backup::accept_snapshot(self.context.clone(), backup, may_transfer)));
    }

    /// Starts the transfer that a backup's state requires.
    fn ensure_transfer(&mut self, runner: &mut Runner, backup: BackupRecord) {
        self.transfers.retain(|id, _| runner.is_running(id));
        if let Some(&started_as) = self.transfers.get(&backup.id) {
            // The upload must stop before the deletion starts, or it could write the file again.
            if backup.state == BackupState::Deleting && started_as != BackupState::Deleting {
                runner.cancel(&backup.id);
            }
            return;
        }
        if backup.retry_at > clock::now() {
            return;
        }
        if runner.running_count() >= MAX_CONCURRENT_TRANSFERS {
            return;
        }
        let id = backup.id.clone();
        self.transfers.insert(id.clone(), backup.state);
        runner.spawn(&id, Box::pin(backup::transfer(self.context.clone(), backup)));
    }
}

pub(crate) async fn has_schedules(context: &Context) -> Result<bool, StoreError> {
    Ok(!context.store.records::<records::ScheduleRecord>(Filter::Project(None)).await?.is_empty())
}

/// The age identity of this server, which is created on first use.
pub(crate) async fn identity(context: &Context) -> Result<Identity, ApiError> {
    let _once = context.backups.creating_key.lock().await;
    if let Some(sealed) = context.store.secret(IDENTITY_SECRET).await? {
        let text =
            context.sealer.open(IDENTITY_SECRET, &sealed).map_err(|error| ApiError::internal(&error))?;
        return String::from_utf8_lossy(&text).parse().map_err(|_| StoreError::Corrupt("backup key").into());
    }
    let identity = Identity::generate();
    let sealed = context.sealer.seal(IDENTITY_SECRET, identity.to_string().expose_secret().as_bytes());
    let sealed = sealed.map_err(|error| ApiError::internal(&error))?;
    context.store.put_secret(IDENTITY_SECRET, sealed, clock::now()).await?;
    Ok(identity)
}

/// The identities that decrypt backups: the server's own, and then the imported ones.
pub(crate) async fn identities(context: &Context) -> Result<Vec<Identity>, ApiError> {
    let mut all = vec![identity(context).await?];
    if let Some(sealed) = context.store.secret(IMPORTED_SECRET).await? {
        let text =
            context.sealer.open(IMPORTED_SECRET, &sealed).map_err(|error| ApiError::internal(&error))?;
        all.extend(String::from_utf8_lossy(&text).lines().filter_map(|line| line.parse::<Identity>().ok()));
    }
    Ok(all)
}

/// Returns the writes that dispatch a job to a host.
pub(crate) fn launch(
    context: &Context,
    mut task: Task,
    host: &HostId,
    work: JobKind,
) -> Result<Vec<TaskWrite>, ApiError> {
    if task.details.timeout_ms == 0 {
        task.details.timeout_ms = TIMEOUT.as_secs() * 1000;
    }
    let timeout_ms = task.details.timeout_ms;
    task.host_id = Some(host.clone());
    let start = context
        .services
        .start_task(&task.id, &Job { id: task.id.clone(), log_offset: 0, timeout_ms, work })?;
    Ok(vec![TaskWrite::Create(Box::new(task)), start])
}

/// Returns a host's name, or an error if it cannot run a job.
pub(crate) async fn require_host(context: &Context, id: &HostId) -> Result<String, ApiError> {
    let name = context.store.host(id.as_str()).await?.ok_or(StoreError::Missing("host"))?.name;
    if context.services.live.supports(id, JOBS) {
        return Ok(name);
    }
    match context.services.live.presence(id) {
        Presence::Online => Err(ApiError::conflict(format!(
            "host {name} is reconnecting, or its agent is too old; see muster hosts upgrade"
        ))),
        _ => Err(ApiError::conflict(format!("host {name} is offline"))),
    }
}

/// Returns a task's outcome, if it has finished.
pub(crate) async fn outcome(context: &Context, id: &TaskId) -> Result<Option<Outcome>, StoreError> {
    Ok(match context.store.task(id.clone()).await? {
        Some(task) => task.outcome,
        None => Some(Outcome::failed("its task has expired")),
    })
}

/// The last line of a task's log.
pub(crate) async fn last_line(context: &Context, task: TaskId) -> Result<Option<String>, StoreError> {
    let size = context.store.task(task.clone()).await?.map_or(0, |task| task.log_size);
    let bytes = context.store.task_log(task, size.saturating_sub(4096)).await?;
    let mut line = String::from_utf8_lossy(&bytes).trim_end().lines().next_back().map(str::to_owned);
    if let Some(line) = &mut line {
        host_proto::trim::sanitize_line(line, MAX_TEXT_CHARS);
    }
    Ok(line)
}

/// Returns the error message of a task that did not succeed.
pub(crate) fn failure(outcome: Outcome) -> Option<String> {
    if outcome.status == Status::Succeeded {
        return None;
    }
    Some(outcome.error.unwrap_or_else(|| outcome.status.as_str().replace('_', " ")))
}

pub(crate) async fn project(context: &Context, name: &str) -> Result<ProjectSnapshot, ApiError> {
    let snapshot = context.store.project(name).await?;
    snapshot
        .ok_or_else(|| ApiError::not_found(format!("project {name:?} not found; see muster projects list")))
}

pub(crate) fn invalid(field: &str, detail: impl Into<String>) -> ApiError {
    ApiError::unprocessable(Some(field.to_owned()), detail)
}

/// Reads a setting that holds JSON.
pub(crate) async fn load<T: DeserializeOwned + Default>(
    context: &Context,
    name: &'static str,
) -> Result<T, StoreError> {
    let Some(text) = context.store.setting(name).await? else { return Ok(T::default()) };
    serde_json::from_str(&text).map_err(|_| StoreError::Corrupt(name))
}

pub(crate) async fn save(
    context: &Context,
    name: &'static str,
    value: &(impl Serialize + Sync),
) -> Result<(), StoreError> {
    let text = serde_json::to_string(value).map_err(|_| StoreError::Corrupt(name))?;
    context.store.put_setting(name, text).await
}
