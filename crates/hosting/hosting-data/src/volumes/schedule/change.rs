//! Sets a schedule by command. It starts from the volume's policy, and its plan says what gets worse.

use hosting_api::services::Plan;
use hosting_api::volumes::{
    BackupMode, BackupOptions, BackupRetention, BackupSchedule, RestoreTestSchedule, RetentionChange,
    SERVER_TARGET, SetBackupSchedule,
};
use hosting_model::hosting::{ProjectSnapshot, Risk, RiskKind};
use hosting_model::schedule::{InvalidSchedule, Schedule};
use hosting_model::service::backup::{
    BACKUP_HOUR, CONTINUOUS, DEFAULT_MAX_LOG_MIB, TEST_HOUR, expand_schedule,
};
use hosting_store::backups::Record;
use scheduler::restore::services_of;
use scheduler::storage::continuous::volume_refusal;
use scheduler::storage::directories::with_directories;
use scheduler::storage::{declared, mount_points};
use server_base::clock;
use server_base::http::problem::ApiError;
use store::AuditEntry;

use crate::Context;
use crate::volumes::backup::request::{
    find_volume, find_volume_for_mode, is_automatic_dump, require_commands, resolve,
};
use crate::volumes::policy::Policy;
use crate::volumes::records::{BackupWarning, ScheduleRecord, mode_warning};
use crate::volumes::refusal::BackupRefusal;
use crate::volumes::{self, backup, invalid, notify_changed};

/// The schedule of a restore test that turns it off.
const OFF: &str = "off";

/// A schedule that has passed its checks.
pub(crate) struct PlannedSchedule {
    pub(crate) plan: Plan,
    record: ScheduleRecord,
    view: BackupSchedule,
}

/// What the request does not name stays as it is.
pub(crate) async fn plan(context: &Context, request: SetBackupSchedule) -> Result<PlannedSchedule, ApiError> {
    let snapshot = with_directories(&volumes::project(context, &request.project).await?);
    let volume = find_volume(&snapshot, &request.volume)?;
    let policy = volumes::declared::policy(context, &snapshot, volume).await?;
    let offsite = volumes::target::offsite_name(context).await?;
    let record = ScheduleRecord {
        lost_at: context.history.lost_at(),
        ..changed_schedule(&snapshot, &policy, offsite, request)?
    };
    backup::target_location(context, record.options.target.as_deref().unwrap_or_default()).await?;

    let mut view = record.view(&snapshot);
    if let Some(declaration) = declared(&snapshot).get(&record.volume) {
        let service = declaration.service.to_owned();
        view.warnings.push(BackupWarning::ReplacesDeclaration { service, schedule: record.id() }.to_string());
    }
    let summary = format!("Back up {} on the schedule {}.", record.id(), record.cron);
    let plan = Plan::new(summary, risks(&snapshot, &policy, &record), []);
    Ok(PlannedSchedule { plan: Plan { project: record.project.clone(), ..plan }, record, view })
}

impl PlannedSchedule {
    /// The caller holds the lock on backup changes.
    pub(crate) async fn save(self, context: &Context, entry: AuditEntry) -> Result<BackupSchedule, ApiError> {
        let Self { record, view, .. } = self;
        let entry = entry.with(None, Some(serde_json::json!(view)));
        context.store.put_record(record.clone(), Vec::new(), Some(entry), clock::now()).await?;
        notify_changed(context, &record.project);
        Ok(view)
    }
}

fn changed_schedule(
    snapshot: &ProjectSnapshot,
    policy: &Policy<'_>,
    offsite: Option<String>,
    request: SetBackupSchedule,
) -> Result<ScheduleRecord, ApiError> {
    let current = policy.schedule.clone();
    let is_continuous = request.cron == CONTINUOUS;
    let keeps_declared_mode = current.follows_default_mode() && request.options.mode.is_none();
    let keeps_default_target = policy.has_default_target && request.options.target.is_none();
    let mut cron = request.cron;
    let mut defaults = current.options;
    if is_continuous {
        cron = request.base_schedule.unwrap_or_else(|| "daily".to_owned());
        let bucket = defaults.target.filter(|target| target != SERVER_TARGET);
        defaults = BackupOptions {
            mode: Some(BackupMode::Dump),
            target: bucket.or(offsite),
            ..BackupOptions::default()
        };
    } else if request.base_schedule.is_some() {
        return Err(BackupRefusal::UnusedBaseSchedule.into());
    }
    let now = clock::now();
    let cron = expand_schedule(&cron, BACKUP_HOUR);
    let time_zone = request.time_zone.unwrap_or(current.time_zone);
    let schedule = Schedule::parse(&cron, Some(&time_zone)).map_err(|error| {
        let field = if matches!(error, InvalidSchedule::Expression(_)) { "cron" } else { "time_zone" };
        invalid(field, error.to_string())
    })?;
    if schedule.next(now).is_none() {
        return Err(BackupRefusal::NeverDue.into());
    }
    let retention = changed_retention(policy, request.retention);
    if retention == BackupRetention::default() {
        return Err(BackupRefusal::KeepsNothing.into());
    }
    let restore_test = request.restore_test.or(current.restore_test).filter(|test| test.cron != OFF);
    let options = resolve(request.options, defaults)?;
    let max_log_mib =
        is_continuous.then(|| continuous_max_log(snapshot, &request.volume, &options)).transpose()?;
    let volume = schedulable_volume(snapshot, &request.volume, &options)?;
    Ok(ScheduleRecord {
        project: snapshot.project.name.clone(),
        covered: mount_points(snapshot, &volume),
        volume,
        cron,
        time_zone,
        retention,
        options,
        checked_at: now,
        set_at: now,
        lost_at: None,
        declared_by: None,
        is_default: false,
        retry_at: None,
        new_data_at: None,
        keeps_declared_mode,
        keeps_default_target,
        starts_early: false,
        max_log_mib,
        restore_test: restore_test.map(checked_test).transpose()?,
    })
}

