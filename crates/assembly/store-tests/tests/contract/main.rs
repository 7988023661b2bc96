//! Contract tests that every database backend must pass. Each test opens its own SQLite database through `fixture::open`,
//! and one test in `postgres` reruns all the others on PostgreSQL. SQLite-specific tests are in `tests/sqlite`.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on has failed")]

mod accounts;
mod agents;
mod api_tokens;
mod assignments;
mod audit;
mod batches;
mod blobs;
mod charts;
mod configs;
mod credentials;
mod enrolment;
mod fixture;
mod hosts;
mod idempotency;
mod labels;
mod lists;
mod odd_text;
mod outbox;
mod postgres;
mod projects;
mod releases;
mod replacement;
mod samples;
mod selectors;
mod trash;
mod views;
