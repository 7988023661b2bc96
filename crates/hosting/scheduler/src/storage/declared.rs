//! What `x-muster.backup` covers. The declaration belongs to a service, so it follows the service's data to whichever
//! volume holds it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use hosting_model::database::{Database, FurtherMount, holds_database, is_auxiliary};
use hosting_model::hosting::{ProjectSnapshot, Release, Service, VolumePlacement};
use hosting_model::service::StorageKind;
use hosting_model::service::backup::{BackupSpec, Mode};

use super::schedules::{DataMount, all_mounts, current_releases, data_mounts, database_service};
use crate::restore::{ServiceRelease, users};

/// The database of a release, with the data directory that a host has reported for its image.
fn database_of(snapshot: &ProjectSnapshot, release: &Release) -> Option<Database> {
    let container = &release.spec.container;
    let database = Database::of(container)?;
    let repository = container.image.repository();
    let recorded = snapshot.volumes.iter().find_map(|volume| volume.state.data_directories.get(repository));
    Some(match recorded {
        Some(directory) => database.with_image_directory(container, directory),
        None => database,
    })
}

/// The volumes of databases whose images set an unusual data directory, with that directory recorded. The record outlives
/// the replica that has reported it.
pub fn newly_located(snapshot: &ProjectSnapshot) -> Vec<VolumePlacement> {
    let mut located = Vec::new();
    for volume in snapshot.volumes.iter().filter(|volume| !volume.pending_deletion) {
        let mut recorded = volume.clone();
        for replica in users(snapshot, volume).filter(|replica| replica.is_active()) {
            let Some(release) = snapshot.release_of(replica) else { continue };
            let container = &release.spec.container;
            if let Some(directory) = Database::unusual_directory(container, replica) {
                let repository = container.image.repository().to_owned();
                recorded.state.data_directories.entry(repository).or_insert_with(|| directory.to_owned());
            }
        }
        if recorded != *volume {
            located.push(recorded);
        }
    }
    located
}

/// The mounts of a service that a backup should cover: the data of a database's image, or else all that it writes.
fn covered_mounts<'a>(snapshot: &'a ProjectSnapshot, service: &str) -> Vec<DataMount<'a>> {
    let mut mounts = all_mounts(snapshot);
    mounts.retain(|mount| mount.service == service);
    let Some(first) = mounts.first() else { return mounts };
    let Some(database) = database_of(snapshot, first.release) else { return mounts };
    // Any other image may be an app with a database inside, whose other files are data too.
    if database.is_stock_image
        && let Some(target) = data_mount_point(&database, &mounts)
    {
        mounts.retain(|mount| mount.target == target);
    }
    mounts
}

fn data_mount_point<'a>(database: &Database, mounts: &[DataMount<'a>]) -> Option<&'a str> {
    database.data_mount(mounts.iter().map(|mount| mount.target))
}

/// The volumes and directories that hold a service's data.
pub fn data_volumes(snapshot: &ProjectSnapshot, service: &str) -> BTreeSet<String> {
    let mounts = covered_mounts(snapshot, service);
    mounts.iter().filter(|mount| !mount.is_excluded()).map(|mount| mount.name().to_owned()).collect()
}

/// The volume with the files of a service's recognised database.
pub fn database_volume(snapshot: &ProjectSnapshot, service: &str) -> Option<String> {
    let mounts = covered_mounts(snapshot, service);
    let database = database_of(snapshot, mounts.first()?.release)?;
    let target = data_mount_point(&database, &mounts)?;
    let mount = mounts.iter().find(|mount| mount.target == target)?;
    Some(mount.name().to_owned())
}

/// A volume that is mounted above a database's data directory, which another volume covers.
#[derive(Debug, thiserror::Error)]
#[error("the database of {service} is in volume {volume}, not in this one")]
pub struct DatabaseElsewhere {
    service: String,
    volume: String,
}

/// Where the data is of a database that only seems to be in `volume`.
pub fn database_elsewhere(snapshot: &ProjectSnapshot, volume: &str) -> Option<DatabaseElsewhere> {
    let mut mounts = all_mounts(snapshot);
    mounts.retain(|mount| mount.is_in(volume));
    let [mount] = &mounts[..] else { return None };
    let database = database_of(snapshot, mount.release)?;
    let own = database_volume(snapshot, mount.service)?;
    let is_covered = database.is_stock_image && database.is_below(mount.target) && !mount.is_in(&own);
    is_covered.then(|| DatabaseElsewhere { service: mount.service.to_owned(), volume: own })
}

/// A database whose dump covers a whole volume.
#[derive(Debug, Clone)]
pub struct VolumeDatabase<'a> {
    pub service: &'a Service,
    pub database: Database,
    /// Where the service mounts the volume.
    pub mount_point: &'a str,
}

