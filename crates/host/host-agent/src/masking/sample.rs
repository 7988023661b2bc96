//! The private values of the databases before masking. Each field keeps the values and the rows with the smallest
//! hashes. That is a uniform sample of bounded size, and shows of any hash whether it would have been kept.

use std::collections::BTreeMap;

use super::Kind;
use super::cells::{Cell, Flattener};
use super::dump::Row;
use super::fingerprint::Fingerprint;
use super::shapes::{self, Shape};

/// How many values and rows a field keeps, until the sample is full.
const FIELD_LIMIT: usize = 50_000;
/// Limit on the values and rows of all fields together.
pub(super) const MAX_ENTRIES: usize = 500_000;
/// With more private fields than this, their samples would be too small.
const MAX_FIELDS: usize = 100_000;

pub(crate) struct Sample {
    pub(super) flattener: Flattener,
    pub(super) fields: BTreeMap<u64, Field>,
    /// False if a field was left out.
    pub(super) is_complete: bool,
    field_limit: usize,
    entries: usize,
}

/// A column, or a key of the JSON in it.
pub(super) struct Field {
    pub(super) values: Smallest<(Fingerprint, Kind)>,
    /// By position, the cells that are a private value as a whole. `None` if several have that position.
    pub(super) rows: Smallest<Option<(u64, Kind)>>,
    /// How many more cards than lookalikes it has.
    card_balance: i64,
}

/// The entries with the smallest keys.
pub(super) struct Smallest<T> {
    pub(super) entries: BTreeMap<u64, T>,
    /// The smallest key that was dropped.
    cutoff: u64,
}

impl<T> Smallest<T> {
    const fn new() -> Self {
        Self { entries: BTreeMap::new(), cutoff: u64::MAX }
    }

    /// Whether an entry with this key would have been kept.
    pub(super) const fn covers(&self, key: u64) -> bool {
        key < self.cutoff
    }

    fn insert(&mut self, key: u64, entry: T) {
        if self.covers(key) {
            self.entries.insert(key, entry);
        }
    }

    fn truncate(&mut self, limit: usize) {
        while self.entries.len() > limit
            && let Some((key, _)) = self.entries.pop_last()
        {
            self.cutoff = key;
        }
    }
}

impl Field {
    fn len(&self) -> usize {
        self.values.entries.len() + self.rows.entries.len()
    }

    fn truncate(&mut self, limit: usize) {
        self.values.truncate(limit);
        self.rows.truncate(limit);
    }

    /// One in ten of any numbers has a card's checksum.
    pub(super) fn is_private(&self, kind: Kind) -> bool {
        kind != Kind::Card || self.card_balance >= 0
    }

    fn add(&mut self, cell: &Cell<'_>, found: Vec<(&str, Shape)>) {
        let mut whole = None;
        for (text, shape) in found {
            let Shape::Private(kind) = shape else {
                self.card_balance -= 1;
                continue;
            };
            self.card_balance += i64::from(kind == Kind::Card);
            let value = Fingerprint::of(text);
            self.values.insert(value.hash, (value, kind));
            if text.len() == cell.text.len() {
                whole = Some((value.hash, kind));
            }
        }
        if whole.is_some() {
            let is_ambiguous = self.rows.entries.contains_key(&cell.position);
            self.rows.insert(cell.position, whole.filter(|_| !is_ambiguous));
        }
    }
}

/// The private values in a cell, by their shape and by its name.
fn private_values<'a>(cell: &Cell<'a>) -> Vec<(&'a str, Shape)> {
    let mut found = shapes::find(cell.text);
    let is_whole = |(text, shape): &(&str, Shape)| {
        text.len() == cell.text.len() && matches!(shape, Shape::Private(kind) if *kind != Kind::Card)
    };
    if !found.iter().any(is_whole)
        && let Some(kind) = cell.class.and_then(|class| class.kind_of(cell.text))
    {
        found.push((cell.text, Shape::Private(kind)));
    }
    found
}

impl Sample {
    pub(crate) fn new(public_columns: &[String]) -> Self {
        Self {
            flattener: Flattener::new(public_columns),
            fields: BTreeMap::new(),
            is_complete: true,
            field_limit: FIELD_LIMIT,
            entries: 0,
        }
    }

    #[cfg(test)]
    pub(super) fn with_field_limit(field_limit: usize) -> Self {
        Self { field_limit, ..Self::new(&[]) }
    }

    pub(crate) fn add(&mut self, service: &str, row: &Row<'_>) {
        let Self { flattener, fields, is_complete, field_limit, entries } = self;
        flattener.flatten(service, row, &mut |cell| {
            let found = private_values(cell);
            if found.is_empty() {
                return;
            }
            if fields.len() >= MAX_FIELDS && !fields.contains_key(&cell.field) {
                *is_complete = false;
                return;
            }
            let empty = Field { values: Smallest::new(), rows: Smallest::new(), card_balance: 0 };
            let field = fields.entry(cell.field).or_insert(empty);
            *entries -= field.len();
            field.add(cell, found);
            field.truncate(*field_limit);
            *entries += field.len();
        });
        while *entries > MAX_ENTRIES {
            *field_limit /= 2;
            fields.values_mut().for_each(|field| field.truncate(*field_limit));
            *entries = fields.values().map(Field::len).sum();
        }
    }

    /// How many values it has.
    pub(crate) fn size(&self) -> usize {
        self.fields.values().map(|field| field.values.entries.len()).sum()
    }
}
