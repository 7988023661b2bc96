//! The test files of `muster configs test`: an input, and what each exporter must get from it.

use std::collections::{BTreeSet, HashMap};
use std::ops::RangeInclusive;

use fleet_model::data_diff::Record;
use model::document::tree::{Entry, Node, Value};

use crate::data_diff::records;
use crate::records::Telemetry;

const SEVERITIES: [&str; 5] = ["error", "warn", "info", "debug", "none"];

/// A parsed test file. Its paths are relative to it.
#[derive(Debug)]
pub struct Test {
    /// An OTLP JSON file.
    pub input: String,
    /// Empty for every pipeline of the input's signals.
    pub pipeline: String,
    pub exporters: Vec<Expected>,
}

/// What one exporter must get.
#[derive(Debug)]
pub struct Expected {
    pub exporter: String,
    /// An OTLP JSON file with exactly its records.
    pub output: Option<String>,
    checks: Vec<Check>,
}

#[derive(Debug)]
enum Check {
    Records(RangeInclusive<usize>),
    Severity(String, RangeInclusive<usize>),
    Series(RangeInclusive<usize>),
    /// Every record has this field, attribute or resource attribute.
    Present(String),
    Absent(String),
    /// No record contains this text.
    AbsentText(String),
}

fn check_keys(node: &Node, known: &[&str]) -> Result<(), String> {
    let expected = known.join(", ");
    match node.entries().iter().find(|entry| !known.contains(&entry.key.as_str())) {
        Some(it) => Err(format!("line {}: unknown key {:?}; expected {expected}", it.position.line, it.key)),
        None if node.entries().is_empty() => Err(error(node, &format!("a map with any of {expected}"))),
        None => Ok(()),
    }
}

fn error(node: &Node, expected: &str) -> String {
    format!("line {}: expected {expected}", node.position.line)
}

fn text(node: &Node) -> Result<String, String> {
    node.text().filter(|_| !node.is_null_or_empty()).map(str::to_owned).ok_or_else(|| error(node, "a string"))
}

fn texts(node: &Node) -> Result<Vec<String>, String> {
    match &node.value {
        Value::List(items) if !items.is_empty() => items.iter().map(|item| text(item)).collect(),
        _ => Ok(vec![text(node)?]),
    }
}

/// A count, or `{min: N, max: N}`.
fn range(node: &Node) -> Result<RangeInclusive<usize>, String> {
    let number = |node: &Node| {
        node.text().and_then(|it| it.parse::<usize>().ok()).ok_or_else(|| error(node, "a count"))
    };
    if node.text().is_some() {
        return number(node).map(|count| count..=count);
    }
    check_keys(node, &["min", "max"])?;
    Ok(node.at(&["min"]).map_or(Ok(0), number)?..=node.at(&["max"]).map_or(Ok(usize::MAX), number)?)
}

impl Test {
    pub fn parse(bytes: &[u8]) -> Result<Self, String> {
        let root = crate::yaml::parse_settings(bytes)?.ok_or("the file is empty")?;
        check_keys(&root, &["input", "pipeline", "expect"])?;
        let exporters = root.at(&["expect"]).map(Node::entries).filter(|entries| !entries.is_empty());
        let exporters = exporters.ok_or("expect must name at least one exporter")?;
        Ok(Self {
            input: text(root.at(&["input"]).ok_or("input must name an OTLP JSON file")?)?,
            pipeline: root.at(&["pipeline"]).map(text).transpose()?.unwrap_or_default(),
            exporters: exporters.iter().map(Expected::parse).collect::<Result<_, _>>()?,
        })
    }
}

impl Expected {
    fn parse(entry: &Entry) -> Result<Self, String> {
        let keys = ["records", "severities", "series", "present", "absent", "absent_text", "output"];
        check_keys(&entry.value, &keys)?;
        let (mut checks, mut output) = (Vec::new(), None);
        for Entry { key, value, .. } in entry.value.entries() {
            match key.as_str() {
                "records" => checks.push(Check::Records(range(value)?)),
                "series" => checks.push(Check::Series(range(value)?)),
                "severities" => {
                    check_keys(value, &SEVERITIES)?;
                    for it in value.entries() {
                        checks.push(Check::Severity(it.key.clone(), range(&it.value)?));
                    }
                }
                "present" => checks.extend(texts(value)?.into_iter().map(Check::Present)),
                "absent" => checks.extend(texts(value)?.into_iter().map(Check::Absent)),
                "absent_text" => checks.extend(texts(value)?.into_iter().map(Check::AbsentText)),
                _ => output = Some(text(value)?),
            }
        }
        Ok(Self { exporter: entry.key.clone(), output, checks })
    }

    /// Describes each unmet expectation. `output` is the content of [`Self::output`].
    pub fn failures(&self, exported: &Telemetry, output: Option<&Telemetry>) -> Vec<String> {
        let exported = records(exported);
        let mut failures: Vec<_> = self.checks.iter().filter_map(|check| check.failure(&exported)).collect();
        if let Some(output) = output.map(records) {
            failures.extend(surplus(&output, &exported, "of the saved output are missing or changed"));
            failures.extend(surplus(&exported, &output, "are not in the saved output"));
        }
        failures
    }
}

