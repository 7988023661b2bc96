//! Tells what a database server keeps in a mount besides that of its data directory. A copy of its own live files is no
//! backup, and a dump has none of the other files.

use std::path::Path;

use super::detect::{holds_database, is_auxiliary, last_segment};
use super::{Database, options};
use crate::ContainerSpec;

/// Variables and options that put a part of a server's files into another directory.
const VARIABLES: [&str; 3] =
    ["POSTGRES_INITDB_WALDIR", "POSTGRES_INITDB_XLOGDIR", "POSTGRESQL_INITDB_WAL_DIR"];
const OPTIONS: [&str; 4] =
    ["--innodb-data-home-dir", "--innodb-log-group-home-dir", "--innodb-undo-directory", "--waldir"];
/// The names that servers give such directories, and the words that people use for them.
const OWN_NAMES: [&str; 4] = ["configdb", "pg_tblspc", "pg_wal", "pg_xlog"];
const OWN_WORDS: [&str; 7] = ["journal", "pgwal", "redo", "tablespace", "tablespaces", "wal", "xlog"];
/// Words for a directory with copies, which no server has open.
const COPY_WORDS: [&str; 6] = ["archive", "archives", "backup", "backups", "dump", "dumps"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FurtherMount {
    /// A part of the database, whose content is in a dump.
    ServerFiles,
    /// Dumps, exports, logs or anything else that can be copied while the server runs.
    OtherFiles,
    /// It may have both.
    Unclear,
}

impl Database {
    /// What a mount point holds that is not its [`Self::data_mount`].
    pub fn further_mount(&self, container: &ContainerSpec, target: &str) -> FurtherMount {
        let path = Path::new(target);
        let configured = configured_directories(container);
        if configured.contains(&path) {
            return FurtherMount::ServerFiles;
        }
        let is_configured = configured.iter().any(|directory| directory.starts_with(path));
        if has_word(target, &COPY_WORDS) && !is_configured {
            return FurtherMount::OtherFiles;
        }
        let has_own_word = has_word(target, &OWN_WORDS);
        if OWN_NAMES.contains(&last_segment(target)) || (is_configured && has_own_word) {
            return FurtherMount::ServerFiles;
        }
        let is_inside = self.directories.iter().any(|directory| path.starts_with(directory));
        let is_among_own_files = (is_inside && !is_auxiliary(target)) || holds_database("", target);
        if is_configured || has_own_word || is_among_own_files {
            return FurtherMount::Unclear;
        }
        FurtherMount::OtherFiles
    }
}

fn has_word(path: &str, words: &[&str]) -> bool {
    path.split(|character: char| !character.is_ascii_alphanumeric()).any(|word| words.contains(&word))
}

fn configured_directories(container: &ContainerSpec) -> Vec<&Path> {
    let variables = VARIABLES.into_iter().filter_map(|variable| container.env.get(variable));
    let mut directories: Vec<&Path> = variables.map(Path::new).collect();
    let mut words: Vec<&str> = options::words(container).collect();
    if let Some(arguments) = container.env.get("POSTGRES_INITDB_ARGS") {
        words.extend(arguments.split([' ', '=']));
    }
    for (&option, &value) in words.iter().zip(words.iter().skip(1)) {
        if OPTIONS.contains(&option.replace('_', "-").as_str()) {
            directories.push(Path::new(value));
        }
    }
    directories
}
