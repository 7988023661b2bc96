//! Scans XML in any context: attribute values and element text whose own name, or a sibling name attribute, is secret,
//! as in `<add key="password" value="x"/>` and `<property name="token">x</property>`. Lenient: anything that is not a
//! tag is text, and an unclosed tag has no text. Runs in linear time.

use std::collections::HashMap;
use std::ops::Range;

use super::Marks;
use super::flow::quoted;
use super::names;

/// Maximum tag length in bytes. Otherwise stray quotes could extend every tag to the end of the text.
const MAX_TAG: usize = 8 << 10;
/// Maximum number of a tag's values deferred until all its attributes are read.
const MAX_DEFERRED: usize = 64;

pub(super) fn scan(text: &str, marks: &mut Marks<'_>) {
    if !text.contains("</") && !text.contains("/>") {
        return;
    }
    let ends = closing_tags(text);
    // Text before `secret_until` is masked. The current text node starts at `from`.
    let (mut secret_until, mut from, mut at) = (0, 0, 0);
    while let Some(found) = text[at..].find('<') {
        let open = at + found;
        let is_secret = from < secret_until;
        if let Some(inside) = cdata(text, open) {
            if is_secret {
                mask_content(text, from..open, marks);
                mask_content(text, inside.clone(), marks);
            }
            (from, at) = (inside.end, inside.end);
            continue;
        }
        let Some(tag) = Tag::read(text, open, marks) else {
            // Not a tag, so this `<` is part of the text.
            at = open + 1;
            continue;
        };
        if is_secret {
            mask_content(text, from..open, marks);
        }
        (from, at) = (tag.end, tag.end);
        if tag.is_secret && !tag.is_empty {
            let end = ends.get(tag.name).and_then(|all| all.get(all.partition_point(|end| *end < at)));
            secret_until = secret_until.max(end.copied().unwrap_or(0));
        }
    }
}

/// Returns the content of a CDATA section.
fn cdata(text: &str, open: usize) -> Option<Range<usize>> {
    const BEGIN: &str = "<![CDATA[";
    let inside = text[open..].strip_prefix(BEGIN)?;
    let start = open + BEGIN.len();
    Some(start..start + inside.find("]]>").unwrap_or(inside.len()))
}

/// Returns the offsets of the closing tags, by element name.
fn closing_tags(text: &str) -> HashMap<&str, Vec<usize>> {
    let mut ends: HashMap<&str, Vec<usize>> = HashMap::new();
    for (at, _) in text.match_indices("</") {
        ends.entry(name(text, at + 2)).or_default().push(at);
    }
    ends
}

/// Returns the tag name that starts at `at`, which may be empty.
fn name(text: &str, at: usize) -> &str {
    let rest = &text.as_bytes()[at..];
    let length = rest
        .iter()
        .take(256)
        .take_while(|byte| byte.is_ascii_alphanumeric() || b"_-.:".contains(byte))
        .count();
    &text[at..at + length]
}

/// Strips the namespace prefix from a name.
fn local_name(name: &str) -> &str {
    name.rsplit(':').next().unwrap_or(name)
}

fn mask_content(text: &str, span: Range<usize>, marks: &mut Marks<'_>) {
    let end = span.start + text[span.clone()].trim_ascii_end().trim_end_matches("]]>").len();
    if !names::is_harmless_value(text[span.start..end].trim()) {
        marks.add(span.start..end);
    }
}

struct Tag<'t> {
    name: &'t str,
    /// Whether its text is a secret.
    is_secret: bool,
    /// Whether it is self-closing.
    is_empty: bool,
    /// The offset just after the tag.
    end: usize,
}

impl<'t> Tag<'t> {
    /// Parses the tag at `open` and masks its attributes. Returns `None` if there is no tag.
    fn read(text: &'t str, open: usize, marks: &mut Marks<'_>) -> Option<Self> {
        let tag = name(text, open + 1);
        if !tag.starts_with(|c: char| c.is_ascii_alphabetic()) {
            // A closing tag is skipped, but is not text.
            let rest = text[open..].strip_prefix("</")?;
            let rest = rest[name(rest, 0).len()..].trim_ascii_start();
            let end = text.len() - rest.strip_prefix('>').unwrap_or(rest).len();
            return Some(Self { name: "", is_secret: false, is_empty: true, end });
        }
        let bytes = text.as_bytes();
        let (mut at, mut deferred, mut is_secret) =
            (open + 1 + tag.len(), Vec::new(), names::is_secret(local_name(tag)));
        let mut is_named = false;
        let is_empty = loop {
            if at > open + MAX_TAG {
                return None;
            }
            match bytes.get(at)? {
                b'>' => break false,
                b'/' if bytes.get(at + 1) == Some(&b'>') => break true,
                b'<' => return None,
                b'"' | b'\'' => at = quoted(text, at).1,
                byte if byte.is_ascii_alphabetic() => {
                    let key = name(text, at);
                    at += key.len();
                    let Some(value) = value(text, &mut at) else { continue };
                    let content = text[value.clone()].trim();
                    let key = local_name(key);
                    if names::is_name_key(key) {
                        is_named |= names::is_secret(content);
                    } else if names::is_secret(key) && !names::is_harmless_value(content) {
                        marks.add(value);
                    } else if names::is_value_key(key) && deferred.len() < MAX_DEFERRED {
                        deferred.push(value);
                    }
                }
                _ => at += 1,
            }
        };
        is_secret |= is_named;
        if is_secret {
            deferred.into_iter().for_each(|span| mask_content(text, span, marks));
        }
        Some(Self { name: tag, is_secret, is_empty, end: at + 1 + usize::from(is_empty) })
    }
}

/// Returns the quoted value after `=`, if any, and advances `at` past it.
fn value(text: &str, at: &mut usize) -> Option<Range<usize>> {
    let rest = text[*at..].trim_ascii_start().strip_prefix('=')?.trim_ascii_start();
    let start = text.len() - rest.len();
    if !rest.starts_with(['"', '\'']) {
        return None;
    }
    let (inner, after) = quoted(text, start);
    *at = after;
    Some(inner)
}