/// Describes the records of `all` that `other` lacks.
fn surplus(all: &[Record], other: &[Record], verdict: &str) -> Option<String> {
    let mut counts = HashMap::<&Record, isize>::new();
    other.iter().for_each(|record| *counts.entry(record).or_default() += 1);
    let mut extra = Vec::new();
    for record in all {
        let count = counts.entry(record).or_default();
        *count -= 1;
        extra.extend((*count < 0).then_some(record));
    }
    extra
        .first()
        .map(|it| format!("{} records {verdict}, such as {:?} {:?}", extra.len(), it.body, it.attributes))
}

impl Check {
    fn failure(&self, all: &[Record]) -> Option<String> {
        let count = |test: &dyn Fn(&Record) -> bool| all.iter().filter(|record| test(record)).count();
        let has = |it: &Record, key: &str| {
            [&it.fields, &it.attributes, &it.resource].iter().any(|it| it.contains_key(key))
        };
        let (what, found, range) = match self {
            Self::Records(range) => ("records".to_owned(), all.len(), range.clone()),
            Self::Severity(name, range) => {
                (format!("{name} records"), count(&|it| it.severity == *name), range.clone())
            }
            Self::Series(range) => {
                let points = all.iter().filter(|it| it.signal == "metrics");
                let series = BTreeSet::from_iter(points.map(|it| (&it.body, &it.attributes, &it.resource)));
                ("series".to_owned(), series.len(), range.clone())
            }
            Self::Present(key) => {
                let all = all.len().max(1);
                (format!("records with {key}"), count(&|it| has(it, key)), all..=all)
            }
            Self::Absent(key) => {
                // Maps, and the attributes of events and links, are flattened to JSON.
                let member = format!("{}:", serde_json::Value::from(key.as_str()));
                let nests = |it: &Record| {
                    it.fields.values().chain(it.attributes.values()).any(|value| value.contains(&member))
                };
                (format!("records with {key}"), count(&|it| has(it, key) || nests(it)), 0..=0)
            }
            Self::AbsentText(text) => {
                let contains = |it: &Record| {
                    let values = it.fields.values().chain(it.attributes.values()).chain(it.resource.values());
                    values.chain([&it.body]).any(|value| value.contains(text.as_str()))
                };
                (format!("records with the text {text:?}"), count(&contains), 0..=0)
            }
        };
        let expected = match (*range.start(), *range.end()) {
            (min, max) if min == max => min.to_string(),
            (min, usize::MAX) => format!("at least {min}"),
            (min, max) => format!("{min} to {max}"),
        };
        (!range.contains(&found)).then(|| format!("expected {expected} {what}, got {found}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn logs(bodies: &[&str]) -> Telemetry {
        let record = |body: &&str| {
            let user = serde_json::json!([{ "key": "user", "value": { "stringValue": "a@example.com" } }]);
            serde_json::json!({ "severityNumber": 17, "body": { "stringValue": body }, "attributes": user })
        };
        let records: Vec<_> = bodies.iter().map(record).collect();
        let json = serde_json::json!({ "resourceLogs": [{ "scopeLogs": [{ "logRecords": records }] }] });
        Telemetry::from_json(&json.to_string()).unwrap()
    }

    fn failures(expect: &str, exported: &[&str], output: Option<&[&str]>) -> Vec<String> {
        let test = Test::parse(format!("input: a.json\nexpect: {{otlp: {expect}}}").as_bytes()).unwrap();
        test.exporters[0].failures(&logs(exported), output.map(logs).as_ref())
    }

    #[test]
    fn each_unmet_expectation_is_reported() {
        let met = "{records: 2, severities: {error: {min: 1}, debug: 0}, present: user, absent: [trace_id]}";
        assert_eq!(failures(met, &["a", "b"], None), [""; 0]);
        assert_eq!(
            failures(
                "{records: {max: 1}, present: trace_id, absent: user, absent_text: '@example'}",
                &["a", "b"],
                None
            ),
            [
                "expected 0 to 1 records, got 2",
                "expected 2 records with trace_id, got 0",
                "expected 0 records with user, got 2",
                "expected 0 records with the text \"@example\", got 2"
            ]
        );
        assert_eq!(failures("{present: user}", &[], None), ["expected 1 records with user, got 0"]);
    }

    #[test]
    fn an_attribute_of_a_span_event_or_link_is_not_absent() {
        let test = Test::parse(b"input: a.json\nexpect: {otlp: {absent: email}}").unwrap();
        for place in ["events", "links"] {
            let span = serde_json::json!({ place: [{ "attributes": [{ "key": "email", "value": { "stringValue": "a" } }] }] });
            let json = serde_json::json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": [span] }] }] });
            let found = test.exporters[0].failures(&Telemetry::from_json(&json.to_string()).unwrap(), None);
            assert_eq!(found, ["expected 0 records with email, got 1"]);
        }
    }

    #[test]
    fn saved_output_is_compared_in_any_order_and_counts_duplicates() {
        assert_eq!(failures("{output: b.json}", &["a", "b"], Some(&["b", "a"])), [""; 0]);
        let found = failures("{output: b.json}", &["a", "a"], Some(&["a", "b"]));
        assert!(found.len() == 2 && found[0].contains("such as \"b\""), "{found:?}");
    }

    #[test]
    fn test_that_would_assert_nothing_is_refused() {
        for expect in
            ["", "{}", "{otlp: }", "{otlp: {record: 1}}", "{otlp: {records: {}}}", "{otlp: {absent: []}}"]
        {
            assert!(Test::parse(format!("input: a.json\nexpect: {expect}").as_bytes()).is_err(), "{expect}");
        }
    }
}
