//! Removes known secret values from text. A value becomes its reference, so that an effective configuration can still
//! be compared and imported; an encoded value or a single line of one becomes [`MASK`].

use std::collections::BTreeSet;
use std::fmt;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use redact::MASK;

use super::scalars::{self, escape};
use super::{PREFIX, leading_reference};
use crate::Format;

/// Shorter lines of a multi-line value, and shorter encoded forms, are not searched for on their own.
const MIN_FRAGMENT: usize = 8;

/// Finds and replaces a set of secret values.
pub struct Scrubber {
    /// Indexed by first byte, longest first.
    patterns: Vec<Vec<Pattern>>,
}

struct Pattern {
    text: String,
    replacement: String,
    /// Whether it could be an ordinary word or number, and so matches only as a whole word.
    is_word: bool,
}

impl fmt::Debug for Scrubber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scrubber").finish_non_exhaustive()
    }
}

impl Scrubber {
    /// A scrubber for these `(name, value)` pairs. Of two names with the same value, the first is used.
    pub fn new<'a>(secrets: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let mut patterns: Vec<Vec<Pattern>> = Vec::new();
        for (name, value) in secrets {
            patterns.resize_with(256, Vec::new);
            let whole = quoted_forms(value).into_iter().map(|text| (text, format!("{PREFIX}{name}}}")));
            let derived = derived_forms(value).into_iter().map(|text| (text, MASK.to_owned()));
            for (text, replacement) in whole.chain(derived) {
                let Some(first) = text.bytes().next() else { continue };
                let all = |test: fn(&u8) -> bool| text.len() < 12 && text.as_bytes().iter().all(test);
                let is_word = text.len() < 6 || all(u8::is_ascii_lowercase) || all(u8::is_ascii_digit);
                patterns[usize::from(first)].push(Pattern { text, replacement, is_word });
            }
        }
        for bucket in &mut patterns {
            bucket.sort_by_key(|pattern| std::cmp::Reverse(pattern.text.len()));
            bucket.dedup_by(|later, earlier| later.text == earlier.text);
        }
        Self { patterns }
    }

    /// Whether there is nothing to search for.
    pub fn is_empty(&self) -> bool {
        self.patterns.is_empty()
    }

    /// Removes secret values from free text. Idempotent.
    pub fn scrub_text(&self, text: &str) -> String {
        self.replace(text, true)
    }

    /// Scrubs an attribute that selectors match on. Ordinary words are kept: a secret `web` must not rename the host
    /// `web-1`.
    pub fn scrub_attribute(&self, text: &str) -> String {
        self.replace(text, false)
    }

    /// Removes secret values from a file. YAML and JSON scalars are decoded first, so quoting and line folding hide
    /// nothing.
    pub fn scrub_file(&self, format: Format, body: &str) -> String {
        let parsed = (format != Format::Other && !self.is_empty()).then(|| scalars::parse(body)).flatten();
        let spliced = parsed.and_then(|mut all| {
            all.iter_mut().for_each(|scalar| scalar.set(self.scrub_text(&scalar.text)));
            scalars::splice(body, &all)
        });
        self.scrub_text(spliced.as_deref().unwrap_or(body))
    }

    fn replace(&self, text: &str, match_words: bool) -> String {
        let (mut out, mut copied_to, mut marker_end) = (String::new(), 0, 0);
        for (at, _) in text.char_indices() {
            let rest = &text[at..];
            let Some(bucket) = self.patterns.get(usize::from(rest.as_bytes()[0])) else { break };
            let marker = leading_reference(rest).map(|(_, length)| length);
            if let Some(length) = marker.or_else(|| rest.starts_with(MASK).then_some(MASK.len())) {
                marker_end = at + length;
            }
            let found = bucket.iter().find(|pattern| {
                let end = at + pattern.text.len();
                end > copied_to.max(marker_end)
                    && rest.starts_with(&pattern.text)
                    && (!pattern.is_word || (match_words && is_whole_word(text.as_bytes(), at, end)))
            });
            if let Some(pattern) = found {
                // A match that overlaps the previous one extends it.
                if at >= copied_to {
                    out.extend([&text[copied_to..at], &pattern.replacement]);
                }
                copied_to = at + pattern.text.len();
            }
        }
        out + &text[copied_to..]
    }
}

fn is_whole_word(text: &[u8], start: usize, end: usize) -> bool {
    let starts = match &text[..start] {
        [] | [.., b'\\', _] | [.., b'%', _, _] => true,
        [.., last] => !last.is_ascii_alphanumeric(),
    };
    starts && !text.get(end).is_some_and(u8::is_ascii_alphanumeric)
}

/// Returns the forms in which offers, Go's `%q`, YAML emitters and JSON logs write a value.
fn quoted_forms(value: &str) -> BTreeSet<String> {
    let forms = [value.to_owned(), value.replace('$', "$$")].into_iter().flat_map(|text| {
        let escaped = escape(&text);
        let html_safe = escaped.replace('<', "\\u003c").replace('>', "\\u003e").replace('&', "\\u0026");
        [text.replace('\'', "''"), escape(&escaped), html_safe, escaped, text]
    });
    forms.collect()
}

/// The lines of a value, and its base64 and URL encodings.
fn derived_forms(value: &str) -> BTreeSet<String> {
    const QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    const USERINFO: &AsciiSet =
        &QUERY.remove(b'$').remove(b'&').remove(b'+').remove(b',').remove(b';').remove(b'=');
    const PATH: &AsciiSet = &USERINFO.remove(b':').remove(b'@').remove(b'/');
    let [query, userinfo, path] =
        [QUERY, USERINFO, PATH].map(|set| utf8_percent_encode(value, set).to_string());
    let base64 = BASE64_STANDARD.encode(value);
    let lines = value.lines().map(str::trim).filter(|line| !line.starts_with("-----")).flat_map(quoted_forms);
    let all = lines.chain([base64, query.replace("%20", "+"), query, userinfo, path]);
    all.filter(|text| text.len() >= MIN_FRAGMENT).chain([value.trim().to_owned()]).collect()
}
