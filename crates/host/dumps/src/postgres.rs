//! Dumps of PostgreSQL. The SQL is rewritten for a `psql` that defines the variables `source` and `target`: the database
//! `source` is loaded under the name `target`. The dump's roles are created if they are missing, and never changed.

mod roles;
pub mod statements;

use std::collections::BTreeSet;
use std::io::{self, BufRead, Read, Write};

use statements::{Piece, adapted, first_name, read_piece};

use crate::input::read_line;
use crate::{
    Contents, Format, MAX_STATEMENT_BYTES, Refusal, after, database_name, find, starts_with_any, unquote,
};

/// The table of contents is at the start of an archive.
const MAX_CONTENTS_BYTES: u64 = 32 << 20;
const CLUSTER_HEADER: &[u8] = b"-- PostgreSQL database cluster dump";
const TABLE_STATEMENTS: [&str; 4] = ["CREATE TABLE ", "CREATE UNLOGGED TABLE ", "COPY ", "INSERT INTO "];
/// These are about the old server, or are unknown to an older one.
const OMITTED: [&str; 16] = [
    "ALTER DATABASE ",
    "ALTER TABLESPACE ",
    "COMMENT ON DATABASE ",
    "COMMENT ON TABLESPACE ",
    "CREATE DATABASE ",
    "CREATE ROLE ",
    "CREATE TABLESPACE ",
    "DO $role$",
    "DROP ",
    "SECURITY LABEL ",
    "SELECT pg_catalog.lo_unlink(",
    "SET SESSION AUTHORIZATION ",
    "SET default_tablespace ",
    "SET idle_in_transaction_session_timeout ",
    "SET transaction_timeout ",
    "UPDATE pg_catalog.pg_database ",
];

/// `pg_restore` checks an archive while it loads it.
pub(crate) fn copy_archive(dump: &mut impl Read, output: &mut impl Write) -> Result<Contents, Refusal> {
    let mut start = Vec::new();
    dump.by_ref().take(MAX_CONTENTS_BYTES).read_to_end(&mut start)?;
    output.write_all(&start)?;
    io::copy(dump, output)?;
    let databases = BTreeSet::from([String::new()]);
    Ok(Contents { format: Format::PostgresArchive, databases, roles: roles::in_archive(&start) })
}

pub(crate) fn convert_sql(
    dump: &mut impl BufRead,
    was_utf16: bool,
    output: &mut impl Write,
) -> Result<Contents, Refusal> {
    let mut script = Script {
        output,
        was_utf16,
        contents: Contents::new(Format::PostgresSql),
        is_cluster: false,
        is_whole: false,
        database: String::new(),
        has_created: false,
        roles: BTreeSet::new(),
    };
    let mut text = Vec::new();
    loop {
        let mut limited = dump.by_ref().take(MAX_STATEMENT_BYTES);
        let piece = read_piece(&mut limited, &mut text)?;
        if limited.limit() == 0 {
            return Err(Refusal::TooLong);
        }
        match piece {
            Some(Piece::Line) => script.line(text.trim_ascii_end())?,
            Some(Piece::Statement) => {
                script.statement(&text)?;
                if text.starts_with(b"COPY ") && text.ends_with(b" FROM stdin;\n") {
                    copy_rows(dump, script.output)?;
                }
            }
            None if script.is_whole => return Ok(script.contents),
            None | Some(Piece::Unfinished) => return Err(Refusal::CutOff),
        }
    }
}

fn copy_rows(dump: &mut impl BufRead, output: &mut impl Write) -> Result<(), Refusal> {
    let mut row = Vec::new();
    while read_line(dump, &mut row)? {
        output.write_all(&row)?;
        if row == b"\\.\n" {
            return Ok(());
        }
    }
    Err(Refusal::CutOff)
}

struct Script<'a, W> {
    output: &'a mut W,
    was_utf16: bool,
    contents: Contents,
    /// Whether `pg_dumpall` wrote it.
    is_cluster: bool,
    /// Whether no statement has followed the comment that ends a dump.
    is_whole: bool,
    database: String,
    /// Whether the dump has created anything in this database.
    has_created: bool,
    /// The roles that exist by now.
    roles: BTreeSet<String>,
}

