//! String literals in OTTL, such as `set(attributes["token"], "x")` and `attributes["token"] == "x"`. The path before
//! a literal acts as its key. The statement may itself be quoted, with its own quotes escaped.

use std::ops::Range;

use super::patterns::{is_name_byte, name_before};
use super::{Marks, names, opaque};

/// Limits on one call, which keep the scan linear in malformed input.
const MAX_CALL_BYTES: usize = 16 << 10;
const MAX_DEPTH: usize = 8;

pub(super) fn scan(text: &str, marks: &mut Marks<'_>) {
    for (at, _) in text.match_indices('(') {
        if text[..at].ends_with(|c: char| c.is_ascii_alphanumeric()) {
            scan_call(&text[..text.floor_char_boundary(at + MAX_CALL_BYTES)], at + 1, marks);
        }
    }
    for (at, operator) in text.match_indices("==").chain(text.match_indices("!=")) {
        let right = text[at + operator.len()..].trim_start_matches(' ');
        let left = text[..at].trim_end_matches([' ', ']']);
        if let Some((key, _)) = name_before(text, left.len())
            && let Some((value, _)) = literal(text, text.len() - right.len())
            // A shorter one is a placeholder that the condition looks for.
            && ((is_secret(key) && value.len() > 3) || opaque::is_opaque(key, &text[value.clone()]))
        {
            marks.add(value);
        }
    }
}

/// Scans the arguments of a call whose first argument is a path.
fn scan_call(text: &str, start: usize, marks: &mut Marks<'_>) {
    let first = text[start..].trim_ascii_start();
    if !first.starts_with(|c: char| c.is_ascii_lowercase()) {
        return;
    }
    let mut at = text.len() - first.len();
    let mut key = &first[..first.bytes().take_while(is_name_byte).count()];
    at += key.len();
    if !text[at..].starts_with(['[', ',']) {
        return;
    }
    let (mut depth, mut in_target, mut is_secret_target) = (1, true, is_secret(key));
    while let Some(byte) = text.as_bytes().get(at).filter(|_| (1..=MAX_DEPTH).contains(&depth)) {
        if matches!(byte, b'"' | b'\\')
            && let Some((value, end)) = literal(text, at)
        {
            let content = &text[value.clone()];
            let path = text[..at].strip_suffix('[');
            if path.is_some_and(|it| it.ends_with(|c: char| c.is_ascii_alphanumeric() || "])".contains(c))) {
                key = if in_target { content } else { key };
                is_secret_target |= in_target && is_secret(content);
            } else if is_secret_target || opaque::is_opaque(key, content) {
                marks.add(value);
            }
            at = end;
            continue;
        }
        match byte {
            b'(' => depth += 1,
            b')' => depth -= 1,
            b',' => in_target = false,
            _ => {}
        }
        at += 1;
    }
}

/// Whether an attribute with this name holds a secret, as in `db.password` or `http.request.header.x-custom`.
fn is_secret(name: &str) -> bool {
    let header = name.split_once("header.").map(|(_, header)| header);
    names::is_secret(name) || header.is_some_and(|it| !names::is_harmless_header(it))
}

/// Returns the content and the end of the literal at `start`. It closes with a quote that is escaped as its first is.
fn literal(text: &str, start: usize) -> Option<(Range<usize>, usize)> {
    let escapes = text[start..].bytes().take(8).take_while(|byte| *byte == b'\\').count();
    let inside = text[start + escapes..].strip_prefix('"')?;
    let from = text.len() - inside.len();
    let is_closing = |at: &usize| {
        let backslashes = inside[..*at].bytes().rev().take_while(|byte| *byte == b'\\').count();
        backslashes % (2 * escapes + 2) == escapes
    };
    let inside = &inside[..inside.floor_char_boundary(MAX_CALL_BYTES)];
    let length = inside.match_indices('"').map(|(at, _)| at).find(is_closing)?;
    Some((from..from + length - escapes, from + length + 1))
}
