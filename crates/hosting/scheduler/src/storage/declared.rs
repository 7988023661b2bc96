//! What `x-muster.backup` covers. The declaration belongs to a service, so it follows the service's data to whichever
//! volume holds it.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::HostId;
use hosting_model::hosting::RiskKind;
use hosting_model::hosting::{ProjectSnapshot, Service};
use hosting_model::service::ServiceSpec;
use hosting_model::service::backup::{BackupPolicy, BackupSpec, Mode};

use super::database::{Database, embeds_database, holds_database, is_other};
use super::directories::with_directories;
use super::major_version::is_client;
use super::review::{Findings, Proposed, deployed};
use super::schedules::{DataMount, all_mounts, current_releases, data_mounts, database_service};

/// The mounts of a service that a backup should cover: the data of a database's image, or else all that it writes.
fn covered_mounts<'a>(snapshot: &'a ProjectSnapshot, service: &str) -> Vec<DataMount<'a>> {
    let mut mounts = all_mounts(snapshot);
    mounts.retain(|it| it.service == service);
    let database = mounts.first().and_then(|it| Database::of(&it.release.spec.container));
    if let Some(database) = database
        && let Some(target) = database.data_mount(mounts.iter().map(|it| it.target))
    {
        mounts.retain(|it| it.target == target || !database.is_stock_image);
    }
    mounts
}

/// The volumes and directories that hold a service's data.
pub fn data_volumes(snapshot: &ProjectSnapshot, service: &str) -> BTreeSet<String> {
    covered_mounts(snapshot, service)
        .iter()
        .filter(|it| !it.is_excluded())
        .map(|it| it.name().to_owned())
        .collect()
}

/// The volume with the files of a service's recognised database.
pub fn database_volume(snapshot: &ProjectSnapshot, service: &str) -> Option<String> {
    let mounts = covered_mounts(snapshot, service);
    let target = Database::of(&mounts.first()?.release.spec.container)?
        .data_mount(mounts.iter().map(|it| it.target))?;
    mounts.iter().find(|it| it.target == target).map(|it| it.name().to_owned())
}

/// The database whose dump covers a whole volume, with its service and mount point.
pub fn database_in<'a>(
    snapshot: &'a ProjectSnapshot,
    volume: &str,
) -> Option<(&'a Service, Database, &'a str)> {
    let mut mounts = data_mounts(snapshot);
    mounts.retain(|it| it.is_in(volume));
    mounts.iter().find_map(|mount| {
        let mut database = Database::of(&mount.release.spec.container).filter(|it| it.can_reload)?;
        let mut others = current_releases(snapshot).filter(|it| it.0.name != mount.service);
        if others.any(|(_, it)| database.shares_state_with(&it.spec.container)) {
            return None;
        }
        if mount.volume != Some(volume) {
            database.subpaths.clear();
        }
        let own = covered_mounts(snapshot, mount.service);
        let target = database.data_mount(own.iter().map(|it| it.target)).filter(|it| *it == mount.target)?;
        // Relative bind mounts share one volume, and a restored dump would leave the others empty.
        let is_covered = |it: &DataMount<'_>| {
            it.subpath == mount.subpath || (it.service == mount.service && is_other(it.target))
        };
        mounts.iter().all(is_covered).then_some((snapshot.service(mount.service)?, database, target))
    })
}

/// The schedule that a service declares for one of its volumes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Declared<'a> {
    pub service: &'a str,
    pub spec: &'a BackupSpec,
    /// Whether Muster has the commands to dump the volume.
    pub is_database: bool,
    /// Whether it holds the other files of a service whose database is dumped. They are copied without a stop.
    is_beside_database: bool,
    /// Whether it holds the files of a database server.
    has_server_files: bool,
}

impl Declared<'_> {
    /// Whether its host decides on a stop, because nobody has said that the files can be copied while they change.
    pub fn stops_if_needed(&self) -> bool {
        self.mode() == Mode::Live && self.spec.mode.is_none() && !self.is_beside_database
    }

    /// Set if the volume's log is streamed.
    pub fn max_log_mib(&self) -> Option<u32> {
        self.spec.max_log_mib.filter(|_| self.is_database)
    }

    pub fn mode(&self) -> Mode {
        let can_dump = self.is_database || self.spec.dump_command.is_some();
        let copy = if self.is_beside_database || !self.has_server_files { Mode::Live } else { Mode::Stop };
        self.spec.mode.filter(|it| *it != Mode::Dump || !self.is_beside_database).unwrap_or(if can_dump {
            Mode::Dump
        } else {
            copy
        })
    }
}

