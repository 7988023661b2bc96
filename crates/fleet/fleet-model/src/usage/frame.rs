//! The counts of all series of a dimension in one step of time. A table over any number of series therefore reads one
//! row for each step, and a flush writes one.
//!
//! The stored form is pairs of LEB128 numbers: the distance from the previous key, and the value. A key is a series'
//! ID times eight, plus a slot: the records of each severity, then the bytes, then the records that those leave out.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::ops::RangeInclusive;

use super::catalog::SeriesId;
use super::{Records, Severity, sum};

const KEYS_PER_SERIES: u64 = 8;
const BYTES: u64 = 6;
const UNMEASURED: u64 = 7;
/// The number of series in a [`Block`].
const BLOCK_SERIES: usize = 64;

/// What a frame has of one series.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Amount {
    pub records: Records,
    pub measured_bytes: u64,
    /// The records whose size was not known yet. Without measured bytes, that is all of them.
    unmeasured: u64,
}

impl Amount {
    /// `record_bytes` is the size of the records that were not measured.
    pub fn bytes(&self, record_bytes: f64) -> f64 {
        let unmeasured = if self.measured_bytes == 0 { sum(&self.records) } else { self.unmeasured };
        self.measured_bytes as f64 + unmeasured as f64 * record_bytes
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Frame(BTreeMap<u64, u64>);

impl Frame {
    pub fn add(&mut self, series: SeriesId, severity: Severity, records: u64) {
        self.add_to_slot(series, severity as u64, records);
    }

    /// Adds the size of some records that were added, if it is known.
    pub fn add_size(&mut self, series: SeriesId, records: u64, record_bytes: Option<u32>) {
        match record_bytes {
            Some(bytes) => self.add_to_slot(series, BYTES, records.saturating_mul(bytes.into())),
            None => self.add_to_slot(series, UNMEASURED, records),
        }
    }

    fn add_to_slot(&mut self, series: SeriesId, slot: u64, value: u64) {
        if value > 0 {
            let total = self.0.entry(u64::from(series) * KEYS_PER_SERIES + slot).or_default();
            *total = total.saturating_add(value);
        }
    }

    /// The number of its entries.
    pub fn size(&self) -> usize {
        self.0.len()
    }

    /// The stored form of the sum of this frame and a stored one.
    pub fn added_to(&self, stored: &[u8]) -> Vec<u8> {
        let mut pairs: Vec<_> =
            pairs(stored).chain(self.0.iter().map(|(key, records)| (*key, *records))).collect();
        pairs.sort_by_key(|(key, _)| *key);
        let (mut bytes, mut previous) = (Vec::with_capacity(stored.len()), 0);
        for same in pairs.chunk_by(|one, other| one.0 == other.0) {
            let key = same[0].0;
            write(&mut bytes, key - previous);
            write(&mut bytes, same.iter().map(|(_, records)| *records).fold(0, u64::saturating_add));
            previous = key;
        }
        bytes
    }
}

/// The records in a stored frame, up to any damage.
pub fn entries(stored: &[u8]) -> impl Iterator<Item = (SeriesId, Severity, u64)> {
    pairs(stored).filter_map(|(key, records)| {
        let severity = Severity::ALL.get((key % KEYS_PER_SERIES) as usize)?;
        Some((SeriesId::try_from(key / KEYS_PER_SERIES).ok()?, *severity, records))
    })
}

/// The series of a stored frame, up to any damage.
pub fn amounts(stored: &[u8]) -> impl Iterator<Item = (SeriesId, Amount)> {
    Amounts(pairs(stored).peekable())
}

/// Consecutive series of a stored frame, which can be read without decoding those before them.
#[derive(Debug)]
pub(super) struct Block<'s> {
    pub(super) ids: RangeInclusive<SeriesId>,
    start: Amounts<'s>,
}

impl Block<'_> {
    pub(super) fn amounts(&self) -> impl Iterator<Item = (SeriesId, Amount)> {
        self.start.clone().take(BLOCK_SERIES)
    }
}

