//! Which data the default backup covers, and which it names instead.

use std::collections::BTreeSet;

use hosting_model::hosting::ProjectSnapshot;
use scheduler::storage::{database_service, schedules, without_backup};

use super::running;

#[test]
fn data_is_covered_or_named_and_configuration_is_neither() {
    for (service, covered, named) in [
        ("web data:/srv ./uploads:/app/uploads", "./uploads live, data live", ""),
        ("web ./users.json:/app/users.json", "./users.json live", ""),
        ("web ./app.conf:/app/app.conf ./users.json:/etc/users.json ./site:/srv:ro", "", ""),
        (
            "db image=postgres:17 data:/var/lib/postgresql/data logs:/var/log/postgresql",
            "data dump, logs live",
            "",
        ),
        (
            "db image=postgres:17 data:/var/lib/postgresql/data keys:/etc/postgresql-custom",
            "data dump, keys live",
            "",
        ),
        ("search image=elasticsearch:8 data:/usr/share/elasticsearch/data", "", "data"),
        ("metrics image=prom/prometheus:v3 data:/prometheus", "", "data"),
        ("agent global data:/state", "", "data"),
    ] {
        assert_defaults(&running(&[service]).snapshot, covered, named);
    }
}

fn assert_defaults(snapshot: &ProjectSnapshot, covered: &str, named: &str) {
    let found = schedules(snapshot, &BTreeSet::new());
    let found: Vec<_> =
        found.iter().map(|(name, schedule)| format!("{name} {}", schedule.mode().as_str())).collect();
    let left_out = Vec::from_iter(without_backup(snapshot, &BTreeSet::new()));
    assert_eq!([found.join(", "), left_out.join(", ")], [covered, named], "{:?}", snapshot.releases);
}

const POSTGRES: &str = "db image=postgres:17 data:/var/lib/postgresql/data";

#[test]
fn the_other_files_of_a_database_are_backed_up_as_files() {
    for target in ["/dump", "/backups", "/srv/reports", "/var/lib/postgresql/backups", "/wal_archive"] {
        let snapshot = running(&[&format!("{POSTGRES} more:{target}")]).snapshot;
        assert_defaults(&snapshot, "data dump, more live", "");
        assert_eq!(database_service(&snapshot, "more"), None, "{target}");
    }
    assert_defaults(&running(&[&format!("{POSTGRES} ./out:/dump")]).snapshot, "./out live, data dump", "");
    let listed = running(&[&format!("{POSTGRES} /cache")]).with_anonymous(0);
    assert_defaults(&listed.snapshot, "data dump, db-1:/cache live", "");
    assert_defaults(&running(&[POSTGRES]).with_anonymous(0).snapshot, "data dump", "");
}

#[test]
fn the_live_files_of_a_database_are_in_its_dump_or_named_and_never_copied() {
    let mongo = "db image=mongo:8 data:/data/db more:/data/configdb";
    let mysql = "db image=mysql:8.4 data:/var/lib/mysql command=--innodb_undo_directory=/fast";
    for (service, covered, named) in [
        (mongo.to_owned(), "data dump", ""),
        (format!("{mongo} command=--configsvr"), "", "data, more"),
        (format!("{mysql} more:/fast"), "data dump", ""),
        (format!("{POSTGRES} more:/var/lib/postgresql/data/pg_wal"), "data dump", ""),
        (format!("{POSTGRES} more:/wal"), "data dump", "more"),
        (format!("{POSTGRES} more:/var/lib/postgresql/extra"), "data dump", "more"),
        (format!("{POSTGRES} more:/var/run/postgresql"), "data dump", ""),
        (format!("{POSTGRES} ./site:/docker-entrypoint-initdb.d"), "data dump", ""),
    ] {
        assert_defaults(&running(&[&service]).snapshot, covered, named);
    }
    let mut snapshot = running(&[&format!("{POSTGRES} more:/wal")]).snapshot;
    for release in snapshot.releases.values_mut() {
        release.spec.container.env.insert("POSTGRES_INITDB_WALDIR".to_owned(), "/wal/17".to_owned());
    }
    assert_defaults(&snapshot, "data dump", "");
}
