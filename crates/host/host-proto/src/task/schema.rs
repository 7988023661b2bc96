//! Fingerprints of what a migration changes. A job logs a line `schema FINGERPRINT NAME` for each database or version
//! file. The server compares those from before a deployment with those from after its failure.

use std::collections::BTreeMap;

use crate::limits::MAX_SHORT_TEXT_CHARS;
use crate::trim::sanitize_line;

/// The feature of an agent that runs [`super::JobKind::Schema`].
pub const FEATURE: &str = "schema_jobs";
/// The fingerprint of a database that cannot be read.
pub const UNREADABLE: &str = "?";
/// Further lines of a log are ignored.
pub const MAX_FINGERPRINTS: usize = 200;
const PREFIX: &str = "schema ";

/// Parts of the names of the tables in which migration tools record what they have applied.
const MIGRATION_TABLES: [&str; 12] = [
    "migrat",
    "alembic_version",
    "databasechangelog",
    "db_version",
    "phinxlog",
    "schema_changes",
    "schema_deltas",
    "schema_history",
    "schema_info",
    "schema_revisions",
    "schema_version",
    "sequelizemeta",
];
/// The whole name of xorm's table.
const VERSION_TABLE: &str = "version";
/// Tools write to a table with this suffix at every start.
pub const LOCK_SUFFIX: &str = "lock";

/// Whether a migration tool keeps its history in a table of this name.
pub fn is_migration_table(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    if name.ends_with(LOCK_SUFFIX) {
        return false;
    }
    name == VERSION_TABLE || MIGRATION_TABLES.iter().any(|part| name.contains(part))
}

/// The same for lowercase names, as a regular expression. It does not exclude [`LOCK_SUFFIX`].
pub fn migration_table_pattern() -> String {
    format!("^{VERSION_TABLE}$|{}", MIGRATION_TABLES.join("|"))
}

pub fn line(name: &str, fingerprint: &str) -> String {
    format!("{PREFIX}{fingerprint} {}", name.replace(char::is_control, "?"))
}

/// The fingerprints in a job's log, by name.
pub fn parse(log: &str) -> BTreeMap<String, String> {
    let entries = log.lines().filter_map(|line| line.strip_prefix(PREFIX)?.split_once(' '));
    let mut fingerprints = BTreeMap::new();
    for (fingerprint, name) in entries.take(MAX_FINGERPRINTS) {
        let mut name = name.to_owned();
        sanitize_line(&mut name, MAX_SHORT_TEXT_CHARS);
        fingerprints.insert(name, fingerprint.chars().take(MAX_SHORT_TEXT_CHARS).collect());
    }
    fingerprints
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tables_of_common_tools_count_but_not_their_locks_or_an_apps_own_versions() {
        let tools = "schema_migrations django_migrations flyway_schema_history DATABASECHANGELOG alembic_version \
                     SequelizeMeta goose_db_version __EFMigrationsHistory version migration_log";
        for name in tools.split(' ') {
            assert!(is_migration_table(name), "{name}");
        }
        for name in ["knex_migrations_lock", "DATABASECHANGELOGLOCK", "document_version", "changelog"] {
            assert!(!is_migration_table(name), "{name}");
        }
    }

    #[test]
    fn other_lines_of_a_log_are_ignored_and_a_name_cannot_add_one() {
        let log = format!("warning: x\n{}\nschema\n", line("my app\nschema 1 b", "f00"));
        assert_eq!(parse(&log), [("my app?schema 1 b".to_owned(), "f00".to_owned())].into());
    }
}
