//! Finds no-break and other Unicode spaces where YAML needs a plain one. Text copied from a web page often has them.
//! YAML reads them as letters, so `key:\u{a0}value` is one string.

use super::Severity;
use super::tree::Position;
use crate::text::{is_unicode_space, unix_lines};

/// A Unicode space that changes how a file is read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MisreadSpace {
    pub position: Position,
    /// An error if the structure or a key changes, and a warning if only a value does.
    pub severity: Severity,
    pub message: String,
}

/// Where a scalar stands.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    Key,
    /// On the line of its key, where no block collection can start.
    AfterKey,
    Other,
}

/// Checks an unquoted scalar.
pub(super) fn check(text: &str, place: Place, position: Position) -> Option<MisreadSpace> {
    let (at, first) = text.char_indices().find(|(_, c)| is_unicode_space(*c))?;
    let head = &text[..at];
    let is_structure = head == "-" || (head.ends_with(':') && !head.contains([' ', '=']));
    let (space, severity) = if is_structure && place != Place::AfterKey {
        (first, Severity::Error)
    } else {
        let edge = if at == 0 { first } else { text.chars().next_back().filter(|c| is_unicode_space(*c))? };
        (edge, if place == Place::Key { Severity::Error } else { Severity::Warning })
    };
    let message =
        format!("YAML reads the {} here as a letter; replace it with a space, or add quotes", name(space));
    Some(MisreadSpace { position, severity, message })
}

/// Returns a hint for a syntax error that a Unicode space probably caused. The parser may notice many lines later.
pub(super) fn hint(text: &str, error_line: u32) -> Option<String> {
    let text = unix_lines(text);
    let lines =
        (1..=error_line).zip(text.lines()).filter(|(_, line)| !line.trim_ascii_start().starts_with('#'));
    let suspects = lines.filter_map(|(number, line)| {
        let (at, space) = line.char_indices().find(|(_, c)| is_unicode_space(*c))?;
        let head = line[..at].trim_end();
        (head.is_empty() || head.ends_with([':', '-']) || error_line - number <= 1).then_some((number, space))
    });
    let (number, space) = suspects.last()?;
    Some(format!("; replace the {} in line {number} with a space", name(space)))
}

fn name(space: char) -> String {
    match space {
        '\u{a0}' => "no-break space".to_owned(),
        _ => format!("invisible character U+{:04X}", u32::from(space)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::{go_yaml, yaml};

    /// Parses `text` with a no-break space in place of each `_`.
    fn parse(text: &str) -> Result<Vec<(u32, Severity)>, String> {
        let text = text.replace('_', "\u{a0}");
        let parsed = go_yaml::parse(&text, |text| yaml::parse(text, 0, &mut Default::default()));
        let found = parsed.map_err(|error| error.reason)?.misread_spaces;
        Ok(found.iter().map(|it| (it.position.line, it.severity)).collect())
    }

    #[test]
    fn a_space_that_changes_the_structure_is_an_error() {
        for text in [
            "a:\n  b:_c",
            "a:\n  b:_",
            "a:\n__b: c",
            "a:\n  b_: c",
            "a:\n  -_b",
            "a:\n  - b:_c",
            "#\na: {b:_c}",
        ] {
            assert_eq!(parse(text), Ok(vec![(2, Severity::Error)]), "{text}");
        }
    }

    #[test]
    fn a_space_at_the_edge_of_a_value_is_a_warning() {
        for text in ["a: _b", "a: b_", "- b_"] {
            assert_eq!(parse(text), Ok(vec![(1, Severity::Warning)]), "{text}");
        }
    }

    #[test]
    fn spaces_in_prose_quotes_and_comments_are_accepted() {
        for text in ["a: Note:_10_kg", "- A=Note:_b", "'a_': \"b:_c\"", "a: |\n  b:_c_\n", "a: b # c:_d"] {
            assert_eq!(parse(text), Ok(Vec::new()), "{text}");
        }
    }

    #[test]
    fn a_syntax_error_names_the_space_that_caused_it() {
        let reason = parse("a:\n  b:_c\n\n\n  d: e\n").unwrap_err();
        assert!(reason.ends_with("replace the no-break space in line 2 with a space"), "{reason}");
    }
}
