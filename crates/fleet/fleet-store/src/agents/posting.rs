//! Posting lists for the attribute index: sets of agent IDs in chunks of 4096. A value shared by a whole fleet costs
//! one small row per chunk instead of one per agent, and a selector is a few set operations.

use std::collections::BTreeMap;

use store::error::StoreError;

/// Agent IDs per chunk.
const CHUNK: i64 = 4096;
/// 64-bit words in a chunk's bitmap.
const WORDS: usize = 64;
/// Maximum size of a chunk stored as a list of two-byte offsets. Above it, the bitmap is no larger.
const MAX_LIST: usize = 255;

/// Returns the chunk that contains an ID.
pub(super) const fn chunk_of(id: i64) -> i64 {
    id.div_euclid(CHUNK)
}

/// Members of one chunk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Chunk(Box<[u64; WORDS]>);

impl Chunk {
    pub(super) fn empty() -> Self {
        Self(Box::new([0; WORDS]))
    }

    /// Decodes a chunk: a bitmap if it has a bitmap's length, otherwise a list of little-endian `u16` offsets.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, StoreError> {
        let mut chunk = Self::empty();
        if bytes.len() == WORDS * 8 {
            for (word, bytes) in chunk.0.iter_mut().zip(bytes.as_chunks().0) {
                *word = u64::from_le_bytes(*bytes);
            }
            return Ok(chunk);
        }
        let (members, rest) = bytes.as_chunks();
        for member in members {
            let member = i64::from(u16::from_le_bytes(*member));
            if member >= CHUNK {
                return Err(StoreError::Corrupt("posting list"));
            }
            chunk.insert(member);
        }
        if rest.is_empty() { Ok(chunk) } else { Err(StoreError::Corrupt("posting list")) }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        if self.len() > MAX_LIST {
            return self.0.iter().flat_map(|word| word.to_le_bytes()).collect();
        }
        self.offsets().flat_map(|offset| u16::try_from(offset).unwrap_or(0).to_le_bytes()).collect()
    }

    /// The encoding of a chunk with one member.
    pub(super) fn encode_one(id: i64) -> [u8; 2] {
        u16::try_from(id.rem_euclid(CHUNK)).unwrap_or(0).to_le_bytes()
    }

    pub(super) fn insert(&mut self, id: i64) {
        let (word, bit) = bit_position(id);
        self.0[word] |= bit;
    }

    pub(super) fn remove(&mut self, id: i64) {
        let (word, bit) = bit_position(id);
        self.0[word] &= !bit;
    }

    fn contains(&self, id: i64) -> bool {
        let (word, bit) = bit_position(id);
        self.0[word] & bit != 0
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(|word| *word == 0)
    }

    fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    /// Returns the members as offsets from the chunk's first ID.
    pub(super) fn offsets(&self) -> impl Iterator<Item = i64> {
        (0i64..).zip(self.0.iter()).flat_map(|(index, word)| {
            let mut rest = *word;
            std::iter::from_fn(move || {
                let bit = (rest != 0).then(|| i64::from(rest.trailing_zeros()))?;
                rest &= rest - 1;
                Some(index * 64 + bit)
            })
        })
    }

    /// Returns the members' IDs, given the chunk's number.
    pub(super) fn members(&self, number: i64) -> impl Iterator<Item = i64> {
        self.offsets().map(move |offset| number * CHUNK + offset)
    }

    fn combine(&mut self, other: &Self, with: impl Fn(u64, u64) -> u64) {
        self.0.iter_mut().zip(other.0.iter()).for_each(|(own, other)| *own = with(*own, *other));
    }
}

/// Returns the word index and bit mask of an ID within its chunk.
const fn bit_position(id: i64) -> (usize, u64) {
    let offset = id.rem_euclid(CHUNK) as usize;
    (offset / 64, 1 << (offset % 64))
}

/// A set of agent IDs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct IdSet(BTreeMap<i64, Chunk>);

