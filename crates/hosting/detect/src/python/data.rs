//! The variables that a Python app reads, and the databases, migrations and workers that its packages imply.

use super::Project;
use super::entry::Entry;
use super::facts::{CLIENTS, DRIVERS, Driver, SQLALCHEMY};
use crate::databases::DATA;
use crate::dockerfile::APP;
use crate::hints::variables::{self, Read};
use crate::hints::{Line, Source, between, literals, storage};
use crate::plan::Plan;
use crate::proposal::is_variable_name;
use crate::repo::{join, split};
use crate::{App, Command, DatabaseValue, Engine, Process, Reason, Stop, Value};

pub(super) fn reads(project: &Project<'_>) -> Vec<Read> {
    let mut reads = Vec::new();
    for source in project.sources.0.iter().filter(|source| source.text.contains("BaseSettings")) {
        reads.extend(settings_fields(project, source));
    }
    // Names that are only keys, as in `app.config["SECRET_KEY"] = "x"`, are no variables.
    let is_read = |line: &str| ["env", "config(", "settings("].iter().any(|word| line.contains(word));
    for source in &project.sources.0 {
        let mut previous = "";
        for line in source.text.lines() {
            let is_argument = previous.trim_end().ends_with('(') && is_read(previous);
            previous = line;
            let value = line.split_once("] = ").map_or(line, |(_, value)| value);
            if !is_argument && !is_read(value) {
                continue;
            }
            for name in literals(value).into_iter().filter(|name| variables::is_upper_name(name)) {
                reads.push(Read::new(project.repo, Line { path: &source.path, text: line }, name, false));
            }
        }
    }
    reads
}

/// The fields of Pydantic's settings classes. One without a default is required.
fn settings_fields(project: &Project<'_>, source: &Source) -> Vec<Read> {
    let prefix =
        source.text.lines().find_map(|line| literals(line.split_once("env_prefix")?.1).first().copied());
    let mut fields = Vec::new();
    let mut is_settings = false;
    for line in source.text.lines() {
        if line.starts_with(char::is_alphabetic) {
            is_settings = between(line, "(", ")").is_some_and(|bases| bases.contains("Settings"));
        }
        let Some((name, rest)) = line.strip_prefix("    ").and_then(|line| line.split_once(':')) else {
            continue;
        };
        let name = name.trim_end();
        if is_settings && is_variable_name(name) && !name.starts_with('_') {
            let name = format!("{}{name}", prefix.unwrap_or_default()).to_ascii_uppercase();
            // A default may follow on a later line, and a nested class has its own.
            let is_open = ["=", "[", "Settings", "Config", "None"].iter().any(|text| rest.contains(text));
            let is_required = !is_open && rest.split_whitespace().count() == 1;
            fields.push(Read::new(project.repo, Line { path: &source.path, text: line }, &name, is_required));
        }
    }
    fields
}

