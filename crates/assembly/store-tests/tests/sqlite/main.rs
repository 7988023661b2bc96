//! SQLite-specific tests: files, upgrades, backups, crashes and a full disk.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on has failed")]

mod backup;
mod channels;
mod crash;
mod deployment_stages;
mod fixture;
mod import;
mod index;
mod kinds;
mod limits;
mod schema;
