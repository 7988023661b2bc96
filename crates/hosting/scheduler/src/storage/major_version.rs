//! Decides how a database gets to another major version or C library: in place, or by dump and reload.

use std::fmt;
use std::path::Path;

use hosting_model::database::{
    Database, Engine, LibcChange, MovedVolume, Series, data_target, is_client, may_change_libc, mount_at,
};
use hosting_model::hosting::{ProjectSnapshot, Release, Replica, Service};
use hosting_model::service::{Mount, MountSource, ServiceSpec};

use super::current_release;
use crate::step::running_deployment;

/// Why a database's files may not suit its new image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    Version,
    Libc(LibcChange),
    /// The C library may differ, and the service asks for a reload.
    Requested,
}

/// A change of a database to another major version or C library.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MajorChange {
    pub(crate) cause: Cause,
    pub engine: Engine,
    pub from: Series,
    pub to: Series,
    /// Whether it is done by dump and reload.
    pub reloads: bool,
    /// Whether the new release is given the old one's data.
    pub keeps_storage: bool,
    /// The mount point of the data in the old release.
    pub old_target: String,
    pub new_target: String,
}

fn major_change(
    old: &ServiceSpec,
    old_database: &Database,
    new: &ServiceSpec,
    new_database: &Database,
) -> Option<MajorChange> {
    let engine = new_database.engine;
    let from = Series::of(old_database)?;
    let to = Series::of(new_database)?;
    if old_database.engine != engine {
        return None;
    }
    let cause = if from.differs_from(to) {
        Cause::Version
    } else if let Some(change) = LibcChange::between(old_database, new_database) {
        Cause::Libc(change)
    } else if new.update.reload == Some(true) && may_change_libc(engine, &old.container, &new.container) {
        Cause::Requested
    } else {
        return None;
    };
    // A client opens no data files.
    if is_client(new) {
        return None;
    }
    let old_target = data_target(old, old_database);
    let new_target = data_target(new, new_database);
    let keeps_storage = match (mount_at(old, &old_target), mount_at(new, &new_target)) {
        // The data ends with its container anyway.
        (Some(Mount { source: MountSource::Tmpfs { .. }, .. }), _) => return None,
        (Some(old_mount), _) => mounts_same_storage(new, old_mount),
        (None, Some(new_mount)) => mounts_same_storage(old, new_mount),
        // The anonymous volume passes to the next replica.
        (None, None) => true,
    };
    let needs_reload = match cause {
        Cause::Version => !engine.upgrades_in_place(from, to, &new.container),
        Cause::Libc(change) => change.corrupts_indexes(),
        Cause::Requested => true,
    };
    let reloads = keeps_storage && new.update.reload.unwrap_or(needs_reload);
    Some(MajorChange { cause, engine, from, to, reloads, keeps_storage, old_target, new_target })
}

fn mounts_same_storage(spec: &ServiceSpec, other: &Mount) -> bool {
    spec.container.mounts.iter().any(|mount| mount.source == other.source && mount.subpath == other.subpath)
}

/// Returns how the major version of a service's database changes, if it does and the service has data.
pub(crate) fn major_change_of(
    snapshot: &ProjectSnapshot,
    service: &Service,
    from: &Release,
    to: &Release,
) -> Option<MajorChange> {
    let old = Database::running(snapshot, from)?;
    let new = old.successor(&from.spec, &to.spec)?;
    let change = major_change(&from.spec, &old, &to.spec, &new)?;
    has_data_at(snapshot, service, from, &change.old_target).then_some(change)
}

fn has_data_at(snapshot: &ProjectSnapshot, service: &Service, release: &Release, target: &str) -> bool {
    mount_at(&release.spec, target).is_some() || crate::anonymous::targets(snapshot, service).contains(target)
}

/// A server that cannot read its service's data, behind a tag such as `latest`.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UnplannedVersion {
    #[error(
        "its image has {engine} {to}, which cannot read the data of {from}; use a tag with {from} to stay, or with \
         {to} for a dump and reload"
    )]
    Series { engine: &'static str, from: Series, to: Series },
    #[error(
        "its image changes from {change}, which sorts text differently and would corrupt indexes; first deploy the \
         official image of version {series} that it is built from, for a dump and reload, or set \
         x-muster.major_upgrade: in_place, after which Muster rebuilds them"
    )]
    Libc { change: LibcChange, series: Series },
}

