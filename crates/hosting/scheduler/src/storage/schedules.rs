//! Whether a backup schedule still covers the data in use. A schedule names a volume, and a deployment can leave that
//! volume behind. Plans and the `BackedUp` condition ask the same function.

use std::collections::BTreeSet;

use hosting_model::hosting::{ProjectSnapshot, Release, Replica, Service, VolumePlacement};
use hosting_model::hosting::{Risk, RiskKind};
use hosting_model::service::{Mount, MountSource};

use super::database::holds_database;
use super::declared::declared;
use super::effects::source;
use super::major_version::is_client;
use super::review::{Proposed, deployed};
use super::writable_mounts;
use crate::restore::users;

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
            volume: if let MountSource::Volume { volume, .. } = &mount.source { Some(volume) } else { None },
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

    /// Whether its service says that it needs no backup.
    pub(super) fn is_excluded(&self) -> bool {
        let mut excluded = self.release.spec.backup_schedule().into_iter().flat_map(|it| &it.exclude);
        excluded.any(|it| it == self.target || it == self.name())
    }
}

/// Why a schedule does not cover the data in use.
pub(super) enum Gap<'a> {
    /// A service now writes to storage that has no schedule.
    Moved(DataMount<'a>),
    Unused,
}

impl Gap<'_> {
    /// Continues "the backup schedule of volume V".
    pub(super) fn describe(&self) -> String {
        match self {
            Self::Moved(DataMount { service, target, source, .. }) => {
                format!("does not cover `{source}`, which {service} mounts at {target} instead")
            }
            Self::Unused => "backs up a volume that no service uses".to_owned(),
        }
    }
}

pub(super) fn current_releases(snapshot: &ProjectSnapshot) -> impl Iterator<Item = (&Service, &Release)> {
    snapshot.services.iter().filter_map(|it| Some((it, snapshot.releases.get(it.current.as_ref()?)?)))
}

pub(super) fn data_mounts(snapshot: &ProjectSnapshot) -> Vec<DataMount<'_>> {
    let mut mounts = Vec::new();
    for (Service { name: service, .. }, release) in current_releases(snapshot) {
        let writable = writable_mounts(snapshot, release, None).into_iter();
        mounts.extend(writable.map(|it| DataMount::new(service, release, it.mount)));
        // A job that uses a database's image for its tools leaves the image's volume empty.
        if is_client(&release.spec) {
            continue;
        }
        mounts.extend(snapshot.volumes.iter().filter(|it| !it.pending_deletion).filter_map(|it| {
            let name = it.spec.name.as_str();
            let (number, target) = name.strip_prefix(service.as_str())?.strip_prefix('-')?.split_once(':')?;
            // A stopped service starts on its anonymous volumes again.
            let count = snapshot.replica_count(release);
            let is_inherited = (number.parse::<u32>().ok()? <= count || count == 0)
                && release.spec.container.mounts.iter().all(|it| it.target != target);
            is_inherited.then(|| DataMount {
                service,
                release,
                target,
                subpath: None,
                volume: Some(name),
                directory: None,
                source: name.to_owned(),
            })
        }));
    }
    mounts
}

/// The [`data_mounts`], and the uploaded text files that a container can change.
pub(super) fn all_mounts(snapshot: &ProjectSnapshot) -> Vec<DataMount<'_>> {
    let mut mounts = data_mounts(snapshot);
    for (service, release) in current_releases(snapshot) {
        let container = &release.spec.container;
        let is_text = |it: &&Mount| {
            !it.read_only
                && it.bind_subpath().and_then(|it| container.uploads.get(it)).is_some_and(|it| it.text_file)
        };
        mounts.extend(
            container.mounts.iter().filter(is_text).map(|it| DataMount::new(&service.name, release, it)),
        );
    }
    mounts
}

/// Where services write to a volume.
pub fn mount_points(snapshot: &ProjectSnapshot, volume: &str) -> MountPoints {
    let mounts = data_mounts(snapshot).into_iter().filter(|it| it.is_in(volume));
    mounts.map(|it| (it.service.to_owned(), it.target.to_owned())).collect()
}

/// The service that keeps a database in a volume.
pub fn database_service<'a>(snapshot: &'a ProjectSnapshot, volume: &str) -> Option<&'a str> {
    let mut mounts = data_mounts(snapshot).into_iter().filter(|it| it.is_in(volume));
    mounts
        .find(|it| holds_database(&it.release.spec.container.image.to_string(), it.target))
        .map(|it| it.service)
}

/// The copy that a volume's name stands for: the only one, or the only one in use, as after a move to another host.
pub fn primary_copy<'a>(snapshot: &'a ProjectSnapshot, volume: &str) -> Option<&'a VolumePlacement> {
    let mut copies: Vec<_> =
        snapshot.volumes.iter().filter(|it| it.spec.name == volume && !it.pending_deletion).collect();
    if copies.len() > 1 {
        copies.retain(|it| users(snapshot, it).any(Replica::is_active));
    }
    copies.pop().filter(|_| copies.is_empty())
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
    let is_used = mounts.iter().any(|it| it.is_in(volume))
        || current_releases(snapshot).any(|(_, it)| it.spec.shared.volume(volume).is_some());
    let moved = mounts.into_iter().find(|it| {
        covered.iter().any(|(service, target)| service == it.service && target == it.target)
            && !scheduled.iter().any(|name| it.is_in(name))
    });
    moved.map(Gap::Moved).or((!is_used).then_some(Gap::Unused))
}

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
    let line = |volume: &String| {
        let covered = mount_points(snapshot, volume);
        let cause = match gap(&after, volume, &covered, &scheduled_after) {
            Some(found) => gap(snapshot, volume, &covered, scheduled).is_none().then(|| found.describe())?,
            None if spreads(snapshot, proposed, volume) => {
                "cannot cover its copies on several hosts".to_owned()
            }
            None => return None,
        };
        Some(RiskKind::FewerBackups.to(
            &[volume],
            format!("the backup schedule of `{volume}` {cause}; see muster volumes schedule --help"),
        ))
    };
    scheduled.iter().filter_map(line).collect()
}

/// Whether a deployment makes services use a volume on more than one host.
fn spreads(snapshot: &ProjectSnapshot, proposed: &[Proposed<'_>], volume: &str) -> bool {
    let Some(copy) = primary_copy(snapshot, volume) else { return false };
    let mounts = |it: &&Proposed<'_>| it.release.is_some_and(|it| it.spec.shared.volume(volume).is_some());
    let mut hosts: BTreeSet<_> =
        proposed.iter().filter(mounts).flat_map(|it| &it.hosts).map(|it| &it.host.id).collect();
    let is_replaced = |replica: &Replica| {
        let current = snapshot.release_of(replica).map(|it| &it.container_hash);
        proposed.iter().any(|it| {
            it.service.id == replica.service_id && it.release.map(|it| &it.container_hash) != current
        })
    };
    hosts.extend(users(snapshot, copy).filter(|it| it.is_active() && !is_replaced(it)).map(|it| &it.host_id));
    hosts.len() > 1
}
