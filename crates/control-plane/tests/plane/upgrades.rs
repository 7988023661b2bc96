//! upgrades.
