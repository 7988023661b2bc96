//! Mirrors `x-muster.backup`, and the default for data without it, into backup schedules. A schedule that was set by command takes precedence until it is
//! removed, because someone chose it for that volume.

use std::collections::BTreeMap;

use host_proto::id::ProjectId;
use hosting_api::volumes::{BackupMode, BackupOptions, BackupRetention, RestoreTestSchedule, SERVER_TARGET};
use hosting_model::hosting::{ProjectSnapshot, VolumePlacement};
use hosting_model::service::backup::{Mode, Retention, TEST_HOUR, expand_schedule};
use hosting_store::backups::{Filter, Record};
use scheduler::storage::{Declared, MountPoints};
use server_base::clock;
use store::{AuditEntry, StoreError};

use super::policy::Policy;
use super::records::ScheduleRecord;
use super::target::offsite_name;
use crate::Context;

/// The version of each project that was last mirrored. Losing it only repeats the comparison.
pub(super) type Mirrored = BTreeMap<ProjectId, u64>;

pub(super) fn record(
    project: &str,
    volume: String,
    declaration: &Declared<'_>,
    offsite: Option<&str>,
) -> ScheduleRecord {
    let spec = declaration.spec;
    let now = clock::now();
    let mode = match declaration.mode() {
        Mode::Dump => BackupMode::Dump,
        Mode::Stop => BackupMode::Stop,
        Mode::Live => BackupMode::Live,
    };
    let Retention { last, daily, weekly, monthly } = spec.retention;
    ScheduleRecord {
        project: project.to_owned(),
        volume,
        cron: spec.cron.clone(),
        time_zone: spec.timezone.clone().unwrap_or_else(|| "UTC".to_owned()),
        retention: BackupRetention { last, daily, weekly, monthly },
        options: BackupOptions {
            target: Some(spec.target.clone().unwrap_or_else(|| offsite.unwrap_or(SERVER_TARGET).to_owned())),
            mode: Some(mode),
            dump_command: spec.dump_command.clone(),
            restore_command: spec.restore_command.clone(),
            service: spec.dump_command.as_ref().map(|_| declaration.service.to_owned()),
        },
        checked_at: now,
        set_at: now,
        lost_at: None,
        covered: MountPoints::new(),
        declared_by: Some(declaration.service.to_owned()),
        is_default: declaration.is_default,
        retry_at: None,
        new_data_at: None,
        // Adding the line must not stop a service.
        starts_early: mode != BackupMode::Stop && declaration.max_log_mib().is_none(),
        max_log_mib: declaration.max_log_mib(),
        keeps_declared_mode: false,
        keeps_default_target: false,
        restore_test: restore_test(declaration),
    }
}

/// A database is tested weekly unless its declaration says otherwise.
fn restore_test(declaration: &Declared<'_>) -> Option<RestoreTestSchedule> {
    let test = &declaration.spec.restore_test;
    let cron = match &test.cron {
        Some(cron) => cron.clone(),
        None if declaration.is_database && !test.off => expand_schedule("weekly", TEST_HOUR),
        None => return None,
    };
    Some(RestoreTestSchedule { cron, check: test.check.clone() })
}

/// Carries a stored schedule's progress over to its current declaration.
fn with_progress(mut new: ScheduleRecord, old: &ScheduleRecord) -> ScheduleRecord {
    let has_same_times = old.cron == new.cron && old.time_zone == new.time_zone;
    let has_same_kind = old.max_log_mib.is_some() == new.max_log_mib.is_some();
    if has_same_times && has_same_kind && old.retention == new.retention {
        new.checked_at = old.checked_at;
        new.set_at = old.set_at;
    }
    // Only another target needs a first backup again.
    if !old.starts_early && old.options.target == new.options.target {
        new.starts_early = false;
    }
    new.lost_at = old.lost_at;
    new.retry_at = old.retry_at;
    new.new_data_at = old.new_data_at;
    new
}

/// A project's schedules as its services declare them now. `stored` may lag behind a deployment.
pub(super) fn effective(
    snapshot: &ProjectSnapshot,
    stored: &[ScheduleRecord],
    offsite: Option<&str>,
) -> Vec<ScheduleRecord> {
    let mut all: Vec<_> = stored.iter().filter(|schedule| schedule.declared_by.is_none()).cloned().collect();
    for schedule in all.iter_mut().filter(|schedule| schedule.keeps_default_target) {
        schedule.options.target = Some(offsite.unwrap_or(SERVER_TARGET).to_owned());
    }
    let by_command = all.iter().map(|schedule| schedule.volume.clone()).collect();
    for (volume, declaration) in scheduler::storage::schedules(snapshot, &by_command) {
        let new = record(&snapshot.project.name, volume, &declaration, offsite);
        match stored.iter().find(|old| old.volume == new.volume) {
            None => all.push(new),
            Some(old) if old.declared_by.is_none() => {}
            Some(old) => all.push(with_progress(new, old)),
        }
    }
    all
}

