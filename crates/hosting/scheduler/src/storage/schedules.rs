//! Whether a backup schedule still covers the data in use. A schedule names a volume, and a deployment can leave that
//! volume behind. Plans and the `BackedUp` condition ask the same function.

use std::collections::BTreeSet;
use std::fmt;

use hosting_model::database::{FurtherMount, holds_database, is_client, mount_at};
use hosting_model::hosting::{ProjectSnapshot, Release, Replica, VolumePlacement};
use hosting_model::service::{Mount, StorageKind};

use super::declared::{database_volume, further_mount};
use super::effects::source;
use super::mounts::{is_uploaded_text_file, mounted_volume, writable_mounts};
use super::{copies_of, current_release};
use crate::restore::{ServiceRelease, users};

/// Places where services write: each is a service's name and a mount point.
pub type MountPoints = BTreeSet<(String, String)>;

/// A place where a service's current release writes data.
pub(super) struct DataMount<'a> {
    pub(super) service: &'a str,
    pub(super) release: &'a Release,
    pub(super) target: &'a str,
    pub(super) subpath: Option<&'a str>,
    /// The volume's name in the project; `None` for a host directory.
    pub(super) volume: Option<&'a str>,
    /// Its name if it is a bind mount.
    pub(super) directory: Option<String>,
    /// The source as a Compose file names it.
    source: String,
}

impl<'a> DataMount<'a> {
    fn new(service: &'a str, release: &'a Release, mount: &'a Mount) -> Self {
        Self {
            service,
            release,
            target: &mount.target,
            subpath: mount.subpath.as_deref(),
            volume: mounted_volume(mount),
            directory: mount.directory(),
            source: source(mount),
        }
    }

    /// The directory or volume that a declared schedule backs up for it.
    pub(super) fn name(&self) -> &str {
        self.directory.as_deref().or(self.volume).unwrap_or_default()
    }

    /// Whether a backup of this directory or volume has its data.
    pub(super) fn is_in(&self, name: &str) -> bool {
        self.volume == Some(name) || self.name() == name
    }

    /// Whether a backup of one of these directories or volumes has its data.
    pub(super) fn is_in_any(&self, names: &BTreeSet<String>) -> bool {
        names.iter().any(|name| self.is_in(name))
    }

    /// Whether an entry of `x-muster.backup.exclude` means this mount.
    pub(super) fn matches_exclusion(&self, entry: &str) -> bool {
        entry == self.target || entry == self.name()
    }

    /// Whether its service says that it needs no backup.
    pub(super) fn is_excluded(&self) -> bool {
        let Some(backup) = self.release.spec.backup_schedule() else { return false };
        backup.exclude.iter().any(|entry| self.matches_exclusion(entry))
    }

    pub(super) fn holds_database(&self) -> bool {
        holds_database(&self.release.spec.container.image.to_string(), self.target)
    }
}

/// Why a schedule does not cover the data in use.
pub(super) enum Gap<'a> {
    /// A service now writes to storage that has no schedule.
    Moved(DataMount<'a>),
    Unused,
    SeveralCopies,
}

/// Continues "the backup schedule of volume V".
impl fmt::Display for Gap<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Moved(DataMount { service, target, source, .. }) => {
                write!(f, "does not cover `{source}`, which {service} mounts at {target} instead")
            }
            Self::Unused => f.write_str("backs up a volume that no service uses"),
            Self::SeveralCopies => f.write_str("cannot cover its copies on several hosts"),
        }
    }
}

pub(super) fn current_releases(snapshot: &ProjectSnapshot) -> impl Iterator<Item = ServiceRelease<'_>> {
    snapshot.services.iter().filter_map(|service| {
        let release = current_release(snapshot, service)?;
        Some(ServiceRelease { service, release })
    })
}

pub(super) fn data_mounts(snapshot: &ProjectSnapshot) -> Vec<DataMount<'_>> {
    let mut mounts = Vec::new();
    for ServiceRelease { service, release } in current_releases(snapshot) {
        for written in writable_mounts(snapshot, release) {
            mounts.push(DataMount::new(&service.name, release, written.mount));
        }
        // A job that uses a database's image for its tools leaves the image's volume empty.
        if is_client(&release.spec) {
            continue;
        }
        for volume in snapshot.volumes.iter().filter(|volume| !volume.pending_deletion) {
            mounts.extend(anonymous_mount(snapshot, &service.name, release, volume));
        }
    }
    mounts
}

