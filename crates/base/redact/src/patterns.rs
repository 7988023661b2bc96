//! Patterns that reveal a secret in any context, including inside longer text and malformed files: `key=value` and
//! quoted `"key": "value"` pairs, flags, passwords in URLs and DSNs, tokens, and PEM private keys.

use std::ops::Range;

use super::flow::{line_end, quoted};
use super::{Marks, names};

pub(super) fn scan(text: &str, marks: &mut Marks<'_>) {
    scan_pairs(text, marks);
    scan_urls(text, marks);
    scan_dsns(text, marks);
    scan_flags(text, marks);
    scan_tokens(text, marks);
    scan_auth_schemes(text, marks);
    scan_private_keys(text, marks);
}

/// Scans for `key=value`, with optional spaces and quotes, as in TOML, connection strings and queries. Also scans for a
/// quoted key and a colon, as in embedded JSON.
fn scan_pairs(text: &str, marks: &mut Marks<'_>) {
    let bytes = text.as_bytes();
    let mut scanned_until = 0;
    for (at, byte) in bytes.iter().enumerate().filter(|(_, byte)| matches!(byte, b'=' | b':')) {
        let Some((name, is_quoted)) = name_before(text, at).filter(|_| at >= scanned_until) else { continue };
        let next_byte = bytes.get(at + 1).copied().unwrap_or(b' ');
        let is_pair = match byte {
            b'=' => next_byte != b'=' && next_byte != b'~',
            _ => is_quoted,
        };
        let is_query = matches!(name, "key" | "code" | "p") && text[..at - name.len()].ends_with(['?', '&']);
        // `--set=exporters::otlp::headers::name=value`
        let path = bytes[..at].iter().rev().take(256).take_while(|it| is_name_byte(it) || b":/".contains(it));
        let is_secret_path = *byte == b'=' && {
            let path = &text[at - path.count()..at];
            path.contains("::") && names::is_secret(path)
        };
        if let Some(span) = header_list(text, name, at + 1) {
            scanned_until = span.end;
            marks.add(span);
        } else if is_pair && (is_query || is_secret_path || names::is_secret(name)) {
            value_after(text, at + 1, marks);
        }
    }
}

/// Returns the span of the list in `OTEL_EXPORTER_OTLP_HEADERS=a=x,b=Basic y`. Values may contain spaces, so the list
/// extends to the end of its line or string.
fn header_list(text: &str, name: &str, start: usize) -> Option<Range<usize>> {
    let list = text[start..].trim_start_matches([' ', '"', '\'', '\\']);
    let first = list.bytes().take_while(is_name_byte).count();
    if first == 0 || !list[first..].starts_with('=') || !name.to_ascii_lowercase().ends_with("headers") {
        return None;
    }
    let start = text.len() - list.len();
    Some(start..start + list.find(['\n', '"', '\'', '\\']).unwrap_or(list.len()))
}

pub(super) fn is_name_byte(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || b"_-.".contains(byte)
}

/// Scans for `--password x`, and for `"--password", "x"` in a list of arguments.
fn scan_flags(text: &str, marks: &mut Marks<'_>) {
    for (at, _) in text.match_indices("--") {
        let end = at + text[at..].bytes().take(64).take_while(is_name_byte).count();
        let rest = text[end..].trim_start_matches(['"', '\'']);
        let Some(value) = rest.strip_prefix([',', ' ']) else { continue };
        if names::is_secret(&text[at..end]) && !value.trim_start_matches([' ', '"', '\'']).starts_with('-') {
            value_after(text, text.len() - value.len(), marks);
        }
    }
}

/// Scans for DSNs without a scheme: `user:password@tcp(db)/name`, `user:password@account/name`,
/// `user/password@db:1521/name`.
fn scan_dsns(text: &str, marks: &mut Marks<'_>) {
    let mut next = 0;
    for word in text.split([' ', '\t', '\n', '"', '\'', '`']) {
        let start = next;
        next += word.len() + 1;
        let Some((login, host)) = word.rsplit_once('@') else { continue };
        if login.contains("://") || login.starts_with("mailto:") || host.starts_with("sha256:") {
            continue;
        }
        // Not a module path in a stack trace, such as `otelcol/x@v1.2.0/run.go:7`.
        let has_port = host.trim_start_matches('/').split('/').next().is_some_and(|host| host.contains(':'));
        let separator =
            login.find(':').or_else(|| login.find('/').filter(|_| has_port && !host.starts_with('v')));
        if let Some(separator) = separator {
            marks.add(start + separator + 1..start + login.len());
        }
    }
}

/// Scans for tokens identified by a vendor prefix or by the preceding URL path.
fn scan_tokens(text: &str, marks: &mut Marks<'_>) {
    const PREFIXES: &[&str] = &[
        "eyJ",
        "ghp_",
        "github_pat_",
        "glpat-",
        "glc_",
        "glsa_",
        "xoxb-",
        "dt0c01.",
        "NRAK-",
        "hooks.slack.com/services/",
        "/api/webhooks/",
        "/receiver/v1/http/",
        "/receiver/v1/otlp/",
        "/receiver/v1/trace/",
        "/v1/input/",
    ];
    for prefix in PREFIXES {
        let mut scanned_until = 0;
        for (at, _) in text.match_indices(prefix) {
            let is_path = prefix.ends_with('/');
            if at < scanned_until || (!is_path && text[..at].ends_with(char::is_alphanumeric)) {
                continue;
            }
            let start = if is_path { at + prefix.len() } else { at };
            scanned_until = start + text[start..].bytes().take_while(is_token_byte).count();
            if is_path || scanned_until - start >= 20 {
                marks.add(start..scanned_until);
            }
        }
    }
}

