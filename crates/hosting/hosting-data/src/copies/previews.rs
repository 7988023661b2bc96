//! Copies production's databases into previews. An isolated copy is masked, checked and then dumped, so that no old row
//! survives in a table's files or its log. Previews load those dumps before their first deployment.

use std::time::Duration;

use host_proto::id::TaskId;
use host_proto::task::QuotingFailure;
use host_proto::task::Status;
use hosting_api::volumes::{BackupMode, BackupOptions, NewRestore, SERVER_TARGET};
use hosting_core::services::deploy::ValidatedDeployment;
use hosting_model::database::differing_name;
use hosting_model::hosting::copy::{CopyRecord, CopyState, Purpose};
use hosting_model::hosting::{ProjectSnapshot, Task, TaskKind};
use hosting_model::states::{BackupState, RestoreState};
use hosting_store::backups::Filter;
use hosting_store::tasks::TaskWrite;
use model::RunningTime;
use scheduler::copy::preview::{is_copied, masking_copy, masking_job, receivers};
use scheduler::storage::directories::with_directories;
use scheduler::storage::{current_release, database_in};
use server_base::clock;
use server_base::http::problem::ApiError;
use store::{AuditEntry, StoreError};

use super::reasons::Failure;
use super::steps::{Next, Run};
use super::{all_hosts, audit_entry, author, data, mask_check, new_record, queue};
use crate::volumes::backup::{self, Need, Trigger};
use crate::volumes::records::{BackupRecord, RestoreRecord};
use crate::volumes::restore;
use crate::{Context, volumes};

/// For how long new previews get the same dumps.
const MAX_AGE: Duration = Duration::from_hours(24);
/// For how long outdated dumps stay, for the previews that have waited for them.
const GRACE: Duration = Duration::from_mins(10);

/// How far a preview is with its data.
#[derive(Debug)]
pub enum Filling {
    Pending,
    /// It has the data of `taken_at`.
    Done {
        taken_at: RunningTime,
        masking_task: Option<TaskId>,
    },
    Failed(String),
    /// Another attempt may succeed.
    Interrupted(String),
}

/// Returns the ID of a copy of a project's databases for its previews, and starts one unless a current one exists.
pub async fn copy_for_previews(
    context: &Context,
    project: &str,
    masking_job: Option<String>,
    public_columns: Vec<String>,
    created_by: &str,
) -> Result<String, ApiError> {
    let snapshot = context.services.project_or_empty(project).await?;
    let hosts = all_hosts(context, &snapshot).await?;
    let blueprint = masking_copy(&snapshot, &hosts, masking_job.as_deref())
        .map_err(|refusal| ApiError::conflict(refusal.to_string()))?;
    let purpose = Purpose::PreviewData { masking_job, public_columns };
    for record in context.store.records::<CopyRecord>(Filter::Active).await? {
        if record.project == project && record.purpose == purpose && is_current(&record, &snapshot) {
            return Ok(record.id);
        }
    }
    let record = new_record(context, project, purpose, created_by)?;
    let entry = AuditEntry::system(record.created_at, "preview-data.start", format!("project/{project}"));
    Ok(queue(context, record, blueprint, None, entry).await?.id)
}

/// A later release may have another schema, or mask more.
fn is_current(record: &CopyRecord, production: &ProjectSnapshot) -> bool {
    if !matches!(record.state, CopyState::Running | CopyState::Passed) || record.is_unchecked() {
        return false;
    }
    let mut releases = production.services.iter().filter_map(|service| current_release(production, service));
    clock::now().since(record.created_at) < MAX_AGE
        && releases.all(|release| release.created_at <= record.created_at)
}

/// Whether previews may still load the dumps of a finished copy.
pub(super) async fn is_kept(context: &Context, record: &CopyRecord) -> Result<bool, StoreError> {
    if !record.is_for_previews() || record.state != CopyState::Passed {
        return Ok(false);
    }
    if record.finished_at.is_some_and(|at| clock::now().since(at) < GRACE) {
        return Ok(true);
    }
    Ok(context
        .store
        .project(&record.project)
        .await?
        .is_some_and(|production| is_current(record, &production)))
}

/// The last step of a copy for previews.
pub(super) async fn mask_and_dump(
    run: &mut Run<'_>,
    job: Option<String>,
    public_columns: &[String],
) -> Result<Next, ApiError> {
    let Some(job) = job else { return dump(run).await };
    if let Some(next) = mask_check::sample(run, public_columns).await? {
        return Ok(next);
    }
    let Some(task) = run.record.task.clone() else {
        run.record.task = Some(start_masking(run, &job).await?);
        return Ok(Next::Wait);
    };
    let Some(outcome) = volumes::outcome(run.context, &task).await? else { return Ok(Next::Wait) };
    match outcome.status {
        Status::Succeeded => match mask_check::search(run, public_columns).await? {
            Some(next) => Ok(next),
            None => dump(run).await,
        },
        Status::Lost => Ok(Next::Interrupt(Failure::Masking { job, task })),
        _ => Ok(Next::Fail(Failure::Masking { job, task })),
    }
}

async fn start_masking(run: &Run<'_>, name: &str) -> Result<TaskId, ApiError> {
    let (service, job) =
        masking_job(run.original, name).map_err(|refusal| ApiError::conflict(refusal.to_string()))?;
    let id = hosting_core::services::tasks::new_id()?;
    let names = [run.layout.name.as_str(), service, ""];
    let mut task = Task::new(id.clone(), TaskKind::OneOff, names, &author(run.record), clock::now());
    task.details.timeout_ms = job.timeout_ms;
    task.details.command.clone_from(&job.command);
    let create = vec![TaskWrite::Create(Box::new(task))];
    run.context.services.write_tasks(&run.layout.name, create, Vec::new()).await?;
    Ok(id)
}

