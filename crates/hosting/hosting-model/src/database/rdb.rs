//! The versions of the RDB format in which Redis and Valkey keep their data. A server exits on one that it does not know.

use super::{Database, Engine};

/// The last version that both read. After it, each has its own.
const LAST_SHARED: u32 = 11;

/// An engine's formats, oldest first. A server reads its own and the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Format {
    Version(u32),
    /// That of a series after those in the table, each of which may have brought a new one.
    Later {
        major: u32,
        minor: u32,
    },
}

fn format(engine: Engine, major: u32, minor: u32) -> Option<Format> {
    let version = match (engine, major, minor) {
        (Engine::Redis, 5 | 6, _) => 9,
        (Engine::Redis, 7, ..2) => 10,
        (Engine::Redis, 7, 2 | 3) | (Engine::Valkey, 7 | 8, _) => LAST_SHARED,
        (Engine::Redis, 7, _) | (Engine::Redis, 8, ..6) => 12,
        (Engine::Redis, 8, 6 | 7) => 13,
        (Engine::Redis, 8, 8) => 14,
        (Engine::Redis, 8, 9 | 10) => 15,
        (Engine::Valkey, 9, 0) => 80,
        (Engine::Redis, 8.., _) | (Engine::Valkey, 9.., _) => return Some(Format::Later { major, minor }),
        _ => return None,
    };
    Some(Format::Version(version))
}

/// A tag that leaves a number open stands for the newest release.
fn format_of(database: &Database) -> Option<Format> {
    format(database.engine, database.assumed_major()?, database.minor.unwrap_or(u32::MAX))
}

/// Whether `new` may not know the format that `old` writes.
pub(super) fn is_unreadable(old: &Database, new: &Database) -> bool {
    let Some(written) = format_of(old) else { return false };
    if old.engine != new.engine && written > Format::Version(LAST_SHARED) {
        return true;
    }
    format_of(new).is_some_and(|newest_known| newest_known < written)
}
