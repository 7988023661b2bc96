//! Recognition of databases, and the options that their commands take from the container.

use super::*;
use crate::ContainerSpec;
use crate::service::{Mount, MountSource};

#[test]
fn a_database_is_known_by_its_image_or_its_directory_and_its_tools_are_not() {
    for (image, target, expected) in [
        ("docker.io/library/postgres:17-alpine", "/pgdata", true),
        ("localhost:5000/mirror/mariadb@sha256:00", "/data", true),
        ("docker.io/library/mongo:8", "/data/db", true),
        ("docker.io/library/redis:7", "/data", true),
        ("docker.io/timescale/timescaledb-ha:pg17", "/home/postgres/pgdata", true),
        ("mcr.microsoft.com/mssql/server:2022-latest", "/data", true),
        ("registry.example.com/shop/db:3", "/var/lib/postgresql/data", true),
        ("docker.io/library/postgres:17", "/backups", false),
        ("docker.io/library/mysql:8", "/docker-entrypoint-initdb.d", false),
        ("docker.io/library/mongo-express:1", "/data", false),
        ("docker.io/postgrest/postgrest:v12", "/data", false),
        ("docker.io/library/nginx:redis", "/data", false),
    ] {
        assert_eq!(holds_database(image, target), expected, "{image} at {target}");
    }
}

fn container(image: &str, target: &str, command: &[&str]) -> ContainerSpec {
    let source = MountSource::Volume { volume: "data".to_owned(), no_copy: false };
    ContainerSpec {
        mounts: vec![Mount::new(target.to_owned(), source, false)],
        command: Some(command.iter().map(|it| (*it).to_owned()).collect()),
        ..ContainerSpec::new(image.parse().unwrap())
    }
}

#[test]
fn the_version_that_an_image_states_overrides_its_tag() {
    use Engine::{MariaDb, MongoDb, MySql, Postgres};
    for (image, variables, expected) in [
        ("postgres", "PG_MAJOR=18", (Postgres, Some(18), None)),
        ("example.com/postgres:12", "PG_MAJOR=9.6", (Postgres, Some(9), Some(6))),
        ("postgres:17", "PG_MAJOR= APP_VERSION=3.1 MYSQL_VERSION=8.4", (Postgres, Some(17), None)),
        (
            "bitnami/postgresql",
            "BITNAMI_APP_NAME=postgresql APP_VERSION=15.6.0",
            (Postgres, Some(15), Some(6)),
        ),
        ("mysql:8", "MYSQL_VERSION=8.0.40-1.el9", (MySql, Some(8), Some(0))),
        ("example.com/db:3", "MARIADB_VERSION=1:11.4.5+maria~ubu2404", (MariaDb, Some(11), Some(4))),
        ("mongo", "MONGO_VERSION=7.0.12", (MongoDb, Some(7), Some(0))),
    ] {
        let mut reported = std::collections::BTreeMap::new();
        for (name, value) in variables.split(' ').filter_map(|variable| variable.split_once('=')) {
            assert!(host_proto::report::VERSION_VARIABLES.contains(&name));
            reported.insert(name.to_owned(), value.to_owned());
        }
        let found = Database::of(&container(image, "/var/lib/mysql", &[])).unwrap().with_versions(&reported);
        assert_eq!((found.engine, found.major, found.minor), expected, "{image}");
    }
}

#[test]
fn an_anonymous_volume_inside_the_mounted_one_has_the_data_only_before_postgres_18() {
    let targets = ["/var/lib/postgresql", "/var/lib/postgresql/data"];
    for (image, expected) in [("postgres:17", targets[1]), ("postgres:18", targets[0])] {
        let database = Database::of(&container(image, targets[0], &[])).unwrap();
        assert_eq!(database.data_mount(targets.into_iter()), Some(expected), "{image}");
    }
}

#[test]
fn a_mount_at_the_versioned_directory_of_postgres_holds_its_data() {
    for (image, target, holds_data) in [
        ("postgres:18", "/var/lib/postgresql/18/docker", true),
        ("postgres:latest", "/var/lib/postgresql/19/docker/", true),
        ("pgvector/pgvector:pg18", "/var/lib/postgresql/18", true),
        ("example.com/shop-db:3", "/var/lib/postgresql/18/docker", true),
        ("postgres:19", "/var/lib/postgresql/18/docker", false),
        ("postgres:17", "/var/lib/postgresql/17/docker", false),
    ] {
        let database = Database::of(&container(image, target, &[])).unwrap();
        let found = database.data_mount(["/var/lib/postgresql", target].into_iter());
        assert_eq!(found == Some(target), holds_data, "{image} at {target}");
    }
}

