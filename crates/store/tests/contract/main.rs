//! What every database behind the store must do. Each test opens its own through `world::open`. That is SQLite, and
//! one test in `postgres` runs all the others again on PostgreSQL. What is particular to SQLite is in `tests/sqlite`.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on has failed")]

mod accounts;
mod agents;
mod answers;
mod api_tokens;
mod assignments;
mod audit;
mod batches;
mod charts;
mod configs;
mod credentials;
mod enrolment;
mod hosts;
mod labels;
mod lists;
mod odd_text;
mod postgres;
mod releases;
mod replacement;
mod selectors;
mod views;
mod world;
