//! In-place editing of the scalars in a YAML or JSON text. An edited scalar is written double-quoted, the one style that
//! can hold any string in any context; the text around it is kept.

use std::ops::Range;

use saphyr_parser::{Event, Parser, ScalarStyle};

use crate::files::MAX_BYTES;

/// A decoded key or value.
pub(super) struct Scalar {
    pub(super) text: String,
    /// Its bytes in the source, without its anchor and tag.
    pub(super) span: Range<usize>,
    is_edited: bool,
}

impl Scalar {
    pub(super) fn set(&mut self, text: String) {
        self.is_edited |= text != self.text;
        self.text = text;
    }
}

/// All scalars in source order; `None` if the text is invalid or too large to parse in bounded memory.
pub(super) fn parse(source: &str) -> Option<Vec<Scalar>> {
    let flow_indicators = source.bytes().filter(|byte| b",[]{}".contains(byte)).count();
    if source.len() > 2 * MAX_BYTES || flow_indicators > 200_000 {
        return None;
    }
    let body = source.strip_prefix('\u{feff}').unwrap_or(source);
    // The parser counts characters.
    let mut offsets =
        body.char_indices().map(|(at, _)| at + source.len() - body.len()).enumerate().peekable();
    let mut offset = |index: usize| {
        while offsets.next_if(|(count, _)| *count < index).is_some() {}
        offsets.peek().map_or(source.len(), |(_, at)| *at)
    };
    let (mut parser, mut scalars) = (Parser::new_from_str(body), Vec::new());
    while let Some(event) = parser.next_event() {
        let (Event::Scalar(text, style, anchor, tag), span) = event.ok()? else { continue };
        // An implicit null borrows the span of the next token.
        if style != ScalarStyle::Plain || !matches!(&*text, "" | "~") {
            let mut span = offset(span.start.index())..offset(span.end.index());
            if anchor != 0 || tag.is_some() {
                span.start = span.end - skip_properties(&source[span.clone()]).len();
            } else if matches!(style, ScalarStyle::Literal | ScalarStyle::Folded) {
                span.start = block_header(&source[..span.start]).unwrap_or(span.start);
            }
            scalars.push(Scalar { text: text.into_owned(), span, is_edited: false });
        }
    }
    Some(scalars)
}

/// The source with the edits applied; `None` unless the result parses back to exactly these scalars.
pub(super) fn splice(source: &str, scalars: &[Scalar]) -> Option<String> {
    let (mut out, mut copied_to) = (String::new(), 0);
    for Scalar { text, span, .. } in scalars.iter().filter(|scalar| scalar.is_edited) {
        out.extend([source.get(copied_to..span.start)?, "\"", &escape(text), "\""]);
        copied_to = source[..span.end].trim_ascii_end().len();
    }
    out.push_str(&source[copied_to..]);
    let round_trips =
        copied_to == 0 || parse(&out)?.iter().map(|it| &it.text).eq(scalars.iter().map(|it| &it.text));
    round_trips.then_some(out)
}

/// A node without its leading anchor, tag and comments.
fn skip_properties(mut node: &str) -> &str {
    while node.starts_with(['&', '!', '#']) {
        let end = if node.starts_with('#') { node.find('\n') } else { node.find([' ', '\t', '\n']) };
        node = node[end.unwrap_or(node.len())..].trim_ascii_start();
    }
    node
}

/// The offset of the `|` or `>` on the last non-blank line of `before`.
fn block_header(before: &str) -> Option<usize> {
    let before = before.trim_ascii_end();
    let line = before.rfind('\n').map_or(0, |at| at + 1);
    before[line..].match_indices(['|', '>']).map(|(at, _)| line + at).find(|at| {
        let rest = before[at + 1..].trim_start_matches(|c: char| c.is_ascii_digit() || "+- \t".contains(c));
        rest.is_empty() || rest.starts_with('#')
    })
}

/// `text` escaped for a double-quoted string of YAML or JSON.
pub(super) fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            c if c.is_control()
                || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}') =>
            {
                out.push_str(&format!("\\u{:04x}", u32::from(c)));
            }
            c => out.push(c),
        }
    }
    out
}
