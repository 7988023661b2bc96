//! Client calls: host agent upgrades.
