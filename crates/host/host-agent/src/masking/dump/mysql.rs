//! The rows of a MySQL or MariaDB dump. Strings have their line breaks escaped, so no row spans two lines.

use std::io::{self, BufRead};
use std::str::Chars;

use serde_json::Value;

use super::{Line, Table, Visit, decode_hex, for_each_line, identifiers, malformed, unescape};

#[derive(Clone, Copy, PartialEq)]
enum State {
    Statements,
    CreateTable,
    Insert,
    /// A trigger or a routine, whose own `INSERT` statements are not rows.
    Code,
}

pub(super) fn read(input: &mut dyn BufRead, visit: Visit<'_>) -> io::Result<()> {
    let mut table = Table::default();
    let mut state = State::Statements;
    let mut is_complete = false;
    for_each_line(input, |line| {
        match line {
            Line::Continuation(piece) => visit(&table.overflow(piece)),
            Line::Start(line) => {
                is_complete |= line.starts_with("-- Dump completed");
                state = read_line(line, state, &mut table, visit)?;
            }
        }
        Ok(())
    })?;
    if is_complete && state == State::Statements { Ok(()) } else { Err(malformed()) }
}

fn read_line(line: &str, state: State, table: &mut Table, visit: Visit<'_>) -> io::Result<State> {
    match state {
        State::Code if line == "DELIMITER ;" => return Ok(State::Statements),
        State::Code => return Ok(state),
        State::CreateTable if line.starts_with("  ") => {
            table.columns.extend(line.starts_with("  `").then(|| first_name(line)));
            return Ok(state);
        }
        // MariaDB puts each row on a line of its own.
        State::Insert if line.starts_with('(') => {
            read_rows(line, table, visit);
            return Ok(state);
        }
        State::Statements | State::CreateTable | State::Insert => {}
    }
    if line == "DELIMITER ;;" {
        return Ok(State::Code);
    }
    if line.starts_with("USE `") {
        table.database = first_name(line);
    }
    if line.starts_with("CREATE TABLE ") {
        table.columns.clear();
        return Ok(State::CreateTable);
    }
    if !line.starts_with("INSERT ") && !line.starts_with("REPLACE ") {
        return Ok(State::Statements);
    }
    let (target, rows) = line.split_once(" VALUES").ok_or_else(malformed)?;
    table.name = first_name(target);
    // The columns are listed if some are generated or invisible.
    if let Some((_, columns)) = target.split_once("` (") {
        table.columns = identifiers(columns.trim_end_matches(')'), ',', '`');
    }
    read_rows(rows, table, visit);
    Ok(State::Insert)
}

fn first_name(line: &str) -> String {
    line.split('`').nth(1).unwrap_or_default().to_owned()
}

/// `rows` is like `(1,'a'),(2,NULL);`, and may be cut off.
fn read_rows(rows: &str, table: &Table, visit: Visit<'_>) {
    let mut characters = rows.chars();
    while characters.any(|character| character == '(') {
        visit(&table.row(read_values(&mut characters)));
    }
}

/// Reads up to the end of a row.
fn read_values(characters: &mut Chars<'_>) -> Vec<Value> {
    let mut values = Vec::new();
    let mut bare = String::new();
    let mut quoted: Option<String> = None;
    loop {
        match characters.next() {
            Some('\'') => read_string(characters, quoted.get_or_insert_default()),
            end @ (Some(',' | ')') | None) => {
                values.push(quoted.take().map_or_else(|| literal(&bare), Value::String));
                bare.clear();
                if end != Some(',') {
                    return values;
                }
            }
            Some(character) => bare.push(character),
        }
    }
}

fn read_string(characters: &mut Chars<'_>, text: &mut String) {
    while let Some(character) = characters.next() {
        match character {
            '\'' => return,
            '\\' => text.extend(characters.next().map(unescape)),
            _ => text.push(character),
        }
    }
}

fn literal(text: &str) -> Value {
    if text == "NULL" {
        return Value::Null;
    }
    text.strip_prefix("0x").and_then(decode_hex).unwrap_or_else(|| text.into())
}