/// The database whose dump covers a whole volume.
pub fn database_in<'a>(snapshot: &'a ProjectSnapshot, volume: &str) -> Option<VolumeDatabase<'a>> {
    let mut mounts = data_mounts(snapshot);
    mounts.retain(|mount| mount.is_in(volume));
    for mount in &mounts {
        let Some(mut database) = reloadable_database(snapshot, mount) else { continue };
        // Relative bind mounts share one volume, and a restored dump would leave the others empty.
        if !mounts.iter().all(|other| belongs_to_database(mount, other)) {
            continue;
        }
        if mounts.iter().any(|other| has_own_files(&database, mount, other)) {
            continue;
        }
        // A directory is backed up as a volume of its own, in which the files are at the top.
        if mount.volume != Some(volume) {
            database.subpaths.clear();
        }
        let service = snapshot.service(mount.service)?;
        return Some(VolumeDatabase { service, database, mount_point: mount.target });
    }
    None
}

/// The database that keeps its files in this mount, if its dump alone restores it.
fn reloadable_database(snapshot: &ProjectSnapshot, mount: &DataMount<'_>) -> Option<Database> {
    let database = database_of(snapshot, mount.release)?;
    if !database.can_reload {
        return None;
    }
    let mut others = current_releases(snapshot).filter(|other| other.service.name != mount.service);
    if others.any(|other| database.shares_state_with(&other.release.spec.container)) {
        return None;
    }
    let target = data_mount_point(&database, &covered_mounts(snapshot, mount.service))?;
    (target == mount.target).then_some(database)
}

/// Whether another mount of the same volume shows a database's data, or only its configuration or logs.
fn belongs_to_database(data: &DataMount<'_>, other: &DataMount<'_>) -> bool {
    other.subpath == data.subpath || (other.service == data.service && is_auxiliary(other.target))
}

/// Whether another service may keep files beside a database's, as an app does with its uploads. No dump has them.
fn has_own_files(database: &Database, data: &DataMount<'_>, other: &DataMount<'_>) -> bool {
    if other.service == data.service || other.subpath != data.subpath || database.owns(data.target) {
        return false;
    }
    let spec = &other.release.spec;
    let is_backup_tool =
        spec.container.image.repository().contains("backup") || other.target.contains("backup");
    !(spec.one_shot || is_backup_tool || other.holds_database())
}

/// A service that keeps its own files in the volume of a database.
pub fn service_beside_database<'a>(snapshot: &'a ProjectSnapshot, volume: &str) -> Option<&'a str> {
    let mut mounts = data_mounts(snapshot);
    mounts.retain(|mount| mount.is_in(volume));
    mounts.iter().find_map(|data| {
        let database = reloadable_database(snapshot, data)?;
        Some(mounts.iter().find(|other| has_own_files(&database, data, other))?.service)
    })
}

/// The schedule that a service declares for one of its volumes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Declared<'a> {
    pub service: &'a str,
    pub spec: &'a BackupSpec,
    /// Whether no file declares it, so that it is the daily backup that all data gets.
    pub is_default: bool,
    /// Whether Muster has the commands to dump the volume.
    pub is_database: bool,
    /// Whether it holds the other files of a service whose database is dumped. They are copied without a stop.
    is_beside_database: bool,
    /// Whether it holds the files of a database server.
    has_server_files: bool,
}

impl<'a> Declared<'a> {
    fn new(snapshot: &ProjectSnapshot, service: &'a str, volume: &str, spec: &'a BackupSpec) -> Self {
        let database_volume = database_volume(snapshot, service);
        Self {
            service,
            spec,
            is_default: false,
            is_database: database_in(snapshot, volume).is_some(),
            is_beside_database: database_volume.as_ref().is_some_and(|name| name != volume),
            has_server_files: database_volume.is_some() || database_service(snapshot, volume).is_some(),
        }
    }

    /// What `spec` would mean for a volume that no service has declared it for.
    pub fn for_volume(snapshot: &'a ProjectSnapshot, volume: &str, spec: &'a BackupSpec) -> Self {
        let writer = || Some(all_mounts(snapshot).into_iter().find(|mount| mount.is_in(volume))?.service);
        let service = database_service(snapshot, volume).or_else(writer).unwrap_or_default();
        let mut declared = Self::new(snapshot, service, volume, spec);
        // The volume of all directories is not the database's own, but has its files.
        declared.is_beside_database &= database_service(snapshot, volume).is_none();
        declared
    }

