//! Hashes of values that ignore case and punctuation, and the search for many such values in a text.

use std::collections::HashMap;

/// Only the beginning of a longer value counts.
const MAX_CHARS: usize = 512;
/// The length of the prefix by which a search gives up early.
const HEAD_CHARS: usize = 6;
/// From here on, scripts put no spaces between words.
const FIRST_UNSPACED: char = '\u{2e80}';

#[derive(Debug, Clone, Copy)]
pub(super) struct Fingerprint {
    pub(super) hash: u64,
    head: u64,
    /// How many letters and digits it covers.
    pub(super) chars: usize,
}

impl Fingerprint {
    const EMPTY: Self = Self { hash: 0, head: 0, chars: 0 };

    pub(super) fn of(text: &str) -> Self {
        let mut fingerprint = Self::EMPTY;
        for character in text.chars().filter(|character| is_significant(*character)).take(MAX_CHARS) {
            fingerprint.push(character);
        }
        fingerprint
    }

    /// A sample keeps the smallest hashes, so they must be uniform.
    fn push(&mut self, character: char) {
        let lowercase = character.to_lowercase().next().unwrap_or(character);
        let mixed = (self.hash ^ u64::from(lowercase)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.hash = (mixed ^ (mixed >> 32)).wrapping_mul(0xd6e8_feb8_6659_fd93);
        self.chars += 1;
        if self.chars <= HEAD_CHARS {
            self.head = self.hash;
        }
    }
}

fn is_significant(character: char) -> bool {
    character.is_alphanumeric() || character == '@'
}

/// Whether a character forms one word with its neighbours.
pub(super) fn is_in_word(character: char) -> bool {
    is_significant(character) && character < FIRST_UNSPACED
}

/// Values to search for, each with a `T`.
pub(super) struct Index<T> {
    values: HashMap<u64, T>,
    /// The length of the longest value with each head.
    longest: HashMap<u64, usize>,
}

impl<T: Copy> Index<T> {
    pub(super) fn new() -> Self {
        Self { values: HashMap::new(), longest: HashMap::new() }
    }

    /// The first entry for a value stays.
    pub(super) fn insert(&mut self, value: Fingerprint, entry: T) {
        self.values.entry(value.hash).or_insert(entry);
        let longest = self.longest.entry(value.head).or_default();
        *longest = value.chars.max(*longest);
    }

    pub(super) fn get(&self, hash: u64) -> Option<T> {
        self.values.get(&hash).copied()
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = (u64, T)> {
        self.values.iter().map(|(hash, entry)| (*hash, *entry))
    }

    /// Calls `found` for each value that is a run of whole words in `text`.
    pub(super) fn find_in(&self, text: &str, mut found: impl FnMut(u64, T)) {
        let mut previous = ' ';
        for (start, character) in text.char_indices() {
            if is_significant(character) && !(is_in_word(previous) && is_in_word(character)) {
                self.find_at_start(&text[start..], &mut found);
            }
            previous = character;
        }
    }

    fn find_at_start(&self, text: &str, found: &mut impl FnMut(u64, T)) {
        let mut prefix = Fingerprint::EMPTY;
        let mut limit = HEAD_CHARS;
        let mut characters = text.chars().peekable();
        while let Some(character) = characters.next() {
            if !is_significant(character) {
                continue;
            }
            prefix.push(character);
            let ends_word = !is_in_word(character) || !characters.peek().copied().is_some_and(is_in_word);
            if (ends_word || prefix.chars == MAX_CHARS)
                && let Some(entry) = self.get(prefix.hash)
            {
                found(prefix.hash, entry);
            }
            if prefix.chars == HEAD_CHARS {
                limit = self.longest.get(&prefix.head).copied().unwrap_or_default();
            }
            if prefix.chars >= limit {
                return;
            }
        }
    }
}
