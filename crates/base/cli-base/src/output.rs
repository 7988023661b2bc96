//! Prints results as tables, JSON, YAML or bare names. Every line is escaped for the terminal on its way out.

use std::io::{self, Write};

use api_base::problem::ConfigProblem;
use bytesize::ByteSize;
use comfy_table::Table;
use jiff::Timestamp;
use serde::ser::SerializeMap as _;
use serde::{Serialize, Serializer};
use serde_json::Value;
use serde_saphyr::{DoubleQuoted, Tagged};

use crate::args::Format;
use crate::failure::{Failure, Kind};
use crate::terminal;

/// Prints a line. A closed pipe (`| head`) is not an error.
pub fn line(text: &str) -> Result<(), Failure> {
    styled_line(&escape(text))
}

/// Prints sentences, which a terminal gets wrapped. Use [`line()`] for what people copy.
pub fn prose(text: &str) -> Result<(), Failure> {
    line(&terminal::wrap(text))
}

/// Prints a line with the caller's own colour codes. The caller must sanitise the rest.
pub fn styled_line(text: &str) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.write_all(b"\n")).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(Failure::new(Kind::Failed, format!("cannot write output: {error}")))
        }
        _ => Ok(()),
    }
}

/// Prints a warning to standard error.
pub fn warning(text: &str) {
    note(&format!("warning: {text}"));
}

/// Prints a line to standard error, so that standard output holds only results. Write errors are ignored.
pub fn note(text: &str) {
    let _ = writeln!(std::io::stderr(), "{}", terminal::wrap_for(io::stderr(), &escape(text)));
}

/// Formats a count with its singular or plural noun.
pub fn pluralize<N: PartialEq + From<u8> + std::fmt::Display>(
    count: N,
    singular: &str,
    plural: &str,
) -> String {
    match count == N::from(1) {
        true => format!("1 {singular}"),
        false => format!("{count} {plural}"),
    }
}

/// Prints a value in the given format. The caller supplies the table and the names.
pub fn value<T: Serialize>(
    format: Format,
    value: &T,
    table: impl FnOnce() -> String,
    names: impl FnOnce() -> Vec<String>,
) -> Result<(), Failure> {
    match format {
        Format::Table => line(&table()),
        Format::Name => names().iter().try_for_each(|name| line(name)),
        Format::Json => line(&serde_json::to_string_pretty(value).map_err(|error| Failure::of(&error))?),
        Format::Yaml => {
            let value = serde_json::to_value(value).map_err(|error| Failure::of(&error))?;
            line(yaml(&value).map_err(|error| Failure::of(&error))?.trim_end())
        }
    }
}

/// Formats a borderless table that fits the terminal.
pub fn table(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    match terminal::width(io::stdout()) {
        Some(width) => terminal::table(header, &Vec::from_iter(rows), width, Timestamp::now()),
        None => full_table(header, rows),
    }
}

/// Formats a table with every cell in full.
pub fn full_table(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    table.set_header(header.iter().map(|title| title.to_uppercase()));
    for row in rows {
        table.add_row(row.iter().map(|cell| escape(&abbreviate(cell))));
    }
    render(table)
}

/// Formats a table without borders, with a gap after each column.
pub(crate) fn render(mut table: Table) -> String {
    table.load_style(comfy_table::presets::NOTHING);
    for column in table.column_iter_mut() {
        column.set_padding((0, terminal::GAP.into()));
    }
    table.trim_fmt()
}

/// Drops what nobody reads in a table: fractions of seconds, and all but twelve digits of an image's digest.
pub(crate) fn abbreviate(cell: &str) -> String {
    let word = |word: &str| {
        if let Some((whole, fraction)) = word.split_once('.').filter(|(whole, _)| whole.len() == 19)
            && format!("{whole}Z").parse::<Timestamp>().is_ok()
        {
            return format!("{whole}{}", fraction.trim_start_matches(|c: char| c.is_ascii_digit()));
        }
        match word.split_once("sha256:") {
            Some((name, digits)) if digits.bytes().take_while(u8::is_ascii_hexdigit).count() == 64 => {
                format!("{name}sha256:{}{}", &digits[..12], &digits[64..])
            }
            _ => word.to_owned(),
        }
    };
    cell.split_inclusive([' ', '(', '\n']).map(word).collect()
}

/// Formats a problem in compiler style: `file:line:column: severity: message`.
pub fn problem(problem: &ConfigProblem) -> String {
    let ConfigProblem { file, line, column, severity, message } = problem;
    let file = if file.is_empty() { "(unnamed)".to_owned() } else { sanitize(file) };
    let location = match (line, column) {
        (0, _) => file,
        (line, 0) => format!("{file}:{line}"),
        (line, column) => format!("{file}:{line}:{column}"),
    };
    format!("{location}: {severity}: {}", sanitize(message))
}