fn is_token_byte(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-._~+/=".contains(byte)
}

/// Returns the word before a separator, and whether it is quoted.
pub(super) fn name_before(text: &str, at: usize) -> Option<(&str, bool)> {
    let before = text[..at].trim_end_matches([' ', '\t']);
    let unquoted = before.trim_end_matches(['"', '\'', '\\']);
    let length = unquoted.bytes().rev().take(256).take_while(is_name_byte).count();
    (length > 0).then(|| (&unquoted[unquoted.len() - length..], unquoted.len() < before.len()))
}

/// Masks the value that follows `start`, and returns where it ends.
pub(super) fn value_after(text: &str, start: usize, marks: &mut Marks<'_>) -> usize {
    let rest = &text[start..];
    let value = rest.trim_start_matches([' ', '\t']);
    let at = text.len() - value.len();
    for fence in ["\"\"\"", "'''"] {
        if let Some(inside) = value.strip_prefix(fence) {
            let length = inside.find(fence).unwrap_or(inside.len());
            marks.add(at + 3..at + 3 + length);
            return at + 3 + length;
        }
    }
    // Quotes inside a quoted string are escaped. The value ends at the next quote with as many backslashes.
    let escapes = value.len() - value.trim_start_matches('\\').len();
    let span = match value[escapes..].bytes().next() {
        Some(b'"' | b'\'') if escapes == 0 => quoted(text, at).0,
        Some(b'"' | b'\'') => {
            let inside = at + escapes + 1;
            let fence = &text[at..inside];
            let line = &text[inside..line_end(text, inside)];
            inside..inside + line.find(fence).unwrap_or(line.len())
        }
        // ODBC quotes a value in braces.
        Some(b'{') if text[..at].ends_with('=') => {
            at + escapes + 1
                ..at + value[escapes + 1..]
                    .find(['{', '}', '\n'])
                    .map_or(value.len(), |end| escapes + 1 + end)
        }
        // A collection, whose keys and scalars are scanned separately.
        Some(b'{' | b'[' | b'(') => return at,
        _ => {
            let end = value
                .find(|c: char| c.is_whitespace() || "&;,\"'`)}]<>|\\".contains(c))
                .unwrap_or(value.len());
            at..at + end
        }
    };
    if !names::is_harmless_value(text[span.clone()].trim()) {
        marks.add(span.clone());
    }
    span.end
}

/// Scans for `scheme://user:password@host` and `scheme://token@host`.
fn scan_urls(text: &str, marks: &mut Marks<'_>) {
    for (at, separator) in text.match_indices("://") {
        let start = at + separator.len();
        // Stop at the next URL, so that a list without spaces is scanned one URL at a time.
        let rest = &text[start..];
        let rest = &rest[..rest.find("://").unwrap_or(rest.len())];
        let length = rest.find(|c: char| c.is_whitespace() || "\"'<>`".contains(c)).unwrap_or(rest.len());
        let Some(end) = rest[..length].rfind('@') else { continue };
        let authority = rest[..length].split(['/', '?', '#']).next().unwrap_or_default();
        if let Some((userinfo, _)) = authority.rsplit_once('@') {
            let (user, password) = match userinfo.split_once(':') {
                Some(_) if userinfo.starts_with("${") && userinfo.find('}') == Some(userinfo.len() - 1) => {
                    (userinfo, "")
                }
                pair => pair.unwrap_or((userinfo, "")),
            };
            // Without a real password, the user name is the credential.
            if matches!(password, "" | "x" | "X" | "x-oauth-basic" | "api_token") && user != "git" {
                marks.add(start..start + userinfo.len());
                continue;
            }
        }
        let Some(colon) = rest[..end].find(':') else { continue };
        let password = &rest[colon + 1..end];
        // A port followed by a path that contains `@`, such as `host:8080/path@2`.
        let port = password.split('/').next().unwrap_or_default();
        let is_port =
            password.contains('/') && !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
        if !password.is_empty() && !rest[..colon].contains(['/', '?', '#']) && !is_port {
            marks.add(start + colon + 1..start + end);
        }
    }
}

/// Scans for `Bearer abc…` and `Basic dXNl…`, ignoring case.
fn scan_auth_schemes(text: &str, marks: &mut Marks<'_>) {
    let lower = text.to_ascii_lowercase();
    for (at, scheme) in lower.match_indices("bearer ").chain(lower.match_indices("basic ")) {
        let start = at + scheme.len();
        let end = start + text[start..].bytes().take_while(is_token_byte).count();
        let is_word =
            scheme == "basic " && text[start..end].bytes().skip(1).all(|byte| !byte.is_ascii_uppercase());
        if end - start >= 8 && !is_word && !text[..at].ends_with(|c: char| c.is_ascii_alphanumeric()) {
            marks.add(start..end);
        }
    }
}

/// Masks the lines between `-----BEGIN … PRIVATE KEY-----` and the end marker.
fn scan_private_keys(text: &str, marks: &mut Marks<'_>) {
    const BEGIN: &str = "-----BEGIN ";
    const KIND: &str = "PRIVATE KEY-----";
    let mut scanned_until = 0;
    for (at, _) in text.match_indices(BEGIN).filter(|(at, _)| text[*at..].len() > BEGIN.len() + KIND.len()) {
        let head = &text[at..text.floor_char_boundary(at + 64)];
        let Some(kind) = head.find(KIND).filter(|_| at >= scanned_until) else { continue };
        let start = at + kind + KIND.len();
        scanned_until = text[start..].find("-----END ").map_or(text.len(), |length| start + length);
        marks.add(start..scanned_until);
    }
}