async fn dump(run: &Run<'_>) -> Result<Next, ApiError> {
    let project = &run.layout.name;
    let dumps: Vec<BackupRecord> = run.context.store.records(Filter::Project(Some(project.clone()))).await?;
    for volume in restored_volumes(run).await? {
        match dumps.iter().find(|dump| dump.volume == volume) {
            Some(dump) if dump.is_restorable() => {}
            Some(dump) if matches!(dump.state, BackupState::Running | BackupState::Uploading) => {
                return Ok(Next::Wait);
            }
            Some(dump) => {
                return Ok(Next::Fail(Failure::Backup { volume, cause: dump.error().unwrap_or_default() }));
            }
            None => {
                let target = Some(SERVER_TARGET.to_owned());
                let need = Need::Named(BackupOptions {
                    mode: Some(BackupMode::Dump),
                    target,
                    ..BackupOptions::default()
                });
                let entry = audit_entry(run.record, "backup.create");
                backup::start(run.context, project, &volume, need, entry, Trigger::IsolatedCopy).await?;
                return Ok(Next::Wait);
            }
        }
    }
    Ok(Next::Pass)
}

pub(super) async fn restored_volumes(run: &Run<'_>) -> Result<Vec<String>, ApiError> {
    let restores: Vec<RestoreRecord> =
        run.context.store.records(Filter::Project(Some(run.layout.name.clone()))).await?;
    let volumes: Vec<_> =
        restores.into_iter().flat_map(|restore| restore.items).map(|item| item.volume).collect();
    if volumes.is_empty() {
        let project = &run.record.project;
        return Err(ApiError::conflict(format!(
            "no database of {project} has a volume to itself, so none can be dumped"
        )));
    }
    Ok(volumes)
}

/// Takes the next step in loading the dumps of the copy `id` into a preview, whose first deployment is `request`.
pub async fn fill_preview(
    context: &Context,
    name: &str,
    id: &str,
    request: &ValidatedDeployment,
    entry: &AuditEntry,
) -> Result<Filling, ApiError> {
    let record: CopyRecord = context.store.record(id).await?.ok_or(StoreError::Missing("copy"))?;
    // A container's output can quote data from before the masking.
    let error = QuotingFailure::without_output(record.error.as_deref().unwrap_or_default()).to_owned();
    match record.state {
        CopyState::Running => return Ok(Filling::Pending),
        CopyState::Failed => return Ok(Filling::Failed(error)),
        CopyState::Cancelled => return Ok(Filling::Interrupted(error)),
        CopyState::Passed => {}
    }
    let preview = context.services.project_or_empty(name).await?;
    if preview.services.is_empty() {
        let blueprint = receivers(context.services.plan(name, request).await?.proposal());
        if blueprint.current.is_empty() {
            return Ok(Filling::Failed("the commit has no database to load it into".to_owned()));
        }
        context.services.create_copy(name, blueprint, Some(request), entry).await?;
        return Ok(Filling::Pending);
    }
    if preview.deployment.is_some() {
        return Ok(Filling::Pending);
    }
    let restores: Vec<RestoreRecord> = context.store.records(Filter::Project(Some(name.to_owned()))).await?;
    let Some(restore) = restores.first() else {
        return start_restore(context, &preview, &record, entry).await;
    };
    let error = QuotingFailure::without_output(restore.error.as_deref().unwrap_or_default()).to_owned();
    Ok(match restore.state {
        RestoreState::Succeeded => Filling::Done { taken_at: record.created_at, masking_task: record.task },
        RestoreState::Failed if restore.was_interrupted => Filling::Interrupted(error),
        RestoreState::Failed => Filling::Failed(error),
        RestoreState::Starting => {
            data::start_loaders(context, &preview, restore, entry).await?;
            Filling::Pending
        }
        _ => Filling::Pending,
    })
}

async fn start_restore(
    context: &Context,
    preview: &ProjectSnapshot,
    record: &CopyRecord,
    entry: &AuditEntry,
) -> Result<Filling, ApiError> {
    let copy = record.layout.as_ref().ok_or(StoreError::Missing("copy"))?;
    let dumps: Vec<BackupRecord> = context.store.records(Filter::Project(Some(copy.name.clone()))).await?;
    if dumps.is_empty() || !dumps.iter().all(BackupRecord::is_restorable) {
        return Ok(Filling::Interrupted("the copy has expired".to_owned()));
    }
    let production = with_directories(&context.services.project_or_empty(&record.project).await?);
    if let Some(mismatch) = dumps.iter().find_map(|dump| mismatch(&production, preview, dump)) {
        return Ok(Filling::Failed(mismatch));
    }
    let backups = dumps.into_iter().map(|dump| dump.id).collect();
    let request =
        NewRestore { backups, project: Some(preview.project.name.clone()), ..NewRestore::default() };
    restore::start(context, request, entry.clone()).await?;
    Ok(Filling::Pending)
}

/// Why a preview's app would not find the data of a dump.
fn mismatch(production: &ProjectSnapshot, preview: &ProjectSnapshot, dump: &BackupRecord) -> Option<String> {
    let volume = restore::destination(preview, dump);
    if !is_copied(preview, &volume) {
        return Some(format!(
            "the commit has no database on {volume}, where production has one; keep that volume's name"
        ));
    }
    let container = |project: &ProjectSnapshot| {
        Some(current_release(project, database_in(project, &volume)?.service)?.spec.container.clone())
    };
    let variable = differing_name(&container(production)?, &container(preview)?)?;
    Some(format!("the copy keeps the database's name, so {variable} must be the same as in production"))
}