    pub(super) fn by_default(
        snapshot: &'a ProjectSnapshot,
        mount: &DataMount<'a>,
        spec: &'a BackupSpec,
    ) -> Self {
        let mut declared = Self { is_default: true, ..Self::for_volume(snapshot, mount.name(), spec) };
        // Any mount of a database's image may have its files, unless they are known to be in another.
        let is_elsewhere = database_volume(snapshot, declared.service).is_some_and(|own| own != mount.name());
        declared.is_beside_database |= is_elsewhere && !holds_database("", mount.target);
        // Another service, such as one that ships the log, may mount the server's files too.
        let mounts = all_mounts(snapshot);
        let same = mounts.iter().filter(|other| other.name() == mount.name());
        let contents: Vec<_> = same.filter_map(|other| further_mount(snapshot, other)).collect();
        let is_own = |other: &DataMount<'_>| {
            database_volume(snapshot, other.service).is_some_and(|own| own == mount.name())
        };
        if !contents.is_empty() && !mounts.iter().any(is_own) {
            let has_only_other_files = contents.iter().all(|content| *content == FurtherMount::OtherFiles);
            declared.is_beside_database = has_only_other_files;
            declared.has_server_files |= !has_only_other_files;
        }
        declared
    }

    /// Whether its host decides on a stop, because nobody has said that the files can be copied while they change.
    pub fn stops_if_needed(&self) -> bool {
        self.mode() == Mode::Live && self.spec.mode.is_none() && !self.is_beside_database
    }

    /// Set if the volume's log is streamed.
    pub fn max_log_mib(&self) -> Option<u32> {
        if self.is_database { self.spec.max_log_mib } else { None }
    }

    pub fn mode(&self) -> Mode {
        match self.spec.mode {
            // `mode: dump` is meant for the service's database, not for its other files.
            Some(Mode::Dump) if self.is_beside_database => self.default_mode(),
            Some(mode) => mode,
            None => self.default_mode(),
        }
    }

    pub(super) fn can_dump(&self) -> bool {
        self.is_database || self.spec.dump_command.is_some()
    }

    fn default_mode(&self) -> Mode {
        if self.can_dump() {
            return Mode::Dump;
        }
        // A copy of a running server's files may not restore.
        if self.has_server_files && !self.is_beside_database {
            return Mode::Stop;
        }
        Mode::Live
    }
}

/// The declared schedules by volume. If several services share a volume, a database's declaration counts.
pub fn declared(snapshot: &ProjectSnapshot) -> BTreeMap<String, Declared<'_>> {
    let mut schedules = BTreeMap::new();
    for ServiceRelease { service, release } in current_releases(snapshot) {
        let Some(spec) = release.spec.backup_schedule() else { continue };
        let service = service.name.as_str();
        for volume in data_volumes(snapshot, service) {
            let schedule = Declared::new(snapshot, service, &volume, spec);
            // A user's own commands are for the database.
            if schedule.is_beside_database && spec.dump_command.is_some() {
                continue;
            }
            let runs_database =
                database_in(snapshot, &volume).is_some_and(|database| database.service.name == service);
            if schedules.contains_key(&volume) && !runs_database {
                continue;
            }
            schedules.insert(volume, schedule);
        }
    }
    schedules
}

/// Whether a volume or directory has data that `x-muster.backup` of its service leaves out, such as a database's exports.
pub fn is_left_out(snapshot: &ProjectSnapshot, name: &str) -> bool {
    if declared(snapshot).contains_key(name) {
        return false;
    }
    data_mounts(snapshot).iter().any(|mount| {
        let is_declared = mount.release.spec.backup_schedule().is_some() && !mount.is_excluded();
        mount.name() == name && is_declared && is_beside_data(snapshot, mount)
    })
}

/// What a mount of a database's stock image holds, if the data directory is known to be in another one.
pub(super) fn further_mount(snapshot: &ProjectSnapshot, mount: &DataMount<'_>) -> Option<FurtherMount> {
    let database = database_of(snapshot, mount.release).filter(|database| database.is_stock_image)?;
    let own = database_volume(snapshot, mount.service)?;
    let is_further = own != mount.name() && !database.is_below(mount.target);
    is_further.then(|| database.further_mount(&mount.release.spec.container, mount.target))
}

/// Whether a mount may hold data that the backup of its service's database lacks.
pub(super) fn is_beside_data(snapshot: &ProjectSnapshot, mount: &DataMount<'_>) -> bool {
    let Some(database) = database_of(snapshot, mount.release) else { return true };
    if !database.is_stock_image {
        return true;
    }
    // A mount around that of its data has nothing else.
    if database.is_below(mount.target) || is_plumbing(mount) {
        return false;
    }
    if database.further_mount(&mount.release.spec.container, mount.target) != FurtherMount::ServerFiles {
        return true;
    }
    // An image's own volume for the data is known only once it runs.
    let Some(own) = database_volume(snapshot, mount.service) else { return false };
    let mode = mount.release.spec.backup_schedule().and_then(|spec| spec.mode);
    let is_dumped = database_in(snapshot, &own).is_some() && mode.is_none_or(|mode| mode == Mode::Dump);
    !is_dumped
}

/// Whether a mount of a database's image is for sockets, for settings that it only reads, or for nothing.
fn is_plumbing(mount: &DataMount<'_>) -> bool {
    let is_in = |directory: &str| Path::new(mount.target).starts_with(directory);
    if is_in("/run") || is_in("/var/run") || mount.target.starts_with("/docker-entrypoint") {
        return true;
    }
    match StorageKind::of(mount.name()) {
        // Unless the file asks for it, it is an image's volume that the database does not use.
        StorageKind::Anonymous => {
            let listed = mount.release.spec.container.engine.config.get("Volumes");
            listed.is_none_or(|targets| targets.get(mount.target).is_none())
        }
        // The server may write its keys to a volume in /etc, as Supabase's does.
        StorageKind::Named => false,
        _ => is_in("/etc"),
    }
}
