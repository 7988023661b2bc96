//! Which keys and header names carry secrets.

use std::ops::Range;

/// Substrings that mark a name as secret, in lower case and without separators.
const SECRET_SUBSTRINGS: &[&str] = &[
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

/// Names that are secret only as an exact match.
const SECRET_NAMES: &[&str] = &[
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

/// Final words that mark a name as secret: `db_pass` is a secret, `bypass` is not.
const LAST_WORDS: &[&str] = &[
    "pass",
    "pwd",
    "pw",
    "psk",
    "dsn",
    "community",
    "jwt",
    "sas",
    "signature",
    "salt",
    "auth",
    "assertion",
    "pin",
    "passcode",
    "otp",
];

/// Words before `key` that make it a lookup key. Any other `…_key` is treated as a credential.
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

/// Suffixes of names that describe a secret, such as its location, rather than hold it.
const HARMLESS_SUFFIXES: &[&str] = &[
    "file", "path", "dir", "url", "uri", "endpoint", "ttl", "lifetime", "timeout", "interval", "enabled",
    "expiry", "length", "count", "limit",
];

/// Headers and variables whose values are known not to be secret. Any other may be.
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

/// Keys that contain headers or environment variables, in addition to those that end with "headers".
const HEADER_CONTAINERS: &[&str] = &[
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

/// How secret a key's value is, judging by its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Secrecy {
    /// Not secret.
    None,
    /// A scalar value is secret, while a map or list is checked key by key. Used for short names such as `auth` and
    /// `pass`.
    Scalar,
    /// Everything under the key is secret.
    All,
}

/// Classifies a key by its name. The Collector reads `a::b::c` as nested keys.
pub fn secrecy(name: &str) -> Secrecy {
    let dotted = || name.rsplit_once('.').filter(|(parent, _)| parent.ends_with("headers"));
    let Some((parents, last)) = name.rsplit_once("::").or_else(dotted) else { return secrecy_of_key(name) };
    if parents.split("::").any(|key| secrecy_of_key(key) == Secrecy::All)
        || (holds_headers(parents) && !is_harmless_header(last))
        || (holds_key(parents) && last.eq_ignore_ascii_case("key"))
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
    let plain = normalize_name(name);
    let is_otel_headers = plain.starts_with("otel") && plain.ends_with("headers");
    if SECRET_NAMES.contains(&plain.as_str()) || is_otel_headers || plain.ends_with("webhookurl") {
        return Secrecy::Scalar;
    }
    if HARMLESS_SUFFIXES.iter().any(|end| plain.ends_with(end)) {
        return Secrecy::None;
    }
    let words = words(name);
    match words.split_whitespace().collect::<Vec<_>>()[..] {
        // `max_tokens` is a count, while `tokens` holds secrets.
        ["max" | "min" | "maximum" | "minimum", ..] => Secrecy::None,
        _ if SECRET_SUBSTRINGS.iter().any(|part| plain.contains(part)) => Secrecy::All,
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
pub(super) fn words(name: &str) -> String {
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

/// Lower-cases a name and removes its separators.
fn normalize_name(name: &str) -> String {
    name.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// Whether this key contains headers or environment variables.
pub fn holds_headers(key: &str) -> bool {
    let key = &key[key.ceil_char_boundary(key.len().saturating_sub(64))..];
    let plain = normalize_name(key.rsplit_once("::").map_or(key, |(_, last)| last));
    plain.ends_with("headers") || HEADER_CONTAINERS.contains(&plain.as_str())
}

/// Whether a header or variable with this name is known not to be secret.
pub fn is_harmless_header(name: &str) -> bool {
    name.len() <= 64 && HARMLESS_HEADERS.contains(&normalize_name(name).as_str())
}

/// Returns the span of the value in a header or variable written as one string: `NAME=value`, `"X-Name: value"`.
/// Returns `None` if there is no value or it is not secret.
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

/// Whether a scalar under this key is secret.
pub fn is_secret(name: &str) -> bool {
    secrecy(name) != Secrecy::None
}

/// Whether this is the name key of a name/value pair, as in `- name: Authorization`.
pub(super) fn is_name_key(key: &str) -> bool {
    ["name", "key", "header", "header_name", "headerName", "id"]
        .iter()
        .any(|word| key.eq_ignore_ascii_case(word))
}

/// Whether this is the value key of a name/value pair, as in `value: x`.
pub(super) fn is_value_key(key: &str) -> bool {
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
    fn s18_secret_names_are_detected_in_every_spelling() {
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
    fn s18_names_that_only_refer_to_secrets_are_not_secret() {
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
