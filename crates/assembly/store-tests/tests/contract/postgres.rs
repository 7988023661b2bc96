//! Reruns the contract tests on PostgreSQL, and tests what is specific to a shared database.

mod cluster;
mod connection;
mod projects;
mod schema;

use std::process::Command;

use fleet_store::Store;
use model::WallTime;
use store::{OpenOptions, StoreError};
use testkit::Postgres;

use super::fixture::NOW;

fn try_open(url: &str) -> Result<Store, StoreError> {
    let options = OpenOptions::serve(std::env::temp_dir().join("unused.db"), "test");
    Store::open(OpenOptions { database_url: Some(url.to_owned()), ..options }, WallTime(NOW.0))
}

/// An error with its causes.
fn error_chain(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {}", error_chain(source)))
}

/// Uses one server with a schema per test; nextest would start one server per test.
#[test]
#[ignore = "needs PostgreSQL"]
fn every_other_contract_test_passes_on_postgresql() {
    let postgres = Postgres::start();
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--skip", "postgres::", "--test-threads", "2"])
        .env(testkit::postgres::POSTGRES_URL_ENV, postgres.socket_url())
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    let schemas: u32 =
        postgres.psql("SELECT count(*) FROM pg_tables WHERE tablename = 'agent'").parse().unwrap();
    assert!(schemas > 70, "only {schemas} tests used PostgreSQL");
}
