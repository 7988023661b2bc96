//! The `BackedUp` condition: whether a volume's schedule covers the data in use, and has a recent backup.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hosting_model::hosting::ProjectSnapshot;
use hosting_model::schedule::Schedule;
use hosting_model::states::BackupState;
use model::RunningTime;
use model::alert::Rule;
use model::condition::{Condition, Health};

use crate::restore::services_of;
use crate::storage::continuous::LogStatus;
use crate::storage::copies_of;
use crate::storage::declared::further_mount;
use crate::storage::defaults::{Obstacle, undeclared};
use crate::storage::schedules::{DataMount, Gap, MountPoints, database_service, gap, primary_copy};

/// How long a due backup may take to start, and to succeed.
const START_TIME: Duration = Duration::from_mins(1);
const RUN_TIME: Duration = Duration::from_hours(1);
/// Default backups take turns on their host, for up to an hour.
const TURN_TIME: Duration = Duration::from_hours(2);

/// A volume's backup schedule, with the volume's backups.
#[derive(Debug, Clone)]
pub struct ScheduledBackups {
    pub volume: String,
    /// The cron expression, and its meaning.
    pub cron: String,
    pub schedule: Schedule,
    pub set_at: RunningTime,
    /// Whether nobody has set it.
    pub is_default: bool,
    /// Whether the last backup has copied the files of a database that was running.
    pub has_open_database: bool,
    /// Whether files are copied while containers write to them.
    pub is_live: bool,
    /// Where services have written to the volume since the schedule was set.
    pub covered: MountPoints,
    pub runs: Vec<BackupRun>,
    /// Set once a continuous schedule has a base.
    pub log: Option<LogStatus>,
    /// Whether a continuous schedule takes dumps, because its bases keep failing.
    pub falls_back: bool,
}

/// One backup.
#[derive(Debug, Clone, Copy)]
pub struct BackupRun {
    pub state: BackupState,
    pub has_error: bool,
    pub created_at: RunningTime,
}

impl BackupRun {
    fn has_failed(&self) -> bool {
        match self.state {
            BackupState::Failed | BackupState::Missing => true,
            BackupState::Uploading => self.has_error,
            _ => false,
        }
    }

    fn is_running(&self) -> bool {
        matches!(self.state, BackupState::Running | BackupState::Uploading | BackupState::Verifying)
    }
}

/// The condition of each volume that has a schedule or should have one, by name.
pub(super) fn by_volume(
    snapshot: &ProjectSnapshot,
    schedules: &[ScheduledBackups],
    now: RunningTime,
) -> BTreeMap<String, Condition> {
    // The default is no substitute for a schedule that someone has set.
    let chosen = schedules.iter().filter(|backups| !backups.is_default);
    let scheduled: BTreeSet<_> = chosen.map(|backups| backups.volume.clone()).collect();
    let mut conditions = BTreeMap::new();
    for backups in schedules {
        conditions.insert(backups.volume.clone(), backed_up(snapshot, backups, &scheduled, now));
    }
    for (volume, data) in undeclared(snapshot, &scheduled) {
        if let Some(obstacle) = data.obstacle {
            conditions.insert(volume, unprotected(snapshot, &data.mount, obstacle));
        }
    }
    conditions
}

/// A notice, not a fault: the data may be a cache, or be backed up by other means.
fn unprotected(snapshot: &ProjectSnapshot, mount: &DataMount<'_>, obstacle: Obstacle) -> Condition {
    let name = format!("{}/{}", snapshot.project.name, mount.name());
    let cause = match obstacle {
        Obstacle::NeedsStop => "a backup would stop its service",
        Obstacle::SeveralHosts => "it exists on several hosts",
        Obstacle::NotLocal => "it is not on its host's disk",
    };
    let message = format!("Volume {name} has no backup schedule, because {cause}.");
    let condition = Condition::unmet(Rule::BackupOverdue, "no_backup", message).notice();
    if obstacle != Obstacle::NeedsStop {
        return condition.detail("If it needs none, add `x-muster: {backup: false}` to its service.");
    }
    // The `x-muster.backup` of a database covers only its data volume.
    let detail = if further_mount(snapshot, mount).is_some() {
        "It may have live files of the database. If it needs no backup, list it in `x-muster.backup.exclude`."
    } else {
        "Add `x-muster: {backup: daily}` to the service, or `backup: false` if it needs none."
    };
    condition.detail(detail).next_step(format!("muster backups schedule {name} daily"))
}

