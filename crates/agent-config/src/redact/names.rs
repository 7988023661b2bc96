//! Which keys and header names carry secrets.

use std::ops::Range;

/// Parts of names that give a secret away, without separators and in lower case.
const PARTS: &[&str] = &[
    "password",
    "passwd",
    "passphrase",
    "secret",
    "token",
    "apikey",
    "authorization",
    "privatekey",
    "credential",
    "accesskey",
    "accountkey",
    "licensekey",
    "ingestkey",
    "ingestionkey",
    "writekey",
    "signingkey",
    "encryptionkey",
    "sharedkey",
    "sessionkey",
    "masterkey",
    "keypem",
    "cookie",
    "connectionstring",
    "bearer",
    "instrumentationkey",
    "appkey",
    "communitystring",
    "jaasconfig",
];

/// Whole names.
const WHOLE: &[&str] = &[
    "auth",
    "basicauth",
    "xhoneycombteam",
    "datasource",
    "datasourcename",
    "connstr",
    "connstring",
    "userinfo",
    "nkey",
    "seed",
    "sig",
];

/// Last words of names: `db_pass` is a secret, `bypass` is not.
const LAST_WORDS: &[&str] =
    &["pass", "pwd", "pw", "psk", "dsn", "community", "jwt", "sas", "signature", "salt"];

/// Words before `key` that make it a lookup key. Any other `…_key` is taken for a credential.
const LOOKUP_KEYS: &[&str] = &[
    "attribute",
    "attr",
    "body",
    "by",
    "cache",
    "context",
    "dimension",
    "event",
    "field",
    "from",
    "group",
    "id",
    "index",
    "label",
    "level",
    "log",
    "map",
    "message",
    "metadata",
    "metric",
    "name",
    "object",
    "partition",
    "path",
    "public",
    "record",
    "resource",
    "routing",
    "row",
    "severity",
    "shard",
    "sharding",
    "sort",
    "source",
    "span",
    "tag",
    "target",
    "time",
    "timestamp",
    "to",
    "topic",
    "trace",
    "type",
    "value",
];

/// Sections in which a bare `key` is a credential, as in the Datadog exporter's `api`.
const KEY_HOLDERS: &[&str] = &[
    "api",
    "access",
    "account",
    "app",
    "auth",
    "authentication",
    "client",
    "encryption",
    "hmac",
    "license",
    "signing",
    "ssl",
    "tls",
];

/// Ends of names that say where a secret is, or something about it, and not what it is.
const HARMLESS_ENDS: &[&str] = &[
    "file", "path", "dir", "url", "uri", "endpoint", "ttl", "lifetime", "timeout", "interval", "enabled",
    "expiry", "length", "count", "limit",
];

/// Names of headers and of variables whose values are no secrets. Every other one may be: who made it up knows.
const HARMLESS_HEADERS: &[&str] = &[
    "accept",
    "acceptcharset",
    "acceptencoding",
    "acceptlanguage",
    "cachecontrol",
    "connection",
    "contentencoding",
    "contentlanguage",
    "contentlength",
    "contenttype",
    "date",
    "expect",
    "from",
    "host",
    "ifmatch",
    "origin",
    "pragma",
    "referer",
    "te",
    "traceparent",
    "tracestate",
    "trailer",
    "transferencoding",
    "upgrade",
    "useragent",
    "via",
    "xcorrelationid",
    "xforwardedfor",
    "xforwardedhost",
    "xforwardedproto",
    "xrequestid",
    "xscopeorgid",
    // Variables.
    "clustername",
    "deploymentenvironment",
    "environment",
    "gogc",
    "godebug",
    "gomaxprocs",
    "gomemlimit",
    "home",
    "hostip",
    "hostname",
    "javahome",
    "lang",
    "lcall",
    "loglevel",
    "namespace",
    "nodeip",
    "nodename",
    "k8sclustername",
    "k8snamespacename",
    "k8snodename",
    "k8spodname",
    "otelexporterotlpendpoint",
    "otelexporterotlpprotocol",
    "otelresourceattributes",
    "otelservicename",
    "path",
    "podip",
    "podname",
    "podnamespace",
    "servicename",
    "shell",
    "term",
    "tz",
    "user",
];

/// Keys below which headers or environment variables stand, beside those that end with "headers".
const HOLDERS: &[&str] = &[
    "header",
    "env",
    "envs",
    "envvars",
    "extraenv",
    "extraenvvars",
    "environment",
    "environmentvars",
    "environmentvariables",
    "envvariables",
];

/// What a key's name says of its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Secrecy {
    /// Nothing.
    None,
    /// A text under it is secret; a map or a list under it is read key by key. `auth`, `pass`: short names that
    /// mean a secret only when nothing is below them.
    Scalar,
    /// All that is under it is secret.
    All,
}

/// What a key's name says of its value. The Collector reads `a::b::c` as nested keys.
pub fn secrecy(name: &str) -> Secrecy {
    let dotted = || name.rsplit_once('.').filter(|(parent, _)| parent.ends_with("headers"));
    let Some((above, last)) = name.rsplit_once("::").or_else(dotted) else { return secrecy_of_key(name) };
    if above.split("::").any(|key| secrecy_of_key(key) == Secrecy::All)
        || (holds_headers(above) && !is_harmless_header(last))
        || (holds_key(above) && last.eq_ignore_ascii_case("key"))
    {
        return Secrecy::All;
    }
    secrecy_of_key(last)
}

