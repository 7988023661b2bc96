//! A session's cached copy of a sub-message. Small ones are cached in full, and large ones only by hash, since their
//! content belongs in a store rather than in memory.

use crate::hash::{Sha256Bytes, sha256};

/// Maximum size in bytes of a sub-message that is cached in full. A description with a dozen attributes takes about
/// 700.
pub const WHOLE_UP_TO: usize = 1536;

/// A cached sub-message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kept {
    /// The bytes as the agent encoded them, including unknown fields.
    Whole(Box<[u8]>),
    /// The hash of the encoded bytes.
    Digest(Box<Sha256Bytes>),
}

impl Kept {
    /// Caches an encoded sub-message: in full if `whole` is set and it is small enough, otherwise by hash.
    pub fn of(bytes: &[u8], whole: bool) -> Self {
        if whole && bytes.len() <= WHOLE_UP_TO {
            Self::Whole(bytes.into())
        } else {
            Self::Digest(Box::new(sha256(bytes)))
        }
    }

    /// Whether `bytes` match the cached sub-message.
    pub fn is(&self, bytes: &[u8]) -> bool {
        match self {
            Self::Whole(cached) => **cached == *bytes,
            Self::Digest(digest) => **digest == sha256(bytes),
        }
    }

    /// The bytes, if they are cached in full.
    pub fn whole(&self) -> Option<&[u8]> {
        match self {
            Self::Whole(bytes) => Some(bytes),
            Self::Digest(_) => None,
        }
    }
}