/// Visits the [`amounts`] of a stored frame, and returns its blocks.
pub(super) fn scan(stored: &[u8], mut visit: impl FnMut(SeriesId, &Amount)) -> Vec<Block<'_>> {
    let mut rest = Amounts(pairs(stored).peekable());
    let mut blocks = Vec::new();
    loop {
        let start = rest.clone();
        let (mut first, mut last) = (None, 0);
        for (id, amount) in rest.by_ref().take(BLOCK_SERIES) {
            visit(id, &amount);
            first = first.or(Some(id));
            last = id;
        }
        let Some(first) = first else { return blocks };
        blocks.push(Block { ids: first..=last, start });
    }
}

#[derive(Debug, Clone)]
struct Amounts<'s>(Peekable<Pairs<'s>>);

impl Iterator for Amounts<'_> {
    type Item = (SeriesId, Amount);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let series = self.0.peek()?.0 / KEYS_PER_SERIES;
        let mut amount = Amount::default();
        while let Some((key, value)) = self.0.next_if(|(key, _)| key / KEYS_PER_SERIES == series) {
            match key % KEYS_PER_SERIES {
                BYTES => amount.measured_bytes = value,
                UNMEASURED => amount.unmeasured = value,
                severity => amount.records[severity as usize] = value,
            }
        }
        Some((SeriesId::try_from(series).ok()?, amount))
    }
}

/// The keys and values of a stored frame, up to any damage.
#[derive(Debug, Clone)]
pub(super) struct Pairs<'s> {
    rest: &'s [u8],
    key: u64,
}

impl Iterator for Pairs<'_> {
    type Item = (u64, u64);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.key = self.key.checked_add(read(&mut self.rest)?)?;
        Some((self.key, read(&mut self.rest)?))
    }
}

pub(super) const fn pairs(stored: &[u8]) -> Pairs<'_> {
    Pairs { rest: stored, key: 0 }
}

pub(super) fn write(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

fn read(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *bytes.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_fixed_and_adds_up() {
        let mut frame = Frame::default();
        frame.add(1, Severity::Debug, 300);
        frame.add(0, Severity::None, 1);
        let stored = frame.added_to(&[]);
        assert_eq!(stored, [0, 1, 9, 0xac, 2]);
        frame.add(20, Severity::Error, u64::MAX);
        let sum = frame.added_to(&stored);
        let expected = [(0, Severity::None, 2), (1, Severity::Debug, 600), (20, Severity::Error, u64::MAX)];
        assert_eq!(Vec::from_iter(entries(&sum)), expected);
        for length in 0..sum.len() {
            assert!(expected.starts_with(&Vec::from_iter(entries(&sum[..length]))));
        }
    }

    #[test]
    fn only_records_without_a_measured_size_get_an_assumed_one() {
        let mut frame = Frame::default();
        // The first series is stored as releases without sizes did.
        (0..3).for_each(|series| frame.add(series, Severity::Other, 10));
        frame.add_size(1, 10, Some(50));
        frame.add_size(2, 6, Some(50));
        frame.add_size(2, 4, None);
        let stored = frame.added_to(&[]);
        let bytes = amounts(&stored).map(|(series, amount)| (series, amount.bytes(1000.0)));
        assert_eq!(Vec::from_iter(bytes), [(0, 10_000.0), (1, 500.0), (2, 4300.0)]);
        assert_eq!(entries(&stored).count(), 3);
    }

    #[test]
    fn blocks_hold_each_series_once() {
        for count in [0, 1, 63, 64, 65, 200] {
            let mut frame = Frame::default();
            for series in (0..count).map(|number| 3 * number + 1) {
                frame.add(series, Severity::Debug, u64::from(series));
                frame.add_size(series, u64::from(series), Some(300));
            }
            let stored = frame.added_to(&[]);
            let mut visited = Vec::new();
            let blocks = scan(&stored, |id, amount| visited.push((id, *amount)));
            assert_eq!(visited, Vec::from_iter(amounts(&stored)));
            assert_eq!(blocks.len(), visited.len().div_ceil(BLOCK_SERIES));
            for (block, expected) in blocks.iter().zip(visited.chunks(BLOCK_SERIES)) {
                assert_eq!(Vec::from_iter(block.amounts()), expected);
                assert_eq!(block.ids, expected[0].0..=expected[expected.len() - 1].0);
            }
        }
    }
}
