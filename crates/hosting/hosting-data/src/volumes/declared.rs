//! Mirrors `x-muster.backup` into backup schedules. A schedule that was set by command takes precedence until it is
//! removed, because someone chose it for that volume.

use std::collections::BTreeMap;

use host_proto::id::ProjectId;
use hosting_api::volumes::{BackupMode, BackupOptions, BackupRetention, RestoreTestSchedule, SERVER_TARGET};
use hosting_model::hosting::ProjectSnapshot;
use hosting_model::service::backup::{Mode, Retention, TEST_HOUR, expand_schedule};
use hosting_store::backups::{Filter, Record};
use scheduler::storage::{Declared, MountPoints, declared};
use server_base::clock;
use store::{AuditEntry, StoreError};

use super::records::ScheduleRecord;
use super::target::offsite_name;
use crate::Context;

/// The version of each project that was last mirrored. Losing it only repeats the comparison.
pub(super) type Mirrored = BTreeMap<ProjectId, u64>;

fn record(
    project: &str,
    volume: String,
    declaration: &Declared<'_>,
    offsite: Option<&str>,
) -> ScheduleRecord {
    let (spec, now) = (declaration.spec, clock::now().0);
    let mode = match declaration.mode() {
        Mode::Dump => BackupMode::Dump,
        Mode::Stop => BackupMode::Stop,
        Mode::Live => BackupMode::Live,
    };
    let Retention { last, daily, weekly, monthly } = spec.retention;
    let test = &spec.restore_test;
    let by_default = || (declaration.is_database && !test.off).then(|| expand_schedule("weekly", TEST_HOUR));
    let test_cron = test.cron.clone().or_else(by_default);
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
        // Adding the line must not stop a service.
        starts_early: mode != BackupMode::Stop && declaration.max_log_mib().is_none(),
        max_log_mib: declaration.max_log_mib(),
        restore_test: test_cron.map(|cron| RestoreTestSchedule { cron, check: test.check.clone() }),
    }
}

/// A project's schedules as its services declare them now. `stored` may lag behind a deployment.
pub(super) fn effective(
    snapshot: &ProjectSnapshot,
    stored: &[ScheduleRecord],
    offsite: Option<&str>,
) -> Vec<ScheduleRecord> {
    let mut all: Vec<_> = stored.iter().filter(|it| it.declared_by.is_none()).cloned().collect();
    for (volume, declaration) in declared(snapshot) {
        let new = record(&snapshot.project.name, volume, &declaration, offsite);
        match stored.iter().find(|it| it.volume == new.volume) {
            None => all.push(new),
            Some(old) if old.declared_by.is_none() => {}
            Some(old) => {
                let is_same = (&old.cron, &old.time_zone, old.retention)
                    == (&new.cron, &new.time_zone, new.retention)
                    && old.max_log_mib.is_some() == new.max_log_mib.is_some();
                let (checked_at, set_at) =
                    if is_same { (old.checked_at, old.set_at) } else { (new.checked_at, new.set_at) };
                let starts_early =
                    new.starts_early && (old.starts_early || old.options.target != new.options.target);
                all.push(ScheduleRecord { checked_at, set_at, starts_early, lost_at: old.lost_at, ..new });
            }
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

/// Mirrors the projects that have changed.
pub(super) async fn mirror_all(context: &Context, mirrored: &mut Mirrored) -> Result<(), StoreError> {
    let mut versions = Mirrored::new();
    for project in context.store.projects().await? {
        if mirrored.get(&project.id) != Some(&project.version) {
            mirror(context, &project.name).await?;
        }
        versions.insert(project.id, project.version);
    }
    *mirrored = versions;
    Ok(())
}

/// Stores a project's declared schedules, and deletes those that it no longer declares.
pub(super) async fn mirror(context: &Context, project: &str) -> Result<(), StoreError> {
    let _changes = context.backups.changes.lock().await;
    let Some(snapshot) = context.store.project(project).await? else { return Ok(()) };
    let (old, now) = (stored(context, &snapshot).await?, clock::now());
    let new = effective(&snapshot, &old, offsite_name(context).await?.as_deref());
    let entry = |action, it: &ScheduleRecord| AuditEntry::system(now, action, format!("volume/{}", it.id()));
    for gone in old.iter().filter(|old| new.iter().all(|it| it.volume != old.volume)) {
        context
            .store
            .delete_record::<ScheduleRecord>(&gone.id(), Some(entry("backup-schedule.delete", gone)))
            .await?;
    }
    for mut changed in new.into_iter().filter(|it| !old.contains(it)) {
        if !old.iter().any(|it| it.volume == changed.volume && it.set_at == changed.set_at) {
            changed.lost_at = context.history.lost_at();
        }
        let after = serde_json::json!(changed.view(&snapshot));
        let entry = entry("backup-schedule.declare", &changed).with(None, Some(after));
        context.store.put_record(changed, Vec::new(), Some(entry), now).await?;
    }
    Ok(())
}
