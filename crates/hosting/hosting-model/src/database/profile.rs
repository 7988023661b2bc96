//! The facts that each engine's module states about it. Companion words, server programs, options and replica set
//! membership are looked for in the containers of every engine, so they must be specific to their own.

use super::{AppDatabase, Series};
use crate::ContainerSpec;

type Names = &'static [&'static str];

pub(super) struct Profile {
    pub(super) title: &'static str,
    /// Image names without registry, namespace or tag. A variant adds a suffix, as in `timescaledb-ha`.
    pub(super) images: Names,
    /// Its images whose names look like a variant of another engine's.
    pub(super) image_prefixes: Names,
    /// Words in the names of related images that are no database server.
    pub(super) companion_words: Names,
    pub(super) server_program: &'static str,
    /// The part of an image's tag that begins with the server's version.
    pub(super) version_in_tag: for<'a> fn(image: &str, tag: &'a str) -> Option<&'a str>,
    /// The variable in which its official image states the server's version; one of `VERSION_VARIABLES`.
    pub(super) version_variable: Option<&'static str>,

    /// Data directories that identify it in an image of any name.
    pub(super) own_directories: Names,
    /// Data directories that do not identify it.
    pub(super) other_directories: Names,
    /// The data directory of this version that is at or just below a mount point, if it has the version in its path.
    pub(super) versioned_directory: fn(mount_point: &str, major: Option<u32>) -> Option<String>,
    /// A mount at or below one of these holds database files, in an image of any name.
    pub(super) data_roots: Names,
    /// The `VOLUME` of its official image.
    pub(super) image_volume: fn(major: Option<u32>) -> &'static str,
    /// The variable that sets its data directory.
    pub(super) directory_variable: Option<&'static str>,
    /// The option that sets its data directory, if no variable does.
    pub(super) directory_option: Option<&'static str>,
    pub(super) credential_variables: Names,

    /// The shell functions that `common.sh` asks for.
    pub(super) script: &'static str,
    pub(super) dumps_archive: bool,
    /// Whether its settings decide which files it reads, so that it may start empty on a whole archive.
    pub(super) may_ignore_archive: bool,
    /// Images whose dump a new server on an empty volume cannot load.
    pub(super) images_without_reload: Names,
    /// Words in the command of a server that is part of a cluster, or accepts only TLS.
    pub(super) options_without_reload: Names,
    /// Whether a server shares its state with the other members of a replica set.
    pub(super) is_replica_set_member: fn(&ContainerSpec) -> bool,
    /// Images that hold a part of its state.
    pub(super) coordinator_images: Names,
    pub(super) continuous_since: Option<u32>,
    pub(super) continuous_obstacle: fn(&ContainerSpec) -> Option<&'static str>,

    /// `None` if every version reads the files of earlier ones.
    pub(super) upgrades: Option<Upgrades>,
    /// How `--database` adds it to an app.
    pub(super) app: Option<AppDatabase>,
}

/// How an engine gets from one release series to a later one.
#[derive(Clone, Copy)]
pub(super) struct Upgrades {
    /// Whether the minor versions of a major one are series of their own.
    pub(super) has_minor_series: fn(major: u32) -> bool,
    /// Whether the new container converts the old files by itself.
    pub(super) is_in_place: fn(from: Series, to: Series, new: &ContainerSpec) -> bool,
    /// What an upgrade in place asks of the user.
    pub(super) advice: fn(from: Series) -> Option<String>,
}

impl Profile {
    /// An engine without special cases.
    pub(super) const fn new(
        title: &'static str,
        server_program: &'static str,
        script: &'static str,
        image_volume: fn(Option<u32>) -> &'static str,
    ) -> Self {
        Self {
            title,
            images: &[],
            image_prefixes: &[],
            companion_words: &[],
            server_program,
            version_in_tag: |_, tag| Some(tag),
            version_variable: None,
            own_directories: &[],
            other_directories: &[],
            versioned_directory: |_, _| None,
            data_roots: &[],
            image_volume,
            directory_variable: None,
            directory_option: None,
            credential_variables: &[],
            script,
            dumps_archive: false,
            may_ignore_archive: false,
            images_without_reload: &[],
            options_without_reload: &[],
            is_replica_set_member: |_| false,
            coordinator_images: &[],
            continuous_since: None,
            continuous_obstacle: |_| None,
            upgrades: None,
            app: None,
        }
    }
}
