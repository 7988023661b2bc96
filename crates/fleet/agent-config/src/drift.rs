//! Drift detection: where an agent's effective configuration differs from the offered one. Additions by the agent are
//! not drift, since supervisors and agents add their own parts. Values that it masks or that only it can resolve are
//! ignored. Collector configurations have their own comparison, in `report`. Other documents are compared literally.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use model::document::tree::{Node, Value, index};
use model::document::yaml;
use model::document::yaml::Budget;
use opamp_proto::wire::{AgentConfigFile, AgentConfigMap};
use redact::{AliasedSecrets, MASK};

use super::bridge::Contents;
use super::collector::{has_sections, is_template};
use super::files::{ConfigFile, ConfigFiles, Format};
use super::show::{MAX_DISPLAY_CHARS, masked, path_text};
use crate::document;

mod report;
mod scalar;
#[cfg(test)]
mod tests;

/// Maximum number of differences reported.
pub const MAX_DRIFTS: usize = 100;

/// One difference between the offered and effective configurations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Drift {
    /// The key path, or a file name.
    pub path: String,
    /// The offered value, secrets masked.
    pub offered: String,
    /// The effective value, or `None` if it is absent.
    pub effective: Option<String>,
}

impl Drift {
    fn new(path: &[&str], offered: &Node, effective: Option<&Node>) -> Self {
        // The agent's side holds the resolved secret.
        let show = |node| if has_secret_reference(offered) { MASK.to_owned() } else { masked(path, node) };
        Self { path: path_text(path), offered: masked(path, offered), effective: effective.map(show) }
    }
}

fn has_secret_reference(node: &Node) -> bool {
    node.text().is_some_and(|text| text.contains("${secret:"))
        || node.items().iter().any(|item| has_secret_reference(item))
        || node.entries().iter().any(|entry| has_secret_reference(&entry.value))
}

/// Compares the effective configuration with the offered one. An empty list means no drift. Returns `None` if the agent
/// reports nothing, or something that cannot be parsed.
///
/// If the agent reports every offered file by name, files are compared one by one. Otherwise both sides are merged in
/// name order, as supervisors do before they start an agent.
pub fn drift(offered: &ConfigFiles, effective: &AgentConfigMap) -> Option<Vec<Drift>> {
    let effective = &effective.config_map;
    if effective.is_empty() {
        return None;
    }
    let contents = offered.iter().all(|file| file.name.contains('/')).then(|| Contents::of(offered));
    if let Some(contents) =
        contents.filter(|it| it.rejection_reason(true).is_none() && it.rejection_reason(false).is_some())
    {
        return resource_drift(offered, &contents, effective)
            .map(|drifts| sanitize(drifts, offered, effective));
    }
    let mut drifts = Vec::new();
    // With `reports_raw_config` a Collector adds its configuration as written, which shows more.
    let is_raw = effective.keys().eq(["", "raw"]) && offered.iter().all(|file| file.name != "raw");
    let mut compared = effective.clone();
    compared.retain(|name, _| !is_raw || name == "raw");
    for (expected, actual) in document_pairs(offered, &compared)? {
        match (expected.as_deref(), actual.as_deref()) {
            (Some(expected), Some(actual)) if expected.is_equivalent(actual) => {}
            (Some(expected), actual) if has_sections(expected) => {
                drifts.extend(report::compare(expected, actual, is_raw))
            }
            (expected, actual) => {
                Comparison { drifts: &mut drifts, path: Vec::new(), has_defaults: false }
                    .compare_documents(expected, actual);
            }
        }
    }
    drifts.extend(plain_file_drift(offered, effective));
    Some(sanitize(drifts, offered, effective))
}

/// Truncates the list, and masks secrets that reach it through YAML aliases.
fn sanitize(
    mut drifts: Vec<Drift>,
    offered: &ConfigFiles,
    effective: &BTreeMap<String, AgentConfigFile>,
) -> Vec<Drift> {
    drifts.truncate(MAX_DRIFTS);
    if !drifts.is_empty() {
        let reported = effective.values().filter_map(|file| std::str::from_utf8(&file.body).ok());
        let aliased = AliasedSecrets::of(offered.iter().map(|file| file.body.as_str()).chain(reported));
        let values = drifts.iter_mut().flat_map(|it| it.effective.iter_mut().chain([&mut it.offered]));
        values.for_each(|text| aliased.mask(text));
    }
    drifts
}