impl<W: Write> Script<'_, W> {
    fn line(&mut self, line: &[u8]) -> Result<(), Refusal> {
        if let Some(argument) = line.strip_prefix(b"\\connect ") {
            return self.connect(argument);
        }
        // The other commands are left out. An older psql lacks `\restrict`, which guards against what is refused here.
        if line.starts_with(b"\\") && !is_known_command(first_name(line)) {
            let command = String::from_utf8_lossy(first_name(line)).chars().take(32).collect();
            return Err(Refusal::PsqlCommand(command));
        }
        self.is_cluster |= line.starts_with(CLUSTER_HEADER);
        let end: &[u8] = if self.is_cluster {
            b"-- PostgreSQL database cluster dump complete"
        } else {
            b"-- PostgreSQL database dump complete"
        };
        self.is_whole |= line == end;
        Ok(())
    }

    fn connect(&mut self, argument: &[u8]) -> Result<(), Refusal> {
        self.database = database_name(&connected_name(argument).ok_or(Refusal::CutOff)?)?;
        self.has_created = false;
        let name = literal(&self.database);
        writeln!(
            self.output,
            "SELECT CASE WHEN {name} = :'source' THEN :'target' ELSE {name} END AS muster_database \\gset\n\
             SELECT pg_catalog.format('CREATE DATABASE %I', :'muster_database')\n\
             WHERE :'muster_database' NOT IN (SELECT datname FROM pg_catalog.pg_database) \\gexec\n\
             \\connect :muster_database"
        )?;
        Ok(())
    }

    fn statement(&mut self, statement: &[u8]) -> Result<(), Refusal> {
        self.is_whole = false;
        // Before version 11, the settings of all databases came before the first connection.
        if let Some(setting) = database_setting(statement).filter(|_| !self.database.is_empty()) {
            return self.write(&[b"ALTER DATABASE :\"muster_database\"", setting]);
        }
        if let Some(role) = roles::defined_by(statement) {
            self.roles.insert(role.name);
            return self.write(&[&role.creation]);
        }
        if self.omits(statement) {
            return Ok(());
        }
        self.has_created |= statement.starts_with(b"CREATE ");
        if starts_with_any(statement, &TABLE_STATEMENTS) && self.database != "template1" {
            self.contents.add_database(&self.database)?;
        }
        for role in roles::named_in(statement) {
            if self.roles.insert(role.clone()) {
                self.write(&[&roles::placeholder(&role)])?;
            }
        }
        if let Some(schema) = statement.strip_prefix(b"CREATE SCHEMA ")
            && !schema.starts_with(b"IF NOT EXISTS ")
        {
            return self.write(&[b"CREATE SCHEMA IF NOT EXISTS ", schema]);
        }
        if self.was_utf16 && statement.starts_with(b"SET client_encoding ") {
            return self.write(&[b"SET client_encoding = 'UTF8';\n"]);
        }
        // Only the old server's first superuser could grant a role without being its administrator.
        if statement.starts_with(b"GRANT ")
            && let Some(end) = find(statement, " GRANTED BY ")
        {
            return self.write(&[&statement[..end], b";\n"]);
        }
        self.write(&[&adapted(statement)])
    }

    fn omits(&self, statement: &[u8]) -> bool {
        if starts_with_any(statement, &OMITTED) {
            return true;
        }
        if starts_with_any(statement, &["GRANT ", "REVOKE "]) {
            return find(statement, " ON DATABASE ").or_else(|| find(statement, " ON TABLESPACE ")).is_some();
        }
        if statement.starts_with(b"ALTER ROLE ") {
            return find(statement, " IN DATABASE ").is_some();
        }
        // `--clean` first drops the constraints and defaults of tables that a new database lacks.
        if statement.starts_with(b"ALTER TABLE ") && !self.has_created {
            return find(statement, " DROP ").is_some();
        }
        // Without its role's password, an owner is of no use.
        !self.is_cluster && roles::owner_in(statement).is_some()
    }

    fn write(&mut self, parts: &[&[u8]]) -> Result<(), Refusal> {
        Ok(parts.iter().try_for_each(|part| self.output.write_all(part))?)
    }
}

/// Also true for the start of one, with which a dump that is cut off may end.
fn is_known_command(word: &[u8]) -> bool {
    ["\\connect", "\\restrict", "\\unrestrict", "\\encoding"]
        .iter()
        .any(|command| command.as_bytes().starts_with(word))
}

/// The ` SET …` of a statement that configures a database.
fn database_setting(statement: &[u8]) -> Option<&[u8]> {
    let rest = statement.strip_prefix(b"ALTER DATABASE ")?;
    let setting = &rest[first_name(rest).len()..];
    // The new server has no tablespaces.
    (setting.starts_with(b" SET ") && !setting.starts_with(b" SET default_tablespace ")).then_some(setting)
}

/// The tools write `name`, `"Name"` or `-reuse-previous=on "dbname='a name'"`.
fn connected_name(argument: &[u8]) -> Option<Vec<u8>> {
    let Some(connection) = after(argument, "-reuse-previous=on ") else {
        return if argument.starts_with(b"\"") {
            Some(unquote(argument, b'"')?.0)
        } else {
            Some(argument.to_vec())
        };
    };
    let (connection, _) = unquote(connection, b'"')?;
    let value = connection.strip_prefix(b"dbname=")?;
    let Some(quoted) = value.strip_prefix(b"'") else { return Some(value.to_vec()) };
    let mut bytes = quoted.strip_suffix(b"'")?.iter().copied();
    let mut name = Vec::new();
    while let Some(byte) = bytes.next() {
        name.push(if byte == b'\\' { bytes.next()? } else { byte });
    }
    Some(name)
}

fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}
