//! What Go and Rust apps share: the image around the binaries, and the databases and files that their sources name.

use super::variables::{self, Read};
use super::{Sources, storage};
use crate::databases::DATA;
use crate::dockerfile::{APP, Dockerfile};
use crate::plan::Plan;
use crate::repo::Repo;
use crate::{DatabaseValue, Engine, Reason, Stop, Value, procfile};

/// The stage that leaves the binaries in [`BINARIES`], among the app's files.
pub(crate) const STAGE: &str = "compile";
pub(crate) const BINARIES: &str = "/app/bin";
/// The release of Debian that both stages use, so that their C libraries match.
pub(crate) const DEBIAN: &str = "trixie";
const MIGRATION_DIRECTORIES: &[&str] = &["migrations", "db/migrations", "sql/migrations", "sql/schema"];
/// Variables that make an app migrate its database when it starts.
const MIGRATION_SWITCHES: &[&str] = &["RUN_MIGRATIONS", "AUTO_MIGRATE"];
const SETTINGS_ENDINGS: &[&str] = &[".yaml", ".yml", ".toml"];

/// The last stage. It has the repository's files too, because templates and static files are often read at run time.
pub(crate) fn image(dockerfile: &mut Dockerfile, libraries: &[&'static str]) {
    let packages: Vec<&'static str> = ["ca-certificates"].iter().chain(libraries).copied().collect();
    dockerfile.stage(&format!("debian:{DEBIAN}-slim"), "app").apt_install(&packages);
    dockerfile.workdir(APP).copy_from(STAGE, APP, APP).prepend_path(BINARIES).env("HOME", "/tmp");
}

/// The files with the app's own settings.
pub(crate) fn settings_files(repo: &Repo<'_>) -> Vec<String> {
    let is_settings = |path: &String| {
        let is_other = ["test", "example", "sample", "dev", "local"].iter().any(|word| path.contains(word));
        !is_other && ["config", "settings"].iter().any(|word| path.starts_with(word))
    };
    let files = repo.find("", 1, |name| SETTINGS_ENDINGS.iter().any(|ending| name.ends_with(ending)));
    files.into_iter().filter(is_settings).collect()
}

/// `drivers` are the app's database clients, the preferred first. `None` stands for SQLite.
pub(crate) fn add_data(
    repo: &Repo<'_>,
    sources: &Sources,
    drivers: &[(&str, Option<Engine>)],
    plan: &mut Plan,
) -> Result<(), Stop> {
    let reads = variables::named_in(repo, sources);
    let has_sqlite = drivers.iter().any(|(_, engine)| engine.is_none());
    let mut has_server = false;
    for (driver, engine) in drivers {
        let Some(engine) = *engine else { continue };
        let is_sql = matches!(engine, Engine::Postgres | Engine::Mysql);
        let is_optional = has_sqlite || !is_sql;
        if (is_sql && has_server) || (is_optional && !variables::reaches(&reads, engine)) {
            continue;
        }
        has_server |= is_sql;
        plan.app.add_database(engine, Reason::dependency(*driver));
        variables::connect(&mut plan.app, &reads, engine, &DatabaseValue::Url);
    }
    storage::keep_written(repo, plan, sources);
    if has_sqlite && !has_server {
        keep_sqlite(repo, sources, &reads, plan);
        if plan.app.volumes.is_empty() {
            plan.app.unkept_data = Some(Reason::dependency("SQLite"));
        }
    }
    for read in reads.iter().filter(|read| MIGRATION_SWITCHES.contains(&read.name.as_str())) {
        plan.app.add_variable(&read.name, Value::Fixed("true".to_owned()), read.reason());
    }
    variables::add_rest(repo, plan, &reads)?;
    plan.writable.push(APP.to_owned());
    if has_server || has_sqlite { require_migration(repo, sources) } else { Ok(()) }
}

fn keep_sqlite(repo: &Repo<'_>, sources: &Sources, reads: &[Read], plan: &mut Plan) {
    for (path, line) in storage::sqlite_files(sources) {
        storage::keep_file(repo, plan, &path, line.reason(repo));
    }
    let is_url =
        |read: &&Read| variables::database_value(&read.name, Engine::Postgres) == Some(DatabaseValue::Url);
    if let Some(read) = reads.iter().find(is_url).filter(|_| plan.app.volumes.is_empty()) {
        // Each driver has its own form of address, so only the directory can be proposed.
        plan.app.add_volume(DATA, read.reason());
        plan.app.add_variable(&read.name, Value::Needed, read.reason());
    }
}

/// An app whose migrations only a developer's tool runs would start, and find no tables.
fn require_migration(repo: &Repo<'_>, sources: &Sources) -> Result<(), Stop> {
    let has_scripts = |directory: &&&str| !repo.find(directory, 1, |name| name.ends_with(".sql")).is_empty();
    let Some(directory) = MIGRATION_DIRECTORIES.iter().find(has_scripts) else { return Ok(()) };
    let migrates = sources.lines().any(|line| line.has_any(&["migrat", "goose.", "schema.sql"]));
    if migrates || procfile::read(repo)?.release.is_some() {
        return Ok(());
    }
    Err(Stop::Missing {
        what: format!("nothing runs the migrations in {}", repo.path(directory)),
        fix: "run them when the app starts, or from a release: line in a Procfile".to_owned(),
    })
}