/// The declared schedules by volume. If several services share a volume, a database's declaration counts.
pub fn declared(snapshot: &ProjectSnapshot) -> BTreeMap<String, Declared<'_>> {
    let mut all = BTreeMap::<_, Declared<'_>>::new();
    for (Service { name: service, .. }, release) in current_releases(snapshot) {
        let Some(spec) = release.spec.backup_schedule() else { continue };
        let data = database_volume(snapshot, service);
        for volume in data_volumes(snapshot, service) {
            let is_beside_database = data.as_ref().is_some_and(|it| *it != volume);
            // A user's own commands are for the database.
            if is_beside_database && spec.dump_command.is_some() {
                continue;
            }
            let is_database = database_in(snapshot, &volume).is_some();
            let is_own = database_in(snapshot, &volume).is_some_and(|it| it.0.name == *service);
            if is_own || !all.contains_key(&volume) {
                let has_server_files = data.is_some() || database_service(snapshot, &volume).is_some();
                all.insert(
                    volume,
                    Declared { service, spec, is_database, is_beside_database, has_server_files },
                );
            }
        }
    }
    all
}

/// The databases that have not turned backups off, each with its mount.
pub(super) fn databases(snapshot: &ProjectSnapshot) -> Vec<DataMount<'_>> {
    let wanted = current_releases(snapshot)
        .filter(|(_, it)| it.spec.backup != Some(BackupPolicy::Off) && !is_client(&it.spec));
    let mounts = wanted.flat_map(|(service, _)| covered_mounts(snapshot, &service.name));
    let holds = |it: &DataMount<'_>| holds_database(&it.release.spec.container.image.to_string(), it.target);
    mounts.filter(|it| holds(it) && !it.is_excluded()).collect()
}

/// The mounts of services with `x-muster.backup` that it neither covers nor excludes. A database's configuration, logs
/// and unused image volumes do not count, nor does a mount around that of its data.
pub(super) fn left_out(snapshot: &ProjectSnapshot) -> Vec<DataMount<'_>> {
    let (mut mounts, declared) = (data_mounts(snapshot), declared(snapshot));
    mounts.retain(|it| {
        let spec = &it.release.spec;
        let is_auxiliary = || {
            Database::of(&spec.container).is_some_and(|database| {
                database.is_stock_image
                    && (is_other(it.target)
                        || crate::restore::is_anonymous(it.name())
                        || database.is_below(it.target))
            })
        };
        spec.backup_schedule().is_some()
            && !declared.contains_key(it.name())
            && !it.is_excluded()
            && !is_auxiliary()
    });
    mounts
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
    let (old, new) = (declared(snapshot), declared(&after));
    let mounts = data_mounts(&after);
    for (volume, before) in old.iter().filter(|it| !scheduled.contains(it.0)) {
        // The data may also have moved to another volume of the same service.
        let is_left_out = |it: &DataMount<'_>| {
            it.is_in(volume) || (it.service == before.service && it.release.spec.backup_schedule().is_none())
        };
        let is_in_use = mounts.iter().any(is_left_out);
        match new.get(volume) {
            None if is_in_use => findings.destructive.push(RiskKind::FewerBackups.to(
                &[volume],
                format!(
                    "the backup schedule of `{volume}` ends with its x-muster.backup; its backups are kept"
                ),
            )),
            Some(now) if before.max_log_mib().is_some() && now.max_log_mib().is_none() => {
                let text =
                    format!("the continuous backup of `{volume}` ends; the times until now stay restorable");
                findings.destructive.push(RiskKind::FewerBackups.to(&[volume], text));
            }
            Some(now) if now.spec.retention.keeps_less_than(before.spec.retention) => {
                findings.destructive.push(RiskKind::FewerBackups.to(
                    &[volume],
                    format!("x-muster.backup keeps fewer backups of `{volume}`, and the others expire"),
                ))
            }
            _ => {}
        }
    }
    for (volume, now) in new.iter().filter(|(volume, now)| old.get(*volume) != Some(*now)) {
        let service = now.service;
        let target = now.spec.target.as_ref().filter(|it| *it != "server" && !targets.contains(*it));
        findings.refusals.extend(target.map(|name| {
            format!("{service}: backup target {name} not found; see muster volumes targets list")
        }));
        if scheduled.contains(volume) {
            findings.warnings.push(format!(
                "{service}: `{volume}` keeps the schedule that was set by command; x-muster.backup applies after \
                 muster volumes unschedule {}/{volume}",
                snapshot.project.name
            ));
        } else if now.mode() == Mode::Stop && now.spec.mode.is_none() {
            findings.warnings.push(format!(
                "{service}: each backup of `{volume}` stops the services that mount it, because Muster cannot dump \
                 all that it holds; set dump_command and restore_command, or x-muster.backup.mode"
            ));
        } else if now.mode() == Mode::Dump && !now.is_database && now.spec.dump_command.is_none() {
            findings.refusals.push(format!(
                "{service}: Muster cannot dump all that `{volume}` holds; set dump_command and restore_command in \
                 x-muster.backup, or another mode"
            ));
        }
    }
    for proposal in proposed {
        let (service, spec) =
            (&proposal.service.name, proposal.release.and_then(|it| it.spec.backup_schedule()));
        let refusal =
            spec.and_then(|it| it.max_log_mib).and_then(|_| super::continuous::refusal(&after, service));
        findings.refusals.extend(refusal.map(|it| format!("{service}: {it}")));
        findings
            .warnings
            .extend(spec.into_iter().flat_map(|it| coverage_warnings(&after, service, it, scheduled)));
    }
}

