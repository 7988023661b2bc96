//! Decides whether a masking job has removed a database's private values, from dumps before and after it. It keeps only
//! hashes of a bounded sample, and its findings name columns, never values.
//!
//! Reading order: [`dump`] reads rows, [`cells`] flattens them, [`names`] and [`shapes`] say what looks private,
//! [`sample`] keeps that, and [`search`] judges the result.

mod cells;
pub(crate) mod dump;
mod fingerprint;
mod names;
mod sample;
mod search;
mod shapes;
#[cfg(test)]
mod tests;

pub(crate) use sample::Sample;
pub(crate) use search::{Search, Verdict};

/// How likely a value is to turn up by chance, which decides how many hits prove a leak.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Kind {
    /// An e-mail address, a bank account, a hash or a token: never.
    Unique,
    /// The same, unless its column holds other numbers that only now and then have a card's checksum.
    Card,
    /// A phone number or the like: among millions of random ones.
    Number,
    /// A full name or a street address: among generated ones.
    Phrase,
    /// A first name or a date of birth: anywhere.
    Word,
}

impl Kind {
    /// Whether a correct mask can write such a value of production's into another row.
    const fn is_common(self) -> bool {
        matches!(self, Self::Phrase | Self::Word)
    }
}