/// Checks the image of a replica whose container is created, while its predecessor still runs.
pub(crate) fn unplanned_version(snapshot: &ProjectSnapshot, replica: &Replica) -> Option<UnplannedVersion> {
    let service = snapshot.service_of(replica)?;
    let to = snapshot.release_of(replica)?;
    // A reload or an undo gives it other data.
    if running_deployment(snapshot)?.data.reloads(&service.name) {
        return None;
    }
    let new = Database::of(&to.spec.container)?.in_replica(replica);
    let from = current_release(snapshot, service)?;
    // The plan has left this reload out on purpose, as on the way back from a failed upgrade.
    if major_change_of(snapshot, service, from, to).is_some_and(|planned| planned.reloads) {
        return None;
    }
    let change = major_change(&from.spec, &Database::running(snapshot, from)?, &to.spec, &new)?;
    if !change.reloads || !has_data_at(snapshot, service, from, &change.old_target) {
        return None;
    }
    match change.cause {
        // A custom image may convert the data by itself, and its server exits if it does not.
        Cause::Version if new.is_stock_image => {
            Some(UnplannedVersion::Series { engine: change.engine.title(), from: change.from, to: change.to })
        }
        Cause::Libc(libc) if libc.corrupts_indexes() => {
            Some(UnplannedVersion::Libc { change: libc, series: change.to })
        }
        Cause::Version | Cause::Libc(_) | Cause::Requested => None,
    }
}

impl MajorChange {
    /// The start of its line in a plan.
    pub fn heading(&self, service: &str) -> String {
        let Self { from, to, .. } = self;
        let engine = self.engine.title();
        match self.cause {
            Cause::Version => {
                let kind = if self.is_downgrade() { "downgrade" } else { "upgrade" };
                format!("{service}: major {kind} from {engine} {from} to {to}")
            }
            Cause::Libc(change) => format!("{service}: change of {engine}'s text collation from {change}"),
            Cause::Requested => format!("{service}: change to another image of {engine} {to}"),
        }
    }

    pub(crate) fn is_downgrade(&self) -> bool {
        self.cause == Cause::Version && self.to < self.from
    }

    /// Its line in a plan.
    pub fn describe(&self, service: &str) -> String {
        let heading = self.heading(service);
        if self.reloads {
            return format!(
                "{heading} by dump and reload; clients cannot connect meanwhile, and the old volume goes to the trash"
            );
        }
        if !self.keeps_storage {
            return format!("{heading} on other storage, to which nothing is copied");
        }
        if self.cause != Cause::Version {
            return format!(
                "{heading} in place; its text indexes can miss rows until Muster has rebuilt them (before version \
                 13, run `reindexdb --all`), which x-muster.major_upgrade: reload avoids"
            );
        }
        if self.is_downgrade() {
            return format!("{heading} in place, which needs files of that version");
        }
        let line = format!("{heading} in place, and the old version may not read the files afterwards");
        match self.engine.upgrade_advice(self.from) {
            Some(advice) => format!("{line}; {advice}"),
            None => line,
        }
    }

    pub(crate) fn misplaced_mount(&self, new: &ServiceSpec) -> Option<MisplacedMount> {
        MisplacedMount::find(&Database::of(&new.container)?, new).filter(|_| self.cause == Cause::Version)
    }
}

/// A mount where earlier images kept their data, with which a later one does not start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MisplacedMount {
    engine: Engine,
    /// `None` for a tag that follows the newest release.
    series: Option<Series>,
    source: String,
    volume: MovedVolume,
}

impl MisplacedMount {
    pub(crate) fn find(database: &Database, spec: &ServiceSpec) -> Option<Self> {
        let volume = database.moved_volume(&spec.container).filter(|_| !is_client(spec))?;
        let source = super::effects::source(mount_at(spec, volume.old)?);
        Some(Self { engine: database.engine, series: Series::of(database), source, volume })
    }

    /// Goes by the image that a replica's host has pulled, which may set a directory of its own.
    pub(crate) fn in_replica(snapshot: &ProjectSnapshot, replica: &Replica) -> Option<Self> {
        let spec = &snapshot.release_of(replica)?.spec;
        let database = Database::of(&spec.container)?.in_replica(replica);
        let found = Self::find(&database, spec)?;
        let image = replica.report.as_ref()?.resolved_image.as_ref()?;
        let directory = image.versions.get(found.volume.variable)?;
        (!Path::new(directory).starts_with(found.volume.old)).then_some(found)
    }
}

impl fmt::Display for MisplacedMount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { engine, series, source, volume: MovedVolume { old, new, variable } } = self;
        match series {
            Some(series) => write!(f, "{} {series}", engine.title())?,
            None => write!(f, "the newest {}", engine.title())?,
        }
        write!(f, " does not start with a mount at {old}; mount `{source}` at {new}, or set {variable}={old}")
    }
}