/// The plan's warnings for file backups that are known to stop their service. `is_outdated` tells whether a host's agent
/// cannot copy files while they change.
pub fn review_stops(
    snapshot: &ProjectSnapshot,
    proposed: &[Proposed<'_>],
    scheduled: &BTreeSet<String>,
    is_outdated: impl Fn(&HostId) -> bool,
) -> Vec<String> {
    if proposed.iter().flat_map(|it| it.release).all(|it| it.spec.backup_schedule().is_none()) {
        return Vec::new();
    }
    let after = with_directories(&deployed(snapshot, proposed));
    let line = |(volume, now): (&String, &Declared<'_>)| {
        let proposal = proposed.iter().find(|it| it.service.name == now.service)?;
        let placed = after.volumes.iter().filter(|it| it.spec.name == *volume && !it.pending_deletion);
        let mut hosts = placed.map(|it| &it.host_id).chain(proposal.hosts.iter().map(|it| &it.host.id));
        // An older agent copies relative bind mounts only with a stop, whatever the mode.
        let is_relative = volume.starts_with('.') && now.mode() == Mode::Live;
        let cause = if now.stops_if_needed() && embeds_database(&proposal.release?.spec.container) {
            "this image keeps a database among its files; set x-muster.backup.mode"
        } else if (now.stops_if_needed() || is_relative) && hosts.any(&is_outdated) {
            "its host's agent is too old to copy it safely while they run; see muster hosts upgrade"
        } else {
            return None;
        };
        Some(format!(
            "{}: each backup of `{volume}` stops the services that mount it, because {cause}",
            now.service
        ))
    };
    declared(&after).iter().filter(|it| !scheduled.contains(it.0)).filter_map(line).collect()
}

/// A service's line in a plan, if only its files can tell whether a backup stops it.
pub fn describe_backup(spec: &ServiceSpec) -> Option<String> {
    let backup = spec.backup_schedule()?;
    (backup.mode.is_none() && backup.dump_command.is_none() && !super::database::is_database(&spec.container))
        .then(|| "backup: stops the service if its files include a database other than SQLite".to_owned())
}

fn coverage_warnings(
    snapshot: &ProjectSnapshot,
    service: &str,
    spec: &BackupSpec,
    scheduled: &BTreeSet<String>,
) -> Vec<String> {
    let (mut mounts, mut lines) = (all_mounts(snapshot), Vec::new());
    mounts.retain(|it| it.service == service);
    if mounts.is_empty() {
        lines.push(format!(
            "{service}: x-muster.backup has no volume to back up, unless the image declares one"
        ));
    }
    for mount in left_out(snapshot).iter().filter(|it| it.service == service) {
        if !scheduled.iter().any(|it| mount.is_in(it)) {
            lines.push(format!(
                "{service}: its dump command does not cover `{}`; see muster volumes schedule, or x-muster.backup.exclude",
                mount.name()
            ));
        }
    }
    let unknown =
        spec.exclude.iter().filter(|name| !mounts.iter().any(|it| it.target == *name || it.name() == *name));
    lines.extend(
        unknown
            .map(|it| format!("{service}: x-muster.backup.exclude has `{it}`, which is no writable mount")),
    );
    lines
}
