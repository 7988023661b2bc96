//! Fingerprints of what a migration changes. A job logs a line `schema FINGERPRINT NAME` for each database or version
//! file. The server compares those from before a deployment with those from after its failure. Lines
//! `table FINGERPRINT NAME` may follow each. They decide nothing, and only say where a change is.

use std::collections::{BTreeMap, BTreeSet};

use crate::limits::MAX_SHORT_TEXT_CHARS;
use crate::trim::sanitize_line;

/// The feature of an agent that runs [`super::JobKind::Schema`].
pub const FEATURE: &str = "schema_jobs";
/// The fingerprint of a database that cannot be read.
pub const UNREADABLE: &str = "?";
/// Further lines of a log are ignored.
pub const MAX_FINGERPRINTS: usize = 200;
const MAX_TABLES: usize = 500;
const PREFIX: &str = "schema ";
const TABLE_PREFIX: &str = "table ";
/// Joins the names of a database and its table. No name has a control character.
const SEPARATOR: char = '\t';

/// The fingerprints of one reading: those of databases and version files by name, and those of their tables.
pub type Fingerprints = BTreeMap<String, String>;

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
/// Tools write to tables with such names at every start, or while they run.
const BUSY_TABLES: Names = Names {
    parts: &["heartbeat", "immigrat"],
    suffixes: &["lock", "locks", "_lease", "_leases", "mutex", "_job", "_jobs", "_queue"],
};
/// The columns of a migration table that record when or by whom it was used, rather than what was applied.
const BUSY_COLUMNS: Names = Names {
    parts: &[
        "time", "date", "stamp", "beat", "lock", "leased", "expir", "seen", "alive", "owner", "holder",
        "hostname",
    ],
    suffixes: &[
        "_at", "_on", "_ts", "_by", "_until", "_run", "_check", "edat", "edon", "edby", "pid", "ping",
    ],
};
/// A date with a time of day, as a regular expression. Tables of keys and values hold these as text.
pub const TIME_PATTERN: &str = "[0-9]{4}-[0-9]{2}-[0-9]{2}[ T][0-9]{2}:[0-9:.]+";

/// Lowercase names that have one of `parts`, or end with one of `suffixes`.
struct Names {
    parts: &'static [&'static str],
    suffixes: &'static [&'static str],
}

impl Names {
    fn matches(&self, name: &str) -> bool {
        self.parts.iter().any(|part| name.contains(part))
            || self.suffixes.iter().any(|end| name.ends_with(end))
    }

    fn pattern(&self) -> String {
        format!("{}|({})$", self.parts.join("|"), self.suffixes.join("|"))
    }
}

/// Whether a migration tool keeps its history in a table of this name.
pub fn is_migration_table(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let is_known = name == VERSION_TABLE || MIGRATION_TABLES.iter().any(|part| name.contains(part));
    is_known && !BUSY_TABLES.matches(&name)
}

/// Whether a column of such a table can change without a migration. So can any column that holds times.
pub fn is_busy_column(name: &str) -> bool {
    BUSY_COLUMNS.matches(&name.to_ascii_lowercase())
}

/// The same rules as regular expressions for lowercase names, by the variable that a database's script reads each from.
pub fn patterns() -> [(&'static str, String); 4] {
    [
        ("migration_tables", format!("^{VERSION_TABLE}$|{}", MIGRATION_TABLES.join("|"))),
        ("busy_tables", BUSY_TABLES.pattern()),
        ("busy_columns", BUSY_COLUMNS.pattern()),
        ("times", TIME_PATTERN.to_owned()),
    ]
}

pub fn line(name: &str, fingerprint: &str) -> String {
    format!("{PREFIX}{fingerprint} {}", name.replace(char::is_control, "?"))
}

/// The line for a table of the database in the last [`line`].
pub fn table_line(name: &str, fingerprint: &str) -> String {
    format!("{TABLE_PREFIX}{fingerprint} {}", name.replace(char::is_control, "?"))
}

/// The fingerprints in a job's log.
pub fn parse(log: &str) -> Fingerprints {
    let entry = |line: &str, prefix: &str| {
        let (fingerprint, name) = line.strip_prefix(prefix)?.split_once(' ')?;
        let mut name = name.replace(SEPARATOR, "?");
        sanitize_line(&mut name, MAX_SHORT_TEXT_CHARS);
        Some((name, fingerprint.chars().take(MAX_SHORT_TEXT_CHARS).collect::<String>()))
    };
    let mut found = Fingerprints::new();
    let mut tables = Fingerprints::new();
    let mut database = None;
    for line in log.lines() {
        if let Some((name, fingerprint)) = entry(line, PREFIX) {
            if found.len() == MAX_FINGERPRINTS {
                break;
            }
            found.insert(name.clone(), fingerprint);
            database = Some(name);
        } else if let Some((database, (name, fingerprint))) = database.as_ref().zip(entry(line, TABLE_PREFIX))
            && tables.len() < MAX_TABLES
        {
            tables.insert(format!("{database}{SEPARATOR}{name}"), fingerprint);
        }
    }
    found.append(&mut tables);
    found
}

/// The fingerprints that decide whether anything was migrated.
pub fn databases(all: &Fingerprints) -> impl Iterator<Item = (&String, &String)> {
    all.iter().filter(|(name, _)| !name.contains(SEPARATOR))
}

/// The tables of a database that were added, altered or dropped, as far as both readings show.
pub fn changed_tables(database: &str, before: &Fingerprints, after: &Fingerprints) -> Vec<String> {
    let is_whole = |all: &Fingerprints| all.len() - databases(all).count() < MAX_TABLES;
    let has_all = is_whole(before) && is_whole(after);
    let mut changed = BTreeSet::new();
    for key in before.keys().chain(after.keys()) {
        let Some((_, table)) = key.split_once(SEPARATOR).filter(|(owner, _)| *owner == database) else {
            continue;
        };
        let (old, new) = (before.get(key), after.get(key));
        if old != new && (has_all || old.zip(new).is_some()) {
            changed.insert(table.to_owned());
        }
    }
    changed.into_iter().collect()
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
        for name in "knex_migrations_lock DATABASECHANGELOGLOCK migration_locks migration_heartbeats \
                     background_migration_jobs immigration_cases document_version changelog"
            .split(' ')
        {
            assert!(!is_migration_table(name), "{name}");
        }
    }

    #[test]
    fn heartbeats_and_locks_in_a_migration_table_do_not_count() {
        for name in "maintained_on cron_on lastHeartbeat is_locked locked_by updatedAt expires pid".split(' ')
        {
            assert!(is_busy_column(name), "{name}");
        }
        for name in "version version_num name id checksum dirty release value migration".split(' ') {
            assert!(!is_busy_column(name), "{name}");
        }
    }

    #[test]
    fn a_change_names_the_tables_of_its_own_database() {
        let before =
            parse("schema 1 shop\ntable 1 orders\ntable 1 old\ntable 1 users\nschema 1 blog\ntable 1 posts");
        let after =
            parse("schema 2 shop\ntable 2 orders\ntable 1 new\ntable 1 users\nschema 2 blog\ntable 2 posts");
        assert_eq!(databases(&before).count(), 2);
        assert_eq!(changed_tables("shop", &before, &after), ["new", "old", "orders"]);
    }

    #[test]
    fn other_lines_of_a_log_are_ignored_and_a_name_cannot_add_one() {
        let log = format!("warning: x\n{}\nschema\n", line("my app\nschema 1 b", "f00"));
        assert_eq!(parse(&log), [("my app?schema 1 b".to_owned(), "f00".to_owned())].into());
    }
}
