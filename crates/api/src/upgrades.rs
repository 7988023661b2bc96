//! Host agent upgrades.