#[test]
fn engines_and_versions_are_read_from_stock_images() {
    use Engine::{MariaDb, MongoDb, MySql, Postgres, Redis, Valkey};
    for (image, target, expected) in [
        ("postgres:17.2-alpine3.21", "/x", Some((Postgres, Some(17), Some(2)))),
        ("postgres:18rc1", "/x", Some((Postgres, Some(18), None))),
        ("postgres:alpine3.21", "/x", Some((Postgres, None, None))),
        ("postgis/postgis:17-3.5", "/x", Some((Postgres, Some(17), None))),
        ("pgvector/pgvector:0.8.0-pg16", "/x", Some((Postgres, Some(16), None))),
        ("pgvector/pgvector:0.8.0", "/x", Some((Postgres, None, None))),
        ("bitnami/postgresql:16.4.0-debian-12-r3", "/x", Some((Postgres, Some(16), Some(4)))),
        ("example.com/shop/db:3", "/var/lib/postgresql", Some((Postgres, None, None))),
        ("mysql:8.4", "/x", Some((MySql, Some(8), Some(4)))),
        ("mariadb:lts", "/var/lib/mysql", Some((MariaDb, None, None))),
        ("percona/percona-server-mongodb:7.0", "/x", Some((MongoDb, Some(7), Some(0)))),
        ("redis", "/data", Some((Redis, None, None))),
        ("valkey/valkey:8-alpine", "/data", Some((Valkey, Some(8), None))),
        ("example.com/shop/app:3", "/data", None),
        ("example.com/shop/app:3", "/var/lib", None),
        ("mongo-express:1", "/data/db", None),
        ("prodrigestivill/postgres-backup-local:17", "/var/lib/postgresql/data", None),
    ] {
        let found = Database::of(&container(image, target, &[])).map(|it| (it.engine, it.major, it.minor));
        assert_eq!(found, expected, "{image}");
    }
}

#[test]
fn the_data_is_in_the_innermost_mount_above_the_data_directory() {
    let mut spec = container("postgres:17", "/x", &[]);
    let targets = ["/backups", "/var/lib/postgresql", "/var/lib/postgresql/data", "/pg"];
    let found =
        |spec: &ContainerSpec, count| Database::of(spec).unwrap().data_mount(targets.into_iter().take(count));
    assert_eq!([1, 2, 4].map(|count| found(&spec, count)), [None, Some(targets[1]), Some(targets[2])]);
    spec.env.insert("PGDATA".to_owned(), "/pg/17".to_owned());
    assert_eq!(found(&spec, 4), Some("/pg"));
}

