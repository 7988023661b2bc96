//! The conditions of a project's volumes: `Present`, `SingleWriter`, `BackedUp` and `Restorable`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use host_proto::desired::is_sha256;
use host_proto::id::VolumeId;
use host_proto::inventory::Inventory;
use hosting_model::hosting::{Host, HostMode, ProjectSnapshot, Replica, VolumePlacement};
use hosting_model::schedule::Schedule;
use hosting_model::service::bind;
use hosting_model::states::BackupState;
use model::RunningTime;
use model::alert::{Owner, Rule};
use model::condition::{Condition, Subject};

use super::declared::{databases, left_out};
use super::restore_tests::TestedBackups;
use super::schedules::{DataMount, Gap, MountPoints, database_service, gap, primary_copy};
use super::writers::{self, Conflict};
use crate::Presence;
use crate::desired::engine_volume_name;
use crate::restore::{RESTORING, base_name, services_of, users};

/// How long a host may take to create a volume and report it.
const CREATION_TIME: Duration = Duration::from_mins(5);
/// How long a due backup may take to start, and to succeed.
const START_TIME: Duration = Duration::from_mins(1);
const RUN_TIME: Duration = Duration::from_hours(1);

/// What the server knows about the storage of a host.
#[derive(Debug, Clone)]
pub struct VolumeHost {
    pub host: Host,
    pub presence: Presence,
    pub engine_down: bool,
    pub inventory: Option<Inventory>,
}

/// A volume's backup schedule, with the volume's backups.
#[derive(Debug, Clone)]
pub struct ScheduledBackups {
    pub volume: String,
    /// The cron expression, and its meaning.
    pub cron: String,
    pub schedule: Schedule,
    pub set_at: RunningTime,
    /// Whether files are copied while containers write to them.
    pub is_live: bool,
    /// Where services have written to the volume since the schedule was set.
    pub covered: MountPoints,
    pub runs: Vec<BackupRun>,
    /// Set once a continuous schedule has a base.
    pub log: Option<super::continuous::LogStatus>,
}

/// One backup.
#[derive(Debug, Clone, Copy)]
pub struct BackupRun {
    pub state: BackupState,
    pub has_error: bool,
    pub created_at: RunningTime,
}

impl VolumeHost {
    /// An unknown condition about `data`, if the host's last report may be out of date.
    pub(super) fn unreachable(&self, rule: Rule, data: &str) -> Option<Condition> {
        let name = &self.host.name;
        let cause = self.presence.unknown_reason(name, self.engine_down)?;
        let condition =
            Condition::unknown(rule, "host_unreachable", format!("The state of {data} is unknown: {cause}."))
                .next_step(format!("muster hosts show {name}"))
                .caused_by(Rule::HostOffline, name);
        let is_expected = self.presence == Presence::Awaited || self.host.mode == HostMode::Maintenance;
        Some(if is_expected { condition.expected() } else { condition })
    }

    fn unreported(&self, rule: Rule, data: &str) -> Condition {
        if self.host.facts.published_format {
            let name = &self.host.name;
            let message =
                format!("The state of {data} is unknown: the wire format of {name} has no report for it.");
            let condition = Condition::unknown(rule, "not_reported", message);
            return condition.next_step(format!("muster hosts show {name}")).expected();
        }
        let message = format!(
            "The state of {data} is unknown: the agent on {} is too old to report it.",
            self.host.name
        );
        Condition::unknown(rule, "not_reported", message).next_step("muster hosts upgrade --help")
    }
}

