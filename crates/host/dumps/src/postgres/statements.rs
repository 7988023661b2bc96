//! Splits the SQL of a dump into statements, and changes those that a new server would refuse.

use std::borrow::Cow;
use std::io::{self, BufRead};

use memchr::memmem;

const EMPTY_SEARCH_PATH: &[u8] = b"SELECT pg_catalog.set_config('search_path', '', false);\n";
/// For functions in indexes and constraints that do not qualify their names.
const SEARCH_PATH: &[u8] =
    b"SELECT pg_catalog.set_config('search_path', concat_ws(', ', 'pg_catalog, public', \
    string_agg(extnamespace::regnamespace::text, ', ')), false) FROM pg_catalog.pg_extension;\n";
const BLOCK_QUOTE: &[u8] = b"$muster$";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Piece {
    /// A comment, a blank line or a command of `psql`.
    Line,
    Statement,
    /// The dump ends inside a statement.
    Unfinished,
}

/// Replaces `text` with the next piece, which ends with its newline.
pub fn read_piece(dump: &mut impl BufRead, text: &mut Vec<u8>) -> io::Result<Option<Piece>> {
    text.clear();
    if dump.read_until(b'\n', text)? == 0 {
        return Ok(None);
    }
    if text.starts_with(b"--") || text.starts_with(b"\\") || text.trim_ascii().is_empty() {
        return Ok(Some(Piece::Line));
    }
    let mut closing_quote = Vec::new();
    let mut line_start = 0;
    while !ends_statement(&text[line_start..], &mut closing_quote) {
        line_start = text.len();
        if dump.read_until(b'\n', text)? == 0 {
            return Ok(Some(Piece::Unfinished));
        }
    }
    Ok(Some(Piece::Statement))
}

/// Follows the quotes in a line. `closing_quote` is empty outside them. The dump tools double a quote inside a string,
/// and never escape it with a backslash.
fn ends_statement(mut rest: &[u8], closing_quote: &mut Vec<u8>) -> bool {
    let mut last = b' ';
    let mut follows_word = false;
    loop {
        if !closing_quote.is_empty() {
            let Some(position) = memmem::find(rest, closing_quote) else { return false };
            rest = &rest[position + closing_quote.len()..];
            closing_quote.clear();
        }
        let Some(&byte) = rest.first().filter(|_| !rest.starts_with(b"--")) else { return last == b';' };
        let quote = match byte {
            b'\'' | b'"' => &rest[..1],
            b'$' if !follows_word => dollar_quote(rest),
            _ => &[],
        };
        closing_quote.extend_from_slice(quote);
        follows_word = quote.is_empty() && (is_word_byte(byte) || byte == b'$');
        if !byte.is_ascii_whitespace() {
            last = byte;
        }
        rest = &rest[quote.len().max(1)..];
    }
}

fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// The `$tag$` at the start of `text`. Empty for a parameter such as `$1`.
fn dollar_quote(text: &[u8]) -> &[u8] {
    let tag_length = text[1..].iter().take_while(|byte| is_word_byte(**byte)).count();
    let is_parameter = text.get(1).is_some_and(u8::is_ascii_digit);
    if is_parameter || text.get(tag_length + 1) != Some(&b'$') {
        return &[];
    }
    &text[..tag_length + 2]
}

/// The qualified name at the start of `text`.
pub fn first_name(text: &[u8]) -> &[u8] {
    let mut is_quoted = false;
    let is_in_name = |byte: &&u8| {
        is_quoted ^= **byte == b'"';
        is_quoted || !byte.is_ascii_whitespace()
    };
    &text[..text.iter().take_while(is_in_name).count()]
}

/// The name of the table that a statement creates, unless its rows are in partitions.
pub fn created_table(statement: &[u8]) -> Option<&[u8]> {
    let rest = statement.strip_prefix(b"CREATE TABLE ")?;
    memmem::find(rest, b"PARTITION BY ").is_none().then(|| first_name(rest))
}

/// The form of a statement that a new server accepts.
pub fn adapted(statement: &[u8]) -> Cow<'_, [u8]> {
    let starts = |prefix: &str| statement.starts_with(prefix.as_bytes());
    if statement == EMPTY_SEARCH_PATH {
        return SEARCH_PATH.into();
    }
    if starts("CREATE EXTENSION ") {
        return [statement, SEARCH_PATH].concat().into();
    }
    // A worker such as pg_cron's may be connected.
    if starts("DROP DATABASE ")
        && let Some(head) = statement.strip_suffix(b";\n")
    {
        return [head, b" :force;\n"].concat().into();
    }
    // An extension may create objects that it does not own, which the dump then has too.
    if starts("CREATE FUNCTION ") || starts("CREATE VIEW ") {
        return [b"CREATE OR REPLACE", &statement[b"CREATE".len()..]].concat().into();
    }
    // The dump has created all its own objects. A missing one belongs to another version of an extension or the server.
    if is_grant_on_object(statement) {
        return tolerating(statement, "undefined_function OR undefined_table");
    }
    // Only a superuser can be given a trigger, but its owner may have been demoted since.
    if starts("ALTER EVENT TRIGGER ") && memmem::find(statement, b" OWNER TO ").is_some() {
        return tolerating(statement, "insufficient_privilege");
    }
    statement.into()
}

fn is_grant_on_object(statement: &[u8]) -> bool {
    if !statement.starts_with(b"GRANT ") && !statement.starts_with(b"REVOKE ") {
        return false;
    }
    let kinds = [" ON FUNCTION ", " ON PROCEDURE ", " ON TABLE ", " ON SEQUENCE "];
    kinds.iter().any(|kind| memmem::find(statement, kind.as_bytes()).is_some())
}

/// Turns these errors of a statement into a warning.
fn tolerating<'a>(statement: &'a [u8], conditions: &str) -> Cow<'a, [u8]> {
    if memmem::find(statement, BLOCK_QUOTE).is_some() {
        return statement.into();
    }
    let handler = format!("EXCEPTION WHEN {conditions} THEN RAISE WARNING 'skipped: %', SQLERRM; END");
    [b"DO ", BLOCK_QUOTE, b"BEGIN ", statement, handler.as_bytes(), BLOCK_QUOTE, b";\n"].concat().into()
}