/// The drift of an OpAMP Bridge. Only `spec` counts, since the Bridge keeps the metadata of an existing resource.
fn resource_drift(
    offered: &ConfigFiles,
    contents: &Contents,
    effective: &BTreeMap<String, AgentConfigFile>,
) -> Option<Vec<Drift>> {
    let spec = |body: &[u8]| Some(crate::yaml::parse(body).ok()??.get("spec").cloned());
    let mut drifts = Vec::new();
    for file in offered {
        let actual = effective.get(&file.name);
        if contents.deletions.contains(&file.name) {
            let (path, offered) = (file.name.clone(), "deleted".to_owned());
            drifts.extend(actual.map(|_| Drift { path, offered, effective: Some("present".to_owned()) }));
            continue;
        }
        let (expected, actual) =
            (spec(file.body.as_bytes())?, actual.map_or(Some(None), |actual| spec(&actual.body))?);
        let path = vec![file.name.as_str(), "spec"];
        Comparison { drifts: &mut drifts, path, has_defaults: true }
            .compare_documents(expected.as_deref(), actual.as_deref());
    }
    Some(drifts)
}

/// Pairs the offered and effective documents of the structured files.
fn document_pairs(
    offered: &ConfigFiles,
    effective: &BTreeMap<String, AgentConfigFile>,
) -> Option<Vec<(Root, Root)>> {
    let structured: Vec<_> = offered.in_merge_order().filter(|file| file.format() != Format::Other).collect();
    let (mut expected, mut actual) = (Budget::default(), Budget::default());
    if structured.iter().all(|file| effective.contains_key(&file.name)) {
        let pair = |file: &&ConfigFile| {
            let expected = read_offered(file, &mut expected)?;
            let actual = read_effective(&file.name, effective.get(&file.name)?, &mut actual)?;
            Some((document::merge(expected), document::merge(actual)))
        };
        return structured.iter().map(pair).collect();
    }
    if !structured.is_empty() && effective.iter().all(|(name, file)| is_other(name, file)) {
        return None;
    }
    let expected: Option<Vec<_>> = structured.iter().map(|file| read_offered(file, &mut expected)).collect();
    let actual: Option<Vec<_>> =
        effective.iter().map(|(name, file)| read_effective(name, file, &mut actual)).collect();
    Some(vec![(
        document::merge(expected?.into_iter().flatten()),
        document::merge(actual?.into_iter().flatten()),
    )])
}

type Root = Option<Arc<Node>>;

/// Returns `None` if parsing fails. Files are validated on write, so a newer build must have stored it.
pub(crate) fn read_offered(file: &ConfigFile, budget: &mut Budget) -> Option<Root> {
    document::read(file.format(), &file.body, 0, budget).ok().map(|document| document.root)
}

pub(crate) fn read_effective(name: &str, file: &AgentConfigFile, budget: &mut Budget) -> Option<Root> {
    let body = std::str::from_utf8(&file.body).ok()?;
    match Format::of(name, &file.content_type) {
        // Strict: the lenient reader parses repeatedly, which agents must not be able to trigger.
        Format::Yaml => yaml::parse(body, 0, budget).ok().map(|yaml| yaml.root),
        format => document::read(format, body, 0, budget).ok().map(|document| document.root),
    }
}

fn is_other(name: &str, file: &AgentConfigFile) -> bool {
    Format::of(name, &file.content_type) == Format::Other
}

/// Compares files in other formats byte for byte. A missing file is drift only if the agent reports files by name.
fn plain_file_drift<'a>(
    offered: &'a ConfigFiles,
    effective: &'a BTreeMap<String, AgentConfigFile>,
) -> impl Iterator<Item = Drift> + 'a {
    let reports_by_name = offered.iter().any(|file| effective.contains_key(&file.name));
    offered.iter().filter(|file| file.format() == Format::Other).filter_map(move |file| {
        let actual = match effective.get(&file.name) {
            Some(actual) if actual.body == file.body.as_bytes() => return None,
            None if !reports_by_name => return None,
            actual => actual.map(|actual| format!("{} bytes", actual.body.len())),
        };
        let path = file.name.chars().take(MAX_DISPLAY_CHARS).collect();
        Some(Drift { path, offered: format!("{} bytes", file.body.len()), effective: actual })
    })
}

struct Comparison<'a, 'd> {
    drifts: &'d mut Vec<Drift>,
    path: Vec<&'a str>,
    /// Whether the agent fills in defaults for what is offered empty.
    has_defaults: bool,
}