/// Every volume of a project with its conditions. A host directory with a second writer, and a schedule whose volume is
/// deleted, have no volume ID.
pub fn conditions(
    snapshot: &ProjectSnapshot,
    hosts: &[VolumeHost],
    schedules: &[ScheduledBackups],
    tested: impl Fn(&str) -> TestedBackups,
    now: RunningTime,
) -> Vec<(Option<VolumeId>, Subject)> {
    let (project, conflicts) = (&snapshot.project.name, writers::conflicts(snapshot, hosts));
    let snapshot = &super::directories::with_directories(snapshot);
    let subject = |name: &str, conditions| {
        let path = format!("/volumes?project={project}");
        Subject::new(format!("{project}/{name}"), Owner::Project(project.clone()), path, conditions)
    };
    let scheduled: BTreeSet<String> = schedules.iter().map(|it| it.volume.clone()).collect();
    let mut backups: BTreeMap<_, _> =
        schedules.iter().map(|it| (it.volume.as_str(), backed_up(snapshot, it, &scheduled, now))).collect();
    let mut subjects = Vec::new();
    let (databases, others) = (databases(snapshot), left_out(snapshot));
    for mount in databases.iter().chain(&others).filter(|it| !scheduled.iter().any(|name| it.is_in(name))) {
        backups.entry(mount.name()).or_insert_with(|| unprotected(snapshot, mount));
    }
    for volume in snapshot.volumes.iter().filter(|it| it.spec.name != bind::UPLOAD_VOLUME) {
        let Some(host) = hosts.iter().find(|it| it.host.id == volume.host_id) else { continue };
        let name = volume.spec.name.as_str();
        let mut conditions = Vec::new();
        if !bind::is_directory(name) {
            conditions.push(present(snapshot, volume, host, now));
            conditions.extend(single_writer(snapshot, volume, host, &conflicts));
        } else if !backups.contains_key(name) && tested(name).backups.is_empty() {
            continue;
        }
        // One copy has the name. The others go by their IDs, as they do in commands.
        let first = || snapshot.volumes.iter().find(|it| it.spec.name == name && !it.pending_deletion);
        let has_name = base_name(name) == name
            && primary_copy(snapshot, name).or_else(first).is_some_and(|it| it.id == volume.id);
        if has_name {
            conditions.extend(backups.remove(name));
            conditions.extend(tested(name).condition(&format!("{project}/{name}"), now));
        }
        subjects.push((
            Some(volume.id.clone()),
            subject(if has_name { name } else { volume.id.as_str() }, conditions),
        ));
    }
    subjects.extend(backups.into_iter().map(|(name, condition)| (None, subject(name, vec![condition]))));
    let mut directories = BTreeMap::<_, Vec<_>>::new();
    for conflict in conflicts.iter().filter(|it| it.volume.is_none()) {
        directories
            .entry(format!("{}:{}", conflict.host.host.name, conflict.storage.path))
            .or_default()
            .push(conflict);
    }
    for (name, conflicts) in directories {
        let path = format!("/services/{project}/{}", conflicts.first().map_or("", |it| &it.service.name));
        let conditions = Vec::from_iter(writers::condition(snapshot, &conflicts));
        subjects.push((None, Subject { path, ..subject(&name, conditions) }));
    }
    subjects
}

/// A notice, not a fault: the database may be a cache, or be backed up by other means.
fn unprotected(snapshot: &ProjectSnapshot, mount: &DataMount<'_>) -> Condition {
    let (project, service, volume) = (&snapshot.project.name, mount.service, mount.name());
    if mount.release.spec.backup_schedule().is_some() {
        let message =
            format!("The backups of {project}/{service} do not cover its mount at {}.", mount.target);
        return Condition::unmet(Rule::BackupOverdue, "no_backup", message)
            .notice()
            .detail("If it needs none, list it under `x-muster.backup.exclude`.")
            .next_step(format!("muster volumes schedule {project}/{volume} daily --mode live"));
    }
    let online = if super::database_in(snapshot, volume).is_some() { " --mode dump" } else { "" };
    let message = format!("The database {project}/{service} has no backup schedule.");
    Condition::unmet(Rule::BackupOverdue, "no_backup", message)
        .notice()
        .detail("Add `x-muster: {backup: daily}` to the service, or `backup: false` if it needs none.")
        .next_step(format!("muster volumes backup {project}/{volume}{online}"))
}

fn title(snapshot: &ProjectSnapshot, volume: &str) -> String {
    format!("volume {}/{}", snapshot.project.name, base_name(volume))
}

