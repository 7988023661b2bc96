//! PostgreSQL, and the images of its extensions. [`wal`] has its continuous backups.

pub mod wal;

use super::profile::{Profile, Upgrades};
use super::server::version_number;
use super::{AppDatabase, Engine, options};
use crate::ContainerSpec;

pub(super) const PROFILE: Profile = Profile {
    images: &["pgautoupgrade", "pgvecto", "pgvector", "postgis", "postgres", "postgresql", "timescaledb"],
    companion_words: &["postgres-meta", "postgres-operator"],
    version_in_tag,
    version_variable: Some("PG_MAJOR"),
    own_directories: &["/var/lib/postgresql/data", "/bitnami/postgresql/data", "/var/lib/pgsql/data"],
    other_directories: &["/home/postgres/pgdata/data"],
    versioned_directory,
    data_roots: &["/bitnami/postgresql", "/var/lib/pgsql", "/var/lib/postgresql"],
    directory_variable: Some("PGDATA"),
    credential_variables: &[
        "POSTGRES_USER",
        "POSTGRES_PASSWORD",
        "POSTGRESQL_USERNAME",
        "POSTGRESQL_PASSWORD",
    ],
    images_without_reload: &["timescaledb"],
    continuous_since: Some(13),
    continuous_obstacle,
    upgrades: Some(Upgrades {
        has_minor_series: |major| major < 10,
        is_in_place: |_, _, new| new.image.repository().contains("pgautoupgrade"),
        advice: |_| None,
    }),
    app: Some(AppDatabase {
        engine: Engine::Postgres,
        service_keys: APP_SERVICE,
        url_variable: "DATABASE_URL",
        url: "postgresql://app:PASSWORD@postgres:5432/app",
        jdbc_url: Some("jdbc:postgresql://postgres:5432/app"),
        port: 5432,
        user: "app",
        database: "app",
    }),
    ..Profile::new("PostgreSQL", "postgres", include_str!("postgres.sh"), image_volume)
};

// The check connects over TCP, because the temporary server that sets up a new volume listens only on its socket.
const APP_SERVICE: &str = r#"    image: postgres:18
    environment:
      POSTGRES_USER: app
      POSTGRES_DB: app
      POSTGRES_PASSWORD_FILE: /run/secrets/postgres-password
    volumes: ["postgres-data:/var/lib/postgresql"]
    healthcheck:
      test: pg_isready -q -h 127.0.0.1 -U app -d app
"#;

fn image_volume(major: Option<u32>) -> &'static str {
    match major {
        Some(18..) => "/var/lib/postgresql",
        _ => "/var/lib/postgresql/data",
    }
}

/// The official images have used `/var/lib/postgresql/MAJOR/docker` since version 18.
fn versioned_directory(mount_point: &str, major: Option<u32>) -> Option<String> {
    let rest = mount_point.trim_end_matches('/').strip_prefix("/var/lib/postgresql/")?;
    let mounted: u32 = rest.strip_suffix("/docker").unwrap_or(rest).parse().ok()?;
    let is_own = mounted >= 18 && major.is_none_or(|major| major == mounted);
    is_own.then(|| format!("/var/lib/postgresql/{mounted}/docker"))
}

fn continuous_obstacle(container: &ContainerSpec) -> Option<&'static str> {
    // Bitnami's image takes the level from a variable.
    let wal_level = setting(container, "wal_level")
        .or_else(|| container.env.get("POSTGRESQL_WAL_LEVEL").map(String::as_str));
    if wal_level.is_some_and(|level| level.eq_ignore_ascii_case("minimal")) {
        return Some("wal_level=minimal");
    }
    (setting(container, "max_wal_senders") == Some("0")).then_some("max_wal_senders=0")
}

/// The last value that a command gives a parameter, as in `-c wal_level=x`, `-cwal_level=x` or `--wal-level=x`.
fn setting<'a>(container: &'a ContainerSpec, parameter: &str) -> Option<&'a str> {
    const QUOTES: [char; 2] = ['"', '\''];
    let mut last = None;
    for word in options::arguments(container).flat_map(str::split_whitespace) {
        let Some((option, value)) = word.split_once('=') else { continue };
        let name = option.trim_start_matches(QUOTES).trim_start_matches("--").trim_start_matches("-c");
        if name.replace('-', "_").eq_ignore_ascii_case(parameter) {
            last = Some(value.trim_matches(QUOTES));
        }
    }
    last
}

/// Reads tags such as `17.2-alpine`, `17-3.5`, `0.8.0-pg17` and `postgres-15`.
fn version_in_tag<'a>(image: &str, tag: &'a str) -> Option<&'a str> {
    for name in ["pg", "postgres", "postgresql"] {
        for (start, _) in tag.match_indices(name) {
            let rest = tag[start + name.len()..].trim_start_matches('-');
            if is_server_version(rest) {
                return Some(rest);
            }
        }
    }
    // An extension's image has its own version first.
    let is_extension = image.starts_with("pgvecto") || image.starts_with("timescaledb");
    (!is_extension && is_server_version(tag)).then_some(tag)
}

/// Other numbers are dates, or the versions of an app that publishes its own `postgres` image.
fn is_server_version(text: &str) -> bool {
    version_number(text, 0).is_some_and(|major| (8..100).contains(&major))
}

/// The major version that a tag such as `3-pg17` names, in an image of any name.
pub(super) fn named_major(tag: &str) -> Option<u32> {
    tag.split(['-', '.']).find_map(|part| part.strip_prefix("pg")?.parse().ok())
}
