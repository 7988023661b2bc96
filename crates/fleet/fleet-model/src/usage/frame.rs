//! The counts of all series of a dimension in one step of time. A table over any number of series therefore reads one
//! row for each step, and a flush writes one.
//!
//! The stored form is pairs of LEB128 numbers: the distance from the previous key, and the records. A key is a series'
//! ID times eight, plus the severity.

use std::collections::BTreeMap;

use super::Severity;
use super::catalog::SeriesId;

const KEYS_PER_SERIES: u64 = 8;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Frame(BTreeMap<u64, u64>);

impl Frame {
    pub fn add(&mut self, series: SeriesId, severity: Severity, records: u64) {
        if records > 0 {
            let total = self.0.entry(u64::from(series) * KEYS_PER_SERIES + severity as u64).or_default();
            *total = total.saturating_add(records);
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

/// The entries of a stored frame, up to any damage.
pub fn entries(stored: &[u8]) -> impl Iterator<Item = (SeriesId, Severity, u64)> {
    pairs(stored).map_while(|(key, records)| {
        let severity = Severity::ALL.get((key % KEYS_PER_SERIES) as usize)?;
        Some((SeriesId::try_from(key / KEYS_PER_SERIES).ok()?, *severity, records))
    })
}

pub(super) fn pairs(mut bytes: &[u8]) -> impl Iterator<Item = (u64, u64)> {
    let mut key = 0u64;
    std::iter::from_fn(move || {
        key = key.checked_add(read(&mut bytes)?)?;
        Some((key, read(&mut bytes)?))
    })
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
}