fn present(
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
    host: &VolumeHost,
    now: RunningTime,
) -> Condition {
    let (rule, data, host_name) = (Rule::VolumeMissing, title(snapshot, &volume.spec.name), &host.host.name);
    let list = format!("muster volumes list {}", snapshot.project.name);
    if volume.pending_deletion {
        return Condition::unmet(rule, "deleting", format!("Host {host_name} is deleting {data}."))
            .next_step(list)
            .expected();
    }
    if volume.spec.lost {
        let message =
            format!("The data of {data} was lost with the machine of {host_name}, and is not restored yet.");
        return Condition::unmet(rule, "lost", message)
            .detail(format!("To start without it: muster volumes rm {}", volume.id))
            .next_step(format!(
                "muster volumes restore {}/{}",
                snapshot.project.name,
                base_name(&volume.spec.name)
            ));
    }
    if let Some(unknown) = host.unreachable(rule, &data) {
        return unknown;
    }
    // Docker removes no volume that a container mounts, and hosts do not list anonymous volumes.
    let name = engine_volume_name(snapshot, volume);
    if users(snapshot, volume).any(Replica::has_container)
        || is_sha256(&name)
        || host.inventory.as_ref().is_some_and(|it| it.truncated || it.volumes.contains(&name))
    {
        return Condition::met(rule);
    }
    let is_awaited = volume.spec.name.starts_with(RESTORING)
        || (snapshot.deployment.is_some() && users(snapshot, volume).next().is_some());
    if is_awaited && now.since(volume.created_at) < CREATION_TIME {
        return Condition::unknown(rule, "creating", format!("Host {host_name} is creating {data}."))
            .next_step(list)
            .expected();
    }
    if host.inventory.is_none() {
        return host.unreported(rule, &data);
    }
    let next_step = match services_of(snapshot, &volume.spec.name).is_empty() {
        true => format!("muster volumes rm {}", volume.id),
        false => format!("muster volumes restore {}/{}", snapshot.project.name, volume.spec.name),
    };
    Condition::unmet(
        rule,
        "not_found",
        format!("Host {host_name} does not have {data}, the Docker volume {name}."),
    )
    .next_step(next_step)
}

/// `None` for a volume without replicas. On a host that cannot be reached, `Present` already says so.
fn single_writer(
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
    host: &VolumeHost,
    conflicts: &[Conflict<'_>],
) -> Option<Condition> {
    let (rule, data) = (Rule::VolumeShared, title(snapshot, &volume.spec.name));
    let is_own = |it: &&Conflict<'_>| {
        it.host.host.id == volume.host_id && it.volume.as_ref() == Some(&volume.spec.name)
    };
    let own: Vec<_> = conflicts.iter().filter(is_own).collect();
    writers::condition(snapshot, &own).or_else(|| {
        let applies =
            users(snapshot, volume).any(Replica::has_container) && host.unreachable(rule, &data).is_none();
        applies.then(|| {
            if host.inventory.is_some() { Condition::met(rule) } else { host.unreported(rule, &data) }
        })
    })
}

fn backed_up(
    snapshot: &ProjectSnapshot,
    backups: &ScheduledBackups,
    scheduled: &BTreeSet<String>,
    now: RunningTime,
) -> Condition {
    let name = format!("{}/{}", snapshot.project.name, backups.volume);
    let live_database = || {
        let service = database_service(snapshot, &backups.volume).filter(|_| backups.is_live)?;
        let message = format!(
            "The backups of volume {name} copy the database of {service} while it runs, and may not restore."
        );
        Some(
            Condition::unknown(Rule::BackupOverdue, "live_database", message)
                .next_step("muster volumes schedule --help"),
        )
    };
    uncovered(snapshot, backups, scheduled).unwrap_or_else(|| {
        let recent = recent_backup(&name, backups, now);
        let should_run =
            services_of(snapshot, &backups.volume).iter().any(|it| snapshot.desired(it.0).count > 0);
        let log = backups.log.as_ref().filter(|_| should_run).map(|it| it.condition(&name, now));
        let live = live_database().filter(|it| it.health() > recent.health());
        live.or(log.filter(|it| it.health() >= recent.health())).unwrap_or(recent)
    })
}

