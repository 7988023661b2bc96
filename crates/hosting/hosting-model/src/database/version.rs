//! What a change of a database's image means for its files. A plan knows the new version only from its tag.

use std::fmt;

use super::{Database, Engine, LibcChange, data_target, is_client, mount_at, postgres, rdb};
use crate::service::MountSource;
use crate::{ContainerSpec, ServiceSpec};

/// A release series, between which an engine's files may change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Series {
    pub(super) major: u32,
    pub(super) minor: Option<u32>,
}

impl Series {
    /// `None` if the version is unknown, or does not matter for the engine's files.
    pub fn of(database: &Database) -> Option<Self> {
        let major = database.major?;
        let upgrades = database.engine.profile().upgrades?;
        let minor = if (upgrades.has_minor_series)(major) { database.minor } else { None };
        Some(Self { major, minor })
    }

    pub fn differs_from(self, other: Self) -> bool {
        // A tag without a minor version may be any of them.
        if self.minor.is_none() || other.minor.is_none() {
            return self.major != other.major;
        }
        self != other
    }
}

impl fmt::Display for Series {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.minor {
            Some(minor) => write!(f, "{}.{minor}", self.major),
            None => write!(f, "{}", self.major),
        }
    }
}

/// The `VOLUME` of an official image before and after the version that moved it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MovedVolume {
    pub old: &'static str,
    pub new: &'static str,
    /// Keeps the data at the old place.
    pub variable: &'static str,
}

impl Engine {
    /// Whether the container `new` converts the files of the series `from` by itself.
    pub fn upgrades_in_place(self, from: Series, to: Series, new: &ContainerSpec) -> bool {
        to > from && self.profile().upgrades.is_none_or(|upgrades| (upgrades.is_in_place)(from, to, new))
    }

    /// What an upgrade in place asks of the user.
    pub fn upgrade_advice(self, from: Series) -> Option<String> {
        (self.profile().upgrades?.advice)(from)
    }
}

/// A change to a server that may not read the same files, and that Muster has no upgrade for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FormatChange {
    /// The tags of a custom image name different major versions.
    Version {
        engine: Engine,
        from: u32,
        to: u32,
    },
    Engine {
        from: Engine,
        to: Engine,
    },
    /// The second image may not know the RDB format of the first.
    Rdb {
        from: String,
        to: String,
    },
}

impl fmt::Display for FormatChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Version { engine, from, to } => write!(f, "{} {from} to {to}", engine.title()),
            Self::Engine { from, to } => write!(f, "{} to {}", from.title(), to.title()),
            Self::Rdb { from, to } => write!(f, "the RDB format of {from} to that of {to}"),
        }
    }
}

impl Database {
    /// How its image's `VOLUME` differs from that of earlier versions, unless the container chooses its own directory.
    pub fn moved_volume(&self, container: &ContainerSpec) -> Option<MovedVolume> {
        let profile = self.engine.profile();
        let variable =
            profile.directory_variable.filter(|variable| !container.env.contains_key(*variable))?;
        let old = (profile.image_volume)(None);
        let new = (profile.image_volume)(self.assumed_major());
        (old != new).then_some(MovedVolume { old, new, variable })
    }

    /// What a plan can know of the server in `to`. `self` is the one that runs in `from`.
    pub fn successor(&self, from: &ServiceSpec, to: &ServiceSpec) -> Option<Self> {
        let mut new = Self::of(&to.container)?;
        if from.container.image.repository() != to.container.image.repository() {
            return Some(new);
        }
        let tagged = Self::of(&from.container)?;
        if new.engine == tagged.engine {
            new.engine = self.engine;
        }
        // The tags of this repository count something else, such as the releases of an app.
        if Series::of(&tagged).zip(Series::of(self)).is_some_and(|(tag, actual)| tag.differs_from(actual)) {
            new.major = None;
            new.minor = None;
        }
        // Its tags do not tell the C library either.
        if LibcChange::between(&tagged, self).is_some() {
            new.libc = None;
        }
        Some(new)
    }
}

/// `old` is the server that runs in `from`.
pub fn format_change(old: &Database, from: &ServiceSpec, to: &ServiceSpec) -> Option<FormatChange> {
    let new = old.successor(from, to)?;
    let opens_old_files = !is_client(to) && data_source(from, old) == data_source(to, &new);
    if !opens_old_files {
        return None;
    }
    if let Some(from) = from.container.image.tag().and_then(postgres::named_major)
        && let Some(to) = to.container.image.tag().and_then(postgres::named_major)
        && from != to
    {
        return Some(FormatChange::Version { engine: Engine::Postgres, from, to });
    }
    // A directory alone does not tell MySQL from MariaDB.
    let is_old_engine_known = old.is_stock_image || old.major.is_some();
    if !is_old_engine_known || !new.is_stock_image {
        return None;
    }
    let old_image = &from.container.image;
    let new_image = &to.container.image;
    let reads_rdb = matches!(new.engine, Engine::Redis | Engine::Valkey);
    if reads_rdb && old_image != new_image && rdb::is_unreadable(old, &new) {
        return Some(FormatChange::Rdb { from: old_image.short(), to: new_image.short() });
    }
    let has_other_format = old.engine != new.engine && !new.engine.dumps_archive();
    has_other_format.then_some(FormatChange::Engine { from: old.engine, to: new.engine })
}

fn data_source<'a>(spec: &'a ServiceSpec, database: &Database) -> Option<&'a MountSource> {
    Some(&mount_at(spec, &data_target(spec, database))?.source)
}

/// Whether a change between a tag with a version and one such as `latest` may be a major upgrade.
pub fn is_version_unknown(running: &Database, from: &ServiceSpec, to: &ServiceSpec) -> bool {
    let Some(old) = Database::of(&from.container) else { return false };
    let Some(new) = Database::of(&to.container) else { return false };
    if running.major.is_some() && new.major.is_some() {
        return false;
    }
    let version_matters = new.engine.profile().upgrades.is_some() && !is_client(to);
    version_matters && old.major.is_some() != new.major.is_some()
}
