//! Parses, builds and prints YAML trees. Printing keeps each scalar's type and sorts keys, so equivalent
//! configurations print the same bytes.

use std::fmt::Write as _;
use std::sync::Arc;

use model::document::Severity;
use model::document::tree::{Entry, Node, Position, ResolvedScalar, Scalar, Value};
use model::document::yaml::Budget;

use crate::Format;
use crate::document::{self, Document};

/// Largest printed document. Aliases can multiply a small file.
const MAX_PRINTED_BYTES: usize = 16 << 20;

/// Parses a YAML or JSON map. `None` for an empty document.
pub fn parse(bytes: &[u8]) -> Result<Option<Arc<Node>>, String> {
    let text = std::str::from_utf8(bytes).map_err(|_| "invalid UTF-8; save the file as UTF-8")?;
    root_map(read(text)?)
}

/// Like [`parse`], for a file that a person wrote and that only Muster reads. It may be UTF-16, and a Unicode space
/// that changes its structure is an error.
pub fn parse_settings(bytes: &[u8]) -> Result<Option<Arc<Node>>, String> {
    let document = read(&model::text::decode(bytes).map_err(|error| error.to_string())?)?;
    match document.misread_spaces.iter().find(|space| space.severity == Severity::Error) {
        Some(space) => Err(format!("line {}: {}", space.position.line, space.message)),
        None => root_map(document),
    }
}

fn read(text: &str) -> Result<Document, String> {
    document::read(Format::Yaml, text, 0, &mut Budget::default())
        .map_err(|error| format!("line {}: invalid YAML: {error}", error.position.line))
}

fn root_map(document: Document) -> Result<Option<Arc<Node>>, String> {
    match document.root.filter(|root| !root.is_null_or_empty()) {
        Some(root) if root.entries().is_empty() => Err("expected a YAML map at the top level".to_owned()),
        root => Ok(root),
    }
}

fn node(value: Value) -> Arc<Node> {
    Arc::new(Node::new(Position::default(), value))
}

/// A string that the Collector takes literally.
pub fn literal(text: &str) -> Arc<Node> {
    node(Value::Scalar(Scalar { text: text.replace('$', "$$"), is_string: true }))
}

/// A number, a boolean, or a string in which the Collector expands `${…}`.
pub fn plain(text: impl ToString) -> Arc<Node> {
    node(Value::Scalar(Scalar { text: text.to_string(), is_string: false }))
}

pub fn list(items: impl IntoIterator<Item = Arc<Node>>) -> Arc<Node> {
    node(Value::List(items.into_iter().collect()))
}

pub fn map<'a>(entries: impl IntoIterator<Item = (&'a str, Arc<Node>)>) -> Arc<Node> {
    let entry = |(key, value): (&str, _)| Entry { key: key.to_owned(), position: Position::default(), value };
    node(Value::Map(entries.into_iter().map(entry).collect()))
}

/// Returns `root` with the value at `path` replaced. Missing maps are created.
pub fn set(root: Option<&Node>, path: &[&str], value: Arc<Node>) -> Arc<Node> {
    let Some((key, rest)) = path.split_first() else { return value };
    let value = set(root.and_then(|root| root.at(&[key])), rest, value);
    let others = root.map_or(&[][..], Node::entries).iter().filter(|entry| entry.key != *key);
    map(others.map(|entry| (entry.key.as_str(), entry.value.clone())).chain([(*key, value)]))
}

/// Returns `root` without the value at `path`.
pub fn remove(root: &Arc<Node>, path: &[&str]) -> Arc<Node> {
    let Some((key, parent)) = path.split_last().filter(|_| root.at(path).is_some()) else {
        return root.clone();
    };
    let others = root.at(parent).map_or(&[][..], Node::entries).iter().filter(|entry| entry.key != *key);
    set(Some(root), parent, map(others.map(|entry| (entry.key.as_str(), entry.value.clone()))))
}

/// Prints a tree in block style.
pub fn print(root: &Node) -> Result<String, String> {
    let mut text = String::new();
    write_node(&mut text, root, 0)?;
    Ok(text.trim_start().to_owned() + "\n")
}

