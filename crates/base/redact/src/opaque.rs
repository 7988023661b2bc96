//! The default for values that no other rule covers. No list can name every key that holds a credential, so this one
//! names what is safe instead: a value is shown if it reads as words and numbers, or if its key says what it is.

use super::flow::line_end;
use super::patterns::{is_name_byte, name_before};
use super::{Marks, names, reference};

/// Shorter values are too short to tell from an abbreviation.
const MIN_SECRET: usize = 6;
/// A run of letters and digits with this length is generated, not written.
const MIN_RANDOM: usize = 16;

/// Final words of keys whose values identify something, and may look random.
const IDENTIFIERS: &[&str] = &[
    "arn",
    "bucket",
    "checksum",
    "commit",
    "digest",
    "dir",
    "directory",
    "file",
    "filename",
    "fingerprint",
    "hash",
    "host",
    "hostname",
    "id",
    "ids",
    "image",
    "name",
    "names",
    "path",
    "paths",
    "revision",
    "sha256",
    "thumbprint",
    "uid",
    "uuid",
    "version",
];

/// Final words of keys whose values are chosen from a vocabulary or name something, in any spelling.
const DESCRIPTIONS: &[&str] = &[
    "action",
    "address",
    "algorithm",
    "app",
    "arch",
    "attribute",
    "authenticator",
    "class",
    "cluster",
    "code",
    "column",
    "component",
    "compression",
    "container",
    "context",
    "database",
    "dataset",
    "default",
    "description",
    "device",
    "domain",
    "driver",
    "encoding",
    "endpoint",
    "environment",
    "exporter",
    "field",
    "format",
    "group",
    "include",
    "exclude",
    "index",
    "instance",
    "interface",
    "job",
    "key",
    "kind",
    "label",
    "layout",
    "level",
    "location",
    "match",
    "mechanism",
    "method",
    "metric",
    "mode",
    "namespace",
    "node",
    "operation",
    "operator",
    "pattern",
    "policy",
    "prefix",
    "processor",
    "project",
    "protocol",
    "provider",
    "queue",
    "realm",
    "receiver",
    "regex",
    "regexp",
    "region",
    "replacement",
    "role",
    "scheme",
    "server",
    "service",
    "severity",
    "source",
    "sourcetype",
    "state",
    "status",
    "storage",
    "strategy",
    "stream",
    "suffix",
    "system",
    "table",
    "tag",
    "target",
    "team",
    "temporality",
    "tenant",
    "text",
    "timezone",
    "topic",
    "type",
    "unit",
    "url",
    "user",
    "username",
    "value",
    "verbosity",
    "zone",
];

pub(super) fn scan(text: &str, marks: &mut Marks<'_>) {
    scan_values(text, marks);
    let mut start = 0;
    while start < text.len() {
        let end = line_end(text, start);
        scan_random(text, start, end, marks);
        start = end + 1;
    }
}

/// Whether a value under a key that names no secret may be one all the same.
pub(super) fn is_opaque(key: &str, value: &str) -> bool {
    let value = value.trim_end_matches('=');
    // URLs, paths, expressions, references and prose have rules of their own.
    let is_word = value.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.+@!#%&?~".contains(&byte));
    is_word
        && value.len() >= MIN_SECRET
        && value.starts_with(|c: char| c.is_ascii_alphanumeric())
        && !value.split(['-', '_', '.', '@', '+', '%']).all(is_readable)
        && !ends_with_word(key, IDENTIFIERS)
        && !ends_with_word(key, DESCRIPTIONS)
        && !names::is_harmless_header(key)
}

/// Whether this is a word, a quantity such as `512MiB` or `1h30m`, or an abbreviation such as `k8s` or `int64`.
fn is_readable(part: &str) -> bool {
    let is_lower = |text: &str| text.bytes().all(|byte| byte.is_ascii_lowercase());
    let unit = part.trim_start_matches(|c: char| c.is_ascii_digit());
    let word = part.strip_prefix(|c: char| c.is_ascii_uppercase()).unwrap_or(part);
    part.len() <= 3
        || (part.len() <= 20 && is_lower(word))
        || (part.len() <= 5 && is_lower(word.trim_end_matches(|c: char| c.is_ascii_digit())))
        || unit.bytes().all(|byte| byte.is_ascii_digit() || b"hmsnu".contains(&byte))
        || (unit.len() < part.len() && unit.len() <= 3 && unit.ends_with(['B', 'b', 'i']))
}

fn ends_with_word(key: &str, words: &[&str]) -> bool {
    names::words(key).split_whitespace().next_back().is_some_and(|last| words.contains(&last))
}

/// Scans the one-word values of `key: value`, `"key": "value"` and `key = value`.
fn scan_values(text: &str, marks: &mut Marks<'_>) {
    for (at, _) in text.match_indices([':', '=']) {
        let after = &text[at + 1..];
        if !after.starts_with([' ', '\t', '"', '\'']) {
            continue;
        }
        let Some((key, _)) = name_before(text, at) else { continue };
        let quoted = after.trim_start_matches([' ', '\t']);
        let value = quoted.strip_prefix(['"', '\'']).unwrap_or(quoted);
        let length = value.find(|c: char| c.is_whitespace() || "\"',]}".contains(c)).unwrap_or(value.len());
        let rest = value[length..].trim_start_matches([' ', '\t']);
        let is_whole = rest.is_empty() || rest.starts_with(['"', '\'', ',', ']', '}', '#', '\n']);
        if is_whole && is_opaque(key, &value[..length]) {
            let start = text.len() - value.len();
            marks.add(start..start + length);
        }
    }
}

/// Scans a line for generated tokens, wherever they are: in a list, a URL's path or a longer text.
fn scan_random(text: &str, start: usize, end: usize, marks: &mut Marks<'_>) {
    let (mut next, mut key) = (start, "");
    for word in
        text[start..end].split(|c: char| c.is_ascii() && !is_name_byte(&(c as u8)) && !"+/".contains(c))
    {
        let at = next;
        next += word.len() + 1;
        let is_key = !word.is_empty()
            && text[at + word.len()..end].trim_start_matches(['"', '\'', '\\']).starts_with([':', '=']);
        // A path keeps its other segments, and a URL its host. Base64 is masked whole.
        let is_path = word.starts_with('/');
        let mut offset = at;
        for (index, part) in word.split(|c| is_path && c == '/').enumerate() {
            let is_host = index == 2 && word.starts_with("//");
            let is_named = text[..offset].ends_with(reference::PREFIX);
            if is_random(part) && !is_host && !is_named && !ends_with_word(key, IDENTIFIERS) {
                marks.add(offset..offset + part.len());
            }
            offset += part.len() + 1;
        }
        if is_key {
            key = word;
        }
    }
}

/// Whether a text has a long run in which letters and digits, or the cases, alternate more often than in a name.
fn is_random(text: &str) -> bool {
    let changes = |run: &str| {
        let is_change = |pair: &&[u8]| {
            pair[0].is_ascii_digit() != pair[1].is_ascii_digit()
                || (pair[0].is_ascii_lowercase() && pair[1].is_ascii_uppercase())
        };
        run.as_bytes().windows(2).filter(is_change).count()
    };
    let is_generated = |run: &str| run.len() >= MIN_RANDOM && changes(run) * 4 >= run.len().min(40);
    text.len() >= MIN_RANDOM && text.split(['-', '_', '.', '/']).any(is_generated)
}
