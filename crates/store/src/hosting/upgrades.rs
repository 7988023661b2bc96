//! Storage of upgrades.
