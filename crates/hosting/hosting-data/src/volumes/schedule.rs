//! Backup schedules. After downtime, one backup makes up for all that were missed.

use std::time::Duration;

use hosting_api::volumes::{
    BackupRetention, BackupSchedule, NewBackup, RestoreTestSchedule, SetBackupSchedule,
};
use hosting_model::hosting::ProjectSnapshot;
use hosting_model::schedule::{InvalidSchedule, Schedule};
use hosting_model::service::backup::{BACKUP_HOUR, CONTINUOUS, TEST_HOUR, expand_schedule};
use hosting_store::backups::{Filter, Record};
use model::RunningTime;
use scheduler::Presence;
use scheduler::storage::directories::with_directories;
use scheduler::storage::{MountPoints, declared, mount_points};
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use store::accounts::owners::Kind;
use store::{AuditEntry, RESTORED_AT};

use super::records::{BackupRecord, BackupState, RestoreRecord, ScheduleRecord};
use super::tested::TestRecord;
use super::{backup, continuous, invalid, notify_changed, retention};
use crate::Context;
use hosting::context::scope::require_no_host_access;

const DEFAULT_RETENTION: BackupRetention = BackupRetention { last: 7, daily: 0, weekly: 0, monthly: 0 };
/// How long after its declaration a schedule takes its first backup. A new database initialises meanwhile.
const FIRST_DELAY: Duration = Duration::from_mins(1);
/// How long a due backup waits for other work on its project.
const MAX_WAIT: Duration = Duration::from_hours(1);

/// Adds or replaces a volume's schedule.
pub(super) async fn set(
    context: &Context,
    mut request: SetBackupSchedule,
    entry: AuditEntry,
) -> Result<BackupSchedule, ApiError> {
    if request.cron == CONTINUOUS {
        return Err(invalid(
            "cron",
            "for a continuous backup, add `x-muster: {backup: continuous}` to the service, and deploy",
        ));
    }
    request.cron = expand_schedule(&request.cron, BACKUP_HOUR);
    let restore_test = request.restore_test.map(checked_test).transpose()?;
    let schedule = Schedule::parse(&request.cron, request.time_zone.as_deref()).map_err(|error| {
        invalid(
            if matches!(error, InvalidSchedule::Expression(_)) { "cron" } else { "time_zone" },
            error.to_string(),
        )
    })?;
    schedule.next(entry.at).ok_or_else(|| invalid("cron", "the cron expression never matches"))?;
    let retention = request.retention.unwrap_or(DEFAULT_RETENTION);
    if retention == BackupRetention::default() {
        return Err(invalid("retention", "the retention must keep at least one backup"));
    }
    let options = backup::resolve(request.options, Default::default())?;
    let _changes = context.backups.changes.lock().await;
    backup::target_location(context, options.target.as_deref().unwrap_or_default()).await?;
    let snapshot = with_directories(&super::project(context, &request.project).await?);
    let volume = backup::find_volume(&snapshot, &request.volume, options.mode)?.spec.name.clone();
    if scheduler::restore::base_name(&volume) != volume
        || backup::find_volume(&snapshot, &volume, options.mode).is_err()
    {
        return Err(invalid(
            "volume",
            "a replaced volume, or one that is on several hosts, can be backed up only on demand",
        ));
    }
    backup::require_commands(&snapshot, &volume, &options)?;
    let time_zone = request.time_zone.unwrap_or_else(|| "UTC".to_owned());
    let record = ScheduleRecord {
        project: snapshot.project.name.clone(),
        covered: mount_points(&snapshot, &volume),
        volume,
        cron: request.cron,
        time_zone,
        retention,
        options,
        checked_at: entry.at.0,
        set_at: entry.at.0,
        lost_at: context.history.lost_at(),
        declared_by: None,
        starts_early: false,
        max_log_mib: None,
        restore_test,
    };
    let mut view = record.view(&snapshot);
    view.warnings.extend(declared(&snapshot).get(&record.volume).map(|it| {
        format!(
            "this replaces x-muster.backup of {}, with its restore test, until muster volumes unschedule {}",
            it.service,
            record.id()
        )
    }));
    let entry = entry.with(None, Some(serde_json::json!(view)));
    context.store.put_record(record.clone(), Vec::new(), Some(entry), clock::now()).await?;
    notify_changed(context, &record.project);
    Ok(view)
}

