//! Searches the masked databases for a sample. A column fails if rows have kept their value, or if it contains values
//! of any column. Both must exceed what a correct mask causes by chance: it may call everyone John, as some really are.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use super::Kind;
use super::cells::Cell;
use super::dump::Row;
use super::fingerprint::{Fingerprint, Index};
use super::sample::{Field, MAX_ENTRIES, Sample};
use super::shapes::placeholder_pattern;

/// Limit on the hits that are remembered.
const MAX_HITS: usize = 4 * MAX_ENTRIES;
const MAX_PATTERNS: usize = 1000;
/// One in so many numbers or full names may turn up by chance.
const CHANCE: usize = 1000;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Masked,
    /// The columns with private values, by service.
    Unmasked(BTreeMap<String, BTreeSet<String>>),
    /// Nothing was found, but not everything was checked.
    TooLarge,
}

/// Where a sampled value is from.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Origin {
    field: u64,
    kind: Kind,
}

pub(crate) struct Search {
    sample: Sample,
    index: Index<Origin>,
    evidence: Evidence,
}

#[derive(Default)]
struct Evidence {
    fields: HashMap<u64, Observed>,
    hit_count: usize,
    /// Sampled names that the mask has written as replacements.
    replacements: HashSet<u64>,
    /// The patterns of the e-mail addresses that the mask has made up.
    patterns: HashSet<String>,
    /// The sampled addresses that have such a pattern.
    patterned: HashMap<u64, String>,
}

/// What a field holds after masking.
#[derive(Default)]
struct Observed {
    service: String,
    column: String,
    hits: HashSet<u64>,
    /// Of the sampled rows, by value: how many had it, how many have kept it, and how many got it from the mask.
    original: HashMap<u64, u32>,
    kept: HashMap<u64, u32>,
    written: HashMap<u64, u32>,
    keeps_more_than_words: bool,
}

impl Search {
    pub(crate) fn new(sample: Sample) -> Self {
        let mut index = Index::new();
        for (id, field) in &sample.fields {
            for (value, kind) in field.values.entries.values().filter(|(_, kind)| field.is_private(*kind)) {
                index.insert(*value, Origin { field: *id, kind: *kind });
            }
        }
        Self { sample, index, evidence: Evidence::default() }
    }

    pub(crate) fn add(&mut self, service: &str, row: &Row<'_>) {
        let Self { sample: Sample { flattener, fields, .. }, index, evidence } = self;
        flattener
            .flatten(service, row, &mut |cell| evidence.add(service, cell, fields.get(&cell.field), index));
    }

    pub(crate) fn verdict(&self) -> Verdict {
        let placeholders = self.evidence.placeholders();
        let is_telling = |value: u64, origin: Origin| {
            let is_replacement = origin.kind.is_common() && self.evidence.replacements.contains(&value);
            !is_replacement && !placeholders.contains(&value)
        };
        let sizes =
            count_by_origin(self.index.entries().filter(|(value, origin)| is_telling(*value, *origin)));
        let mut columns = BTreeMap::<_, BTreeSet<_>>::new();
        for observed in self.evidence.fields.values() {
            let hits = observed.hits.iter().filter_map(|value| Some((*value, self.index.get(*value)?)));
            let hits = count_by_origin(hits.filter(|(value, origin)| is_telling(*value, *origin)));
            let has_copies =
                hits.iter().any(|(origin, count)| *count >= enough_hits(origin.kind, sizes[origin]));
            if has_copies || observed.has_unmasked_rows(&placeholders) {
                columns.entry(observed.service.clone()).or_default().insert(observed.column.clone());
            }
        }
        if !columns.is_empty() {
            return Verdict::Unmasked(columns);
        }
        let is_complete = self.sample.is_complete && self.evidence.hit_count < MAX_HITS;
        if is_complete { Verdict::Masked } else { Verdict::TooLarge }
    }
}

fn count_by_origin(values: impl Iterator<Item = (u64, Origin)>) -> HashMap<Origin, usize> {
    let mut counts = HashMap::new();
    for (_, origin) in values {
        *counts.entry(origin).or_default() += 1;
    }
    counts
}

/// How many of a field's `sampled` values in one column prove that they were copied there.
fn enough_hits(kind: Kind, sampled: usize) -> usize {
    match kind {
        Kind::Unique | Kind::Card => 1,
        Kind::Number | Kind::Phrase => 1 + sampled / CHANCE,
        Kind::Word => sampled.div_ceil(2).max(2),
    }
}

