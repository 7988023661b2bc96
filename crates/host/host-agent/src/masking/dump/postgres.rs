//! The rows of a PostgreSQL dump: its `COPY` blocks and its large objects.

use std::io::{self, BufRead};

use serde_json::Value;

use super::{Line, Row, Table, Visit, decode_hex, for_each_line, identifiers, malformed, unescape};

pub(super) fn read(input: &mut dyn BufRead, visit: Visit<'_>) -> io::Result<()> {
    let mut table = Table::default();
    let mut is_copying = false;
    let mut is_complete = false;
    for_each_line(input, |line| {
        match line {
            Line::Continuation(piece) if is_copying => visit(&table.overflow(piece)),
            Line::Continuation(_) => {}
            Line::Start("\\.") => is_copying = false,
            Line::Start(row) if is_copying => visit(&table.row(row.split('\t').map(value))),
            Line::Start("-- PostgreSQL database dump complete") => is_complete = true,
            Line::Start(statement) => {
                if let Some(database) = statement.strip_prefix("\\connect ") {
                    database.clone_into(&mut table.database);
                } else if let Some(target) = copy_target(statement) {
                    begin_copy(&mut table, target);
                    is_copying = true;
                } else if let Some(data) = large_object(statement) {
                    visit(&Row {
                        database: &table.database,
                        table: "pg_largeobject",
                        cells: vec![("data", data)],
                    });
                }
            }
        }
        Ok(())
    })?;
    if is_complete && !is_copying { Ok(()) } else { Err(malformed()) }
}

fn copy_target(statement: &str) -> Option<&str> {
    statement.strip_prefix("COPY ")?.strip_suffix(" FROM stdin;")
}

/// `target` is like `public.users (id, email)`.
fn begin_copy(table: &mut Table, target: &str) {
    let (name, columns) = target.split_once(" (").unwrap_or((target, ""));
    table.name = identifiers(name.strip_prefix("public.").unwrap_or(name), '.', '"').join(".");
    table.columns = identifiers(columns.trim_end_matches(')'), ',', '"');
}

fn large_object(statement: &str) -> Option<Value> {
    let (_, data) = statement.strip_prefix("SELECT pg_catalog.lowrite(")?.split_once("\\x")?;
    decode_hex(data.trim_end_matches("');"))
}

fn value(field: &str) -> Value {
    if field == "\\N" {
        return Value::Null;
    }
    if let Some(binary) = field.strip_prefix("\\\\x").and_then(decode_hex) {
        return binary;
    }
    let mut text = String::with_capacity(field.len());
    let mut characters = field.chars();
    while let Some(character) = characters.next() {
        text.push(if character == '\\' { characters.next().map_or(character, unescape) } else { character });
    }
    text.into()
}