impl<'a> Comparison<'a, '_> {
    fn compare_documents(&mut self, offered: Option<&'a Node>, effective: Option<&'a Node>) {
        match (offered, effective) {
            (Some(offered), Some(effective)) => self.compare_nodes(offered, effective),
            (Some(offered), None) => self.record(offered, None),
            (None, _) => {}
        }
    }

    fn compare_nodes(&mut self, offered: &'a Node, effective: &'a Node) {
        let is_default = self.has_defaults && offered.is_null_or_empty();
        if self.drifts.len() >= MAX_DRIFTS || is_default || nodes_match(&self.path, offered, effective) {
            return;
        }
        let (Value::Map(expected), Value::Map(actual)) = (&offered.value, &effective.value) else {
            return self.record(offered, Some(effective));
        };
        let actual = index(actual);
        for entry in expected {
            self.path.push(&entry.key);
            match actual.get(entry.key.as_str()) {
                Some(found) => self.compare_nodes(&entry.value, &found.value),
                None if self.is_omitted(&entry.value) => {}
                None => self.record(&entry.value, None),
            }
            self.path.pop();
        }
    }

    /// Whether a Bridge leaves this value out of a resource: Go omits empty fields, but not the keys of a component.
    fn is_omitted(&self, offered: &Node) -> bool {
        let is_component = matches!(self.path[..], [_, _, "config", section, _, ..] if section != "service");
        let is_empty = offered.is_null_or_empty() || matches!(offered.text(), Some("" | "false" | "0"));
        self.has_defaults && is_empty && !is_component
    }

    fn record(&mut self, offered: &Node, effective: Option<&Node>) {
        if self.drifts.len() < MAX_DRIFTS {
            self.drifts.push(Drift::new(&self.path, offered, effective));
        }
    }
}

/// Whether the effective value matches the offered one, as far as the agent's report shows.
fn nodes_match(path: &[&str], offered: &Node, effective: &Node) -> bool {
    if offered.is_null_or_empty() && effective.is_null_or_empty() {
        return true;
    }
    match (&offered.value, &effective.value) {
        (Value::Scalar(expected), _) if is_template(&expected.text) => true,
        (Value::Scalar(expected), Value::Scalar(actual)) => {
            expected.is_equivalent(actual) || is_mask(&actual.text) || is_escape(&expected.text, &actual.text)
        }
        (_, Value::Scalar(actual)) => is_mask(&actual.text),
        // A supervisor adds its own extensions to the offered ones.
        (Value::List(expected), Value::List(actual)) if path == ["service", "extensions"] => {
            let actual: HashSet<_> = actual.iter().filter_map(|id| id.text()).collect();
            expected.iter().all(|id| id.text().is_some_and(|id| actual.contains(id) || is_template(id)))
        }
        (Value::List(expected), Value::List(actual)) => {
            expected.len() == actual.len()
                && expected.iter().zip(actual).all(|(expected, actual)| nodes_match(&[], expected, actual))
        }
        // List items have no path to report, so a map in a list is compared as a whole.
        (Value::Map(expected), Value::Map(actual)) if path.is_empty() => {
            let index = index(actual);
            expected.iter().all(|expected| {
                index
                    .get(expected.key.as_str())
                    .is_some_and(|actual| nodes_match(&[], &expected.value, &actual.value))
            })
        }
        _ => false,
    }
}

/// Whether `actual` is `expected` after the Collector has unescaped `$$` to `$`.
fn is_escape(expected: &str, actual: &str) -> bool {
    expected.contains("$$") && expected.replace("$$", "$") == actual
}

/// Whether a value is a placeholder for a hidden secret: a bracketed word, asterisks, or a URL whose password is one of
/// these or Go's `xxxxx`.
fn is_mask(text: &str) -> bool {
    let text = text.trim();
    let inner = text.trim_matches(|c: char| "<>[](){}*".contains(c));
    let is_word = ["redacted", "masked", "hidden", "sensitive", "secret"]
        .iter()
        .any(|word| inner.eq_ignore_ascii_case(word));
    let is_bare_word = inner.len() == text.len() && !inner.eq_ignore_ascii_case("redacted");
    let is_stars = text.chars().count() >= 3 && text.chars().all(|c| matches!(c, '*' | '•'));
    if (is_word && !is_bare_word) || is_stars {
        return true;
    }
    let user = text.split_once("://").and_then(|(_, rest)| rest.split_once('@')).map(|(user, _)| user);
    user.and_then(|user| user.split_once(':'))
        .is_some_and(|(_, password)| password == "xxxxx" || is_mask(password))
}
