//! Reads the dumps that the databases' own tools write. [`convert`] checks that a dump from elsewhere is whole and of the
//! right engine, and rewrites what ties it to its old server. It streams, and holds one statement or line at a time.

mod input;
mod mongodb;
mod mysql;
pub mod postgres;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::io::{self, Read, Write};

/// The longest statement, or line of rows.
const MAX_STATEMENT_BYTES: u64 = 256 << 20;
/// The names of databases and roles become part of a shell command.
const MAX_DATABASES: usize = 200;
const MAX_NAME_BYTES: usize = 128;

/// The server that is to load a dump.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Server {
    Postgres,
    MySql,
    MariaDb,
    MongoDb,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// The SQL of `pg_dump` or `pg_dumpall`.
    PostgresSql,
    /// The custom or tar format of `pg_dump`.
    PostgresArchive,
    MySql,
    MongoDb,
}

impl Format {
    const fn engine(self) -> &'static str {
        match self {
            Self::PostgresSql | Self::PostgresArchive => "PostgreSQL",
            Self::MySql => "MySQL or MariaDB",
            Self::MongoDb => "MongoDB",
        }
    }

    const fn suits(self, server: Server) -> bool {
        match self {
            Self::PostgresSql | Self::PostgresArchive => matches!(server, Server::Postgres),
            Self::MySql => matches!(server, Server::MySql | Server::MariaDb),
            Self::MongoDb => matches!(server, Server::MongoDb),
        }
    }
}

/// What a whole dump holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contents {
    pub format: Format,
    /// The databases that have tables, without the server's own. The name is empty if the dump states none.
    pub databases: BTreeSet<String>,
    /// The PostgreSQL roles that an archive names. Converted SQL creates its own.
    pub roles: BTreeSet<String>,
}

impl Contents {
    const fn new(format: Format) -> Self {
        Self { format, databases: BTreeSet::new(), roles: BTreeSet::new() }
    }

    fn add_database(&mut self, name: &str) -> Result<(), Refusal> {
        if self.databases.contains(name) {
            return Ok(());
        }
        if self.databases.len() == MAX_DATABASES {
            return Err(Refusal::TooManyDatabases);
        }
        self.databases.insert(name.to_owned());
        Ok(())
    }
}

/// Why a file cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error("the file is empty")]
    Empty,
    #[error("the file is not a dump of pg_dump, pg_dumpall, mysqldump, mariadb-dump or mongodump --archive")]
    NotADump,
    #[error(
        "the file is a {0} archive; extract the dump from it. In place of a directory, use pg_dump --format=custom or mongodump --archive"
    )]
    Packed(&'static str),
    #[error("the file is a dump of {}, which this database cannot load", .0.engine())]
    OtherEngine(Format),
    #[error("the dump is cut off: its end is missing; download or take it again")]
    CutOff,
    #[error("the file is damaged: {0}")]
    Damaged(io::Error),
    #[error(
        "the dump is binary, and was damaged by being saved as text; write it with the tool's own option for a file, not with > in PowerShell"
    )]
    SavedAsText,
    #[error("the dump has no tables or collections")]
    NoData,
    #[error("the dump has a statement or a row of more than {} MiB", MAX_STATEMENT_BYTES >> 20)]
    TooLong,
    #[error("the dump has more than {MAX_DATABASES} databases")]
    TooManyDatabases,
    #[error("the dump has a database whose name is not UTF-8, is too long or has a control character")]
    InvalidName,
    #[error("the dump has the psql command {0:?}, which no dump tool writes")]
    PsqlCommand(String),
    /// It says nothing about the file.
    #[error(transparent)]
    Interrupted(io::Error),
}

impl From<io::Error> for Refusal {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Self::CutOff,
            io::ErrorKind::FileTooLarge => Self::TooLong,
            io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionAborted => Self::Interrupted(error),
            _ => Self::Damaged(error),
        }
    }
}

/// Writes a dump, which may be compressed, in the form that `server` loads. Discard the output after an error.
pub fn convert(file: impl Read, server: Server, output: &mut impl Write) -> Result<Contents, Refusal> {
    let mut dump = input::open(Box::new(file))?;
    if !dump.format.suits(server) {
        return Err(Refusal::OtherEngine(dump.format));
    }
    let contents = match dump.format {
        Format::PostgresSql => postgres::convert_sql(&mut dump.content, dump.was_utf16, output)?,
        Format::PostgresArchive => postgres::copy_archive(&mut dump.content, output)?,
        Format::MySql => mysql::convert(&mut dump.content, server, output)?,
        Format::MongoDb => mongodb::copy(&mut dump.content, output)?,
    };
    if contents.databases.is_empty() {
        return Err(Refusal::NoData);
    }
    Ok(contents)
}

fn database_name(bytes: &[u8]) -> Result<String, Refusal> {
    let name = std::str::from_utf8(bytes).map_err(|_| Refusal::InvalidName)?;
    if name.len() > MAX_NAME_BYTES || name.contains(char::is_control) {
        return Err(Refusal::InvalidName);
    }
    Ok(name.to_owned())
}

fn starts_with_any(text: &[u8], prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| text.starts_with(prefix.as_bytes()))
}

fn find(text: &[u8], part: &str) -> Option<usize> {
    memchr::memmem::find(text, part.as_bytes())
}

/// What follows the first `part`.
fn after<'a>(text: &'a [u8], part: &str) -> Option<&'a [u8]> {
    Some(&text[find(text, part)? + part.len()..])
}

/// Splits `text` after the quoted name that it begins with, in which the quote is doubled.
fn unquote(text: &[u8], quote: u8) -> Option<(Vec<u8>, &[u8])> {
    let mut rest = text.strip_prefix(&[quote])?;
    let mut name = Vec::new();
    loop {
        let end = memchr::memchr(quote, rest)?;
        name.extend_from_slice(&rest[..end]);
        rest = &rest[end + 1..];
        let Some(continued) = rest.strip_prefix(&[quote]) else { return Some((name, rest)) };
        name.push(quote);
        rest = continued;
    }
}
