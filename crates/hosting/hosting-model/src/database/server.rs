//! Recognises the database server in a container, and builds the commands that dump, load and check it.

use std::collections::BTreeMap;
use std::path::Path;

use host_proto::task::schema;
use model::shell::quote;

use super::detect::{image_family, is_auxiliary, last_segment};
use super::libc::Libc;
use super::{Engine, LOAD, Profile, options, profiles};
use crate::dump::with_pipefail;
use crate::service::Mount;
use crate::{ContainerSpec, ServiceSpec};

/// The exit code of psql for a failed statement.
pub const REINDEX_FAILED: i64 = 3;

/// A database server that Muster has commands for.
#[derive(Clone, PartialEq, Eq)]
pub struct Database {
    pub engine: Engine,
    /// The version that a host has reported, or else the one in the tag of a stock image.
    pub major: Option<u32>,
    pub minor: Option<u32>,
    /// Whether its tag follows the newest release, as `latest` and `alpine` do.
    follows_newest: bool,
    /// `None` if it is unknown, or does not matter for the engine's files.
    pub(super) libc: Option<Libc>,
    /// Where it may keep its files.
    pub(super) directories: Vec<String>,
    /// The part of a volume that each mount point shows.
    pub subpaths: BTreeMap<String, String>,
    /// Shell assignments for the options in its command, which may include a password.
    pub(super) variables: String,
    /// False if a new server on an empty volume cannot load its dump.
    pub can_reload: bool,
    is_replica_set_member: bool,
    /// False if only a directory identifies it, so that the image may be an app with a database inside.
    pub is_stock_image: bool,
}

impl std::fmt::Debug for Database {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Database")
            .field("engine", &self.engine)
            .field("major", &self.major)
            .finish_non_exhaustive()
    }
}

impl Database {
    /// Recognises a server by its image's name, or else by a data directory that it mounts writable.
    pub fn of(container: &ContainerSpec) -> Option<Self> {
        let image = last_segment(container.image.repository());
        let mut companion_words = profiles().flat_map(|profile| profile.companion_words);
        if is_auxiliary(image) || companion_words.any(|word| image.contains(word)) {
            return None;
        }
        let stock_engine = engine_of_image(image);
        let is_stock_image = stock_engine.is_some();
        let engine = stock_engine.or_else(|| engine_of_mounts(container))?;
        let profile = engine.profile();
        let tag = container.image.tag().filter(|_| is_stock_image);
        let version = tag.and_then(|tag| (profile.version_in_tag)(image, tag)).unwrap_or_default();
        let subpath = |mount: &Mount| Some((mount.target.clone(), mount.subpath.clone()?));
        Some(Self {
            engine,
            major: version_number(version, 0),
            minor: version_number(version, 1),
            follows_newest: is_plain_server(profile, image) && tag.is_some_and(is_rolling_tag),
            libc: if stock_engine == Some(Engine::Postgres) { Libc::in_image_name(container) } else { None },
            directories: data_directories(profile, container, version_number(version, 0)),
            subpaths: container.mounts.iter().filter_map(subpath).collect(),
            variables: options::script_variables(container),
            can_reload: can_reload(profile, image, container),
            is_replica_set_member: profiles().any(|profile| (profile.is_replica_set_member)(container)),
            is_stock_image,
        })
    }

    /// Its major version, or one after all others if its tag follows the newest release.
    pub(super) fn assumed_major(&self) -> Option<u32> {
        self.major.or(self.follows_newest.then_some(u32::MAX))
    }

    /// Whether another service may hold a part of its state, so that its dump alone would not restore it.
    pub fn shares_state_with(&self, other: &ContainerSpec) -> bool {
        let coordinators = self.engine.profile().coordinator_images;
        if coordinators.iter().any(|image| other.image.repository().contains(image)) {
            return true;
        }
        self.is_replica_set_member && Self::of(other).is_some_and(|peer| peer.is_replica_set_member)
    }

