//! Compares a Collector configuration with the Collector's report, which is its Go structs encoded again.
//!
//! That round trip adds defaults, drops zero values and unexported fields, and changes shapes. So a different value is
//! drift, but an absent key or another shape is drift only where the Collector is known to preserve it. The files in
//! `interop/configs` test these rules against the real Collector.

use std::collections::HashMap;
use std::sync::Arc;

use model::document::tree::{Node, ResolvedScalar, Value};

use super::super::collector::{has_defaults, is_template};
use super::scalar::{equivalent, may_be_zero};
use super::{Drift, MAX_DRIFTS, has_secret_reference, is_escape, is_mask, nodes_match};

/// The path segment of a list item.
const ITEM: &str = "[]";

/// Maps with user-defined keys and values.
const DATA_MAPS: &[&str] = &[
    "attributes",
    "const_labels",
    "external_labels",
    "headers",
    "initial_fields",
    "labels",
    "resource",
    "response_headers",
];

/// Key suffixes that indicate free text.
const DATA_KEYS: &[&str] = &[
    ITEM,
    "attribute",
    "database",
    "default",
    "directory",
    "id",
    "index",
    "key",
    "label",
    "name",
    "namespace",
    "path",
    "pattern",
    "prefix",
    "regex",
    "replacement",
    "topic",
    "username",
    "value",
];

/// Settings that the Collector's shared structs omit only when they are zero, so that absence means a reset.
const OMITTED_WHEN_ZERO: &[&str] = &[
    "allowed_headers",
    "allowed_origins",
    "auth",
    "authenticator",
    "ca_file",
    "cert_file",
    "client_ca_file",
    "compression",
    "cors",
    "endpoint",
    "exclude",
    "headers",
    "include_file_name",
    "include_file_path",
    "include_metadata",
    "initial_fields",
    "insecure",
    "insecure_skip_verify",
    "key_file",
    "max_age",
    "max_concurrent_streams",
    "max_recv_msg_size_mib",
    "max_request_body_size",
    "max_version",
    "min_version",
    "proxy_url",
    "response_headers",
    "server_name_override",
    "timeout",
    "tls",
    "verbosity",
    "wait_for_ready",
];

/// Returns the differences. `is_raw` means that the report is the configuration as written, with nothing omitted.
pub(super) fn compare(offered: &Node, reported: Option<&Node>, is_raw: bool) -> Vec<Drift> {
    let has_defaults = !is_raw && reported.is_some_and(has_defaults);
    let mut walk = ReportComparer { drifts: Vec::new(), is_raw, has_defaults };
    walk.differs(&[], offered, reported);
    walk.drifts
}

struct ReportComparer {
    has_defaults: bool,
    drifts: Vec<Drift>,
    is_raw: bool,
}

impl ReportComparer {
    /// Whether anything at or below `path` differs. Records the differences; a list counts as one value.
    fn differs(&mut self, path: &[&str], offered: &Node, reported: Option<&Node>) -> bool {
        let is_map = |node: &Node| matches!(node.value, Value::Map(_));
        let is_section = matches!(path, [] | [_] | ["service", "pipelines"]);
        let differs = match reported {
            _ if is_section && is_map(offered) => return self.maps_differ(path, offered, reported),
            None => self.is_missing(path, offered),
            Some(reported) if is_null(reported) => self.is_unset(path, offered),
            Some(reported)
                if (is_map(offered) || is_map(reported)) && is_keyed(offered) && is_keyed(reported) =>
            {
                // A component whose fields are all unexported.
                let is_opaque = !self.is_raw && is_component(path) && reported.is_null_or_empty();
                return !is_opaque && self.maps_differ(path, offered, Some(reported));
            }
            Some(reported) => !self.values_match(path, offered, reported),
        };
        if differs && !path.contains(&ITEM) && self.drifts.len() < MAX_DRIFTS {
            self.drifts.push(Drift::new(path, offered, reported));
        }
        differs
    }