fn backed_up(
    snapshot: &ProjectSnapshot,
    backups: &ScheduledBackups,
    scheduled: &BTreeSet<String>,
    now: RunningTime,
) -> Condition {
    if let Some(gap) = current_gap(snapshot, backups, scheduled) {
        return uncovered(&snapshot.project.name, backups, &gap);
    }
    let name = format!("{}/{}", snapshot.project.name, backups.volume);
    let recent = recent_backup(&name, backups, now);
    if backups.is_live
        && let Some(service) = database_service(snapshot, &backups.volume)
    {
        let live = live_database(&name, service);
        if live.health() > recent.health() {
            return live;
        }
    }
    if backups.has_open_database && recent.health() == Health::Healthy {
        let message =
            format!("The backups of volume {name} copy a database while it runs, which may not restore.");
        return Condition::unmet(Rule::BackupOverdue, "open_database", message)
            .notice()
            .detail("Add `x-muster: {backup: daily}` to its service, which then stops for each copy.")
            .next_step(format!("muster backups schedule {name} daily"));
    }
    // A database that is stopped writes no log.
    let should_run =
        services_of(snapshot, &backups.volume).iter().any(|user| snapshot.desired(user.service).count > 0);
    // A dump that succeeds must not hide that the volume has less protection than it asked for.
    if should_run && backups.falls_back {
        let message =
            format!("The continuous backup of volume {name} cannot take a base, and falls back to dumps.");
        return Condition::unmet(Rule::BackupLagging, "base_failed", message)
            .next_step(format!("muster backups list {name}"));
    }
    if should_run && let Some(log) = &backups.log {
        let log = log.condition(&name, now);
        // On a tie the log's condition wins, because it says what would be lost.
        if log.health() >= recent.health() {
            return log;
        }
    }
    recent
}

fn live_database(name: &str, service: &str) -> Condition {
    let message = format!(
        "The backups of volume {name} copy the database of {service} while it runs, and may not restore."
    );
    Condition::unknown(Rule::BackupOverdue, "live_database", message)
        .next_step("muster backups schedule --help")
}

/// Why the schedule cannot back up the data in use, unless a deployment in progress explains it.
fn current_gap<'a>(
    snapshot: &'a ProjectSnapshot,
    backups: &ScheduledBackups,
    scheduled: &BTreeSet<String>,
) -> Option<Gap<'a>> {
    let volume = &backups.volume;
    let is_deploying = snapshot.deployment.is_some();
    match gap(snapshot, volume, &backups.covered, scheduled) {
        // The release that is being deployed uses it.
        Some(Gap::Unused) if is_deploying && !services_of(snapshot, volume).is_empty() => None,
        Some(gap) => Some(gap),
        None if is_deploying => None,
        None => {
            let is_ambiguous =
                copies_of(snapshot, volume).count() > 1 && primary_copy(snapshot, volume).is_none();
            is_ambiguous.then_some(Gap::SeveralCopies)
        }
    }
}

fn uncovered(project: &str, backups: &ScheduledBackups, gap: &Gap<'_>) -> Condition {
    let volume = &backups.volume;
    let reason = match gap {
        Gap::Moved(_) => "data_moved",
        Gap::Unused => "volume_unused",
        Gap::SeveralCopies => "several_copies",
    };
    let next_step = match gap {
        Gap::Moved(mount) => format!("muster backups schedule {project}/{} '{}'", mount.name(), backups.cron),
        Gap::Unused | Gap::SeveralCopies => format!("muster backups unschedule {project}/{volume}"),
    };
    let message = format!("The backup schedule of volume {project}/{volume} {gap}.");
    Condition::unmet(Rule::BackupOverdue, reason, message).next_step(next_step)
}