    /// The mount point that holds its files: the innermost one above its data directory.
    pub fn data_mount<'a>(&self, targets: impl Iterator<Item = &'a str>) -> Option<&'a str> {
        targets.filter(|target| self.is_below(target)).max_by_key(|target| target.len())
    }

    /// Whether a mount point is its data directory, or above it.
    pub fn is_below(&self, target: &str) -> bool {
        self.directories.iter().any(|directory| Path::new(directory).starts_with(target))
    }

    /// Whether no other program can keep files at a mount point. A server with a snapshot file shares its directory.
    pub fn owns(&self, mount_point: &str) -> bool {
        self.is_data_directory(mount_point) && !self.engine.dumps_archive()
    }

    pub(super) fn is_data_directory(&self, mount_point: &str) -> bool {
        self.directories.iter().any(|directory| Path::new(directory) == Path::new(mount_point))
    }

    /// A command that writes a dump to standard output. `mount_point` is its [`Self::data_mount`].
    pub fn dump_command(&self, mount_point: &str) -> String {
        let subpath = self.subpaths.get(mount_point).map_or("", String::as_str);
        let variables =
            format!("{}mount={}\nsubpath={}\n", self.variables, quote(mount_point), quote(subpath));
        self.engine.script(&variables, "await 60; dump")
    }

    /// Like [`Self::dump_command`], for a dump that previews load. It omits the credentials that the engine's tool can.
    pub fn preview_dump_command(&self, mount_point: &str) -> String {
        format!("omits_credentials=true\n{}", self.dump_command(mount_point))
    }

    /// A command that loads a dump from standard input, and checks the result.
    pub fn load_command(&self) -> String {
        self.engine.script(&self.variables, LOAD)
    }

    /// A command that reads every table, and prints a summary.
    pub fn check_command(&self) -> String {
        self.engine.script(&self.variables, "await 300; check")
    }

    /// A command that prints the fingerprints of `host_proto::task::schema`.
    pub fn schema_command(&self) -> String {
        let patterns = schema::patterns().map(|(name, pattern)| format!("{name}={}\n", quote(&pattern)));
        let variables = format!("{}{}", self.variables, patterns.concat());
        self.engine.script(&variables, "await 10; schema")
    }

    /// Whether apps migrate it. Otherwise only a new version of the server changes its fingerprints.
    pub const fn has_schema(&self) -> bool {
        !matches!(self.engine, Engine::Redis | Engine::Valkey)
    }

    /// A command that logs in as the service's app does, for an engine whose upgrades in place can lock accounts out.
    pub fn login_command(&self) -> Option<String> {
        let upgrades_accounts = matches!(self.engine, Engine::MySql | Engine::MariaDb);
        upgrades_accounts.then(|| self.engine.script(&self.variables, "await 45; try_login"))
    }

    /// A command that rebuilds the indexes which were built with another collation, for an engine that takes that from
    /// its image. It exits with [`REINDEX_FAILED`] if the server refuses a rebuild.
    pub fn reindex_command(&self) -> Option<String> {
        (self.engine == Engine::Postgres).then(|| self.engine.script(&self.variables, "await 300; reindex"))
    }

    /// A command that compares a server on an unpacked dump with that dump's manifest, and then runs `next`.
    pub fn compare_command(&self, mount_point: &str, next: &str) -> String {
        let variables = format!("{}mount={}\n", self.variables, quote(mount_point));
        self.engine.script(&variables, &format!("(compare_snapshot) || exit\n{next}"))
    }

    /// The command for a temporary container that shows whether the server reads an unpacked dump, if that is in doubt.
    pub fn trial_command(&self, mount_point: &str) -> Option<String> {
        if !self.engine.profile().may_ignore_archive {
            return None;
        }
        // Elsewhere the image may have files, which that container would copy into the volume before the dump is there.
        let is_data_directory = self.is_data_directory(mount_point);
        // The host feeds the dump to every such command. A server that is still starting would ignore its stop signal.
        let next = "cat >/dev/null; (await 300) 2>/dev/null; true";
        (self.is_stock_image && is_data_directory).then(|| self.compare_command(mount_point, next))
    }

    /// Runs a user's command once the server accepts connections, or has refused the usual credentials.
    pub fn when_ready(&self, command: &str) -> String {
        let command = quote(&with_pipefail(command));
        self.engine.script(&self.variables, &format!("(await 300) 2>/dev/null; /bin/sh -c {command}"))
    }

    /// Runs a user's restore command, and also fails if its input is an SQL dump without an end.
    pub fn checked_load(&self, command: &str) -> String {
        let command = quote(&with_pipefail(command));
        let action =
            format!("(await 300) 2>/dev/null; whole_dump | {{ /bin/sh -c {command} && cat >/dev/null; }}");
        self.engine.script(&self.variables, &action)
    }
}

