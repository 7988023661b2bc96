//! Copying a SQLite file to PostgreSQL and back.

use std::path::Path;

use fleet_store::Store;
use model::WallTime;
use rusqlite::Connection;
use store::{OpenOptions, StoreError};
use testkit::Postgres;
use testkit::postgres::schema_url;

use super::fixture::{NOW, credential, enrolment, open, options, uid};
use super::schema::RELEASED;

fn on_postgres(directory: &Path, url: &str) -> Store {
    Store::open(OpenOptions { database_url: Some(url.to_owned()), ..options(directory) }, WallTime(NOW.0))
        .unwrap()
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn every_released_schema_is_imported_and_its_backup_opens_as_sqlite() {
    let postgres = Postgres::start();
    for (version, dump) in RELEASED {
        let (source, restored) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let file = source.path().join("muster.db");
        Connection::open(&file).unwrap().execute_batch(dump).unwrap();
        let before = std::fs::read(&file).unwrap();
        let url = schema_url(&postgres.url(), &format!("v{version}"));
        let mut reported = Vec::new();
        let counts =
            store::import(&file, &url, |table, rows| reported.push((table.to_owned(), rows))).unwrap();
        assert!(
            counts.contains(&("agent".to_owned(), 1)) && counts == reported,
            "schema {version}: {counts:?}"
        );
        assert!(std::fs::read(&file).unwrap() == before && source.path().read_dir().unwrap().count() == 1);

        let postgres_store = on_postgres(source.path(), &url);
        assert_eq!(postgres_store.members().await.unwrap().len(), 1, "the source's epoch is evicted");
        let token = credential(&postgres_store, "after the import").await;
        postgres_store.enrol(vec![enrolment(&postgres_store, token, 77)]).await.unwrap();
        postgres_store.backup(restored.path().join("muster.db")).await.unwrap();
        let sqlite_store = open(restored.path());
        assert_eq!(
            sqlite_store.get_agent(uid(1)).await.unwrap(),
            postgres_store.get_agent(uid(1)).await.unwrap()
        );
        assert_eq!(sqlite_store.assignments().await.unwrap(), postgres_store.assignments().await.unwrap());
        assert_eq!(sqlite_store.agent_counts().await.unwrap().total, 2);
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_import_is_all_or_nothing_and_ids_of_deleted_rows_stay_unused() {
    let (postgres, source) = (Postgres::start(), tempfile::tempdir().unwrap());
    let (file, url) = (source.path().join("muster.db"), postgres.url());
    let import = || store::import(&file, &url, |_, _| {});
    let running = open(source.path());
    assert!(matches!(import(), Err(StoreError::InUse { .. })));
    running.close();
    let change = |sql| Connection::open(&file).unwrap().execute_batch(sql).unwrap();
    change("INSERT INTO config (id, name, description, created_at, version) VALUES (41, 'c', '', 'noon', 1)");
    let error = format!("{:?}", import().unwrap_err());
    assert!(error.contains("cannot copy table config"), "{error}");
    assert_eq!(store::inspect(&url).unwrap().schema, 0);

    change("DELETE FROM config");
    import().unwrap();
    assert!(matches!(import(), Err(StoreError::NotEmpty { .. })));
    let copy = source.path().join("copy.db");
    on_postgres(source.path(), &url).backup(&copy).await.unwrap();
    let insert =
        "INSERT INTO config (name, description, created_at, version) VALUES ('d', '', 0, 1) RETURNING id";
    assert_eq!(postgres.psql(insert), "42");
    assert_eq!(Connection::open(copy).unwrap().query_row(insert, [], |row| row.get(0)), Ok(42));
}