    fn maps_differ(&mut self, path: &[&str], offered: &Node, reported: Option<&Node>) -> bool {
        let mut found = HashMap::new();
        if let Some(reported) = reported {
            // A log operator's settings move below `builder`, and the HTTP idle settings below `keepalive`.
            found.extend(reported.get("builder").into_iter().flat_map(|inner| fields(&[], inner)));
            let keepalive = reported.get("keepalive").into_iter().flat_map(|inner| fields(&[], inner));
            found.extend(keepalive.filter(|(key, _)| key.contains("idle")));
            found.extend(fields(path, reported));
        }
        let mut differs = false;
        for (key, value) in fields(path, offered) {
            let path = [path, &[key]].concat();
            // The supervisor always sets its own instance id.
            if path != ["service", "telemetry", "resource", "service.instance.id"] && !is_template(key) {
                let reported = found.get(key).or_else(|| found.get(key.replace(' ', "").as_str()));
                differs |= self.differs(&path, value, reported.copied());
            }
        }
        differs
    }

    /// Whether the absence of this key from the report is a difference.
    fn is_missing(&self, path: &[&str], offered: &Node) -> bool {
        match path {
            _ if is_component(path) => true,
            ["service", "pipelines", _] => true,
            ["receivers", _, "protocols", _] => !is_disabled(offered),
            // A disabled optional section is null. One that is present is enabled, without a key that says so.
            [.., "sending_queue" | "batch" | "grpc" | "http", "enabled"] => is_false(offered),
            _ if is_zero(last_segment(path), offered) => false,
            _ if self.is_raw => true,
            ["service", "pipelines" | "extensions", ..] => true,
            [_, _, .., parent, _] if DATA_MAPS.contains(parent) => true,
            _ => !path.contains(&ITEM) && OMITTED_WHEN_ZERO.contains(&last_segment(path)),
        }
    }

    /// Whether a reported null is a difference.
    fn is_unset(&self, path: &[&str], offered: &Node) -> bool {
        match path {
            // A bare `grpc:` enables the protocol.
            ["receivers", _, "protocols", _] if self.has_defaults => !is_disabled(offered),
            _ => !is_zero(last_segment(path), offered),
        }
    }

    fn values_match(&mut self, path: &[&str], offered: &Node, reported: &Node) -> bool {
        match (&offered.value, &reported.value) {
            // Null selects the defaults, and a pipeline has none.
            _ if is_null(offered) => {
                !matches!(path, ["service", "pipelines", ..]) || reported.is_null_or_empty()
            }
            // A supervisor raises it to count the requests above a lowered size limit.
            (_, Value::Scalar(actual))
                if path == crate::size_limits::LEVEL && actual.text.eq_ignore_ascii_case("detailed") =>
            {
                true
            }
            (Value::Scalar(expected), Value::Scalar(actual)) => {
                expected.is_equivalent(actual)
                    || is_mask(&actual.text)
                    || is_escape(&expected.text, &actual.text)
                    || has_secret_reference(offered)
                    || equivalent(last_segment(path), is_data(path), expected, actual)
            }
            (Value::Scalar(expected), _) if is_template(&expected.text) => true,
            (Value::List(_), Value::List(_)) if path == ["service", "extensions"] => {
                nodes_match(path, offered, reported)
            }
            // A supervisor adds readers and processors of its own after these.
            (Value::List(expected), Value::List(actual))
                if matches!(path, ["service", "telemetry", _, "readers" | "processors"]) =>
            {
                self.lists_match(path, expected, actual.get(..expected.len()).unwrap_or(actual))
            }
            (Value::List(expected), Value::List(actual)) => self.lists_match(path, expected, actual),
            // A string in a list field is split at commas.
            (Value::Scalar(expected), Value::List(actual)) => {
                let texts: Option<Vec<_>> =
                    actual.iter().map(|it| it.text().filter(|it| !is_mask(it))).collect();
                texts.is_none_or(|texts| texts.join(",") == expected.text.replace("$$", "$"))
            }
            (Value::Scalar(expected), Value::Map(_)) => {
                // Of a log field such as `attributes.a.b`, the keys after the first are reported.
                let field = reported.get("field").map_or(reported, Arc::as_ref);
                let keys = field.at(&["fieldinterface", "keys"]).map_or(&[][..], Node::items);
                keys.iter().take(16).filter_map(|key| key.text()).all(|key| expected.text.contains(key))
            }
            // A custom unmarshaler changed the shape.
            _ => true,
        }
    }

