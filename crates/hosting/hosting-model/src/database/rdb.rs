//! The versions of the RDB format in which Redis and Valkey keep their data. A server exits on one that it does not know.

use super::{Database, Engine};

/// The last version that both read. After it, each has its own.
const LAST_SHARED: u32 = 11;

fn rdb_version(engine: Engine, major: u32, minor: u32) -> Option<u32> {
    match (engine, major, minor) {
        (Engine::Redis, 5 | 6, _) => Some(9),
        (Engine::Redis, 7, ..2) => Some(10),
        (Engine::Redis, 7, 2 | 3) | (Engine::Valkey, 7 | 8, _) => Some(LAST_SHARED),
        (Engine::Redis, 7, _) | (Engine::Redis, 8, ..6) => Some(12),
        (Engine::Redis, 8, 6 | 7) => Some(13),
        (Engine::Redis, 8.., _) => Some(14),
        (Engine::Valkey, 9.., _) => Some(80),
        _ => None,
    }
}

/// A tag that leaves a number open stands for the newest release.
fn version_of(database: &Database, tag: Option<&str>) -> Option<u32> {
    let is_latest = matches!(tag, Some("latest" | "alpine"));
    let major = database.major.or(is_latest.then_some(u32::MAX))?;
    rdb_version(database.engine, major, database.minor.unwrap_or(u32::MAX))
}

/// Whether `new` does not know the format that `old` writes.
pub(super) fn is_unreadable(
    old: &Database,
    old_tag: Option<&str>,
    new: &Database,
    new_tag: Option<&str>,
) -> bool {
    let Some(written) = version_of(old, old_tag) else { return false };
    if old.engine != new.engine && written > LAST_SHARED {
        return true;
    }
    version_of(new, new_tag).is_some_and(|newest_known| newest_known < written)
}
