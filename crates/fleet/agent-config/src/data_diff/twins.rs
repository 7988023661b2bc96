//! Two receivers that read the same source start and stop at different moments, and may split it into different
//! records. This takes the records that only seem lost out of their pairs.

use std::collections::{BTreeSet, HashMap};

use fleet_model::data_diff::Record;

use super::effects::MIN_TWIN_RECORDS;
use super::inputs::{Inputs, Origin};
use super::names::owner;
use super::pairing::Pair;

/// How far apart twins start and stop at most, in nanoseconds: a poll, and the wait for the rest of a multiline entry.
const EDGE: u64 = 1_000_000_000;

/// Two scrapes that begin within this many nanoseconds see the same series. Prometheus derives the moment of a scrape
/// from its target and the clock, so twins that keep a target scrape it together.
const SAME_SCRAPE: u64 = 250_000_000;

/// How many characters of two lines show whether they begin alike.
const BEGINNING: usize = 5;

/// The lines that have become part of a longer record.
#[derive(Debug, Default)]
pub(super) struct Joined {
    pub(super) lines: usize,
    /// Those that begin like the first line of that record. They are entries of their own, unlike a stack trace's lines.
    pub(super) entries: usize,
    /// The sources of those entries.
    pub(super) owners: BTreeSet<String>,
}

/// The start of a line with every number as 0, so that all timestamps or addresses of one format are equal.
fn beginning(line: &str) -> String {
    let mut start = String::new();
    for character in line.chars() {
        match character {
            _ if start.len() >= BEGINNING => break,
            '0'..='9' if start.ends_with('0') => {}
            '0'..='9' => start.push('0'),
            other => start.push(other),
        }
    }
    start
}

fn further_entries(record: &Record) -> usize {
    // A twin can start in the middle of a stack trace.
    let mut beginnings =
        record.body.lines().filter(|line| line.starts_with(|it: char| !it.is_whitespace())).map(beginning);
    let first = beginnings.next();
    beginnings.filter(|it| Some(it) == first.as_ref()).count()
}

/// Removes the lines that have become part of a longer record, such as a stack trace.
pub(super) fn remove_joined(pairs: &mut Vec<Pair<'_>>, inputs: &Inputs<'_>) -> Joined {
    let longer = pairs.iter().filter_map(|pair| match *pair {
        Pair::Changed(old, new) if new.body.len() > old.body.len() => Some(new),
        Pair::Added(new) => Some(new),
        _ => None,
    });
    let longer: Vec<_> = longer.filter(|record| record.signal == "logs").collect();
    // A line with a severity of its own would be hidden in a record of another.
    let is_part = |line: &Record, whole: &Record| {
        whole.body.len() > line.body.len()
            && (line.severity == "none" || line.severity == whole.severity)
            && whole.body.contains(line.body.trim())
    };
    let before = pairs.len();
    pairs.retain(|pair| match *pair {
        Pair::Changed(line, whole) if whole.body.starts_with(line.body.trim_end()) => true,
        Pair::Dropped(line) | Pair::Changed(line, _) if inputs.origin(line) == Origin::Twin => {
            !longer.iter().any(|whole| is_part(line, whole))
        }
        _ => true,
    });
    let lines = before - pairs.len();
    let entries: usize = longer.iter().map(|record| further_entries(record)).sum();
    let owners = longer.into_iter().filter(|record| further_entries(record) > 0).filter_map(owner).collect();
    Joined { lines, entries: entries.min(lines), owners }
}

/// The records of twins that are judged together.
#[derive(Default)]
struct Count {
    before: usize,
    after: usize,
}

fn observed(record: &Record) -> Option<u64> {
    record.fields.get("observed_time")?.parse().ok()
}

/// The instance that a point was scraped from, and when.
fn scrape(point: &Record) -> Option<(&str, u64)> {
    let instance = point.resource.get("service.instance.id").filter(|_| point.signal == "metrics")?;
    Some((instance.as_str(), point.time.parse().ok()?))
}

/// Removes the drops that the timing of the twins explains.
pub(super) fn remove_unread<'r>(pairs: &mut Vec<Pair<'r>>, inputs: &Inputs<'_>) {
    let is_twin = |record: &&Record| inputs.origin(record) == Origin::Twin;
    let group = |record: &'r Record| match record.signal.as_str() {
        "metrics" if !inputs.is_cut => record.body.as_str(),
        _ => record.severity.as_str(),
    };
    let mut counts = HashMap::<_, Count>::new();
    let mut times = Vec::new();
    let mut new_scrapes = BTreeSet::new();
    for (old, new) in pairs.iter().map(Pair::sides) {
        if let Some(old) = old.filter(is_twin) {
            counts.entry(group(old)).or_default().before += 1;
            times.extend(observed(old));
        }
        if let Some(new) = new.filter(is_twin) {
            counts.entry(group(new)).or_default().after += 1;
            new_scrapes.extend(scrape(new));
        }
    }
    let start = times.iter().min().map_or(0, |first| first.saturating_add(EDGE));
    let end = times.iter().max().map_or(0, |last| last.saturating_sub(EDGE));
    let is_inside = |record: &Record| observed(record).is_some_and(|time| (start..end).contains(&time));
    // A line that only one twin has read may have been paired with any other.
    pairs.retain(|pair| match *pair {
        Pair::Changed(old, new) if old.signal == "logs" && is_twin(&old) && old.body != new.body => {
            inputs.is_cut || (is_inside(old) && is_inside(new))
        }
        _ => true,
    });
    let inside = pairs.iter().filter(|pair| matches!(pair, Pair::Dropped(old) if is_inside(old))).count();
    pairs.retain(|pair| {
        let Pair::Dropped(old) = *pair else { return true };
        let Some(&Count { before, after }) = counts.get(group(old)).filter(|_| is_twin(&old)) else {
            return true;
        };
        if inputs.is_cut {
            return before >= 8 && after * 4 <= before;
        }
        if old.signal == "metrics" {
            let is_same_scrape = scrape(old).is_some_and(|(instance, time)| {
                let (first, last) = (time.saturating_sub(SAME_SCRAPE), time.saturating_add(SAME_SCRAPE));
                new_scrapes.range((instance, first)..=(instance, last)).next().is_some()
            });
            // Processes and connections come and go between two scrapes.
            let exceeds_churn = after + MIN_TWIN_RECORDS <= before && after * 5 < before * 4;
            return after == 0 || exceeds_churn || (is_same_scrape && after < before);
        }
        inside >= MIN_TWIN_RECORDS && is_inside(old)
    });
}