/// Makes untrusted text safe to print as one terminal line, by replacing control and bidirectional override characters.
pub fn sanitize(text: &str) -> String {
    text.chars().map(|c| if is_unsafe_char(c) { '\u{fffd}' } else { c }).collect()
}

/// Writes control characters other than line feed and tab, and bidirectional overrides, as `\uXXXX`. JSON and YAML
/// have them only inside double quotes, where the escape means the same character.
pub(crate) fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        // YAML 1.1 reads the first two as line breaks, and forbids the others.
        let breaks_yaml = matches!(c, '\u{2028}' | '\u{2029}' | '\u{fffe}' | '\u{ffff}');
        if breaks_yaml || (is_unsafe_char(c) && !matches!(c, '\n' | '\t')) {
            escaped.push_str(&format!("\\u{:04x}", u32::from(c)));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

fn is_unsafe_char(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{200e}' | '\u{200f}')
}

fn yaml(value: &Value) -> Result<String, serde_saphyr::SerializeError> {
    serde_saphyr::to_string_with_options(
        &Quoted(value),
        serde_saphyr::ser_options! { compact_list_indent: false },
    )
}

/// A value with its strings in double quotes, where [`escape`] keeps their meaning.
struct Quoted<'a>(&'a Value);

impl Serialize for Quoted<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::String(text) => DoubleQuoted(text).serialize(serializer),
            Value::Array(items) => serializer.collect_seq(items.iter().map(Quoted)),
            Value::Object(fields) => {
                let mut map = serializer.serialize_map(Some(fields.len()))?;
                for (name, value) in fields {
                    // A key gets the quotes that it asks for only with a tag.
                    let tag = name.contains(is_unsafe_char).then(|| "tag:yaml.org,2002:str".to_owned());
                    map.serialize_entry(&Tagged(DoubleQuoted(name), tag), &Quoted(value))?;
                }
                map.end()
            }
            scalar => scalar.serialize(serializer),
        }
    }
}

/// Formats a byte count with a binary unit.
pub fn bytes(count: u64) -> String {
    ByteSize(count).to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn yaml_has_the_shape_of_the_json() {
        let text = yaml(&json!({"a": [1, {"b": "x: y"}, []], "on": null, "s": "a\nb"})).unwrap();
        assert_eq!(text, "a:\n  - 1\n  - b: \"x: y\"\n  - []\n\"on\": null\ns: \"a\\nb\"\n");
    }

    #[test]
    fn escaped_json_and_yaml_keep_their_values() {
        let text = "a\u{9b}31m\u{202e}\u{7f}\u{85}\u{2028}\u{1b}\\\u{2066}\r\n";
        let value = json!({text: [text], "NULL": "x", "a\u{202e}": {"b\u{200f}": "c\u{202e}", "d": {}}});
        let as_yaml = yaml(&value).unwrap();
        let (as_json, as_yaml) = (escape(&format!("{value:#}")), escape(&as_yaml));
        for output in [&as_json, &as_yaml, &full_table(&["a"], [vec![text.to_owned()]])] {
            assert!(output.chars().all(|c| c == '\n' || (' '..='~').contains(&c)), "{output:?}");
        }
        assert_eq!(serde_json::from_str::<Value>(&as_json).unwrap(), value);
        let parsed = model::document::yaml::parse(&as_yaml, 0, &mut Default::default()).unwrap();
        assert_eq!(model::document::typed::from_node::<Value>(&parsed.root.unwrap()).unwrap(), value);
        assert!(as_yaml.contains("\"NULL\":"), "{as_yaml}");
    }

    #[test]
    fn tables_omit_fractions_of_seconds_and_most_of_a_digest() {
        let image = format!("nginx:1.27@sha256:{} (pinned)", "0123abcd".repeat(8));
        let cells = ["2026-11-30T03:04:05.678Z", "failed (2026-11-30T03:04:05.678901Z)", &image, "1.5 s"];
        let expected = [
            "2026-11-30T03:04:05Z",
            "failed (2026-11-30T03:04:05Z)",
            "nginx:1.27@sha256:0123abcd0123 (pinned)",
            "1.5 s",
        ];
        let text = full_table(&["a"], cells.map(|cell| vec![cell.to_owned()]));
        assert_eq!(Vec::from_iter(text.lines().skip(1)), expected);
    }

    #[test]
    fn s38_agent_text_cannot_inject_terminal_escapes() {
        assert_eq!(sanitize("a\u{1b}[31mb\nc\u{202e}d'`<"), "a\u{fffd}[31mb\u{fffd}c\u{fffd}d'`<");
    }
}