async fn stored(context: &Context, snapshot: &ProjectSnapshot) -> Result<Vec<ScheduleRecord>, StoreError> {
    context.store.records(Filter::Project(Some(snapshot.project.name.clone()))).await
}

/// A project's [`effective`] schedules.
pub(crate) async fn schedules(
    context: &Context,
    snapshot: &ProjectSnapshot,
) -> Result<Vec<ScheduleRecord>, StoreError> {
    Ok(effective(snapshot, &stored(context, snapshot).await?, offsite_name(context).await?.as_deref()))
}

/// A volume's [`effective`] schedule.
pub(super) async fn schedule_of(
    context: &Context,
    snapshot: &ProjectSnapshot,
    volume: &str,
) -> Result<Option<ScheduleRecord>, StoreError> {
    Ok(schedules(context, snapshot).await?.into_iter().find(|schedule| schedule.volume == volume))
}

/// The policy of a volume. Pass a snapshot with its directories.
pub(super) async fn policy<'a>(
    context: &Context,
    snapshot: &'a ProjectSnapshot,
    volume: &'a VolumePlacement,
) -> Result<Policy<'a>, StoreError> {
    let offsite = offsite_name(context).await?;
    let schedules = effective(snapshot, &stored(context, snapshot).await?, offsite.as_deref());
    Ok(Policy::of(snapshot, volume, &schedules, offsite.as_deref()))
}

/// Mirrors the projects that have changed.
pub(super) async fn mirror_all(context: &Context, mirrored: &mut Mirrored) -> Result<(), StoreError> {
    let snapshots = context.store.snapshots_without_secrets().await?;
    for snapshot in &snapshots {
        let project = &snapshot.project;
        if mirrored.get(&project.id) != Some(&project.version) {
            mirror(context, &project.name).await?;
            mirrored.insert(project.id.clone(), project.version);
        }
    }
    if mirrored.len() > snapshots.len() {
        mirrored.retain(|id, _| snapshots.binary_search_by(|snapshot| snapshot.project.id.cmp(id)).is_ok());
    }
    Ok(())
}

/// Stores a project's declared schedules, and deletes those that it no longer declares.
pub(super) async fn mirror(context: &Context, project: &str) -> Result<(), StoreError> {
    let _changes = context.backups.changes.lock().await;
    let Some(snapshot) = context.store.project(project).await? else { return Ok(()) };
    let old = stored(context, &snapshot).await?;
    let now = clock::now();
    let new = effective(&snapshot, &old, offsite_name(context).await?.as_deref());
    let entry = |action, schedule: &ScheduleRecord| {
        AuditEntry::system(now, action, format!("volume/{}", schedule.id()))
    };
    // The default follows from the deployments, which the audit log has.
    let audited = |action, schedule: &ScheduleRecord| (!schedule.is_default).then(|| entry(action, schedule));
    for gone in old.iter().filter(|old| new.iter().all(|kept| kept.volume != old.volume)) {
        context
            .store
            .delete_record::<ScheduleRecord>(&gone.id(), audited("backup-schedule.delete", gone))
            .await?;
    }
    for mut changed in new.into_iter().filter(|schedule| !old.contains(schedule)) {
        let is_set_anew =
            !old.iter().any(|before| before.volume == changed.volume && before.set_at == changed.set_at);
        if is_set_anew {
            changed.lost_at = context.history.lost_at();
        }
        let after = serde_json::json!(changed.view(&snapshot));
        let entry = audited("backup-schedule.declare", &changed).map(|entry| entry.with(None, Some(after)));
        context.store.put_record(changed, Vec::new(), entry, now).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_schedule_that_names_no_target_follows_a_bucket_that_is_added_later() {
        let snapshot = crate::replacement::tests::empty_project();
        let daily = hosting_model::service::backup::BackupSpec::daily();
        let default =
            record("shop", "data".to_owned(), &Declared::for_volume(&snapshot, "data", &daily), None);
        for (keeps_default_target, target) in [(true, "offsite"), (false, SERVER_TARGET)] {
            let stored = ScheduleRecord { declared_by: None, keeps_default_target, ..default.clone() };
            let schedules = effective(&snapshot, &[stored], Some("offsite"));
            assert_eq!(schedules[0].options.target.as_deref(), Some(target));
        }
    }
}
