//! Masks the secrets in a configuration before it is shown (S18). Effective configurations come in any format, so
//! nothing is parsed and re-serialised: the text keeps its layout, and only the spans of secret values are replaced.
//!
//! `lines` scans YAML block style, `flow` YAML flow style and JSON, `xml` tags, and `directives` other line-based
//! formats. `names` decides which keys are secret. `patterns` is the fallback for text that reveals a secret in any
//! context, and `aliases` follows YAML aliases to their anchors. Under any other key, and in the calls that `ottl`
//! finds, `opaque` masks the values that do not read as settings. Malformed input is never an error.

use std::ops::Range;

use reference::leading_reference;

mod aliases;
mod directives;
mod flow;
mod lines;
mod message;
pub mod names;
mod opaque;
mod ottl;
mod patterns;
pub mod reference;
#[cfg(test)]
mod tests;
mod xml;

/// The replacement for a masked value. It is a plain YAML scalar, so masked YAML stays valid.
pub const MASK: &str = "<redacted>";

/// A text without its secrets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Redacted {
    /// The masked text, with the same lines and keys.
    pub text: String,
    /// Number of masked spans.
    pub masked: usize,
}

/// Masks the secrets in a YAML, JSON, XML or `key = value` configuration, and in any surrounding text.
pub fn redact(text: &str) -> Redacted {
    find_marks(text, false).apply()
}

/// Masks the secrets in a file. Unless its content type is YAML or JSON, it is also scanned line by line, with the
/// first word as a possible key.
pub fn redact_file(content_type: &str, text: &str) -> Redacted {
    let mut marks = find_marks(text, false);
    let content_type = content_type.to_ascii_lowercase();
    if !content_type.is_empty() && !content_type.contains("yaml") && !content_type.contains("json") {
        marks.include(&normalize(text), directives::scan);
    }
    marks.apply()
}

/// Masks the secrets in free text such as an error message. Unlike [`redact`], it keeps the cause in
/// `failed to refresh token: connection refused`.
pub fn redact_message(text: &str) -> String {
    if text.is_empty() {
        return String::new();
    }
    let mut marks = find_marks(text, true);
    message::scan(text, &mut marks);
    marks.apply().text
}

/// Masks the secrets in a command line.
pub fn redact_arguments(words: &[String]) -> Vec<String> {
    let previous = [""].into_iter().chain(words.iter().map(String::as_str));
    let mask = |(previous, word): (&str, &String)| {
        let is_secret_flag =
            previous.starts_with('-') && !previous.contains('=') && names::is_secret(previous);
        if is_secret_flag { MASK.to_owned() } else { redact(&redact_message(word)).text }
    };
    previous.zip(words).map(mask).collect()
}

/// Shortens `text` to at most `limit` bytes by dropping its middle: a wrapped error ends with its cause. Mask it first,
/// because a secret that is cut in two is no longer recognised.
pub fn abbreviate(text: &str, limit: usize) -> String {
    const GAP: &str = " […] ";
    if text.len() <= limit {
        return text.to_owned();
    }
    let available = limit.saturating_sub(GAP.len());
    let head = text.floor_char_boundary(available / 3);
    [&text[..head], GAP, &text[text.ceil_char_boundary(text.len() - (available - head))..]].concat()
}

fn find_marks(text: &str, is_message: bool) -> Marks<'_> {
    let scan = |text: &str, marks: &mut Marks<'_>| {
        lines::scan(text, is_message, marks);
        aliases::scan(text, marks);
        xml::scan(text, marks);
        patterns::scan(text, marks);
        ottl::scan(text, marks);
        // Messages are full of hashes and IDs, and rarely say what they are.
        if !is_message {
            opaque::scan(text, marks);
        }
    };
    let (mut marks, normalized) = (Marks::new(text), normalize(text));
    marks.include(&normalized, scan);
    // These characters end a line in YAML 1.1, which go-yaml implements, but not in YAML 1.2.
    if normalized.contains(['\u{85}', '\u{2028}', '\u{2029}']) {
        marks.include(&normalized.replace('\u{85}', " \n").replace(['\u{2028}', '\u{2029}'], "  \n"), scan);
    }
    marks
}

/// Turns a lone CR, a byte order mark and the space after `---` into line feeds. Byte offsets do not change.
fn normalize(text: &str) -> String {
    let text = text.replace("\r\n", " \n").replace('\r', "\n").replace('\u{feff}', "\n\n\n");
    format!("\n{text}").replace("\n--- ", "\n---\n").split_off(1)
}

/// Values that are secret only because of where an alias uses them. A parsed document has lost that link.
pub struct AliasedSecrets(Vec<String>);

impl AliasedSecrets {
    pub fn of<'a>(texts: impl Iterator<Item = &'a str>) -> Self {
        let mut prefixes = Vec::new();
        for text in texts.filter(|text| text.contains('&')).map(normalize) {
            let mut marks = Marks::new(&text);
            lines::scan(&text, false, &mut marks);
            let direct = marks.spans.len();
            aliases::scan(&text, &mut marks);
            // The output may truncate a value and escape it differently, so match only a short prefix.
            let parts = marks.spans[direct..].iter().filter_map(|span| {
                text[span.clone()].split(['\\', '"', '\'', '\t']).find(|part| !part.is_empty())
            });
            prefixes.extend(parts.map(|part| part.chars().take(12).collect()));
        }
        Self(prefixes)
    }

    /// Masks all of `output` if it contains one of these values.
    pub fn mask(&self, output: &mut String) {
        if self.0.iter().any(|prefix| output.contains(prefix)) {
            MASK.clone_into(output);
        }
    }
}

/// The spans to mask. They may overlap. A multi-line span is masked line by line.
struct Marks<'t> {
    text: &'t str,
    spans: Vec<Range<usize>>,
}

impl<'t> Marks<'t> {
    fn new(text: &'t str) -> Self {
        Self { text, spans: Vec::new() }
    }

    /// Adds what `scan` finds in a copy of the text that has the same byte offsets.
    fn include(&mut self, copy: &str, scan: impl Fn(&str, &mut Marks<'_>)) {
        let mut found = Marks::new(copy);
        scan(copy, &mut found);
        self.spans.append(&mut found.spans);
    }

    /// Marks a span, excluding the whitespace around each of its lines. Secret references are not masked.
    fn add(&mut self, span: Range<usize>) {
        let rest = &self.text[span.start..];
        let value = ["Bearer ", "Basic "].iter().find_map(|scheme| rest.strip_prefix(scheme)).unwrap_or(rest);
        if leading_reference(value).is_some_and(|(_, length)| span.len() <= rest.len() - value.len() + length)
        {
            return;
        }
        let mut start = span.start;
        for line in self.text[span].split_inclusive('\n') {
            let from = start + (line.len() - line.trim_start().len());
            let to = start + line.trim_end().len();
            if from < to {
                self.spans.push(from..to);
            }
            start += line.len();
        }
    }

    fn apply(mut self) -> Redacted {
        self.spans.sort_unstable_by_key(|span| (span.start, span.end));
        let (mut text, mut copied_until, mut masked) = (String::with_capacity(self.text.len()), 0, 0);
        let mut spans = self.spans.into_iter().peekable();
        while let Some(mut span) = spans.next() {
            while let Some(next) = spans.next_if(|next| next.start <= span.end) {
                span.end = span.end.max(next.end);
            }
            text.push_str(&self.text[copied_until..span.start]);
            text.push_str(MASK);
            copied_until = span.end;
            masked += 1;
        }
        text.push_str(&self.text[copied_until..]);
        Redacted { text, masked }
    }
}