#[test]
fn a_password_in_the_command_stays_text_unless_a_shell_expands_it() {
    let cases: [(&[&str], _); 6] = [
        (&["redis-server", "--requirepass", "a'b $(c)"], r#""a'b "'$(c)'"#),
        (&["redis-server", "--requirepass $x"], "'$x'"),
        (&["sh", "-c", "redis-server --requirepass $PASS --save 1 1"], "$PASS"),
        (
            &["sh", "-c", r#"exec redis-server --requirepass "$(cat "/run/a b")"; true"#],
            r#""$(cat "/run/a b")""#,
        ),
        (&["sh", "-c", "redis-server --requirepass 'open"], ""),
        (&["redis-server"], ""),
    ];
    for (command, expected) in cases {
        let database = Database::of(&container("redis:7", "/data", command)).unwrap();
        assert_eq!(database.variables, format!("port=\npassword={expected}\nconfig=\n"));
    }
}

#[test]
fn only_the_next_series_of_mysql_and_mongodb_is_one_step_away() {
    let series = |(major, minor)| Series { major, minor };
    let mysql = [(5, Some(6)), (5, Some(7)), (8, Some(0)), (8, None), (9, None)];
    assert_eq!(mysql.map(series).map(mysql::upgrade_step), [6, 7, 8, 9, 10]);
    let mongo = [(3, Some(6)), (4, Some(0)), (4, Some(4)), (5, None), (6, Some(0))];
    assert_eq!(mongo.map(series).map(mongodb::upgrade_step), [11, 12, 14, 15, 16]);
}

fn stock(image: &str) -> Database {
    Database::of(&container(image, "/x", &[])).unwrap()
}

#[test]
fn mysql_and_mongodb_upgrade_in_place_only_along_their_supported_paths() {
    for (from, to, expected) in [
        ("mongo:4.2", "mongo:4.4", true),
        ("mongo:4.4", "mongo:5", true),
        ("mongo:6", "mongo:7", true),
        ("mongo:7", "mongo:8.0", true),
        ("mongo:7", "mongo:8", false),
        ("mongo:7.0", "mongo:8.2", false),
        ("mongo:8.0", "mongo:8.3", true),
        ("mongo:8.2", "mongo:8.3", true),
        ("mongo:8.2", "mongo:9.0", false),
        ("mysql:5.7", "mysql:8", false),
        ("mysql:8.3", "mysql:9.0", false),
        ("mysql:8.4", "mysql:9.7", true),
        ("mysql:8.4", "mysql:26.7", false),
        ("mysql:9.4", "mysql:9.7", true),
        ("mysql:9.4", "mysql:26.7", false),
        ("mysql:9.7", "mysql:9.4", false),
        ("mysql:9.7", "mysql:26.7", true),
    ] {
        let [old, new] = [from, to].map(|image| Series::of(&stock(image)).unwrap());
        assert!(old.differs_from(new), "{from} to {to}");
        let is_in_place = stock(to).engine.upgrades_in_place(old, new, &container(to, "/x", &[]));
        assert_eq!(is_in_place, expected, "{from} to {to}");
    }
}

#[test]
fn a_change_of_the_c_library_is_never_guessed() {
    let digest = format!("postgres@sha256:{}", "0".repeat(64));
    for (from, to, corrupts_indexes) in [
        ("postgres:16-alpine", "postgres:16", Some(true)),
        ("postgres:16-alpine3.21", "pgvector/pgvector:pg16", Some(true)),
        ("postgis/postgis:16-3.5-alpine", "public.ecr.aws/docker/library/postgres:16.4", Some(true)),
        ("postgres:16", "timescale/timescaledb:latest-pg16", Some(true)),
        ("postgres:11-stretch", "postgres:11-bullseye", Some(true)),
        ("postgres:16-bullseye", "postgres:16-trixie", Some(false)),
        ("postgres:16", "postgres:16-trixie", None),
        ("postgres:16", "timescale/timescaledb-ha:pg16", None),
        ("postgres:16-alpine", "timescale/timescaledb:latest-pg16", None),
        ("postgres:16-alpine", "example.com/postgres:16", None),
        ("postgres:16-alpine", "postgres:16-custom", None),
        ("postgres:16-alpine", digest.as_str(), None),
        ("redis:7-alpine", "redis:7-bookworm", None),
    ] {
        for (old, new) in [(from, to), (to, from)] {
            let change = LibcChange::between(&stock(old), &stock(new));
            assert_eq!(change.map(LibcChange::corrupts_indexes), corrupts_indexes, "{old} to {new}");
        }
    }
}

#[test]
fn an_image_built_from_an_official_one_states_its_c_library() {
    use super::libc::Libc;
    for (variables, expected) in [
        ("PG_VERSION=16.2-1.pgdg120+2", Some(Libc::Debian(12))),
        ("PG_VERSION=16.10-1.pgdg13+1", Some(Libc::Debian(13))),
        ("PG_VERSION=16.3 DOCKER_PG_LLVM_DEPS=llvm15-dev", Some(Libc::Musl)),
        ("PG_VERSION=16.3", None),
    ] {
        let pairs = variables.split(' ').filter_map(|variable| variable.split_once('='));
        let reported = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        assert_eq!(stock("example.com/postgres:16").with_versions(&reported).libc, expected, "{variables}");
    }
}

#[test]
fn an_upgrade_from_mysql_8_names_the_plugin_that_ends() {
    let advice = |image| Engine::MySql.upgrade_advice(Series::of(&stock(image)).unwrap());
    assert!(advice("mysql:8.0").unwrap().contains("mysql_native_password"));
    assert_eq!(advice("mysql:5.7"), None);
}

#[test]
fn redis_and_valkey_read_only_their_own_and_shared_earlier_formats() {
    for (from, to, is_unreadable) in [
        ("redis:7.4", "valkey:8", true),
        ("redis:7", "valkey:9", true),
        ("redis:latest", "valkey:latest", true),
        ("redis:8", "redis:7.2", true),
        ("valkey:9", "valkey:8", true),
        ("valkey:9", "redis:8", true),
        ("redis:7.2", "valkey:9", false),
        ("redis:8.2", "redis:7.4", false),
        ("redis:8.6", "redis:8", false),
        ("redis:8.8", "redis:8.6", true),
        ("redis:custom", "redis:6", false),
        ("valkey:8", "redis:7", false),
    ] {
        assert_eq!(rdb::is_unreadable(&stock(from), &stock(to)), is_unreadable, "{from} to {to}");
    }
}

#[test]
fn a_series_after_the_known_ones_may_have_a_format_of_its_own() {
    for (from, to, is_unreadable) in [
        ("redis:8.10", "redis:8.8", true),
        ("redis:8.40", "redis:8.10", true),
        ("redis:8.42", "redis:8.40", true),
        ("redis:12.0", "redis:8", true),
        ("redis:trixie", "redis:8.10", true),
        ("valkey:12.1", "valkey:9.0", true),
        ("redis:8.8", "redis:8.10", false),
        ("redis:8.40.2", "redis:8.40.1-alpine", false),
        ("redis:8.40", "redis:8", false),
        ("redis:8.40", "redis:12.0", false),
        ("valkey:12.1", "valkey:latest", false),
    ] {
        assert_eq!(rdb::is_unreadable(&stock(from), &stock(to)), is_unreadable, "{from} to {to}");
    }
}

#[test]
fn every_engine_is_found_in_its_images_and_has_a_whole_script() {
    for engine in Engine::ALL {
        let profile = engine.profile();
        let volume = (profile.image_volume)(None);
        assert!(!profile.images.is_empty(), "{engine:?}");
        for image in profile.images {
            let database = Database::of(&container(image, volume, &[])).unwrap();
            assert_eq!(database.engine, engine);
            assert!(database.is_below(volume) && holds_database(image, volume), "{image}");
        }
        for function in ["connect", "dump", "check"] {
            assert!(profile.script.contains(&format!("\n{function}() ")), "{engine:?} lacks {function}");
        }
        assert!(profile.app.is_none_or(|app| app.engine == engine));
    }
}

#[test]
fn the_images_of_public_compose_files_have_their_engine_and_major_version() {
    for line in include_str!("public_images.txt").lines().filter(|line| !line.starts_with('#')) {
        let (expected, images) = line.split_once(": ").unwrap();
        for image in images.split(' ') {
            let found = match Database::of(&container(image, "/x", &[])) {
                Some(Database { engine, major: Some(major), .. }) => format!("{} {major}", engine.title()),
                Some(database) => database.engine.title().to_owned(),
                None => "Not by name".to_owned(),
            };
            assert_eq!(found, expected, "{image}");
        }
    }
}

#[test]
fn only_a_server_that_may_ignore_its_snapshot_is_tried_before_the_switch() {
    for (image, target, expected) in [
        ("redis:7", "/data", true),
        ("valkey/valkey:9", "/data/", true),
        ("bitnami/redis:7.4", "/bitnami/redis", false),
        ("postgres:17", "/var/lib/postgresql/data", false),
    ] {
        let database = Database::of(&container(image, target, &[])).unwrap();
        assert_eq!(database.trial_command(target).is_some(), expected, "{image}");
    }
}

#[test]
fn another_name_for_the_apps_database_is_found_whichever_variable_gives_it() {
    let with = |assignment: &str| {
        let (name, value) = assignment.split_once('=').unwrap();
        ContainerSpec { env: [(name.to_owned(), value.to_owned())].into(), ..container("db", "/data", &[]) }
    };
    for (first, second, expected) in [
        ("POSTGRES_DB=shop", "POSTGRES_DB=staging", Some("POSTGRES_DB")),
        ("POSTGRES_DB=shop", "POSTGRES_USER=shop", None),
        ("MYSQL_DATABASE=shop", "MARIADB_DATABASE=staging", Some("MARIADB_DATABASE")),
        ("MYSQL_DATABASE=shop", "MARIADB_DATABASE=shop", None),
    ] {
        assert_eq!(differing_name(&with(first), &with(second)), expected, "{first}, {second}");
    }
}