impl Evidence {
    fn add(&mut self, service: &str, cell: &Cell<'_>, field: Option<&Field>, index: &Index<Origin>) {
        let mut hits = HashMap::new();
        index.find_in(cell.text, |value, origin| {
            hits.insert(value, origin.kind);
        });
        let original = field.and_then(|field| {
            let (value, kind) = (*field.rows.entries.get(&cell.position)?)?;
            field.is_private(kind).then_some((value, kind))
        });
        let value = Fingerprint::of(if field.is_some() { cell.text } else { "" }).hash;
        let is_kept = original.is_some_and(|(original, _)| original == value || hits.contains_key(&original));
        // The sampled rows stand for the others.
        let is_unsampled = field.is_some_and(|field| !field.rows.covers(cell.position));
        if is_unsampled || (original.is_some() && !is_kept) {
            self.replacements.extend(hits.iter().filter(|(_, kind)| kind.is_common()).map(|(hit, _)| *hit));
        }
        if let Some(pattern) = field.and_then(|_| placeholder_pattern(cell.text)) {
            if index.get(value).is_some() {
                self.patterned.insert(value, pattern);
            } else if field.is_some_and(|field| field.values.covers(value))
                && self.patterns.len() < MAX_PATTERNS
            {
                self.patterns.insert(pattern);
            }
        }
        if hits.is_empty() && original.is_none() {
            return;
        }
        let observed = self.fields.entry(cell.field).or_insert_with(|| Observed {
            service: service.to_owned(),
            column: cell.column.to_owned(),
            ..Observed::default()
        });
        if let Some((original, kind)) = original {
            observed.add_row(original, kind, (!is_kept).then_some(value));
        }
        // Whether a row has kept its name by chance is judged by its rows.
        let is_judged_by_rows = is_unsampled || original.is_some();
        for (hit, kind) in hits {
            if self.hit_count < MAX_HITS && !(is_judged_by_rows && kind.is_common()) {
                self.hit_count += usize::from(observed.hits.insert(hit));
            }
        }
    }

    /// The values that the mask writes on purpose, and that production happens to have: constants, such as the hash of
    /// a test password, and addresses such as `user1@example.com`.
    fn placeholders(&self) -> HashSet<u64> {
        let patterned = self.patterned.iter().filter(|(_, pattern)| self.patterns.contains(*pattern));
        let mut placeholders: HashSet<_> = patterned.map(|(value, _)| *value).collect();
        for observed in self.fields.values() {
            let changed: u32 = observed.written.values().sum();
            let constants = observed.written.iter().filter(|(_, count)| **count * 2 > changed);
            placeholders.extend(constants.map(|(value, _)| *value));
        }
        placeholders
    }
}

impl Observed {
    fn add_row(&mut self, original: u64, kind: Kind, replacement: Option<u64>) {
        *self.original.entry(original).or_default() += 1;
        let Some(replacement) = replacement else {
            *self.kept.entry(original).or_default() += 1;
            self.keeps_more_than_words |= kind != Kind::Word;
            return;
        };
        // A mask can add any number of rows with one key.
        if self.written.len() < MAX_ENTRIES {
            *self.written.entry(replacement).or_default() += 1;
        }
    }

    fn has_unmasked_rows(&self, placeholders: &HashSet<u64>) -> bool {
        let kept = self.kept.iter().filter(|(value, _)| !placeholders.contains(*value));
        let kept: u32 = kept.map(|(_, count)| *count).sum();
        f64::from(kept) > self.kept_by_chance(placeholders)
    }

    /// How many rows may get their own value back. The changed rows show how often the mask writes each value.
    fn kept_by_chance(&self, placeholders: &HashSet<u64>) -> f64 {
        let rows: u32 = self.original.values().sum();
        let mut expected = 0.0;
        for (value, had_it) in self.original.iter().filter(|(value, _)| !placeholders.contains(*value)) {
            let got_it = self.written.get(value).copied().unwrap_or_default();
            expected += f64::from(*had_it) * f64::from(got_it) / f64::from((rows - had_it).max(1));
        }
        if expected > 0.0 {
            // A Poisson count exceeds this about once in a million times.
            return expected + 5.0 * f64::sqrt(expected) + 2.0;
        }
        // A mask that draws first names from a long list hits one now and then, and shows no other sign of it.
        let draws_words = !self.keeps_more_than_words && self.written.len() > 2;
        if draws_words { 1.0 } else { 0.0 }
    }
}
