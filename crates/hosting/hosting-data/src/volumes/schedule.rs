//! Runs backup schedules. After downtime, one backup makes up for all that were missed.

pub(super) mod change;

use std::time::Duration;

use hosting::context::scope::require_no_host_access;
use hosting_api::volumes::{BackupMode, BackupOptions, NewBackup};
use hosting_model::hosting::ProjectSnapshot;
use hosting_store::backups::{Filter, Record};
use model::RunningTime;
use scheduler::Presence;
use scheduler::storage::directories::with_directories;
use scheduler::storage::{MountPoints, mount_points};
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use store::AuditEntry;
use store::accounts::owners::Kind;

use super::backup::{Need, Trigger};
use super::records::{BackupFailure, BackupRecord, BackupState, RestoreRecord, ScheduleRecord};
use super::tested::TestRecord;
use super::{backup, continuous, declared, lines, notify_changed, points, retention, room};
use crate::Context;

/// How long after its declaration a schedule takes its first backup. A new database initialises meanwhile.
const FIRST_DELAY: Duration = Duration::from_mins(1);
/// How long a due backup waits for other work on its project.
const MAX_WAIT: Duration = Duration::from_hours(1);
const MIN_EMPTY_DELAY: Duration = Duration::from_mins(2);
/// Backups that are due within this time belong to one round.
const ROUND: Duration = Duration::from_secs(10);
/// A default backup is tried again once in this time.
const RETRY_PERIOD: Duration = Duration::from_hours(12);

/// Whether a due backup should wait, because it would fail only for the moment.
async fn must_wait(
    context: &Context,
    snapshot: &ProjectSnapshot,
    record: &ScheduleRecord,
) -> Result<bool, ApiError> {
    if backup::is_lost(snapshot, &record.volume) {
        return Ok(true);
    }
    if context.store.active_move(&record.project).await?.is_some() {
        return Ok(true);
    }
    if let Some(volume) = scheduler::storage::primary_copy(snapshot, &record.volume)
        && crate::lost_hosts::may_be_empty(context, &volume.host_id).await?
    {
        return Ok(true);
    }
    let backups: Vec<BackupRecord> = context.store.records(Filter::Active).await?;
    let restores: Vec<RestoreRecord> = context.store.records(Filter::Active).await?;
    let is_backing_up = backups.iter().any(|backup| backup.is_running_for(&record.project, &record.volume));
    let is_restoring = restores.iter().any(|restore| restore.project == record.project);
    // A declaration or a base is due as soon as the data changes, which a deployment may be doing.
    let follows_data = record.declared_by.is_some() || record.max_log_mib.is_some();
    if record.is_default && is_host_busy(snapshot, record, &backups) {
        return Ok(true);
    }
    Ok(is_backing_up || is_restoring || (follows_data && snapshot.deployment.is_some()))
}