/// A false condition if the schedule cannot back up the data in use.
fn uncovered(
    snapshot: &ProjectSnapshot,
    backups: &ScheduledBackups,
    scheduled: &BTreeSet<String>,
) -> Option<Condition> {
    let (project, volume) = (&snapshot.project.name, &backups.volume);
    let unmet = |reason, cause: &str| {
        Condition::unmet(
            Rule::BackupOverdue,
            reason,
            format!("The backup schedule of volume {project}/{volume} {cause}."),
        )
        .next_step(format!("muster volumes unschedule {project}/{volume}"))
    };
    let is_deploying = snapshot.deployment.is_some();
    let copies = snapshot.volumes.iter().filter(|it| it.spec.name == *volume && !it.pending_deletion).count();
    match gap(snapshot, volume, &backups.covered, scheduled) {
        Some(Gap::Unused) if is_deploying && !services_of(snapshot, volume).is_empty() => None,
        Some(found @ Gap::Unused) => Some(unmet("volume_unused", &found.describe())),
        Some(ref found @ Gap::Moved(ref mount)) => {
            let next_step = format!("muster volumes schedule {project}/{} '{}'", mount.name(), backups.cron);
            Some(unmet("data_moved", &found.describe()).next_step(next_step))
        }
        None => (copies > 1 && !is_deploying && primary_copy(snapshot, volume).is_none())
            .then(|| unmet("several_copies", "cannot cover its copies on several hosts")),
    }
}

/// Whether the last backup succeeded, and no later one is overdue.
fn recent_backup(name: &str, backups: &ScheduledBackups, now: RunningTime) -> Condition {
    use BackupState::{Failed, Missing, Running, Succeeded, Uploading, Verifying};
    let rule = Rule::BackupOverdue;

    let runs = || backups.runs.iter();
    let last_good = runs().filter(|it| it.state == Succeeded).map(|it| it.created_at).max();
    let later = || runs().filter(move |it| Some(it.created_at) > last_good);
    let due_after = |at: RunningTime| backups.schedule.next(at).filter(|due| *due <= now);
    // Setting the schedule again neither counts as a backup nor makes one overdue.
    let due = due_after(last_good.map_or(backups.set_at, |at| at.max(backups.set_at)));
    let has_failed =
        |it: &&BackupRun| matches!(it.state, Failed | Missing) || (it.state == Uploading && it.has_error);
    if let Some(failed) = later().filter(has_failed).max_by_key(|it| it.created_at) {
        let (reason, outcome) = match failed.state {
            Missing => ("backup_missing", "is missing from its target"),
            Uploading => ("upload_failed", "cannot be stored at its target"),
            _ => ("backup_failed", "failed"),
        };
        let attempts = later().filter(has_failed).filter(|it| it.state != Missing).map(|it| it.created_at);
        return Condition::unmet(rule, reason, format!("The last backup of volume {name} {outcome}."))
            .since(attempts.chain(due).min())
            .next_step(format!("muster volumes backups {name}"));
    }
    let is_running = later().any(|it| matches!(it.state, Running | Uploading | Verifying));
    let back_up = format!("muster volumes backup {name}");
    if let Some(due) = due.filter(|due| now.since(*due) >= if is_running { RUN_TIME } else { START_TIME }) {
        let detail = if last_good.is_some() { "" } else { ", and there is no earlier one" };
        return Condition::unmet(rule, "overdue", format!("The backup of volume {name} is overdue{detail}."))
            .since(due)
            .next_step(if is_running { format!("muster volumes backups {name}") } else { back_up });
    }
    match last_good.is_some_and(|at| due_after(at).is_none_or(|first| first > backups.set_at)) {
        true => Condition::met(rule),
        false => Condition::unknown(
            rule,
            "awaiting_backup",
            format!("Volume {name} awaits the first backup of its schedule."),
        )
        .since(backups.set_at)
        .next_step(back_up)
        .expected(),
    }
}

#[cfg(test)]
mod tests {
    use model::condition::Health;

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
                volume: "data".to_owned(),
                cron: String::new(),
                schedule: Schedule::parse("0 3 * * *", None).unwrap(),
                set_at: minute(set_at),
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