fn secrecy_of_key(name: &str) -> Secrecy {
    if name.len() > 256 {
        return Secrecy::None;
    }
    // A YAML alias can stand for any name.
    if name.strip_prefix('*').is_some_and(|alias| alias.starts_with(char::is_alphanumeric)) {
        return Secrecy::Scalar;
    }
    let plain = plain(name);
    let is_otel_headers = plain.starts_with("otel") && plain.ends_with("headers");
    if WHOLE.contains(&plain.as_str()) || is_otel_headers || plain.ends_with("webhookurl") {
        return Secrecy::Scalar;
    }
    if HARMLESS_ENDS.iter().any(|end| plain.ends_with(end)) {
        return Secrecy::None;
    }
    let words = words(name);
    match words.split_whitespace().collect::<Vec<_>>()[..] {
        // "max_tokens" counts, "tokens" are secrets.
        ["max" | "min" | "maximum" | "minimum", ..] => Secrecy::None,
        _ if PARTS.iter().any(|part| plain.contains(part)) => Secrecy::All,
        [.., last] if LAST_WORDS.contains(&last) => Secrecy::Scalar,
        [.., kind, "key"] if !LOOKUP_KEYS.contains(&kind) => Secrecy::Scalar,
        _ => Secrecy::None,
    }
}

/// Like [`secrecy`], for a key directly under `parent`.
pub fn secrecy_under(parent: &str, name: &str) -> Secrecy {
    if name.eq_ignore_ascii_case("key") && holds_key(parent) { Secrecy::All } else { secrecy(name) }
}

/// Whether a bare `key` directly under this key is a credential.
pub(super) fn holds_key(parent: &str) -> bool {
    let last = parent.rsplit([':', '.', '_']).next().unwrap_or(parent);
    KEY_HOLDERS.iter().any(|holder| last.eq_ignore_ascii_case(holder))
}

/// The words of a snake_case, kebab-case or camelCase name, in lower case and separated by spaces.
fn words(name: &str) -> String {
    let (mut words, mut previous) = (String::new(), ' ');
    for c in name.chars() {
        if c.is_ascii_uppercase() && previous.is_ascii_lowercase() {
            words.push(' ');
        }
        words.push(if c.is_alphanumeric() { c.to_ascii_lowercase() } else { ' ' });
        previous = c;
    }
    words
}

/// A name without separators and in lower case.
fn plain(name: &str) -> String {
    name.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// Whether headers or environment variables stand below this key.
pub fn holds_headers(key: &str) -> bool {
    let key = &key[key.ceil_char_boundary(key.len().saturating_sub(64))..];
    let plain = plain(key.rsplit_once("::").map_or(key, |(_, last)| last));
    plain.ends_with("headers") || HOLDERS.contains(&plain.as_str())
}

/// Whether a header or a variable of this name is known to be no secret.
pub fn is_harmless_header(name: &str) -> bool {
    name.len() <= 64 && HARMLESS_HEADERS.contains(&plain(name).as_str())
}

/// Where the value of a header or variable stands that is written as one text: `NAME=value`, `"X-Name: value"`.
/// `None`: there is none, or it is no secret.
pub(super) fn value_of_pair(text: &str) -> Option<Range<usize>> {
    let separator = text.find([':', '='])?;
    let name = text[..separator].trim_matches([' ', '"', '\'']);
    let is_name =
        !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    let value = &text[separator + 1..];
    let end = separator + 1 + value.trim_ascii_end().trim_end_matches(['"', '\'', '\r']).len();
    let start = text.len() - value.trim_ascii_start().len();
    (is_name && !is_harmless_header(name) && start < end).then_some(start..end)
}

/// Whether a text under this key is secret.
pub fn is_secret(name: &str) -> bool {
    secrecy(name) != Secrecy::None
}

/// Whether the value under this key names what the value beside it is: `- name: Authorization`.
pub(super) fn names_its_neighbour(key: &str) -> bool {
    ["name", "key", "header", "header_name", "headerName", "id"]
        .iter()
        .any(|word| key.eq_ignore_ascii_case(word))
}

/// Whether the value under this key is what its neighbour names: `value: x`.
pub(super) fn is_named_by_neighbour(key: &str) -> bool {
    ["value", "values", "val", "header_value", "headerValue", "default", "default_value"]
        .iter()
        .any(|word| key.eq_ignore_ascii_case(word))
}

/// Values that cannot be secret, whatever their key.
pub(super) fn is_harmless_value(text: &str) -> bool {
    matches!(text, "" | "null" | "~" | "true" | "false" | "{}" | "[]" | super::MASK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s18_names_that_carry_secrets_are_known_in_every_spelling() {
        for name in [
            "password",
            "DB_PASSWORD",
            "passwd",
            "api_key",
            "apikey",
            "api-key",
            "X-Api-Key",
            "Authorization",
            "proxy-authorization",
            "private_key",
            "client_secret",
            "clientSecret",
            "credentials",
            "access_token",
            "token",
            "aws.secret.access.key",
            "key_pem",
            "Cookie",
            "psk",
            "ServiceAccountToken",
            "tokens",
            "auth",
        ] {
            assert!(is_secret(name), "{name}");
        }
    }

    #[test]
    fn s18_names_that_only_point_to_secrets_are_left() {
        for name in [
            "name",
            "endpoint",
            "token_url",
            "password_file",
            "key_file",
            "bearer_token_file",
            "max_tokens",
            "monkey",
            "keyboard",
            "authenticator",
            "author",
            "compass",
            "token_ttl",
            "",
            "keys",
            "key",
        ] {
            assert!(!is_secret(name), "{name}");
        }
    }
}