/// Whether files that are due at a time must wait for a database of their project. Copied first, they could lack the
/// file of a row in its dump.
async fn awaits_database(
    context: &Context,
    snapshot: &ProjectSnapshot,
    record: &ScheduleRecord,
    due_at: RunningTime,
) -> Result<bool, ApiError> {
    let schedules: Vec<ScheduleRecord> =
        context.store.records(Filter::Project(Some(record.project.clone()))).await?;
    if points::is_database(snapshot, &record.volume, &schedules) {
        return Ok(false);
    }
    let backups: Vec<BackupRecord> = context.store.records(Filter::Active).await?;
    // A log has the state for any time of the files.
    for other in schedules.iter().filter(|other| other.max_log_mib.is_none()) {
        if !points::is_database(snapshot, &other.volume, &schedules) {
            continue;
        }
        let is_running = backups.iter().any(|backup| backup.is_running_for(&other.project, &other.volume));
        if is_running || due(context, other, due_at.after(ROUND)).await?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether another default backup is running on a volume's host. All of them are due at once, and would slow its apps down.
fn is_host_busy(snapshot: &ProjectSnapshot, record: &ScheduleRecord, active: &[BackupRecord]) -> bool {
    let Some(volume) = scheduler::storage::primary_copy(snapshot, &record.volume) else { return false };
    let running = active.iter().filter(|backup| backup.is_default && backup.state == BackupState::Running);
    running.filter_map(|backup| backup.task.as_ref()).any(|task| task.host == volume.host_id)
}

/// Whether a lasting backup has begun since a time.
async fn has_backup(
    context: &Context,
    snapshot: &ProjectSnapshot,
    record: &ScheduleRecord,
    since: RunningTime,
) -> Result<bool, ApiError> {
    let backups: Vec<BackupRecord> =
        context.store.records(Filter::Project(Some(record.project.clone()))).await?;
    let target = record.options.target.as_ref();
    let data_set = lines::data_set_of(snapshot, &record.volume);
    Ok(backups
        .iter()
        .filter(|backup| backup.volume == record.volume && Some(&backup.target) == target)
        .filter(|backup| {
            backup.is_restorable()
                && !backup.is_empty()
                && !backup.temporary
                && lines::holds(backup, data_set.as_ref())
        })
        .any(|backup| backup.started_at() >= since))
}

/// Makes a backup due where a restore has brought the data of another volume, project or server, which no backup of this
/// volume has. The project's files get one too, or it could not return to that data as a whole.
pub(super) async fn protect_new_data(context: &Context, restore: &RestoreRecord) -> Result<(), ApiError> {
    let mut new = Vec::new();
    // An undo returns to the data that the earlier backups are of.
    for item in restore.items.iter().filter(|_| restore.undoes.is_none()) {
        let backup: Option<BackupRecord> = context.store.record(&item.backup).await?;
        let lasting = backup.filter(|backup| !backup.is_import);
        if lasting.is_none_or(|backup| backup.project != restore.project || backup.volume != item.volume) {
            new.push(item.volume.clone());
        }
    }
    if new.is_empty() {
        return Ok(());
    }
    let now = clock::now();
    let schedules: Vec<ScheduleRecord> =
        context.store.records(Filter::Project(Some(restore.project.clone()))).await?;
    for schedule in schedules {
        if new.contains(&schedule.volume) || schedule.options.mode == Some(BackupMode::Live) {
            let make_due = move |stored: &mut ScheduleRecord| {
                stored.new_data_at = Some(now);
                true
            };
            context.store.change_record(&schedule.id(), None, make_due).await?;
        }
    }
    Ok(())
}

/// Makes another backup due, because a scan has found this one unusable. The delay lets the scan finish, so that it can
/// find a backup that stands in, and so that a project's dumps and files are taken in one round.
pub(super) async fn replace_lost(context: &Context, lost: &BackupRecord) -> Result<(), ApiError> {
    let id = format!("{}/{}", lost.project, lost.volume);
    let Some(schedule) = context.store.record::<ScheduleRecord>(&id).await? else { return Ok(()) };
    let backups: Vec<BackupRecord> =
        context.store.records(Filter::Project(Some(lost.project.clone()))).await?;
    if !needs_replacement(&schedule, lost, &backups) {
        return Ok(());
    }
    let due_at = clock::now().after(FIRST_DELAY);
    let make_due = move |stored: &mut ScheduleRecord| {
        stored.retry_at = Some(due_at);
        true
    };
    context.store.change_record(&id, None, make_due).await?;
    Ok(())
}

/// Whether a lost backup was the latest at its schedule's target. `backups` are those of its project.
fn needs_replacement(schedule: &ScheduleRecord, lost: &BackupRecord, backups: &[BackupRecord]) -> bool {
    // A continuous schedule takes a base whenever it has none.
    if schedule.max_log_mib.is_some() {
        return false;
    }
    // A service stops only at the times that someone has chosen.
    if schedule.options.mode == Some(BackupMode::Stop) || (lost.may_stop && lost.mode == BackupMode::Stop) {
        return false;
    }
    let counts = |backup: &BackupRecord| {
        let is_at_target = schedule.options.target.as_ref() == Some(&backup.target);
        backup.volume == schedule.volume && is_at_target && backup.is_on_line() && lines::is_lasting(backup)
    };
    // One that is still being verified comes here itself if it is lost.
    let is_usable = |backup: &BackupRecord| backup.is_restorable() || backup.state == BackupState::Verifying;
    let is_superseded =
        backups.iter().any(|other| counts(other) && is_usable(other) && other.created_at > lost.created_at);
    // A file without a host is one that a scan has found and could not read.
    counts(lost) && !lost.host.is_empty() && !is_superseded
}

/// Replaces a default backup that has failed by one more attempt, and returns whether it did. Deployments and restores do
/// not wait for it, so one of them may have been the cause.
pub(super) async fn retry_default(context: &Context, failed: &BackupRecord) -> Result<bool, ApiError> {
    if !failed.is_default {
        return Ok(false);
    }
    if failed.found_nothing() {
        return look_again(context, failed).await.map(|()| false);
    }
    let now = clock::now();
    let retry = move |schedule: &mut ScheduleRecord| {
        let is_first_failure = schedule.retry_at.is_none_or(|last| now.since(last) > RETRY_PERIOD);
        if is_first_failure {
            schedule.retry_at = Some(now.after(FIRST_DELAY));
        }
        is_first_failure
    };
    let schedule = format!("{}/{}", failed.project, failed.volume);
    if context.store.change_record(&schedule, None, retry).await?.is_none() {
        return Ok(false);
    }
    tracing::info!(backup = failed.id, "trying a backup again: {}", failed.error().unwrap_or_default());
    let entry = AuditEntry::system(now, "backup.expire", format!("backup/{}", failed.id));
    backup::purge(context, failed, entry).await.map(|()| true)
}

/// A new app's volume is empty until its first upload, which must not wait for the night. The attempts get rarer as the
/// volume ages, and only the latest stays on record.
pub(super) async fn look_again(context: &Context, empty: &BackupRecord) -> Result<(), ApiError> {
    let backups: Vec<BackupRecord> =
        context.store.records(Filter::Project(Some(empty.project.clone()))).await?;
    if !empty.is_still_empty(&backups) {
        return Ok(());
    }
    let now = clock::now();
    let schedule_attempt = move |schedule: &mut ScheduleRecord| {
        schedule.retry_at = Some(now.after((now.since(schedule.set_at) / 2).max(MIN_EMPTY_DELAY)));
        true
    };
    context
        .store
        .change_record(&format!("{}/{}", empty.project, empty.volume), None, schedule_attempt)
        .await?;
    for earlier in backups.iter().filter(|other| other.volume == empty.volume && other.id != empty.id) {
        let was_empty =
            earlier.is_empty() || (earlier.state == BackupState::Failed && earlier.found_nothing());
        if earlier.is_default && was_empty && earlier.deployment.is_none() {
            let entry = AuditEntry::system(now, "backup.expire", format!("backup/{}", earlier.id));
            backup::purge(context, earlier, entry).await?;
        }
    }
    Ok(())
}

/// Starts the backups that are due. One that cannot start is recorded and reported as failed.
pub(super) async fn start_due(context: &Context) -> Result<(), ApiError> {
    if context.history.is_drill() {
        return Ok(());
    }
    let mut schedules: Vec<ScheduleRecord> = context.store.records(Filter::Project(None)).await?;
    // Files that have waited for a dump get their turn before the next one begins.
    schedules.sort_by_key(|record| record.options.mode == Some(BackupMode::Dump));
    for record in schedules {
        start_if_due(context, &record).await?;
    }
    Ok(())
}

/// A backup that a schedule asks for.
struct Due {
    since: RunningTime,
    /// Set for an early first backup or another attempt. Any other backup since then can stand in for it.
    stand_in_since: Option<RunningTime>,
    trigger: Trigger,
}

async fn due(context: &Context, record: &ScheduleRecord, now: RunningTime) -> Result<Option<Due>, ApiError> {
    let Some(schedule) = record.schedule() else { return Ok(None) };
    let needed = continuous::needed_backup(context, record).await?;
    if let Some(occurrence) = schedule.next(record.checked_at)
        && occurrence <= now
    {
        return Ok(Some(Due { since: occurrence, stand_in_since: None, trigger: Trigger::Schedule }));
    }
    if let Some(since) = record.new_data_at {
        let stand_in_since = needed.is_none().then_some(since);
        return Ok(Some(Due { since, stand_in_since, trigger: Trigger::Schedule }));
    }
    if let Some(since) = record.retry_at.filter(|at| record.checked_at < *at && *at <= now) {
        return Ok(Some(Due { since, stand_in_since: Some(record.checked_at), trigger: Trigger::Schedule }));
    }
    let first_at = record.set_at.after(FIRST_DELAY);
    if record.starts_early && first_at <= now {
        return Ok(Some(Due {
            since: first_at,
            stand_in_since: needed.is_none().then_some(record.set_at),
            trigger: Trigger::Schedule,
        }));
    }
    Ok(needed.map(|trigger| Due { since: now, stand_in_since: None, trigger }))
}

async fn start_if_due(context: &Context, record: &ScheduleRecord) -> Result<(), ApiError> {
    let now = clock::now();
    let Some(due) = due(context, record, now).await? else { return Ok(()) };
    let object = format!("volume/{}", record.id());
    let Some(snapshot) = context.store.project(&record.project).await? else {
        let entry = AuditEntry::system(now, "backup-schedule.delete", object);
        context.store.delete_record::<ScheduleRecord>(&record.id(), Some(entry)).await?;
        return Ok(());
    };
    // Replicas can spread to other hosts without a change to their project.
    if record.is_default && declared::schedule_of(context, &snapshot, &record.volume).await?.is_none() {
        return Ok(declared::mirror(context, &record.project).await?);
    }
    let snapshot = with_directories(&snapshot);
    // A host that is still expected to reconnect is no reason to report a failed backup.
    let mut copies = snapshot.volumes.iter().filter(|volume| volume.spec.name.is_live_named(&record.volume));
    if copies.any(|volume| context.services.live.presence(&volume.host_id) == Presence::Awaited) {
        return Ok(());
    }
    if now.since(due.since) < MAX_WAIT && must_wait(context, &snapshot, record).await? {
        return Ok(());
    }
    if now.since(due.since) < MAX_WAIT && awaits_database(context, &snapshot, record, due.since).await? {
        return Ok(());
    }
    if let Some(since) = due.stand_in_since
        && has_backup(context, &snapshot, record, since).await?
    {
        return mark_handled(context, record, MountPoints::new(), now).await;
    }
    if now.since(due.since) < MAX_WAIT && room::make(context, record).await? == room::Room::BeingFreed {
        return Ok(());
    }
    let entry = AuditEntry::system(now, "backup.start", object);
    let request = NewBackup {
        project: record.project.clone(),
        volume: record.volume.clone(),
        options: record.options.clone(),
    };
    let started = match check_owner(context, record).await {
        Ok(()) => {
            let as_scheduled = if record.is_default {
                Need::Default(record.options.mode.unwrap_or_default())
            } else {
                Need::Named(BackupOptions::default())
            };
            backup::start(context, &record.project, &record.volume, as_scheduled, entry.clone(), due.trigger)
                .await
        }
        Err(error) => Err(error),
    };
    if let Err(error) = started {
        record_failed_start(context, &request, &entry, due.trigger, error).await?;
    }
    let is_declared = record.declared_by.is_some();
    let covered = if is_declared { MountPoints::new() } else { mount_points(&snapshot, &record.volume) };
    mark_handled(context, record, covered, now).await
}

async fn record_failed_start(
    context: &Context,
    request: &NewBackup,
    entry: &AuditEntry,
    trigger: Trigger,
    error: ApiError,
) -> Result<(), ApiError> {
    let failed = BackupRecord {
        state: BackupState::Failed,
        failure: Some(BackupFailure::NotStarted(Box::new(error))),
        finished_at: Some(entry.at),
        ..backup::record(context, request, entry, trigger)?
    };
    context.store.put_record(failed.clone(), Vec::new(), None, entry.at).await?;
    backup::report_failure(context, &failed).await?;
    notify_changed(context, &failed.project);
    Ok(())
}

async fn mark_handled(
    context: &Context,
    record: &ScheduleRecord,
    covered: MountPoints,
    now: RunningTime,
) -> Result<(), ApiError> {
    let mark = move |stored: &mut ScheduleRecord| {
        stored.covered.extend(covered.iter().cloned());
        stored.checked_at = now;
        stored.starts_early = false;
        stored.new_data_at = stored.new_data_at.filter(|at| *at > now);
        true
    };
    context.store.change_record(&record.id(), None, mark).await?;
    Ok(())
}

/// A schedule's command runs only where its owner may run commands.
async fn check_owner(context: &Context, record: &ScheduleRecord) -> Result<(), ApiError> {
    let has_own_command = record.declared_by.is_none() && record.options.dump_command.is_some();
    if !has_own_command {
        return Ok(());
    }
    let owner = context.store.owner(Kind::BACKUP_SCHEDULE, record.id()).await?;
    let Some(owner) = owner else { return Ok(()) };
    let caller = Caller::unattended(owner.name, owner.scope, Vec::new())
        .map_err(|error| ApiError::internal(&error))?;
    require_no_host_access(&context.store, &caller, &record.project).await
}

/// Deletes the expired backups of the volume that `newest` belongs to.
pub(super) async fn apply_retention(context: &Context, newest: &BackupRecord) -> Result<(), ApiError> {
    let schedule =
        context.store.record::<ScheduleRecord>(&format!("{}/{}", newest.project, newest.volume)).await?;
    let Some(schedule) = schedule else { return Ok(()) };
    // A database that has lost history may have an outdated retention.
    if context.history.frozen_since().is_some() {
        return Ok(());
    }
    let backups: Vec<BackupRecord> =
        context.store.records(Filter::Project(Some(schedule.project.clone()))).await?;
    let scope = retention::Scope {
        schedule: &schedule,
        lost_at: context.history.lost_at(),
        legacy_restore: crate::replacement::legacy_restore(context).await?,
        now: clock::wall(),
    };
    let backups: Vec<_> = backups.iter().filter(|backup| scope.contains(backup)).collect();
    let tests: Vec<TestRecord> = context.store.records(Filter::Active).await?;
    let mut expired = retention::expired(&backups, schedule.retention);
    expired.retain(|backup| tests.iter().all(|test| test.backup != backup.id));
    for expired in expired {
        let entry = AuditEntry::system(clock::now(), "backup.expire", format!("backup/{}", expired.id));
        // The trash guards against a retention that was lowered by mistake. Were it to keep every rotated backup, a
        // frequent schedule would fill the target.
        let deleted = if expired.started_at() <= schedule.set_at {
            backup::expire(context, expired, entry).await
        } else {
            backup::purge(context, expired, entry).await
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

#[cfg(test)]
mod tests {
    use hosting_api::volumes::SERVER_TARGET;
    use hosting_model::service::backup::BackupSpec;
    use model::WallTime;
    use scheduler::storage::Declared;

    use super::*;

    #[test]
    fn only_the_latest_lost_backup_is_replaced_and_no_service_stops_for_it() {
        let snapshot = crate::replacement::tests::empty_project();
        let daily = BackupSpec::daily();
        let declaration = Declared::for_volume(&snapshot, "data", &daily);
        let mut schedule = declared::record("shop", "data".to_owned(), &declaration, None);
        let taken = |at: i64, state: BackupState, target: &str| BackupRecord {
            volume: "data".to_owned(),
            host: "h1".to_owned(),
            target: target.to_owned(),
            created_at: WallTime(at),
            state,
            ..BackupRecord::default()
        };
        let lost = taken(2, BackupState::Missing, SERVER_TARGET);
        for (other, expected) in [
            (taken(1, BackupState::Succeeded, SERVER_TARGET), true),
            (taken(3, BackupState::Failed, SERVER_TARGET), true),
            (taken(3, BackupState::Succeeded, "other"), true),
            (taken(3, BackupState::Succeeded, SERVER_TARGET), false),
            (taken(3, BackupState::Verifying, SERVER_TARGET), false),
        ] {
            let backups = [other];
            assert_eq!(needs_replacement(&schedule, &lost, &backups), expected, "{backups:?}");
        }
        schedule.options.mode = Some(BackupMode::Stop);
        assert!(!needs_replacement(&schedule, &lost, &[]));
    }
}
