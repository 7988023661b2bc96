//! Parses and prints the labels of agents and hosts.

use std::collections::BTreeMap;

use crate::failure::Failure;
use crate::output::sanitize;

/// Formats labels as comma-separated `KEY=VALUE` pairs.
pub fn labels_text(labels: &BTreeMap<String, String>) -> String {
    let pairs: Vec<_> =
        labels.iter().map(|(key, value)| format!("{}={}", sanitize(key), sanitize(value))).collect();
    pairs.join(",")
}

#[derive(Debug, Default)]
pub struct LabelEdits {
    pub set: BTreeMap<String, String>,
    pub remove: Vec<String>,
}

/// Parses `KEY=VALUE` and `KEY-`.
pub fn parse_label_edits(arguments: &[String]) -> Result<LabelEdits, Failure> {
    let mut change = LabelEdits::default();
    for argument in arguments {
        match (argument.split_once('='), argument.strip_suffix('-')) {
            (Some((key, value)), _) => drop(change.set.insert(key.to_owned(), value.to_owned())),
            (None, Some(key)) => change.remove.push(key.to_owned()),
            (None, None) => {
                let text = format!("invalid label change {argument:?}; use KEY=VALUE or KEY-");
                return Err(Failure::usage(text));
            }
        }
    }
    Ok(change)
}
