//! The daily backup of data whose file says nothing about backups. It never stops a service, so it leaves out what
//! cannot be copied while it runs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use host_proto::desired::VolumeKind;
use hosting_model::database::{embeds_database, is_auxiliary};
use hosting_model::hosting::{Ability, ProjectSnapshot};
use hosting_model::service::backup::{BackupPolicy, BackupSpec, Mode};
use hosting_model::service::{Scale, StorageKind, VolumeSpec};

use super::copies_of;
use super::declared::{Declared, data_volumes, declared, is_beside_data};
use super::schedules::{DataMount, all_mounts};
use crate::restore::is_uploaded_configuration;

static DAILY: LazyLock<BackupSpec> = LazyLock::new(BackupSpec::daily);

/// Why data gets no backup by default.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Obstacle {
    NeedsStop,
    SeveralHosts,
    /// It is on NFS, a plugin or another device.
    NotLocal,
}

/// A volume or directory with data that no declaration and no command covers.
pub(super) struct Undeclared<'a> {
    pub(super) mount: DataMount<'a>,
    pub(super) obstacle: Option<Obstacle>,
    schedule: Declared<'a>,
}

/// By name. `by_command` are the volumes that have a schedule by command.
pub(super) fn undeclared<'a>(
    snapshot: &'a ProjectSnapshot,
    by_command: &BTreeSet<String>,
) -> BTreeMap<String, Undeclared<'a>> {
    let mut found = BTreeMap::new();
    if !snapshot.project.may(Ability::DefaultBackups) {
        return found;
    }
    let mut covered = by_command.clone();
    covered.extend(declared(snapshot).into_keys());
    for mount in all_mounts(snapshot) {
        if mount.is_in_any(&covered) || found.contains_key(mount.name()) || !is_data(snapshot, &mount) {
            continue;
        }
        let schedule = Declared::by_default(snapshot, &mount, &DAILY);
        let obstacle = obstacle(snapshot, &mount, &schedule);
        found.insert(mount.name().to_owned(), Undeclared { mount, obstacle, schedule });
    }
    found
}

fn definition<'a>(mount: &DataMount<'a>) -> Option<&'a VolumeSpec> {
    mount.release.spec.shared.volume(mount.volume?)
}

fn is_data(snapshot: &ProjectSnapshot, mount: &DataMount<'_>) -> bool {
    if mount.release.spec.backup == Some(BackupPolicy::Off) || mount.is_excluded() {
        return false;
    }
    if mount.subpath.is_some_and(|subpath| is_uploaded_configuration(mount.release, subpath))
        && !is_data_file(mount.target)
    {
        return false;
    }
    if definition(mount).is_some_and(|volume| volume.kind() == VolumeKind::Memory) {
        return false;
    }
    is_beside_data(snapshot, mount) || data_volumes(snapshot, mount.service).contains(mount.name())
}

/// Whether an uploaded file is of a kind that apps write to, such as `users.json`.
fn is_data_file(target: &str) -> bool {
    let extensions = ["csv", "db", "db3", "json", "jsonl", "sqlite", "sqlite3"];
    let extension = target.rsplit_once('.').map(|(_, extension)| extension);
    extension.is_some_and(|extension| extensions.contains(&extension)) && !is_auxiliary(target)
}

fn obstacle(snapshot: &ProjectSnapshot, mount: &DataMount<'_>, schedule: &Declared<'_>) -> Option<Obstacle> {
    if is_on_several_hosts(snapshot, mount.name()) {
        return Some(Obstacle::SeveralHosts);
    }
    if schedule.mode() == Mode::Dump {
        return None;
    }
    if definition(mount)
        .is_some_and(|volume| volume.kind() != VolumeKind::Directory || volume.driver.is_some())
    {
        return Some(Obstacle::NotLocal);
    }
    let has_database_files = schedule.mode() == Mode::Stop || embeds_database(&mount.release.spec.container);
    has_database_files.then_some(Obstacle::NeedsStop)
}

fn is_on_several_hosts(snapshot: &ProjectSnapshot, name: &str) -> bool {
    let mut hosts = BTreeSet::new();
    for mount in all_mounts(snapshot).iter().filter(|mount| mount.name() == name) {
        if mount.release.spec.scale == Scale::Global {
            return true;
        }
        let replicas = snapshot.replicas_of(&mount.release.service_id).filter(|replica| replica.is_active());
        hosts.extend(replicas.map(|replica| &replica.host_id));
    }
    // An anonymous volume belongs to one replica.
    hosts.len() > 1 && StorageKind::of(name) != StorageKind::Anonymous
}

/// Whether a host has created the storage, which it does only for a replica.
fn exists(snapshot: &ProjectSnapshot, mount: &DataMount<'_>) -> bool {
    match mount.volume {
        Some(volume) if mount.directory.is_none() => copies_of(snapshot, volume).next().is_some(),
        _ => snapshot.replicas_of(&mount.release.service_id).next().is_some(),
    }
}

/// The schedules that follow from a project's files, by volume: the declared ones, and the default for the rest.
pub fn schedules<'a>(
    snapshot: &'a ProjectSnapshot,
    by_command: &BTreeSet<String>,
) -> BTreeMap<String, Declared<'a>> {
    let mut all = declared(snapshot);
    for (name, data) in undeclared(snapshot, by_command) {
        if data.obstacle.is_none() && exists(snapshot, &data.mount) {
            all.insert(name, data.schedule);
        }
    }
    all
}

/// The volumes and directories with data that nothing backs up, although no file says that it needs no backup.
pub fn without_backup(snapshot: &ProjectSnapshot, by_command: &BTreeSet<String>) -> BTreeSet<String> {
    let left_out = undeclared(snapshot, by_command).into_iter().filter(|(_, data)| data.obstacle.is_some());
    left_out.map(|(name, _)| name).collect()
}
