//! Where exporters send their data. A backend accepts another tenant's or another region's data without complaint, so
//! only the settings can show such a change.

use std::collections::{BTreeMap, BTreeSet};

use fleet_model::data_diff::DataEffect;
use fleet_model::states::EffectKind;
use model::document::tree::Node;

use super::Revisions;
use crate::outline::name;

/// The last words of the settings that choose a destination.
const ADDRESSES: &str = "endpoint endpoints url urls uri host hosts hostname hostnames brokers site realm region domain \
    cloudid path directory topic index dataset database table bucket prefix namespace project tenant org account \
    workspace group stream subsystem application sourcetype service";
/// Words of the headers that route, whose values are no secrets.
const TENANTS: &str = "tenant tenantid org orgid organization accountid projectid project dataset stream index \
    namespace workspace category database db table environment env";
/// Words of the headers that authenticate, or that describe the request.
const NOT_ROUTING: &str = "auth team license signature dsn agent content accept encoding version";
/// Sections that say how data is sent.
const TRANSPORT: [&str; 6] = ["tls", "sending_queue", "wal", "retry_on_failure", "proxy_url", "auth"];

#[derive(PartialEq)]
struct Setting {
    value: String,
    /// An unknown header may hold a secret.
    is_public: bool,
}

type Settings = BTreeMap<String, Setting>;

fn is_among(word: &str, list: &str) -> bool {
    list.split_whitespace().any(|known| known.eq_ignore_ascii_case(word))
}

/// The word that says what a setting is, such as `table` in `logs_table_name`.
fn last_word(key: &str) -> &str {
    key.rsplit(['_', '-']).find(|word| !matches!(*word, "name" | "id")).unwrap_or_default()
}

/// Whether a query parameter, such as `database=a`, chooses a destination.
fn is_routing(parameter: &str) -> bool {
    let Some((key, _)) = parameter.split_once('=') else { return false };
    !redact::names::is_secret(key) && [TENANTS, ADDRESSES].iter().any(|list| is_among(last_word(key), list))
}

/// An address without its credentials and its other parameters, so that rotating or tuning them changes nothing.
fn without_credentials(address: &str) -> String {
    let (address, query) = address.split_once('?').unwrap_or((address, ""));
    let address = address.trim_end_matches('/');
    let mut routing: Vec<_> = query.split('&').filter(|parameter| is_routing(parameter)).collect();
    routing.sort_unstable();
    let query = if routing.is_empty() { String::new() } else { format!("?{}", routing.join("&")) };
    let (scheme, rest) = address.split_at(address.find("://").map_or(0, |at| at + 3));
    redact::redact_message(&format!("{scheme}{}{query}", rest.rsplit('@').next().unwrap_or_default()))
}

fn add_header(settings: &mut Settings, header: &str, value: &str) {
    let has_word = |list| header.split(['-', '_']).any(|word| is_among(word, list));
    if redact::names::is_secret(header) || has_word(NOT_ROUTING) {
        return;
    }
    let is_tenant = has_word(TENANTS);
    // An unknown header that is kept in a secret is taken for a key.
    if is_tenant || !value.contains("${secret:") {
        // A plan shows no more than the masked configuration does.
        let setting =
            Setting { value: value.to_owned(), is_public: redact::names::is_harmless_header(header) };
        settings.insert(format!("header {}", name(&header.to_ascii_lowercase())), setting);
    }
}

/// Headers are a map, or a list of names and values.
fn add_headers(settings: &mut Settings, headers: &Node) {
    for entry in headers.entries() {
        add_header(settings, &entry.key, entry.value.text().unwrap_or_default());
    }
    for item in headers.items() {
        let first = |keys: &[&str]| keys.iter().find_map(|key| item.get(key)?.text()).unwrap_or_default();
        add_header(settings, first(&["name", "key"]), first(&["value", "from_context", "from_attribute"]));
    }
}

fn add_section(settings: &mut Settings, prefix: &str, section: &Node) {
    for entry in section.entries() {
        let key = entry.key.as_str();
        if key == "headers" {
            add_headers(settings, &entry.value);
            continue;
        }
        if TRANSPORT.contains(&key) || redact::names::is_secret(key) || entry.value.is_null_or_empty() {
            continue;
        }
        let path = format!("{prefix}{}", name(key));
        add_section(settings, &format!("{path}."), &entry.value);
        let texts = entry.value.items().iter().chain([&entry.value]).filter_map(|node| node.text());
        let values: BTreeSet<_> = texts.filter(|text| !text.is_empty()).map(without_credentials).collect();
        if is_among(last_word(key), ADDRESSES) && !values.is_empty() {
            settings.insert(path, Setting { value: Vec::from_iter(values).join(", "), is_public: true });
        }
    }
}

/// `None` if the revision leaves the exporter to local files.
fn settings(root: &Node, id: &str) -> Option<Settings> {
    let exporter = root.at(&["exporters", id])?;
    let mut settings = Settings::new();
    add_section(&mut settings, "", exporter);
    let authenticator = exporter.at(&["auth", "authenticator"]).and_then(Node::text);
    let Some(extension) = authenticator.and_then(|id| root.at(&["extensions", id])) else {
        return Some(settings);
    };
    if let Some(headers) = extension.get("headers") {
        add_headers(&mut settings, headers);
    }
    // Hosted backends take the user of basic authentication for the tenant.
    if let Some(user) = extension.at(&["client_auth", "username"]).and_then(Node::text) {
        settings.insert("username".to_owned(), Setting { value: user.to_owned(), is_public: false });
    }
    Some(settings)
}

fn describe(old: Option<&Setting>, new: Option<&Setting>) -> String {
    let show = |setting: &Setting| redact::abbreviate(&setting.value, 200).replace(char::is_control, " ");
    match (old, new) {
        (_, None) => "is removed".to_owned(),
        (None, Some(new)) if new.is_public => format!("is set to {}", show(new)),
        (None, _) => "is set".to_owned(),
        (Some(old), Some(new)) if new.is_public => format!("changes from {} to {}", show(old), show(new)),
        _ => "changes".to_owned(),
    }
}

impl Revisions {
    pub(super) fn changed_destinations(&self) -> Vec<DataEffect> {
        let mut effects = Vec::new();
        // An exporter that is renamed and changed at once is a lost exporter.
        for [old_id, id] in self.kept("exporters") {
            let Some((old, new)) = settings(&self.old, old_id).zip(settings(&self.new, id)) else { continue };
            for key in BTreeSet::from_iter(old.keys().chain(new.keys())) {
                let is_note = key.strip_prefix("header ").is_some_and(|header| {
                    !old.contains_key(key) && !header.split(['-', '_']).any(|word| is_among(word, TENANTS))
                });
                // A new header of an unknown kind only adds to the request.
                if is_note || old.get(key) == new.get(key) {
                    continue;
                }
                let kind = EffectKind::ChangedDestination;
                let change = describe(old.get(key), new.get(key));
                effects.push(DataEffect {
                    kind: kind.into(),
                    id: format!("{}/{}/{key}", kind.as_str(), name(id)),
                    detail: format!("{} sends to another destination; its {key} {change}", name(id)),
                });
            }
        }
        effects
    }
}