impl IdSet {
    /// Adds the members of a chunk.
    pub(super) fn add(&mut self, number: i64, chunk: Chunk) {
        match self.0.get_mut(&number) {
            Some(own) => own.combine(&chunk, |own, other| own | other),
            None => {
                self.0.insert(number, chunk);
            }
        }
    }

    pub(super) fn insert(&mut self, id: i64) {
        self.0.entry(chunk_of(id)).or_insert_with(Chunk::empty).insert(id);
    }

    pub(super) fn intersect(&mut self, other: &Self) {
        self.0.retain(|number, own| {
            other.0.get(number).is_some_and(|other| {
                own.combine(other, |own, other| own & other);
                true
            })
        });
    }

    pub(super) fn subtract(&mut self, other: &Self) {
        for (number, own) in &mut self.0 {
            if let Some(other) = other.0.get(number) {
                own.combine(other, |own, other| own & !other);
            }
        }
    }

    pub(super) fn union(&mut self, other: Self) {
        other.0.into_iter().for_each(|(number, chunk)| self.add(number, chunk));
    }

    pub(super) fn contains(&self, id: i64) -> bool {
        self.0.get(&chunk_of(id)).is_some_and(|chunk| chunk.contains(id))
    }

    pub(super) fn len(&self) -> usize {
        self.0.values().map(Chunk::len).sum()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = i64> {
        self.0.iter().flat_map(|(number, chunk)| chunk.members(*number))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn set(ids: &[i64]) -> IdSet {
        let mut set = IdSet::default();
        for id in ids {
            let mut chunk = Chunk::empty();
            chunk.insert(*id);
            set.add(chunk_of(*id), chunk);
        }
        set
    }

    proptest! {
        #[test]
        fn chunk_round_trips_at_any_size(ids in prop::collection::btree_set(0..CHUNK, 0..600)) {
            let mut chunk = Chunk::empty();
            ids.iter().for_each(|id| chunk.insert(*id + 3 * CHUNK));
            let bytes = chunk.encode();
            prop_assert!(bytes.len() <= 512);
            prop_assert_eq!(Chunk::decode(&bytes).unwrap(), chunk.clone());
            prop_assert_eq!(chunk.offsets().collect::<Vec<_>>(), ids.iter().copied().collect::<Vec<_>>());
            ids.iter().for_each(|id| chunk.remove(*id));
            prop_assert!(chunk.is_empty());
        }

        #[test]
        fn set_operations_match_btree_set(
            a in prop::collection::btree_set(0..20_000i64, 0..40),
            b in prop::collection::btree_set(0..20_000i64, 0..40),
        ) {
            let members = |set: &IdSet| set.iter().collect::<Vec<_>>();
            let list = |ids: &std::collections::BTreeSet<i64>| ids.iter().copied().collect::<Vec<_>>();
            let (x, y) = (set(&list(&a)), set(&list(&b)));
            prop_assert_eq!((members(&x), x.len()), (list(&a), a.len()));
            let mut both = x.clone();
            both.intersect(&y);
            prop_assert_eq!(members(&both), a.intersection(&b).copied().collect::<Vec<_>>());
            let mut either = x.clone();
            either.union(y.clone());
            prop_assert_eq!(members(&either), a.union(&b).copied().collect::<Vec<_>>());
            let mut only = x;
            only.subtract(&y);
            prop_assert_eq!(members(&only), a.difference(&b).copied().collect::<Vec<_>>());
            prop_assert!(a.iter().all(|id| y.contains(*id) == b.contains(id)));
        }
    }

    #[test]
    fn malformed_chunk_is_rejected() {
        assert!(Chunk::decode(&[1]).is_err());
        assert!(Chunk::decode(&[0, 0x10]).is_err());
        assert_eq!(Chunk::decode(&Chunk::encode_one(4097)).unwrap().offsets().collect::<Vec<_>>(), [1]);
    }
}