/// The mount of a volume, if it is an anonymous volume that a replica of this release inherits.
fn anonymous_mount<'a>(
    snapshot: &ProjectSnapshot,
    service: &'a str,
    release: &'a Release,
    volume: &'a VolumePlacement,
) -> Option<DataMount<'a>> {
    let name = volume.spec.name.as_live()?;
    let (number, target) = name.strip_prefix(service)?.strip_prefix('-')?.split_once(':')?;
    let number: u32 = number.parse().ok()?;
    let count = snapshot.replica_count(release);
    // A stopped service starts on its anonymous volumes again.
    let is_scaled_away = count > 0 && number > count;
    if is_scaled_away || mount_at(&release.spec, target).is_some() {
        return None;
    }
    Some(DataMount {
        service,
        release,
        target,
        subpath: None,
        volume: Some(name),
        directory: None,
        source: name.to_owned(),
    })
}

/// The [`data_mounts`], and the uploaded text files that a container can change.
pub(super) fn all_mounts(snapshot: &ProjectSnapshot) -> Vec<DataMount<'_>> {
    let mut mounts = data_mounts(snapshot);
    for ServiceRelease { service, release } in current_releases(snapshot) {
        for mount in &release.spec.container.mounts {
            if !mount.read_only && is_uploaded_text_file(release, mount) {
                mounts.push(DataMount::new(&service.name, release, mount));
            }
        }
    }
    mounts
}

/// Where services write to a volume.
pub fn mount_points(snapshot: &ProjectSnapshot, volume: &str) -> MountPoints {
    let mounts = data_mounts(snapshot).into_iter().filter(|mount| mount.is_in(volume));
    mounts.map(|mount| (mount.service.to_owned(), mount.target.to_owned())).collect()
}

/// The service that keeps a database in a volume.
pub fn database_service<'a>(snapshot: &'a ProjectSnapshot, volume: &str) -> Option<&'a str> {
    let mut mounts = data_mounts(snapshot).into_iter().filter(|mount| mount.is_in(volume));
    let mount = mounts.find(|mount| mount.holds_database() && !has_only_other_files(snapshot, mount))?;
    // A database's image may declare a volume that stays unused, because its data is in another.
    if StorageKind::of(volume) == StorageKind::Anonymous
        && database_volume(snapshot, mount.service).is_some_and(|data_volume| data_volume != volume)
    {
        return None;
    }
    Some(mount.service)
}

/// Whether a mount of a database's image is known to have none of the server's own files.
fn has_only_other_files(snapshot: &ProjectSnapshot, mount: &DataMount<'_>) -> bool {
    // If nobody has mounted the usual directory, a configuration file may have moved the data to this mount.
    let own = database_volume(snapshot, mount.service);
    own.is_some_and(|own| StorageKind::of(&own) != StorageKind::Anonymous)
        && further_mount(snapshot, mount) == Some(FurtherMount::OtherFiles)
}

/// The copy that a volume's name stands for: the only one, or the only one in use, as after a move to another host.
pub fn primary_copy<'a>(snapshot: &'a ProjectSnapshot, volume: &str) -> Option<&'a VolumePlacement> {
    let mut copies: Vec<_> = copies_of(snapshot, volume).collect();
    if copies.len() > 1 {
        copies.retain(|copy| users(snapshot, copy).any(Replica::is_active));
    }
    match copies[..] {
        [only] => Some(only),
        _ => None,
    }
}

/// What the schedule of `volume` misses. `covered` is where services wrote to the volume, and `scheduled` are the
/// project's volumes that have a schedule.
pub(super) fn gap<'a>(
    snapshot: &'a ProjectSnapshot,
    volume: &str,
    covered: &MountPoints,
    scheduled: &BTreeSet<String>,
) -> Option<Gap<'a>> {
    let mounts = all_mounts(snapshot);
    let is_written = mounts.iter().any(|mount| mount.is_in(volume));
    for mount in mounts {
        let was_covered =
            covered.iter().any(|(service, target)| service == mount.service && target == mount.target);
        if was_covered && !mount.is_in_any(scheduled) {
            return Some(Gap::Moved(mount));
        }
    }
    let is_mounted =
        current_releases(snapshot).any(|current| current.release.spec.shared.volume(volume).is_some());
    if !is_written && !is_mounted {
        return Some(Gap::Unused);
    }
    None
}
