//! Prepares a plain PostgreSQL dump for `psql` on a new server. It adapts a few statements, and sends the rows of large
//! tables through pipes that the server reads itself. Memory use is that of the longest statement.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::io::{self, BufRead, Read, Write};

use dumps::postgres::statements::{Piece, adapted, created_table, first_name, read_piece};
use memchr::memmem;

/// A table with fewer bytes of rows goes through `psql`, because a pipe costs a round trip.
const PIPE_THRESHOLD: usize = 256 << 10;
const END_OF_ROWS: &[u8] = b"\\.\n";
const FROM_STDIN: &[u8] = b" FROM stdin;\n";
const MANIFEST_ENTRY: &[u8] = b"-- muster manifest: ";

/// Named pipes that the database server can read.
pub trait Pipes {
    type Writer: Write;

    /// Creates a pipe, and returns its path in the server's container. `None` if that is not possible.
    fn create(&mut self) -> Option<String>;

    /// Waits until the server has opened the last pipe.
    fn connect(&mut self) -> io::Result<Self::Writer>;
}

/// Writes a script for `psql`, which must define the variable `force`. The script prints the dump's manifest.
pub fn adapt(mut dump: impl BufRead, psql: &mut impl Write, pipes: &mut impl Pipes) -> io::Result<()> {
    let mut text = Vec::new();
    let mut is_whole = false;
    // The tables that the dump has created in the current database, and has not filled yet.
    let mut empty_tables = BTreeSet::new();
    while let Some(piece) = read_piece(&mut dump, &mut text)? {
        match piece {
            Piece::Line if text.starts_with(b"-- muster manifest") => {
                if let Some(entry) = text.strip_prefix(MANIFEST_ENTRY) {
                    echo(entry.strip_suffix(b"\n").unwrap_or(entry), psql)?;
                }
            }
            Piece::Line => {
                if text.starts_with(b"\\connect ") {
                    empty_tables.clear();
                }
                is_whole |= text.starts_with(b"-- PostgreSQL database") && text.ends_with(b"dump complete\n");
                psql.write_all(&text)?;
            }
            Piece::Statement => {
                is_whole = false;
                let Some(target) = text.strip_prefix(b"COPY ").and_then(|rest| rest.strip_suffix(FROM_STDIN))
                else {
                    empty_tables.extend(created_table(&text).map(<[u8]>::to_vec));
                    psql.write_all(&adapted(&text))?;
                    continue;
                };
                let is_empty = empty_tables.remove(first_name(target));
                copy_table(Table { target, is_empty }, &mut dump, psql, pipes)?;
            }
            Piece::Unfinished => return Err(truncated()),
        }
    }
    psql.flush()?;
    // psql accepts a dump that ends between two statements.
    if is_whole { Ok(()) } else { Err(truncated()) }
}

fn truncated() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the dump is truncated")
}

/// Has `psql` print these exact bytes, whatever its encoding.
fn echo(text: &[u8], psql: &mut impl Write) -> io::Result<()> {
    psql.write_all(b"\\echo '")?;
    for &byte in text {
        if byte.is_ascii_alphanumeric() || b" ._".contains(&byte) {
            psql.write_all(&[byte])?;
        } else {
            write!(psql, "\\{byte:03o}")?;
        }
    }
    psql.write_all(b"'\n")
}

#[derive(Clone, Copy)]
struct Table<'a> {
    /// Its name and columns.
    target: &'a [u8],
    /// False for a table that an extension has created, and may have filled.
    is_empty: bool,
}

fn copy_table(
    Table { target, is_empty }: Table<'_>,
    dump: &mut impl BufRead,
    psql: &mut impl Write,
    pipes: &mut impl Pipes,
) -> io::Result<()> {
    let mut rows = Rows { dump, is_line_start: true, has_ended: false };
    let mut first = Vec::new();
    while first.len() < PIPE_THRESHOLD && !rows.has_ended {
        rows.copy_some(&mut first)?;
    }
    let pipe = if rows.has_ended { None } else { pipes.create() };
    let Some(path) = pipe else {
        psql.write_all(&[b"COPY ", target, FROM_STDIN].concat())?;
        rows.copy_rest(&first, psql)?;
        return psql.write_all(END_OF_ROWS);
    };
    let copy = [b"COPY ", target, b" FROM '", path.as_bytes(), b"'"].concat();
    if is_empty {
        // Frozen rows are not written a second time when an index is built. That needs a table that is new in the
        // transaction.
        psql.write_all(
            &[b"BEGIN; TRUNCATE ONLY ", first_name(target), b"; ", &copy, b" (FREEZE); COMMIT"].concat(),
        )?;
    } else {
        psql.write_all(&copy)?;
    }
    psql.write_all(b";\n")?;
    psql.flush()?;
    let mut pipe = io::BufWriter::with_capacity(64 << 10, pipes.connect()?);
    rows.copy_rest(&first, &mut pipe)?;
    pipe.flush()
}

/// The rows of one table, which are passed on unread.
struct Rows<'a, R> {
    dump: &'a mut R,
    is_line_start: bool,
    has_ended: bool,
}

impl<R: BufRead> Rows<'_, R> {
    fn copy_rest(&mut self, first: &[u8], output: &mut impl Write) -> io::Result<()> {
        output.write_all(first)?;
        while !self.has_ended {
            self.copy_some(output)?;
        }
        Ok(())
    }

    fn copy_some(&mut self, output: &mut impl Write) -> io::Result<()> {
        let chunk = self.dump.fill_buf()?;
        if chunk.is_empty() {
            return Err(truncated());
        }
        // Only a line that begins with a backslash can be the end.
        if !(self.is_line_start && chunk.starts_with(b"\\")) {
            let length = memmem::find(chunk, b"\n\\").map_or(chunk.len(), |newline| newline + 1);
            let plain = &chunk[..length];
            output.write_all(plain)?;
            self.is_line_start = plain.ends_with(b"\n");
            self.dump.consume(length);
            return Ok(());
        }
        let mut start = Vec::new();
        self.dump.take(END_OF_ROWS.len() as u64).read_until(b'\n', &mut start)?;
        self.has_ended = start == END_OF_ROWS;
        self.is_line_start = start.ends_with(b"\n");
        if self.has_ended { Ok(()) } else { output.write_all(&start) }
    }
}