/// A driver for the asynchronous engine wins only where the app makes one.
pub(super) fn driver(project: &Project<'_>) -> Option<&'static Driver> {
    let is_async = project.sources.mention("create_async_engine");
    let drivers = DRIVERS.iter().filter(|driver| project.manifest.has(driver.package));
    drivers.min_by_key(|driver| (driver.engine, driver.is_async != is_async))
}

/// Adds Redis and MongoDB, and Celery's worker.
pub(super) fn add_services(project: &Project<'_>, reads: &[Read], app: &mut App) {
    let sources: Vec<&Source> = project.sources.0.iter().collect();
    let celery = Entry::of_class(project, &sources, "Celery").filter(|_| project.manifest.has("celery"));
    for (engine, packages) in CLIENTS {
        let Some(package) = project.manifest.first(packages) else { continue };
        let is_broker = *engine == Engine::Redis && (celery.is_some() || runs(app, "rq"));
        if !is_broker && !variables::reaches(reads, *engine) {
            continue;
        }
        app.add_database(*engine, Reason::dependency(package));
        variables::connect(app, reads, *engine, &DatabaseValue::Url);
    }
    // Both programs read these themselves.
    if runs(app, "rq") {
        app.connect(Engine::Redis, "RQ_REDIS_URL", DatabaseValue::Url);
    }
    let Some(celery) = celery else { return };
    let reason = Reason::file(project.repo.path(&celery.file));
    app.connect(Engine::Redis, "CELERY_BROKER_URL", DatabaseValue::Url);
    app.add_variable("CELERY_BROKER_URL", Value::Needed, reason.clone());
    // Celery cannot call a factory.
    if runs(app, "celery") || celery.target().ends_with(')') {
        return;
    }
    let process = |words: &[&str]| Process {
        command: Command::new(["celery", "-A", &celery.module].iter().chain(words).copied()),
        reason: reason.clone(),
    };
    // Its default is a process for each of the host's cores.
    app.workers.entry("worker".to_owned()).or_insert(process(&["worker", "--concurrency", "2"]));
    if project.sources.mention_any(&["beat_schedule", "BEAT_SCHEDULE"]) {
        app.workers.entry("beat".to_owned()).or_insert(process(&["beat"]));
    }
}

fn runs(app: &App, program: &str) -> bool {
    app.workers.values().any(|worker| worker.command.to_string().split(' ').any(|word| word == program))
}

/// Adds the SQL database of an app that is not Django's.
pub(super) fn add_sql(project: &Project<'_>, reads: &[Read], plan: &mut Plan) -> Result<(), Stop> {
    let Project { repo, manifest, sources } = project;
    if let Some(driver) = driver(project) {
        if variables::reaches(reads, driver.engine) {
            let is_for_sqlalchemy = manifest.first(SQLALCHEMY).is_some()
                && !sources.mention_any(&["psycopg2.connect(", "psycopg.connect(", "asyncpg.create_pool("]);
            let scheme = DatabaseValue::UrlWithScheme(driver.scheme.to_owned());
            let url = if is_for_sqlalchemy { scheme } else { DatabaseValue::Url };
            plan.app.add_database(driver.engine, Reason::dependency(driver.package));
            variables::connect(&mut plan.app, reads, driver.engine, &url);
            return Ok(());
        }
        if let Some(source) = sources.find("@localhost").filter(|_| !sources.mention("sqlite")) {
            return Err(Stop::Missing {
                what: format!("{} has a fixed database address on localhost", repo.path(&source.path)),
                fix: "read it from the variable DATABASE_URL".to_owned(),
            });
        }
    }
    if sources.mention("sqlite") {
        add_sqlite(project, reads, plan);
    }
    Ok(())
}

fn add_sqlite(project: &Project<'_>, reads: &[Read], plan: &mut Plan) {
    let Project { repo, manifest, sources } = project;
    let is_url =
        |read: &&Read| variables::database_value(&read.name, Engine::Postgres) == Some(DatabaseValue::Url);
    if let Some(read) = reads.iter().find(is_url).filter(|_| manifest.first(SQLALCHEMY).is_some()) {
        let scheme = if sources.mention("sqlite+aiosqlite") { "sqlite+aiosqlite" } else { "sqlite" };
        plan.app.add_variable(&read.name, Value::Fixed(format!("{scheme}:///{DATA}/app.db")), read.reason());
        plan.app.add_volume(DATA, read.reason());
        return;
    }
    let files = storage::sqlite_files(sources);
    if files.is_empty() {
        let opens =
            sources.lines().find(|line| line.has_any(&["sqlite3.connect(", "sqlite.connect(", "sqlite://"]));
        plan.app.unkept_data = opens.map(|line| line.reason(repo));
    }
    for (path, line) in files {
        let is_computed = line.has_any(&["join(", " / ", "{"]);
        // Flask-SQLAlchemy 3 resolves a relative path in the instance folder.
        let is_instance = manifest.has("flask-sqlalchemy")
            && manifest.pins.get("flask-sqlalchemy").is_none_or(|version| version.first() >= Some(&3))
            && line.has_any(&["sqlite:///"])
            && !is_computed;
        if is_instance || line.has_any(&["instance_path"]) {
            plan.app.add_volume(&format!("{APP}/instance"), line.reason(repo));
            continue;
        }
        let directory = if is_computed { split(line.path).0 } else { "" };
        if let Some(path) = join(directory, &path) {
            storage::keep_file(repo, plan, &path, line.reason(repo));
        }
    }
}

pub(super) fn migration(project: &Project<'_>) -> Option<Process> {
    let Project { repo, manifest, .. } = project;
    let (command, file) = if manifest.has("flask-migrate") && repo.has("migrations/env.py") {
        (["flask", "db", "upgrade"], "migrations")
    } else if manifest.has("alembic") && repo.has("alembic.ini") {
        (["alembic", "upgrade", "head"], "alembic.ini")
    } else {
        return None;
    };
    Some(Process { command: Command::new(command), reason: Reason::file(repo.path(file)) })
}

/// Assignments that let the build import the settings. No database is reachable there, and no secret belongs there.
pub(super) fn placeholders(app: &App) -> Vec<String> {
    let mut assignments = Vec::new();
    for variable in &app.variables {
        let value = match &variable.value {
            Value::Generated => "only-for-the-build",
            Value::Fixed(text) => text,
            Value::OwnUrl => "http://localhost",
            Value::OwnHost | Value::OwnHosts => "localhost",
            Value::Needed | Value::Optional => continue,
        };
        assignments.push(format!("{}={value}", variable.name));
    }
    for database in &app.databases {
        let url = |scheme: &str| format!("{scheme}://build:build@localhost/0");
        for (name, value) in &database.variables {
            let value = match value {
                DatabaseValue::Url | DatabaseValue::JdbcUrl => url(database.engine.name()),
                DatabaseValue::UrlWithScheme(scheme) => url(scheme),
                DatabaseValue::Port => "1".to_owned(),
                _ => "build".to_owned(),
            };
            assignments.push(format!("{name}={value}"));
        }
    }
    assignments
}
