//! The schema on PostgreSQL: creation and upgrade guards, parity with SQLite, and validity of every statement.

use std::fmt::Write;
use std::path::Path;

use store::StoreError;
use testkit::Postgres;
use testkit::postgres::{psql, schema_url};

use super::try_open;

#[test]
#[ignore = "needs PostgreSQL"]
fn concurrent_first_starts_get_distinct_epochs_and_unfit_databases_are_refused() {
    let postgres = Postgres::start();
    let url = postgres.url();
    let mut epochs = std::thread::scope(|scope| {
        [(); 3]
            .map(|()| scope.spawn(|| try_open(&url).unwrap().server_epoch().0))
            .map(|it| it.join().unwrap())
    });
    epochs.sort_unstable();
    assert_eq!(epochs, [1, 2, 3]);

    postgres.psql("INSERT INTO migration VALUES (99, '7.1.0', 0, '')");
    assert!(matches!(try_open(&url), Err(StoreError::NewerSchema { found: 99, .. })));
    postgres.psql(
        "DELETE FROM migration WHERE version >= 19; UPDATE server_lease SET renewed_at = renewed_at + 600000",
    );
    assert!(try_open(&url).unwrap_err().to_string().contains("stop all servers first"));

    let other = schema_url(&url, "other");
    psql(&other, "CREATE TABLE cats (name TEXT); CREATE TABLE account (id INT)");
    assert!(try_open(&other).unwrap_err().to_string().contains("\"account\" belongs to another application"));
    psql(&other, "DROP TABLE account");
    assert_eq!(try_open(&other).unwrap().server_epoch().0, 1);

    postgres.psql("CREATE DATABASE latin ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0");
    assert!(try_open(&url.replace("/postgres", "/latin")).unwrap_err().to_string().contains("LATIN1"));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn both_databases_have_the_same_columns_and_postgresql_accepts_every_constant_statement() {
    let postgres = Postgres::start();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("copy.db");
    try_open(&postgres.url()).unwrap().backup(&file).await.unwrap();
    let in_sqlite: String = rusqlite::Connection::open(&file)
        .unwrap()
        .query_row(
            "SELECT group_concat(t.name || '.' || c.name || ' ' || (c.\"notnull\" OR c.pk > 0), ',' ORDER BY t.name, c.cid)
             FROM sqlite_schema t, pragma_table_info(t.name) c WHERE t.type = 'table' AND t.name <> 'sqlite_sequence'",
            [],
            |row| row.get(0),
        )
        .unwrap();
    let in_postgres = postgres.psql(
        "SELECT string_agg(table_name || '.' || column_name || ' ' || (is_nullable = 'NO')::int, ','
             ORDER BY table_name, ordinal_position) FROM information_schema.columns WHERE table_schema = 'public'",
    );
    assert_eq!(in_postgres, in_sqlite);

    let mut statements = Vec::new();
    for store in ["base/store", "fleet/fleet-store", "hosting/hosting-store"] {
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../{store}/src"));
        collect_statements(&sources, &mut statements);
    }
    assert!(statements.len() > 300, "{}", statements.len());
    let mut script = String::new();
    for (number, sql) in statements.iter().enumerate() {
        writeln!(script, "PREPARE s{number} AS {sql};").unwrap();
    }
    postgres.psql(&script);
}

/// Collects the string literals that are complete statements. The contract tests cover those built at run time.
fn collect_statements(path: &Path, statements: &mut Vec<String>) {
    const SQLITE_ONLY: [&str; 6] =
        ["backup.rs", "copy.rs", "migrate.rs", "transfer.rs", "dialect.rs", "tables/tests.rs"];
    if path.is_dir() {
        path.read_dir().unwrap().for_each(|entry| collect_statements(&entry.unwrap().path(), statements));
    } else if !SQLITE_ONLY.iter().any(|name| path.ends_with(name)) {
        // An escaped quote does not end a literal.
        let source = std::fs::read_to_string(path).unwrap().replace("\\\"", "\0");
        let pieces = source.split("#[cfg(test)]").next().unwrap().split('"');
        let is_statement = |text: &&str| match text.split(' ').next() {
            Some("SELECT") => text.contains("FROM"),
            word => matches!(word, Some("INSERT" | "UPDATE" | "DELETE" | "WITH")),
        };
        // A statement that ends in a column name is completed elsewhere.
        let constant = pieces
            .filter(is_statement)
            .filter(|text| !text.contains('{') && !text.ends_with("AND credential_id"));
        let hints = [" NOT INDEXED", " INDEXED BY agent_report_by_status"];
        statements.extend(constant.map(|text| {
            hints
                .iter()
                .fold(text.replace('?', "$").replace("\\\\", "\\").replace('\0', "\""), |text, hint| {
                    text.replace(hint, "")
                })
        }));
    }
}