    fn lists_match(&mut self, path: &[&str], offered: &[Arc<Node>], reported: &[Arc<Node>]) -> bool {
        let mut items: Vec<_> = reported.iter().collect();
        // Bare OTTL statements and conditions are reported in groups.
        let is_bare = |items: &[Arc<Node>]| items.iter().all(|item| item.text().is_some());
        if !offered.is_empty() && is_bare(offered) && !is_bare(reported) {
            let key = last_word(last_segment(path));
            let groups: Option<Vec<_>> = reported.iter().map(|group| group.get(key)).collect();
            let Some(groups) = groups else { return true };
            items = groups.into_iter().flat_map(|group| group.items()).collect();
        }
        let path = [path, &[ITEM]].concat();
        offered.len() == items.len()
            && offered
                .iter()
                .zip(items)
                .all(|(expected, actual)| !self.differs(&path, expected, Some(actual)))
    }
}

/// Whether this is a map, or a list of `{name, value}` pairs, which the Collector treats as one.
fn is_keyed(node: &Node) -> bool {
    node.text().is_none() && node.items().iter().all(|item| pair(item).is_some())
}

fn pair(item: &Node) -> Option<(&str, &Node)> {
    Some((item.get("name")?.text()?, item.get("value")?))
}

/// The keys and values of a map or of a list of pairs.
fn fields<'a>(path: &[&str], node: &'a Node) -> Vec<(&'a str, &'a Node)> {
    let mut all: Vec<_> = node.items().iter().filter_map(|item| pair(item)).collect();
    for entry in node.entries() {
        // The supervisor moves inline resource attributes into this list, and adds its own.
        if path == ["service", "telemetry", "resource"] && entry.key == "attributes" {
            all.extend(fields(&[], &entry.value));
        } else {
            all.push((&entry.key, &entry.value));
        }
    }
    all
}

/// Whether the report may show this as null or leave it out.
fn is_zero(key: &str, node: &Node) -> bool {
    match &node.value {
        Value::Scalar(scalar) => may_be_zero(key, scalar),
        Value::List(items) => items.is_empty(),
        Value::Map(entries) => is_disabled(node) || entries.iter().all(|it| is_zero(&it.key, &it.value)),
    }
}

fn is_disabled(section: &Node) -> bool {
    section.get("enabled").is_some_and(|flag| is_false(flag) || flag.text().is_some_and(is_template))
}

fn is_false(node: &Node) -> bool {
    matches!(&node.value, Value::Scalar(scalar) if scalar.resolve() == ResolvedScalar::Bool(false))
}

fn is_null(node: &Node) -> bool {
    node.text().is_some() && node.is_null_or_empty()
}

fn is_component(path: &[&str]) -> bool {
    matches!(path, [section, _] if *section != "service")
}

fn is_data(path: &[&str]) -> bool {
    DATA_KEYS.contains(&last_word(last_segment(path)))
        || matches!(path, [_, _, .., parent, _] if DATA_MAPS.contains(parent))
}

fn last_segment<'a>(path: &[&'a str]) -> &'a str {
    path.last().copied().unwrap_or_default()
}

fn last_word(key: &str) -> &str {
    key.rsplit('_').next().unwrap_or(key)
}