fn write_node(text: &mut String, node: &Node, indent: usize) -> Result<(), String> {
    if text.len() > MAX_PRINTED_BYTES {
        return Err(format!("the merged configuration exceeds {} MiB", MAX_PRINTED_BYTES >> 20));
    }
    match &node.value {
        Value::Scalar(scalar) if scalar.resolve() == ResolvedScalar::Null => text.push_str(" null"),
        Value::Scalar(scalar) => {
            text.push(' ');
            write_scalar(text, scalar);
        }
        Value::List(items) if items.is_empty() => text.push_str(" []"),
        Value::Map(entries) if entries.is_empty() => text.push_str(" {}"),
        Value::List(items) => {
            for item in items {
                let _ = write!(text, "\n{:indent$}-", "");
                write_node(text, item, indent + 2)?;
            }
        }
        Value::Map(entries) => {
            let mut entries: Vec<_> = entries.iter().collect();
            entries.sort_by_key(|entry| &entry.key);
            for entry in entries {
                let _ = write!(text, "\n{:indent$}", "");
                write_scalar(text, &Scalar { text: entry.key.clone(), is_string: true });
                text.push(':');
                write_node(text, &entry.value, indent + 2)?;
            }
        }
    }
    Ok(())
}

fn write_scalar(text: &mut String, scalar: &Scalar) {
    let unquoted = Scalar { text: scalar.text.clone(), is_string: false };
    let is_string = matches!(unquoted.resolve(), ResolvedScalar::Text(_));
    let is_word = scalar.text.chars().all(|c| c.is_ascii_alphanumeric() || "_./+-".contains(c));
    let is_name = is_word && is_string && scalar.text.starts_with(|c: char| c.is_ascii_alphabetic());
    // Go reads more spellings of numbers and dates than we do, so an unquoted word stays unquoted.
    // A unit such as that of `1s` has a letter that occurs in no number or date, so quotes make no difference.
    let has_unit = scalar.text.starts_with(|c: char| c.is_ascii_digit())
        && scalar
            .text
            .contains(|c: char| c.is_ascii_alphabetic() && !"abcdefotxz".contains(c.to_ascii_lowercase()));
    let has_alphanumeric = scalar.text.contains(|c: char| c.is_ascii_alphanumeric());
    let keeps_type = !scalar.is_string && is_word && has_alphanumeric && !has_unit;
    if is_name || keeps_type {
        return text.push_str(&scalar.text);
    }
    text.push('"');
    for c in scalar.text.chars() {
        let _ = match c {
            '"' | '\\' => write!(text, "\\{c}"),
            '\n' => write!(text, "\\n"),
            '\0'..' '
            | '\u{7f}'..='\u{9f}'
            | '\u{2028}'
            | '\u{2029}'
            | '\u{feff}'
            | '\u{fffe}'
            | '\u{ffff}' => {
                write!(text, "\\u{:04x}", u32::from(c))
            }
            c => write!(text, "{c}"),
        };
    }
    text.push('"');
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reprint(text: &str) -> String {
        print(&parse(text.as_bytes()).unwrap().unwrap()).unwrap()
    }

    #[test]
    fn printing_keeps_every_value_and_its_type() {
        let text = "a: [017, '017', 1e3, -1, .inf, true, 'true', ~, '', 'null', '-', a b, 'x: y', '${env:X}', {}, []]\n\
                    b: |\n  line \"one\"\n  \\two\n'200': [[1], {c: \"\\t\\u2028\\x7f é\"}]\n";
        let printed = reprint(text);
        let (before, after) = (parse(text.as_bytes()).unwrap(), parse(printed.as_bytes()).unwrap());
        assert!(before.unwrap().is_equivalent(&after.unwrap()), "{printed}");
        assert!(printed.contains("- 017\n  - \"017\""), "{printed}");
    }

    #[test]
    fn comments_order_quotes_and_anchors_do_not_change_the_output() {
        assert_eq!(reprint("# hi\nb: &x {k: 'v'}\r\na: *x\n"), reprint("{\"a\": {\"k\": \"v\"}, b: {k: v}}"));
        assert_ne!(reprint("a: 1"), reprint("a: '1'"));
    }

    #[test]
    fn aliases_cannot_multiply_the_output_without_bound() {
        let text = format!("a: &a {}\nb: [{}]", "x".repeat(100_000), "*a,".repeat(1000));
        assert!(parse(text.as_bytes()).unwrap_err().contains("more than 16 MiB"));
        let copies = list(vec![plain("x".repeat(100_000)); 1000]);
        assert!(print(&copies).unwrap_err().contains("exceeds 16 MiB"));
    }

    #[test]
    fn settings_may_be_utf16_and_a_no_break_space_is_named() {
        let bytes: Vec<u8> = "\u{feff}a: 1\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(print(&parse_settings(&bytes).unwrap().unwrap()).unwrap(), "a: 1\n");
        let error = parse_settings("a:\n  b:\u{a0}1\n".as_bytes()).unwrap_err();
        assert!(error.starts_with("line 2: YAML reads the no-break space"), "{error}");
    }
}
