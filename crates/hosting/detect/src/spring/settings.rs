//! Spring Boot's port, profiles and databases. Variables override its settings files, so the app needs no edit.

use super::{Boot, PORT};
use crate::dockerfile::APP;
use crate::hints::variables::{self, Read};
use crate::hints::{Sources, between};
use crate::plan::Plan;
use crate::repo::{Repo, join, split};
use crate::{App, DatabaseValue, Engine, Reason, Stop, Value};

struct Driver {
    /// How Maven and Gradle name it.
    names: &'static [&'static str],
    engine: Engine,
    /// The usual names of a profile for it. The first is also its name in a JDBC URL.
    profiles: &'static [&'static str],
}

const DRIVERS: &[Driver] = &[
    Driver {
        names: &[">postgresql<", "org.postgresql:postgresql"],
        engine: Engine::Postgres,
        profiles: &["postgresql", "postgres"],
    },
    Driver { names: &["mysql-connector-j"], engine: Engine::Mysql, profiles: &["mysql"] },
    Driver { names: &["mariadb-java-client"], engine: Engine::Mysql, profiles: &["mariadb"] },
];
/// A starter, and its variables in Spring Boot's major versions.
const STARTERS: &[(&str, Engine, &[&str])] = &[
    ("spring-boot-starter-data-redis", Engine::Redis, &["SPRING_DATA_REDIS_URL", "SPRING_REDIS_URL"]),
    ("spring-boot-starter-data-mongodb", Engine::Mongodb, &["SPRING_MONGODB_URI", "SPRING_DATA_MONGODB_URI"]),
];
/// Databases that run inside the app, by how Maven and Gradle name them.
const EMBEDDED: &[(&str, &str)] = &[
    ("com.h2database", "H2"),
    ("org.hsqldb", "HSQLDB"),
    ("org.apache.derby", "Derby"),
    ("org.xerial:sqlite-jdbc", "SQLite"),
    (">sqlite-jdbc<", "SQLite"),
];
const JPA_STARTER: &str = "spring-boot-starter-data-jpa";
const PRODUCTION_PROFILES: &[&str] = &["prod", "production"];

pub(super) fn apply(repo: &Repo<'_>, boot: &Boot, plan: &mut Plan) -> Result<(), Stop> {
    plan.dockerfile
        .env("SERVER_PORT", &PORT.to_string())
        .env("SERVER_ADDRESS", "0.0.0.0")
        .env("SERVER_SHUTDOWN", "graceful")
        .env("SERVER_FORWARD_HEADERS_STRATEGY", "native");
    let resources = join(&boot.directory, "src/main/resources").unwrap_or_default();
    let files = repo.find(&resources, 1, |name| name.starts_with("application"));
    let file_of = |name: &str| files.iter().find(|file| profile(file) == Some(name));
    let driver = DRIVERS.iter().find(|driver| driver.names.iter().any(|name| boot.build.contains(name)));
    let usual = driver.map_or(&[][..], |driver| driver.profiles).iter().chain(PRODUCTION_PROFILES);
    let active: Vec<&str> = usual.copied().filter(|name| file_of(name).is_some()).collect();
    if let Some(file) = active.first().and_then(|name| file_of(name)) {
        let reason = Reason::file(repo.path(file));
        plan.app.add_variable("SPRING_PROFILES_ACTIVE", Value::Fixed(active.join(",")), reason);
    }
    let loaded = files.iter().filter(|file| profile(file).is_none_or(|name| active.contains(&name)));
    let settings = Sources::read(repo, loaded.cloned());
    let reads = placeholders(repo, &settings);

    if let Some(driver) = driver {
        add_sql(driver, &reads, &mut plan.app);
        // MySQL's driver cannot read MariaDB's keywords, so Hibernate fails to find the dialect by itself.
        if driver.profiles[0] == "mysql" && boot.build.contains(JPA_STARTER) {
            let dialect = Value::Fixed("org.hibernate.dialect.MariaDBDialect".to_owned());
            plan.app.add_variable("SPRING_JPA_DATABASE_PLATFORM", dialect, Reason::dependency(JPA_STARTER));
        }
    } else if let Some(source) = settings.find("jdbc:h2:file:./")
        && let Some(path) = source.text.split("jdbc:h2:file:./").nth(1).and_then(|rest| rest.lines().next())
        && let Some(directory) = join("", split(path).0).filter(|directory| !directory.is_empty())
    {
        plan.app.add_volume(&format!("{APP}/{directory}"), Reason::file(repo.path(&source.path)));
    } else {
        plan.app.unkept_data = embedded_database(&boot.build).map(Reason::dependency);
    }
    for (starter, engine, names) in STARTERS.iter().filter(|(starter, ..)| boot.build.contains(starter)) {
        plan.app.add_database(*engine, Reason::dependency(*starter));
        for name in *names {
            plan.app.connect(*engine, name, DatabaseValue::Url);
        }
        variables::connect(&mut plan.app, &reads, *engine, &DatabaseValue::Url);
    }
    variables::add_rest(repo, plan, &reads)
}

fn embedded_database(build: &str) -> Option<&'static str> {
    let end = if build.contains("</dependency>") { "</dependency>" } else { "\n" };
    let is_for_tests = |entry: &str| entry.contains(">test<") || entry.trim_start().starts_with("test");
    let has = |name: &str| build.split(end).any(|entry| entry.contains(name) && !is_for_tests(entry));
    EMBEDDED.iter().find(|(name, _)| has(name)).map(|(_, title)| *title)
}

/// The profile of a file such as `application-prod.yml`.
fn profile(file: &str) -> Option<&str> {
    between(split(file).1, "application-", ".")
}

/// The variables in `${NAME}` and `${NAME:default}`.
fn placeholders(repo: &Repo<'_>, settings: &Sources) -> Vec<Read> {
    let mut reads = Vec::new();
    for line in settings.lines() {
        for (inside, _) in line.text.split("${").skip(1).filter_map(|rest| rest.split_once('}')) {
            let name = inside.split(':').next().unwrap_or_default();
            if variables::is_upper_name(name) {
                reads.push(Read::new(repo, line, name, name == inside));
            }
        }
    }
    reads
}

fn add_sql(driver: &Driver, reads: &[Read], app: &mut App) {
    let (engine, name) = (driver.engine, driver.profiles[0]);
    let reason = Reason::dependency(format!("the {name} driver"));
    app.add_database(engine, reason.clone());
    if name == "mysql" {
        // This driver refuses MariaDB's scheme. Spring resolves the placeholders.
        let url = "jdbc:mysql://${DB_HOST}:${DB_PORT}/${DB_NAME}".to_owned();
        app.add_variable("SPRING_DATASOURCE_URL", Value::Fixed(url), reason);
        app.connect(engine, "DB_HOST", DatabaseValue::Host);
        app.connect(engine, "DB_PORT", DatabaseValue::Port);
        app.connect(engine, "DB_NAME", DatabaseValue::Name);
    } else {
        app.connect(engine, "SPRING_DATASOURCE_URL", DatabaseValue::JdbcUrl);
    }
    app.connect(engine, "SPRING_DATASOURCE_USERNAME", DatabaseValue::User);
    app.connect(engine, "SPRING_DATASOURCE_PASSWORD", DatabaseValue::Password);
    variables::connect(app, reads, engine, &DatabaseValue::JdbcUrl);
}
