//! YAML that go-yaml accepts and YAML 1.2 does not, such as a `]` at the indentation of its key.
//!
//! When the strict parser stops at one of these forms, the form is rewritten to its strict equivalent and the text is
//! parsed again. Line numbers are preserved; columns shift on a rewritten line.

use std::borrow::Cow;
use std::ops::Range;

use crate::document::spaces;
use crate::document::tree::ParseError;

/// Maximum total number of bytes parsed across all retries.
const MAX_RETRY_BYTES: usize = 16 << 20;
/// Maximum indentation added to a line.
const MAX_INDENT: usize = 128;

/// Runs `strict` on the text, and again after each rewrite. Its errors must carry the parser's own reasons.
pub fn parse<T>(text: &str, strict: impl Fn(&str) -> Result<T, ParseError>) -> Result<T, ParseError> {
    let mut text = Cow::Borrowed(text.strip_prefix('\u{feff}').unwrap_or(text));
    let depths = text.lines().map(|line| line.len() - line.trim_start_matches([' ', '-']).len());
    let indent = " ".repeat(depths.max().unwrap_or(0).min(MAX_INDENT) + 2);
    let mut parsed = 0;
    loop {
        let error = match strict(&text) {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        // A prefix of whole lines only fails to parse when it ends inside brackets or quotes.
        let is_open = |end: usize| strict(&text[..end]).is_err();
        let edit =
            rewrite(&text, &error, &indent, is_open).filter(|(range, new)| text[range.clone()] != *new);
        let Some((range, new)) = edit else {
            let hint = spaces::hint(&text, error.position.line).unwrap_or_default();
            return Err(ParseError { position: error.position, reason: error.reason + &hint });
        };
        parsed += text.len() + new.len();
        if parsed > MAX_RETRY_BYTES {
            return Err(error);
        }
        text.to_mut().replace_range(range, &new);
    }
}

/// Returns the edit that gets the parser past `error`, or `None` if go-yaml would fail there too.
fn rewrite(
    text: &str,
    error: &ParseError,
    indent: &str,
    is_open: impl Fn(usize) -> bool,
) -> Option<(Range<usize>, String)> {
    let index = |number: u32| usize::try_from(number).ok()?.checked_sub(1);
    let line: usize = text.split_inclusive('\n').take(index(error.position.line)?).map(str::len).sum();
    let at = line + text[line..].char_indices().nth(index(error.position.column)?)?.0;
    let reindent = |line: usize| {
        let end = text.len() - text[line..].trim_start_matches([' ', '\t']).len();
        is_open(line).then(|| (line..end, indent.to_owned()))
    };
    match error.reason.as_str() {
        "invalid indentation"
        | "invalid indentation in flow construct"
        | "tab cannot be used as indentation"
        | "tabs disallowed within this context (block indentation)" => reindent(line),
        "while scanning a plain scalar, found a tab" => reindent(at + text[at..].find('\n')? + 1),
        "invalid indentation in quoted scalar" => {
            let scalar = quoted(&text[at..])?;
            let lines: Vec<_> = scalar.split('\n').map(|line| line.trim_start_matches([' ', '\t'])).collect();
            (lines.len() * indent.len() < MAX_RETRY_BYTES)
                .then(|| (at..at + scalar.len(), lines.join(&format!("\n{indent}"))))
        }
        "while parsing a quoted scalar, found unknown escape character" => {
            let scalar = quoted(&text[at..])?;
            let parts: Vec<_> = scalar.split(r"\\").map(|part| part.replace(r"\'", "'")).collect();
            Some((at..at + scalar.len(), parts.join(r"\\")))
        }
        "comments must be separated from other tokens by whitespace" if text[at..].starts_with('#') => {
            Some((at..at, " ".to_owned()))
        }
        "':' must be followed by a valid YAML whitespace" => {
            Some((text[..at].trim_end_matches('\t').len()..at, " ".to_owned()))
        }
        "plain scalar cannot start with '-' followed by ,[]{}" if text[at..].starts_with('-') => {
            let is_alone = text[..at].trim_end().ends_with(['[', ',', ':']);
            is_alone.then(|| (at..at + 1, "'-'".to_owned()))
        }
        _ => None,
    }
}

/// Returns the quoted scalar at the start of `text`, or `None` if its closing quote is missing, so that the original
/// error is reported.
fn quoted(text: &str) -> Option<&str> {
    let bytes = text.as_bytes();
    let quote = *bytes.first().filter(|byte| b"'\"".contains(byte))?;
    let mut end = 1;
    loop {
        match (quote, *bytes.get(end)?, bytes.get(end + 1)) {
            (b'"', b'\\', _) | (b'\'', b'\'', Some(b'\'')) => end += 2,
            (_, byte, _) if byte == quote => break,
            _ => end += 1,
        }
    }
    let (scalar, rest) = text.split_at(end + 1);
    let next = rest.trim_start_matches([' ', '\t']).chars().next();
    next.is_none_or(|next| "\r\n#,:]}".contains(next)).then_some(scalar)
}