/// The rules that are named for a new schedule are its only ones.
fn changed_retention(policy: &Policy<'_>, change: Option<RetentionChange>) -> BackupRetention {
    let Some(change) = change else { return policy.schedule.retention };
    let current = if policy.is_scheduled { policy.schedule.retention } else { BackupRetention::default() };
    BackupRetention {
        last: change.last.unwrap_or(current.last),
        daily: change.daily.unwrap_or(current.daily),
        weekly: change.weekly.unwrap_or(current.weekly),
        monthly: change.monthly.unwrap_or(current.monthly),
    }
}

/// How a schedule costs more or protects less than the policy that it replaces.
fn risks(snapshot: &ProjectSnapshot, policy: &Policy<'_>, new: &ScheduleRecord) -> Vec<Risk> {
    let old = &policy.schedule;
    let volume = &new.volume;
    let mut texts = Vec::new();
    let stops = |schedule: &ScheduleRecord| schedule.options.mode == Some(BackupMode::Stop);
    let services: Vec<_> =
        services_of(snapshot, volume).iter().map(|user| user.service.name.as_str()).collect();
    if stops(new) && !(policy.is_scheduled && stops(old)) && !services.is_empty() {
        texts.push(format!("each backup stops {} during the copy", services.join(", ")));
    }
    if old.options.mode != new.options.mode {
        let warning = mode_warning(snapshot, volume, new.options.mode.unwrap_or_default());
        texts.extend(warning.map(|warning| warning.to_string()));
    }
    if policy.is_scheduled {
        let is_on_server =
            |schedule: &ScheduleRecord| schedule.options.target.as_deref() == Some(SERVER_TARGET);
        if is_on_server(new) && !is_on_server(old) {
            texts.push(format!("new backups of {volume} stay on the server, and would be lost with it"));
        }
        let rules = |kept: BackupRetention| [kept.last, kept.daily, kept.weekly, kept.monthly];
        if rules(new.retention).iter().zip(rules(old.retention)).any(|(new, old)| *new < old) {
            texts.push(format!("fewer backups of {volume} are kept, and the others expire"));
        }
        if old.max_log_mib.is_some() && new.max_log_mib.is_none() {
            texts
                .push(format!("the continuous backup of {volume} ends; the times until now stay restorable"));
        }
    }
    texts.into_iter().map(|text| RiskKind::FewerBackups.to(&[volume], text)).collect()
}

/// Returns the volume's name. A schedule stores only that, so the name alone must find the volume.
fn schedulable_volume(
    snapshot: &ProjectSnapshot,
    name_or_id: &str,
    options: &BackupOptions,
) -> Result<String, BackupRefusal> {
    let volume = find_volume_for_mode(snapshot, name_or_id, options.mode)?;
    let name = volume.spec.name.as_live().ok_or(BackupRefusal::OnlyOnDemand)?;
    if find_volume_for_mode(snapshot, name, options.mode).is_err() {
        return Err(BackupRefusal::OnlyOnDemand);
    }
    require_commands(snapshot, volume, options)?;
    Ok(name.to_owned())
}

/// Checks that a volume's log can be streamed, and returns its `max_log` in MiB.
fn continuous_max_log(
    snapshot: &ProjectSnapshot,
    name_or_id: &str,
    options: &BackupOptions,
) -> Result<u32, BackupRefusal> {
    if !is_automatic_dump(options) {
        return Err(BackupRefusal::ContinuousWithMode);
    }
    let volume = find_volume_for_mode(snapshot, name_or_id, options.mode)?;
    let name = volume.spec.name.as_live().ok_or(BackupRefusal::OnlyOnDemand)?;
    if let Some(refusal) = volume_refusal(snapshot, name) {
        return Err(BackupRefusal::CannotBeContinuous(refusal));
    }
    // A request cannot name a size, so it must not shrink a declared one.
    let declared_mib = declared(snapshot).get(name).and_then(|declaration| declaration.spec.max_log_mib);
    Ok(declared_mib.unwrap_or(DEFAULT_MAX_LOG_MIB))
}

fn checked_test(test: RestoreTestSchedule) -> Result<RestoreTestSchedule, ApiError> {
    let cron = expand_schedule(&test.cron, TEST_HOUR);
    Schedule::parse(&cron, None).map_err(|error| invalid("restore_test.cron", error.to_string()))?;
    if let Some(check) = &test.check {
        backup::check_command("restore_test.check", check)?;
    }
    Ok(RestoreTestSchedule { cron, ..test })
}