pub fn mount_at<'a>(spec: &'a ServiceSpec, target: &str) -> Option<&'a Mount> {
    spec.container.mounts.iter().find(|mount| mount.target == target)
}

/// The mount point of a database's files: one of its mounts, or the `VOLUME` of the official image.
pub fn data_target(spec: &ServiceSpec, database: &Database) -> String {
    let image_volume = database.engine.profile().image_volume;
    // An image of unknown version may have the newest layout, and its author's mount is the best evidence.
    let has_newest_layout = mount_at(spec, image_volume(Some(u32::MAX))).is_some();
    let volume = image_volume(database.assumed_major().or(has_newest_layout.then_some(u32::MAX)));
    let targets = spec.container.mounts.iter().map(|mount| mount.target.as_str());
    database.data_mount(targets.chain([volume])).unwrap_or(volume).to_owned()
}

/// Whether an image has the server's own name. An extension's `latest` can stay on an old server.
fn is_plain_server(profile: &Profile, image: &str) -> bool {
    profile.server_program.starts_with(image_family(image))
}

fn is_rolling_tag(tag: &str) -> bool {
    tag == "latest" || Libc::in_word(tag).is_some()
}

fn engine_of_image(image: &str) -> Option<Engine> {
    for engine in Engine::ALL {
        if engine.profile().image_prefixes.iter().any(|prefix| image.starts_with(prefix)) {
            return Some(engine);
        }
    }
    Engine::ALL.into_iter().find(|engine| engine.profile().images.contains(&image_family(image)))
}

fn engine_of_mounts(container: &ContainerSpec) -> Option<Engine> {
    let is_mounted = |directory: &&str| container.mounts.iter().any(|mount| is_mount_for(mount, directory));
    Engine::ALL.into_iter().find(|engine| {
        let profile = engine.profile();
        let mut writable = container.mounts.iter().filter(|mount| !mount.read_only);
        profile.own_directories.iter().any(is_mounted)
            || writable.any(|mount| (profile.versioned_directory)(&mount.target, None).is_some())
    })
}

fn is_mount_for(mount: &Mount, directory: &str) -> bool {
    let target = Path::new(&mount.target);
    // These are above the directories of many programs, so they say nothing.
    if Path::new("/var/lib").starts_with(target) || target == Path::new("/bitnami") {
        return false;
    }
    !mount.read_only && Path::new(directory).starts_with(target)
}

fn data_directories(profile: &Profile, container: &ContainerSpec, major: Option<u32>) -> Vec<String> {
    let is_option = |word: &str| profiles().any(|profile| profile.directory_option == Some(word));
    let configured = match profile.directory_variable {
        Some(variable) => container.env.get(variable).map(String::as_str),
        None => options::words(container).skip_while(|word| !is_option(word)).nth(1),
    };
    if let Some(directory) = configured {
        return vec![directory.to_owned()];
    }
    // Where the image's volume has moved up and is mounted, an anonymous volume at the old place is a leftover.
    let (old, new) = ((profile.image_volume)(None), (profile.image_volume)(major));
    let is_mounted =
        |target: &str| container.mounts.iter().any(|mount| Path::new(&mount.target) == Path::new(target));
    let moved = major
        .filter(|_| old != new && is_mounted(new) && !is_mounted(old))
        .and_then(|major| (profile.versioned_directory)(&format!("{new}/{major}"), Some(major)));
    let usual = profile.own_directories.iter().chain(profile.other_directories);
    let usual =
        usual.map(|usual| moved.clone().filter(|_| *usual == old).unwrap_or_else(|| (*usual).to_owned()));
    let versioned =
        container.mounts.iter().filter_map(|mount| (profile.versioned_directory)(&mount.target, major));
    usual.chain(versioned).collect()
}

fn can_reload(profile: &Profile, image: &str, container: &ContainerSpec) -> bool {
    if profile.images_without_reload.contains(&image_family(image)) {
        return false;
    }
    let prevents_reload =
        |word: &str| profiles().any(|profile| profile.options_without_reload.contains(&word));
    !options::words(container).any(prevents_reload)
}

/// One of the numbers at the start of a version such as `17.2-alpine`.
pub(super) fn version_number(version: &str, position: usize) -> Option<u32> {
    let numbers = version.split(|character: char| !character.is_ascii_digit() && character != '.').next()?;
    numbers.split('.').nth(position)?.parse().ok()
}