fn checked_test(test: RestoreTestSchedule) -> Result<RestoreTestSchedule, ApiError> {
    let cron = expand_schedule(&test.cron, TEST_HOUR);
    Schedule::parse(&cron, None).map_err(|error| invalid("restore_test.cron", error.to_string()))?;
    test.check.iter().try_for_each(|it| backup::check_command("restore_test.check", it))?;
    Ok(RestoreTestSchedule { cron, ..test })
}

/// Whether a due backup should wait, because it would fail only for the moment.
async fn must_wait(
    context: &Context,
    snapshot: &ProjectSnapshot,
    record: &ScheduleRecord,
) -> Result<bool, ApiError> {
    if backup::is_lost(snapshot, &record.volume)
        || context.store.active_move(&record.project).await?.is_some()
    {
        return Ok(true);
    }
    if let Some(volume) = scheduler::storage::primary_copy(snapshot, &record.volume)
        && crate::lost_hosts::may_be_empty(context, &volume.host_id).await?
    {
        return Ok(true);
    }
    if record.declared_by.is_none() {
        return Ok(false);
    }
    let backups: Vec<BackupRecord> = context.store.records(Filter::Active).await?;
    let restores: Vec<RestoreRecord> = context.store.records(Filter::Active).await?;
    let is_running = |it: &BackupRecord| {
        (&it.project, &it.volume, it.state) == (&record.project, &record.volume, BackupState::Running)
    };
    Ok(snapshot.deployment.is_some()
        || backups.iter().any(is_running)
        || restores.iter().any(|it| it.project == record.project))
}

/// Whether a lasting backup has begun since the schedule was set.
async fn has_backup(context: &Context, record: &ScheduleRecord) -> Result<bool, ApiError> {
    let backups: Vec<BackupRecord> =
        context.store.records(Filter::Project(Some(record.project.clone()))).await?;
    Ok(backups.iter().any(|it| {
        it.volume == record.volume
            && it.started_at().0 >= record.set_at
            && it.is_restorable()
            && !it.temporary
            && Some(&it.target) == record.options.target.as_ref()
    }))
}

/// Starts the backups that are due. One that cannot start is recorded and reported as failed.
pub(super) async fn start_due(context: &Context) -> Result<(), ApiError> {
    for record in context.store.records::<ScheduleRecord>(Filter::Project(None)).await? {
        let now = clock::now();
        let Some(schedule) = record.schedule() else { continue };
        let check = move |it: &mut ScheduleRecord| {
            it.checked_at = now.0;

            it.starts_early = false;
            true
        };
        let occurrence = schedule.next(RunningTime(record.checked_at)).filter(|at| *at <= now);
        let first = Some(RunningTime(record.set_at).after(FIRST_DELAY))
            .filter(|at| record.starts_early && *at <= now);
        let base = continuous::needs_base(context, &record).await?.then_some(now);
        let Some(due_at) = occurrence.or(first).or(base) else { continue };
        let object = format!("volume/{}", record.id());
        let Some(snapshot) = context.store.project(&record.project).await? else {
            let entry = AuditEntry::system(now, "backup-schedule.delete", object);
            context.store.delete_record::<ScheduleRecord>(&record.id(), Some(entry)).await?;
            continue;
        };
        let snapshot = with_directories(&snapshot);
        let mut copies = snapshot.volumes.iter().filter(|it| it.spec.name == record.volume);
        if copies.any(|it| context.services.live.presence(&it.host_id) == Presence::Awaited) {
            continue;
        }
        if now.since(due_at) < MAX_WAIT && must_wait(context, &snapshot, &record).await? {
            continue;
        }
        if occurrence.or(base).is_none() && has_backup(context, &record).await? {
            context.store.change_record(&record.id(), None, check).await?;
            continue;
        }
        let is_declared = record.declared_by.is_some();
        let covered = if is_declared { MountPoints::new() } else { mount_points(&snapshot, &record.volume) };
        let (id, entry) = (record.id(), AuditEntry::system(now, "backup.start", object));
        let request = NewBackup { project: record.project, volume: record.volume, options: record.options };
        let started = async {
            if !is_declared && request.options.dump_command.is_some() {
                check_owner(context, &id, &request.project).await?;
            }
            backup::start(context, request.clone(), entry.clone(), true).await
        };
        if let Err(error) = started.await {
            let (state, error, finished_at) =
                (BackupState::Failed, Some(error.detail().to_owned()), Some(now.0));
            let failed = BackupRecord {
                state,
                error,
                finished_at,
                ..backup::record(context, &request, &entry, true)?
            };
            context.store.put_record(failed.clone(), Vec::new(), None, now).await?;
            backup::report_failure(context, &failed).await?;
            notify_changed(context, &failed.project);
        }
        let finish = move |it: &mut ScheduleRecord| {
            it.covered.extend(covered.iter().cloned());
            check(it)
        };
        context.store.change_record(&id, None, finish).await?;
    }
    Ok(())
}

