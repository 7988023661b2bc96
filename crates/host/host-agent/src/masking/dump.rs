//! Reads the rows of a dump, one at a time. The check reads the same format that previews load, so it sees what they get.

mod mongodb;
mod mysql;
mod postgres;

use std::io::{self, BufRead, Read as _};

use host_proto::task::masking::DumpFormat;
use serde_json::Value;

/// A longer line is read in pieces of this size.
const MAX_LINE_BYTES: u64 = 16 << 20;
/// Stands for a column whose name is unknown, or is itself data.
const UNNAMED: &str = "?";

pub(crate) struct Row<'a> {
    pub(super) database: &'a str,
    pub(super) table: &'a str,
    pub(super) cells: Vec<(&'a str, Value)>,
}

type Visit<'a> = &'a mut dyn FnMut(&Row<'_>);

/// Errors never quote the dump.
pub(crate) fn read(format: DumpFormat, input: &mut dyn BufRead, visit: Visit<'_>) -> io::Result<()> {
    match format {
        DumpFormat::Postgres => postgres::read(input, visit),
        DumpFormat::Mysql => mysql::read(input, visit),
        DumpFormat::Mongodb => mongodb::read(input, visit),
        DumpFormat::Unknown => Err(io::Error::other("this agent does not know its format; upgrade it")),
    }
}

fn malformed() -> io::Error {
    io::Error::other("its dump is truncated or has an unknown format")
}

/// The table whose rows an SQL dump is listing.
#[derive(Default)]
struct Table {
    database: String,
    name: String,
    columns: Vec<String>,
}

impl Table {
    fn row(&self, values: impl IntoIterator<Item = Value>) -> Row<'_> {
        let names = self.columns.iter().map(String::as_str).chain(std::iter::repeat(UNNAMED));
        Row { database: &self.database, table: &self.name, cells: names.zip(values).collect() }
    }

    /// The rest of a row that exceeds [`MAX_LINE_BYTES`].
    fn overflow(&self, piece: &str) -> Row<'_> {
        Row { database: &self.database, table: &self.name, cells: vec![(UNNAMED, piece.into())] }
    }
}

enum Line<'a> {
    Start(&'a str),
    Continuation(&'a str),
}

fn for_each_line(
    input: &mut dyn BufRead,
    mut visit: impl FnMut(Line<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let mut bytes = Vec::new();
    let mut is_start = true;
    while (&mut *input).take(MAX_LINE_BYTES).read_until(b'\n', &mut bytes)? > 0 {
        let text = String::from_utf8_lossy(bytes.strip_suffix(b"\n").unwrap_or(&bytes));
        visit(if is_start { Line::Start(&text) } else { Line::Continuation(&text) })?;
        is_start = bytes.ends_with(b"\n");
        bytes.clear();
    }
    Ok(())
}

/// The text in a binary value, which dumps write in hexadecimal.
fn decode_hex(digits: &str) -> Option<Value> {
    let bytes = hex::decode(digits.get(..digits.len() / 2 * 2)?).ok()?;
    Some(String::from_utf8_lossy(&bytes).into())
}

/// The character that a backslash and `escaped` stand for. Control characters only need to separate words.
const fn unescape(escaped: char) -> char {
    match escaped {
        '0' | 'b' | 'f' | 'n' | 'r' | 't' | 'v' | 'Z' => '\n',
        other => other,
    }
}

/// Splits a list of names at `separator`, and removes their quotes.
fn identifiers(list: &str, separator: char, quote: char) -> Vec<String> {
    let mut names = Vec::new();
    let mut name = String::new();
    let mut is_quoted = false;
    for character in list.chars() {
        if character == quote {
            is_quoted = !is_quoted;
        } else if character == separator && !is_quoted {
            names.push(std::mem::take(&mut name));
        } else if is_quoted || character != ' ' {
            name.push(character);
        }
    }
    names.push(name);
    names
}
