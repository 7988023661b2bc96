//! The C library of a PostgreSQL image. It decides how text sorts, so an index that was built with one library misses
//! rows and admits duplicates with another, without any error.

use std::collections::BTreeMap;
use std::fmt;

use super::{Database, Engine};
use crate::ContainerSpec;

const DEBIAN_RELEASES: [(&str, u32); 6] =
    [("stretch", 9), ("buster", 10), ("bullseye", 11), ("bookworm", 12), ("trixie", 13), ("forky", 14)];
/// Its glibc 2.28 changed the order of ordinary text. Later ones differ in rare characters.
const DEBIAN_WITH_NEW_ORDER: u32 = 10;
/// Repositories whose images have glibc unless their tag says otherwise.
const GLIBC_REPOSITORIES: [&str; 6] = [
    "ankane/pgvector",
    "immich-app/postgres",
    "pgvector/pgvector",
    "postgis/postgis",
    "tensorchord/pgvecto-rs",
    "timescale/timescaledb-ha",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Libc {
    Musl,
    /// The glibc of this Debian release.
    Debian(u32),
    /// A glibc of unknown version.
    Glibc,
}

impl Libc {
    /// `None` unless the tag says so, or the repository is well known.
    pub(super) fn in_image_name(container: &ContainerSpec) -> Option<Self> {
        let tag = container.image.tag()?;
        if let Some(named) = tag.split(['-', '_']).find_map(Self::in_word) {
            return Some(named);
        }
        // A mirror puts its own path first.
        let path = format!("/{}", container.image.repository());
        let is_from = |repository: &str| path.ends_with(&format!("/{repository}"));
        if is_from("timescale/timescaledb") {
            return Some(Self::Musl);
        }
        // A local build can take the official name, as in `postgres:16-custom`.
        let is_plain_tag = tag == "latest" || tag.split('.').all(|number| number.parse::<u32>().is_ok());
        if is_from("library/postgres") && is_plain_tag {
            return Some(Self::Glibc);
        }
        GLIBC_REPOSITORIES.into_iter().any(is_from).then_some(Self::Glibc)
    }

    pub(super) fn in_word(word: &str) -> Option<Self> {
        if word.starts_with("alpine") {
            return Some(Self::Musl);
        }
        if matches!(word, "bitnami" | "debian") {
            return Some(Self::Glibc);
        }
        let (_, release) = DEBIAN_RELEASES.into_iter().find(|(codename, _)| *codename == word)?;
        Some(Self::Debian(release))
    }

    /// Reads the variables of an official image, which those built from it inherit.
    pub(super) fn in_variables(variables: &BTreeMap<String, String>) -> Option<Self> {
        let Some((_, build)) = variables.get("PG_VERSION")?.split_once(".pgdg") else {
            // Only the Alpine variant has this list of packages.
            return variables.contains_key("DOCKER_PG_LLVM_DEPS").then_some(Self::Musl);
        };
        // Packages for Debian 12 end in `pgdg120+1` or `pgdg12+1`.
        let known = DEBIAN_RELEASES.into_iter().find(|(_, release)| build.starts_with(&release.to_string()));
        Some(known.map_or(Self::Glibc, |(_, release)| Self::Debian(release)))
    }
}

impl fmt::Display for Libc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Musl => f.write_str("musl (Alpine)"),
            Self::Debian(release) => write!(f, "glibc (Debian {release})"),
            Self::Glibc => f.write_str("glibc"),
        }
    }
}

/// Two C libraries that are known to differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LibcChange {
    from: Libc,
    to: Libc,
}

impl LibcChange {
    pub fn between(old: &Database, new: &Database) -> Option<Self> {
        let from = old.libc?;
        let to = new.libc?;
        match (from, to) {
            (Libc::Glibc, Libc::Debian(_)) | (Libc::Debian(_), Libc::Glibc) => None,
            _ => (from != to).then_some(Self { from, to }),
        }
    }

    /// Whether ordinary text sorts differently.
    pub fn corrupts_indexes(self) -> bool {
        match (self.from, self.to) {
            (Libc::Debian(from), Libc::Debian(to)) => from.min(to) < DEBIAN_WITH_NEW_ORDER,
            _ => true,
        }
    }
}

impl fmt::Display for LibcChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}", self.from, self.to)
    }
}

fn is_other_variant(from: &ContainerSpec, to: &ContainerSpec) -> bool {
    from.image.repository() != to.image.repository() || Libc::in_image_name(from) != Libc::in_image_name(to)
}

/// Whether a change of image may be more than a minor update of the same variant. It reads only the images' names, so
/// that the answer stays the same after the old server has stopped.
pub fn may_change_libc(engine: Engine, from: &ContainerSpec, to: &ContainerSpec) -> bool {
    if engine != Engine::Postgres || from.image == to.image {
        return false;
    }
    is_other_variant(from, to) || Libc::in_image_name(to).is_none()
}

/// Whether PostgreSQL changes to another repository or variant, and nothing tells whether its C library stays.
pub fn is_libc_unknown(running: &Database, from: &ContainerSpec, to: &ContainerSpec) -> bool {
    let Some(new) = Database::of(to) else { return false };
    if running.engine != Engine::Postgres || new.major.is_none() {
        return false;
    }
    let is_exact = |libc: Option<Libc>| matches!(libc, Some(Libc::Musl | Libc::Debian(_)));
    let are_both_known = is_exact(running.libc) && is_exact(new.libc);
    !are_both_known && is_other_variant(from, to)
}
