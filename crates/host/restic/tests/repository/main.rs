//! Backups, restores and prunes on a storage in memory.
#![allow(clippy::unwrap_used, reason = "test helpers")]

mod changes;
mod files;
mod fixture;
mod interruptions;
