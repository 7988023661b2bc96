//! Dumps of MySQL and MariaDB, line by line: the tools escape every newline in a row. The old server's accounts, system
//! databases and replication state are left out, and whoever loads the dump becomes the definer of its views and routines.

use std::io::{BufRead, Write};

use crate::input::read_line;
use crate::{Contents, Format, Refusal, Server, after, database_name, find, starts_with_any, unquote};

const SYSTEM_DATABASES: [&str; 4] = ["information_schema", "mysql", "performance_schema", "sys"];
const ROWS: [&str; 3] = ["INSERT ", "REPLACE ", "("];
const OMITTED: [&str; 17] = [
    "/*!40000 DROP DATABASE ",
    "/*!999999\\-",
    "/*M!999999\\-",
    "ALTER USER ",
    "CHANGE MASTER ",
    "CHANGE REPLICATION ",
    "CREATE OR REPLACE USER ",
    "CREATE ROLE ",
    "CREATE USER ",
    "DROP DATABASE ",
    "GRANT ",
    "SET @@SESSION.SQL_LOG_BIN",
    "SET DEFAULT ROLE ",
    "SET GLOBAL gtid_slave_pos",
    // A terminal mixes the tool's warnings into its output.
    "Warning: ",
    "mariadb-dump: ",
    "mysqldump: ",
];
const SETTINGS: [&str; 4] = ["/*!40014 SET ", "/*!40101 SET ", "/*!40103 SET ", "/*!50503 SET "];
/// The second is HeidiSQL's.
const LAST_SETTINGS: [&str; 2] = [
    "/*!40101 SET COLLATION_CONNECTION=@OLD_COLLATION_CONNECTION */;",
    "/*!40111 SET SQL_NOTES=IFNULL(@OLD_SQL_NOTES, 1) */;",
];
/// The lines that can name a definer or an SQL mode.
const DEFINITIONS: [&str; 3] = ["/*!5", "CREATE DEFINER", "CREATE ALGORITHM"];

/// What must follow the last table for a dump to be whole.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    Comment,
    /// A dump without comments resets the settings that it began with.
    Settings,
}

struct Script {
    server: Server,
    contents: Contents,
    ending: Ending,
    is_whole: bool,
    database: String,
    /// Whether the line is in the body of a routine, a trigger or an event.
    is_in_body: bool,
    /// Whether the line continues the old server's set of transactions.
    is_in_gtid_set: bool,
}

pub(crate) fn convert(
    dump: &mut impl BufRead,
    server: Server,
    output: &mut impl Write,
) -> Result<Contents, Refusal> {
    let mut script = Script {
        server,
        contents: Contents::new(Format::MySql),
        ending: Ending::Settings,
        is_whole: false,
        database: String::new(),
        is_in_body: false,
        is_in_gtid_set: false,
    };
    let mut line = Vec::new();
    while read_line(dump, &mut line)? {
        // The last line may be half of a name.
        if line.ends_with(b"\n") {
            script.follow_database(&line)?;
        }
        script.follow_ending(&line);
        if script.keeps(&line) {
            script.write(&line, output)?;
        }
    }
    if script.is_whole { Ok(script.contents) } else { Err(Refusal::CutOff) }
}

impl Script {
    fn follow_database(&mut self, line: &[u8]) -> Result<(), Refusal> {
        if let Some(delimiter) = line.strip_prefix(b"DELIMITER ") {
            self.is_in_body = delimiter.trim_ascii() != b";";
        }
        if self.is_in_body {
            return Ok(());
        }
        if starts_with_any(line, &["USE ", "CREATE DATABASE "])
            && let Some((name, _)) = find(line, "`").and_then(|start| unquote(&line[start..], b'`'))
        {
            self.database = database_name(&name)?;
        }
        if line.starts_with(b"-- Host: ")
            && let Some(name) = after(line, "Database: ")
            && self.database.is_empty()
        {
            self.database = database_name(name.trim_ascii())?;
        }
        if starts_with_any(line, &["CREATE TABLE ", "INSERT ", "REPLACE "]) && !self.is_in_system_database() {
            self.contents.add_database(&self.database)?;
        }
        Ok(())
    }

    fn is_in_system_database(&self) -> bool {
        SYSTEM_DATABASES.contains(&self.database.as_str())
    }

    fn follow_ending(&mut self, line: &[u8]) {
        if starts_with_any(line, &["-- MySQL dump", "-- MariaDB dump"]) {
            self.ending = Ending::Comment;
            self.is_whole = false;
        }
        if starts_with_any(line, &["CREATE ", "INSERT ", "REPLACE ", "USE "]) {
            self.is_whole = false;
        }
        self.is_whole |= match self.ending {
            Ending::Comment => line.starts_with(b"-- Dump completed"),
            Ending::Settings => starts_with_any(line, &LAST_SETTINGS),
        };
    }

    fn keeps(&mut self, line: &[u8]) -> bool {
        if self.is_in_gtid_set || line.starts_with(b"SET @@GLOBAL.GTID_PURGED") {
            self.is_in_gtid_set = !line.trim_ascii_end().ends_with(b";");
            return false;
        }
        // A dump's settings are for all its databases, also if its header names one of the server's own.
        if self.is_in_system_database() {
            return starts_with_any(line, &SETTINGS);
        }
        self.is_in_body || !starts_with_any(line, &OMITTED)
    }

    fn write(&self, line: &[u8], output: &mut impl Write) -> Result<(), Refusal> {
        if starts_with_any(line, &ROWS) {
            return Ok(output.write_all(line)?);
        }
        if let Some(name) = line.strip_prefix(b"USE ").filter(|_| !self.is_in_body) {
            output.write_all(&[&b"CREATE DATABASE IF NOT EXISTS "[..], name].concat())?;
        }
        let mut line = line.to_vec();
        if starts_with_any(&line, &DEFINITIONS) {
            line = without_definer(&line).unwrap_or(line);
            // MySQL 8 refuses this mode of 5.7, which only concerns accounts.
            for mode in [",NO_AUTO_CREATE_USER", "NO_AUTO_CREATE_USER,", "NO_AUTO_CREATE_USER"] {
                line = replace(&line, mode, "");
            }
        }
        // Each server lacks the other's default collation.
        line = match self.server {
            Server::MariaDb => replace(&line, "utf8mb4_0900_ai_ci", "utf8mb4_unicode_520_ci"),
            _ => replace(&line, "_uca1400_ai_ci", "_unicode_520_ci"),
        };
        Ok(output.write_all(&line)?)
    }
}

/// A view or a trigger whose definer is missing fails when it is used.
fn without_definer(line: &[u8]) -> Option<Vec<u8>> {
    let start = find(line, "DEFINER=")? + "DEFINER=".len();
    let (_, mut rest) = unquote(&line[start..], b'`')?;
    if let Some(host) = rest.strip_prefix(b"@") {
        rest = unquote(host, b'`')?.1;
    }
    Some([&line[..start], b"CURRENT_USER", rest].concat())
}

fn replace(mut text: &[u8], from: &str, to: &str) -> Vec<u8> {
    let mut replaced = Vec::with_capacity(text.len());
    while let Some(start) = find(text, from) {
        replaced.extend_from_slice(&text[..start]);
        replaced.extend_from_slice(to.as_bytes());
        text = &text[start + from.len()..];
    }
    replaced.extend_from_slice(text);
    replaced
}