/// A schedule's command runs only where its owner may run commands.
async fn check_owner(context: &Context, id: &str, project: &str) -> Result<(), ApiError> {
    let owner = context.store.owner(Kind::BACKUP_SCHEDULE, id.to_owned()).await?;
    let Some(owner) = owner else { return Ok(()) };
    let caller =
        Caller::unattended(owner.name, owner.scope, Vec::new()).map_err(|it| ApiError::internal(&it))?;
    require_no_host_access(&context.store, &caller, project).await
}

/// Deletes the expired backups of the volume that `newest` belongs to.
pub(super) async fn apply_retention(context: &Context, newest: &BackupRecord) -> Result<(), ApiError> {
    let schedule =
        context.store.record::<ScheduleRecord>(&format!("{}/{}", newest.project, newest.volume)).await?;
    let Some(schedule) = schedule.filter(|_| context.history.frozen_since().is_none()) else { return Ok(()) };
    let mut backups: Vec<BackupRecord> =
        context.store.records(Filter::Project(Some(schedule.project))).await?;
    // A restored schedule may keep less than the lost one did, so it spares earlier backups until it is set again.
    let lost_at = context.history.lost_at();
    backups
        .retain(|it| it.volume == schedule.volume && (schedule.lost_at == lost_at || it.lost_at == lost_at));
    // Earlier releases recorded only the time of a restore.
    let restored_at = context.store.setting(RESTORED_AT).await?.and_then(|it| it.parse::<i64>().ok());
    let since = restored_at.filter(|at| lost_at.is_none() && *at > schedule.set_at).unwrap_or(i64::MIN);
    // A backup that is dated in the future would displace every new one.
    let period = since..=clock::wall().after(Duration::from_mins(10)).0;
    let backups: Vec<_> = backups.iter().filter(|it| period.contains(&it.created_at)).collect();
    let tests: Vec<TestRecord> = context.store.records(Filter::Active).await?;
    let mut expired = retention::expired(&backups, schedule.retention);
    expired.retain(|backup| tests.iter().all(|it| it.backup != backup.id));
    for expired in expired {
        let entry = AuditEntry::system(clock::now(), "backup.expire", format!("backup/{}", expired.id));
        // The trash guards against a retention that was lowered by mistake. Were it to keep every rotated backup, a
        // frequent schedule would fill the target.
        let deleted = match expired.started_at().0 <= schedule.set_at {
            true => backup::delete(context, expired, entry).await,
            false => backup::purge(context, expired, entry).await,
        };
        if let Err(error) = deleted {
            tracing::info!(
                backup = expired.id,
                "keeping an expired backup until the next one: {}",
                error.detail()
            );
        }
    }
    Ok(())
}
