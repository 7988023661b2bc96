//! Numbering of desired states. A generation counts within an epoch, and an epoch is one history of one store. Epochs
//! are compared for equality only (R31).

use crate::message::Hello;

/// Identifies a desired state by epoch and generation.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct StateVersion {
    pub epoch: String,
    /// 0 before the first state.
    pub generation: u64,
}

impl StateVersion {
    pub fn new(epoch: impl Into<String>, generation: u64) -> Self {
        Self { epoch: epoch.into(), generation }
    }
}

/// How the version in a host's `hello` relates to the stored version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncStatus {
    /// The host has applied nothing, or a state of another epoch. Its first state is sent for adoption (R32).
    OtherEpoch,
    /// The host is at or behind the stored generation.
    Known,
    /// The host applied a generation that the store never issued, so the store was rolled back. This requires a new
    /// epoch with adoption (R26); continuing would give two states the same generation.
    Ahead,
}

impl Hello {
    /// Returns the last applied version, or `None` if the host is new or lost its cache.
    pub fn applied(&self) -> Option<StateVersion> {
        self.epoch.as_ref().map(|epoch| StateVersion::new(epoch.clone(), self.generation))
    }
}

/// Compares a host's applied version with the stored one.
pub fn sync_status(stored: &StateVersion, applied: Option<&StateVersion>) -> SyncStatus {
    match applied {
        Some(applied) if applied.epoch != stored.epoch => SyncStatus::OtherEpoch,
        Some(applied) if applied.generation > stored.generation => SyncStatus::Ahead,
        Some(_) => SyncStatus::Known,
        None => SyncStatus::OtherEpoch,
    }
}

/// Returns the next generation of an epoch, above both the stored one and the one the host applied in that epoch
/// (CONNECT-4). Persist it before sending the state. Returns `None` if the epoch's generations are exhausted.
pub fn next_generation(stored: &StateVersion, applied: Option<&StateVersion>) -> Option<u64> {
    let applied =
        applied.filter(|applied| applied.epoch == stored.epoch).map_or(0, |version| version.generation);
    // Readers that parse numbers as floating point lose precision above 2^53 - 1.
    stored.generation.max(applied).checked_add(1).filter(|next| *next < 1 << 53)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_generation_exceeds_stored_and_applied() {
        let stored = StateVersion::new("a", 7);
        assert_eq!(next_generation(&stored, None), Some(8));
        assert_eq!(next_generation(&stored, Some(&StateVersion::new("a", 9))), Some(10));
        assert_eq!(next_generation(&stored, Some(&StateVersion::new("b", 900))), Some(8));
        assert_eq!(next_generation(&StateVersion::new("a", (1 << 53) - 1), None), None);
    }
}
