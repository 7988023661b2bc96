//! The totals of what one exporter gets of one signal. They need no pairs, so two inputs only have to be alike.

use std::collections::{BTreeMap, HashMap, HashSet};

use fleet_model::data_diff::Record;

use super::pairing;

type Values = BTreeMap<String, String>;

/// One field or attribute.
#[derive(Debug, Default)]
pub(super) struct Key<'r> {
    pub(super) records: u64,
    pub(super) bytes: usize,
    pub(super) values: HashSet<&'r str>,
}

#[derive(Debug, Default)]
pub(super) struct Metric<'r> {
    pub(super) points: u64,
    /// Whether a timer made its points, so that their number is chance.
    pub(super) is_generated: bool,
    pub(super) series: HashSet<(&'r str, Option<&'r String>, &'r Values, &'r Values)>,
}

#[derive(Debug, Default)]
pub(super) struct Totals<'r> {
    pub(super) records: u64,
    pub(super) errors: u64,
    pub(super) debug: u64,
    /// Records with an e-mail address anywhere.
    pub(super) with_address: u64,
    /// By place and name.
    pub(super) keys: BTreeMap<(&'static str, &'r str), Key<'r>>,
    pub(super) metrics: BTreeMap<&'r str, Metric<'r>>,
    counted: Vec<&'r Record>,
}

pub(super) fn has_address(text: &str) -> bool {
    text.match_indices('@').any(|(at, _)| {
        let domain = text[at + 1..].split(|c: char| !c.is_alphanumeric() && !".-".contains(c)).next();
        let suffix = domain.and_then(|it| it.trim_end_matches('.').rsplit_once('.')).map_or("", |it| it.1);
        text[..at].ends_with(char::is_alphanumeric)
            && suffix.len() > 1
            && suffix.chars().all(char::is_alphabetic)
    })
}

pub(super) fn looks_masked(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    ["***", "xxx", "redacted", "masked"].iter().any(|mark| text.contains(mark))
}

impl<'r> Totals<'r> {
    pub(super) fn of(records: &[&'r Record], input_times: &HashSet<&str>) -> Self {
        let mut totals = Self::default();
        for &record in records {
            if record.signal == "metrics" {
                let metric = totals.metrics.entry(&record.body).or_default();
                metric.is_generated |= !input_times.contains(&*record.time);
                // A second flush of the same series adds nothing.
                if !metric.series.insert(pairing::series(record)) && metric.is_generated {
                    continue;
                }
                metric.points += 1;
            }
            totals.add(record);
        }
        totals
    }

    fn add(&mut self, record: &'r Record) {
        let values = super::values(record);
        self.counted.push(record);
        self.records += 1;
        self.errors += u64::from(record.severity == "error");
        self.debug += u64::from(record.severity == "debug");
        self.with_address += u64::from(values.values().any(|value| has_address(value)));
        for (name, value) in values.into_iter().filter(|it| *it != (("field", "time"), "0")) {
            let key = self.keys.entry(name).or_default();
            key.records += 1;
            key.bytes += value.len();
            key.values.insert(value);
        }
    }

    /// The keys that some record has lost, among those that their time and body identify.
    pub(super) fn keys_lost_in(&self, after: &Self) -> HashSet<(&'static str, &'r str)> {
        let mut unique = HashMap::new();
        for &record in self.counted.iter().filter(|it| it.time != "0") {
            unique.entry((&record.time, &record.body)).and_modify(|it| *it = None).or_insert(Some(record));
        }
        let kept = after.counted.iter().filter_map(|it| *unique.get(&(&it.time, &it.body))?);
        kept.flat_map(|it| super::values(it).into_keys())
            .filter(|key| !after.keys.contains_key(key))
            .collect()
    }

    /// The number of records whose body and attributes no record of `other` has.
    pub(super) fn changed_from(&self, other: &Self) -> u64 {
        let known: HashSet<_> = other.counted.iter().map(|it| pairing::series(it)).collect();
        // A connector may put an ID of its own process on the points that it makes.
        let passed = self
            .counted
            .iter()
            .filter(|it| self.metrics.get(&*it.body).is_none_or(|metric| !metric.is_generated));
        passed.filter(|it| !known.contains(&pairing::series(it))).count() as u64
    }
}