/// Whether the last backup succeeded, and no later one is overdue.
fn recent_backup(name: &str, backups: &ScheduledBackups, now: RunningTime) -> Condition {
    let rule = Rule::BackupOverdue;
    let successes = backups.runs.iter().filter(|run| run.state == BackupState::Succeeded);
    let last_success = successes.map(|run| run.created_at).max();
    let mut later_runs = backups.runs.clone();
    later_runs.retain(|run| last_success.is_none_or(|success| run.created_at > success));
    let due_after = |time: RunningTime| backups.schedule.next(time).filter(|due| *due <= now);

    // Setting the schedule again makes no backup overdue.
    let due = due_after(last_success.unwrap_or(backups.set_at).max(backups.set_at));
    if let Some(failure) = failed_backup(name, &later_runs, due) {
        return failure;
    }
    let is_running = later_runs.iter().any(BackupRun::is_running);
    let mut grace = if is_running { RUN_TIME } else { START_TIME };
    if backups.is_default {
        grace = TURN_TIME;
    }
    let back_up = format!("muster backups create {name}");
    if let Some(due) = due
        && now.since(due) >= grace
    {
        let detail = if last_success.is_some() { "" } else { ", and there is no earlier one" };
        return Condition::unmet(rule, "overdue", format!("The backup of volume {name} is overdue{detail}."))
            .since(due)
            .next_step(if is_running { format!("muster backups list {name}") } else { back_up });
    }
    // Nor does it count as a backup: one that was already out of date then stays out of date.
    if let Some(success) = last_success
        && due_after(success).is_none_or(|next| next > backups.set_at)
    {
        return Condition::met(rule);
    }
    let message = format!("Volume {name} awaits the first backup of its schedule.");
    Condition::unknown(rule, "awaiting_backup", message).since(backups.set_at).next_step(back_up).expected()
}

/// A false condition if one of the runs since the last success has failed.
fn failed_backup(name: &str, runs: &[BackupRun], due: Option<RunningTime>) -> Option<Condition> {
    let failures = runs.iter().filter(|run| run.has_failed());
    let latest = failures.clone().max_by_key(|run| run.created_at)?;
    let (reason, outcome) = match latest.state {
        BackupState::Missing => ("backup_missing", "is missing from its target"),
        BackupState::Uploading => ("upload_failed", "cannot be stored at its target"),
        _ => ("backup_failed", "failed"),
    };
    let attempts = failures.filter(|run| run.state != BackupState::Missing).map(|run| run.created_at);
    let message = format!("The last backup of volume {name} {outcome}.");
    let condition = Condition::unmet(Rule::BackupOverdue, reason, message).since(attempts.chain(due).min());
    Some(condition.next_step(format!("muster backups list {name}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn minute(number: i64) -> RunningTime {
        RunningTime(number * 60_000)
    }

    #[test]
    fn backup_is_overdue_from_first_occurrence_after_last_success() {
        use BackupState::{Deleting, Failed, Missing, Running, Succeeded, Uploading};
        use Health::{Healthy, Progressing, Warning};
        const FIRST: i64 = 3 * 60;
        const SECOND: i64 = 27 * 60;
        // The second backup, minutes since it was due, when the schedule was set, and the result.
        let cases = [
            (Some((Succeeded, false)), 180, 0, Healthy, ""),
            (Some((Running, false)), 59, 0, Healthy, ""),
            (None, 0, 0, Healthy, ""),
            (Some((Running, false)), 60, 0, Warning, "overdue"),
            (Some((Uploading, false)), 180, 0, Warning, "overdue"),
            (Some((Deleting, false)), 2, 0, Warning, "overdue"),
            (None, 2, 0, Warning, "overdue"),
            (Some((Failed, true)), 1, 0, Warning, "backup_failed"),
            (Some((Uploading, true)), 1, 0, Warning, "upload_failed"),
            (Some((Missing, true)), 180, 0, Warning, "backup_missing"),
            (Some((Failed, true)), 180, SECOND + 120, Warning, "backup_failed"),
            (None, 180, SECOND + 120, Progressing, "awaiting_backup"),
        ];
        for (second, late, set_at, health, reason) in cases {
            let run = |at, (state, has_error)| BackupRun { state, has_error, created_at: minute(at) };
            let backups = ScheduledBackups {
                log: None,
                falls_back: false,
                volume: "data".to_owned(),
                cron: String::new(),
                schedule: Schedule::parse("0 3 * * *", None).unwrap(),
                set_at: minute(set_at),
                is_default: false,
                has_open_database: false,
                is_live: false,
                covered: MountPoints::new(),
                runs: [run(FIRST, (Succeeded, false))]
                    .into_iter()
                    .chain(second.map(|it| run(SECOND, it)))
                    .collect(),
            };
            let condition = recent_backup("shop/data", &backups, minute(SECOND + late));
            assert_eq!(
                (condition.health(), condition.reason),
                (health, reason),
                "{second:?} after {late} minutes"
            );
            assert!(health != Warning || condition.since == Some(minute(SECOND)), "{condition:?}");
        }
    }
}
