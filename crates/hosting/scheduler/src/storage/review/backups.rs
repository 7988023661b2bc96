//! Reviews what a deployment does to backups: schedules that end or miss data, and declarations that cannot work.

use std::collections::BTreeSet;

use hosting_model::database::{Database, embeds_database, is_database};
use hosting_model::hosting::{ProjectSnapshot, Replica, Risk, RiskKind};
use hosting_model::service::ServiceSpec;
use hosting_model::service::backup::{BackupSpec, Mode};

use super::{Proposed, deployed};
use crate::restore::users;
use crate::storage::declared::{Declared, declared};
use crate::storage::defaults::{schedules, without_backup};
use crate::storage::directories::with_directories;
use crate::storage::schedules::{Gap, all_mounts, data_mounts, gap, mount_points, primary_copy};
use crate::storage::{Findings, StopCause, StorageRefusal, StorageWarning, continuous, current_release};

/// The plan's destructive lines for a deployment after which a schedule would miss data.
pub fn review_schedules(
    snapshot: &ProjectSnapshot,
    proposed: &[Proposed<'_>],
    scheduled: &BTreeSet<String>,
) -> Vec<Risk> {
    if scheduled.is_empty() {
        return Vec::new();
    }
    let after = deployed(snapshot, proposed);
    let mut scheduled_after = scheduled.clone();
    scheduled_after.extend(declared(&after).into_keys());
    let mut risks = Vec::new();
    for volume in scheduled {
        let covered = mount_points(snapshot, volume);
        let new_gap = match gap(&after, volume, &covered, &scheduled_after) {
            // The schedule already misses data, and its condition says so.
            Some(_) if gap(snapshot, volume, &covered, scheduled).is_some() => continue,
            Some(new_gap) => new_gap,
            None if spreads(snapshot, proposed, volume) => Gap::SeveralCopies,
            None => continue,
        };
        let text = format!("the backup schedule of `{volume}` {new_gap}; see muster backups schedule --help");
        risks.push(RiskKind::FewerBackups.to(&[volume], text));
    }
    risks
}

/// Whether a deployment makes services use a volume on more than one host.
fn spreads(snapshot: &ProjectSnapshot, proposed: &[Proposed<'_>], volume: &str) -> bool {
    let Some(copy) = primary_copy(snapshot, volume) else { return false };
    let mut hosts = BTreeSet::new();
    for change in proposed {
        if change.release.is_some_and(|release| release.spec.shared.volume(volume).is_some()) {
            hosts.extend(change.hosts.iter().map(|view| &view.host.id));
        }
    }
    for replica in users(snapshot, copy) {
        if replica.is_active() && !is_replaced(snapshot, proposed, replica) {
            hosts.insert(&replica.host_id);
        }
    }
    hosts.len() > 1
}

fn is_replaced(snapshot: &ProjectSnapshot, proposed: &[Proposed<'_>], replica: &Replica) -> bool {
    let Some(change) = proposed.iter().find(|change| change.service.id == replica.service_id) else {
        return false;
    };
    let current = snapshot.release_of(replica).map(|release| &release.container_hash);
    let next = change.release.map(|release| &release.container_hash);
    next != current
}

/// Adds the plan's lines about declared schedules. `scheduled` are the volumes that have a schedule by command, and `targets`
/// the names of the backup targets.
pub fn review_declarations(
    snapshot: &ProjectSnapshot,
    proposed: &[Proposed<'_>],
    scheduled: &BTreeSet<String>,
    targets: &BTreeSet<String>,
    findings: &mut Findings,
) {
    let after = deployed(snapshot, proposed);
    let old_schedules = declared(snapshot);
    let new_schedules = declared(&after);
    let with_defaults = schedules(&after, scheduled);
    for (volume, old) in &old_schedules {
        if !scheduled.contains(volume) {
            findings.destructive.extend(fewer_backups(
                &after,
                volume,
                old,
                with_defaults.get(volume),
                targets,
            ));
        }
    }
    for (volume, new) in &new_schedules {
        if old_schedules.get(volume) == Some(new) {
            continue;
        }
        findings.refusals.extend(unknown_target(new, targets));
        let service = new.service.to_owned();
        let volume = volume.clone();
        if scheduled.contains(&volume) {
            let project = snapshot.project.name.clone();
            findings.warnings.push(StorageWarning::ScheduledByCommand { project, service, volume });
        } else if new.mode() == Mode::Stop && new.spec.mode.is_none() {
            let cause = StopCause::CannotDump;
            findings.warnings.push(StorageWarning::BackupStopsServices { service, volume, cause });
        } else if new.mode() == Mode::Dump && !new.can_dump() {
            findings.refusals.push(StorageRefusal::CannotDump { service, volume });
        }
    }
    for change in proposed {
        let Some(spec) = change.backup_schedule() else { continue };
        let service = &change.service.name;
        if spec.max_log_mib.is_some()
            && let Some(cause) = continuous::refusal(&after, service)
        {
            findings.refusals.push(StorageRefusal::ContinuousBackup { service: service.clone(), cause });
        }
        findings.warnings.extend(change.continuous_warning());
        findings.warnings.extend(unknown_exclusions(&after, service, spec));
        findings.warnings.extend(change.nothing_to_back_up(snapshot, &after));
    }
    let unprotected = without_backup(&after, scheduled);
    for mount in all_mounts(&after).iter().filter(|mount| unprotected.contains(mount.name())) {
        if proposed.iter().any(|change| change.service.name == mount.service) {
            findings.without_backup.insert(mount.name().to_owned());
        }
    }
}

impl Proposed<'_> {
    fn continuous_warning(&self) -> Option<StorageWarning> {
        self.backup_schedule()?.max_log_mib?;
        let container = &self.release?.spec.container;
        let setting = Database::of(container)?.engine.continuous_obstacle(container)?;
        Some(StorageWarning::ContinuousBackupOff { service: self.service.name.clone(), setting })
    }

    /// Set if a schedule is added to a service that is known to write no data. An image's volumes show only once it runs.
    fn nothing_to_back_up(
        &self,
        before: &ProjectSnapshot,
        after: &ProjectSnapshot,
    ) -> Option<StorageWarning> {
        let service = self.service.name.clone();
        let is_added = current_release(before, self.service)?.spec.backup_schedule().is_none();
        let has_data = all_mounts(after).iter().any(|mount| mount.service == service);
        (is_added && !has_data).then_some(StorageWarning::NothingToBackUp { service })
    }

    fn backup_schedule(&self) -> Option<&BackupSpec> {
        self.release?.spec.backup_schedule()
    }
}

fn unknown_target(schedule: &Declared<'_>, targets: &BTreeSet<String>) -> Option<StorageRefusal> {
    let target = schedule.spec.target.as_ref()?;
    if target == "server" || targets.contains(target) {
        return None;
    }
    Some(StorageRefusal::UnknownBackupTarget { service: schedule.service.to_owned(), target: target.clone() })
}

/// The risk of a declared schedule that ends, or protects less.
fn fewer_backups(
    after: &ProjectSnapshot,
    volume: &str,
    old: &Declared<'_>,
    new: Option<&Declared<'_>>,
    targets: &BTreeSet<String>,
) -> Option<Risk> {
    // Without a target of its own, a schedule uses the off-site one.
    let is_on_server = |schedule: &Declared<'_>| {
        schedule.spec.target.as_ref().map_or(targets.is_empty(), |target| target == "server")
    };
    let text = match new {
        None if leaves_data_unprotected(after, volume, old.service) => {
            format!("the backup schedule of `{volume}` ends with its x-muster.backup; its backups are kept")
        }
        Some(new) if old.max_log_mib().is_some() && new.max_log_mib().is_none() => {
            format!("the continuous backup of `{volume}` ends; the times until now stay restorable")
        }
        Some(new) if new.spec.retention.keeps_less_than(old.spec.retention) => {
            format!("x-muster.backup keeps fewer backups of `{volume}`, and the others expire")
        }
        Some(new) if is_on_server(new) && !is_on_server(old) => {
            format!("new backups of `{volume}` stay on the server, and would be lost with it")
        }
        _ => return None,
    };
    Some(RiskKind::FewerBackups.to(&[volume], text))
}

/// Whether data is still written after the end of the schedule that `service` declared for `volume`.
fn leaves_data_unprotected(after: &ProjectSnapshot, volume: &str, service: &str) -> bool {
    let mounts = data_mounts(after);
    if mounts.iter().any(|mount| mount.is_in(volume)) {
        return true;
    }
    // The data may also have moved to another volume of the same service.
    mounts.iter().any(|mount| mount.service == service && mount.release.spec.backup_schedule().is_none())
}

/// The plan's warnings for file backups that are known to stop their service.
pub fn review_stops(
    snapshot: &ProjectSnapshot,
    proposed: &[Proposed<'_>],
    scheduled: &BTreeSet<String>,
) -> Vec<StorageWarning> {
    if proposed.iter().all(|change| change.backup_schedule().is_none()) {
        return Vec::new();
    }
    let after = with_directories(&deployed(snapshot, proposed));
    let mut warnings = Vec::new();
    for (volume, schedule) in declared(&after) {
        if scheduled.contains(&volume) {
            continue;
        }
        let Some(change) = proposed.iter().find(|change| change.service.name == schedule.service) else {
            continue;
        };
        let Some(release) = change.release else { continue };
        if schedule.stops_if_needed() && embeds_database(&release.spec.container) {
            warnings.push(StorageWarning::BackupStopsServices {
                service: schedule.service.to_owned(),
                volume,
                cause: StopCause::EmbeddedDatabase,
            });
        }
    }
    warnings
}

/// A service's line in a plan, if a backup may stop it and no warning says so.
pub fn describe_backup(spec: &ServiceSpec, is_new: bool) -> Option<String> {
    let backup = spec.backup_schedule()?;
    if backup.mode == Some(Mode::Stop) {
        return Some("backup: stops the service during each copy".to_owned());
    }
    if backup.mode.is_some() || backup.dump_command.is_some() || is_database(&spec.container) {
        return None;
    }
    if !spec.container.has_volume() {
        let text = "backup: of any VOLUME in its image, with a stop only for a database other than SQLite";
        return is_new.then(|| text.to_owned());
    }
    Some("backup: stops the service if its files include a database other than SQLite".to_owned())
}

fn unknown_exclusions(snapshot: &ProjectSnapshot, service: &str, spec: &BackupSpec) -> Vec<StorageWarning> {
    let mut warnings = Vec::new();
    let mut mounts = all_mounts(snapshot);
    mounts.retain(|mount| mount.service == service);
    for entry in &spec.exclude {
        if !mounts.iter().any(|mount| mount.matches_exclusion(entry)) {
            warnings
                .push(StorageWarning::UnknownExclusion { service: service.to_owned(), entry: entry.clone() });
        }
    }
    warnings
}
