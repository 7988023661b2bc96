//! Finds databases in the names and example values of variables: URLs, split forms such as `DB_HOST` and `DB_USER`, and
//! the paths of SQLite files.

use crate::dockerfile::APP;
use crate::env_example::{Example, Setting};
use crate::repo::split;
use crate::{App, DatabaseValue, Engine, Reason, Value};

/// The volume for SQLite files.
pub(crate) const DATA: &str = "/data";
/// What URL schemes, dialects and the prefixes of variables call each engine, and its port.
const ENGINES: &[(Engine, &[&str], &str)] = &[
    (Engine::Postgres, &["postgres", "postgresql", "pg", "pgsql", "postgis"], "5432"),
    (Engine::Mysql, &["mysql", "mysql2", "mariadb"], "3306"),
    (Engine::Mongodb, &["mongodb", "mongo"], "27017"),
    (Engine::Redis, &["redis", "rediss", "valkey"], "6379"),
];
/// Prefixes that mean the app's main database.
const GENERIC: &[&str] = &["DB", "DATABASE", "SQL", "TYPEORM", "SQLALCHEMY_DATABASE"];
/// Suffixes of the variable that selects the engine.
const SELECTORS: &[&str] = &["_CLIENT", "_CONNECTION", "_DIALECT", "_TYPE", "_ENGINE", "_DRIVER", ""];
const PARTS: &[(&[&str], DatabaseValue)] = &[
    (&["URL", "URI", "CONNECTION_STRING", "CONNECTION_URL", "DSN"], DatabaseValue::Url),
    (&["HOST", "HOSTNAME", "SERVER"], DatabaseValue::Host),
    (&["PORT"], DatabaseValue::Port),
    (&["USER", "USERNAME"], DatabaseValue::User),
    (&["PASSWORD", "PASS", "PWD"], DatabaseValue::Password),
    (&["NAME", "DATABASE", "DB", "DBNAME"], DatabaseValue::Name),
];
const SQLITE_EXTENSIONS: &[&str] = &[".db", ".sqlite", ".sqlite3"];
const SQLITE_PATHS: &[&str] = &[
    "DB_FILENAME",
    "DB_FILE",
    "DB_PATH",
    "DATABASE_FILENAME",
    "DATABASE_FILE",
    "DATABASE_PATH",
    "SQLITE_PATH",
];

pub(crate) fn engine_named(name: &str) -> Option<Engine> {
    let name = name.to_ascii_lowercase();
    ENGINES.iter().find(|(_, names, _)| names.contains(&name.as_str())).map(|(engine, ..)| *engine)
}

/// The engine of the app's database other than Redis.
pub(crate) fn main_engine(app: &App) -> Option<Engine> {
    app.databases.iter().map(|database| database.engine).find(|engine| *engine != Engine::Redis)
}

pub(crate) fn uses_sqlite(app: &App) -> bool {
    app.volumes.iter().any(|volume| volume.path == DATA)
}

pub(crate) fn is_sqlite_file(path: &str) -> bool {
    SQLITE_EXTENSIONS
        .iter()
        .any(|extension| path.strip_suffix(extension).is_some_and(|stem| !split(stem).1.is_empty()))
}

pub(crate) fn is_sqlite_variable(name: &str) -> bool {
    SQLITE_PATHS.contains(&name)
}

/// Splits a name such as `DB_HOST` or `PGUSER` into a prefix that means a database, and the part that it asks for.
pub(crate) fn part_of(name: &str) -> Option<(&str, DatabaseValue)> {
    let mut suffixes =
        PARTS.iter().flat_map(|(suffixes, part)| suffixes.iter().map(move |suffix| (suffix, part)));
    suffixes.find_map(|(suffix, part)| {
        let prefix = name.strip_suffix(suffix)?.trim_end_matches('_');
        (GENERIC.contains(&prefix) || engine_named(prefix).is_some()).then(|| (prefix, part.clone()))
    })
}

/// Connects a variable to a database that the app has, if its name asks for one.
pub(crate) fn connect_by_name(app: &mut App, name: &str) {
    let Some((prefix, part)) = part_of(name) else { return };
    let Some(engine) = engine_named(prefix).or_else(|| main_engine(app)) else { return };
    // Redis numbers its databases, and has a default user.
    if engine != Engine::Redis || !matches!(part, DatabaseValue::Name | DatabaseValue::User) {
        app.connect(engine, name, part);
    }
}

/// Points a variable at a SQLite file on a volume, in the form of its example.
pub(crate) fn add_sqlite(app: &mut App, name: &str, example: &str, reason: &Reason) {
    if app.sets(name) {
        return;
    }
    app.add_variable(name, Value::Fixed(SqliteAddress(example).on_volume()), reason.clone());
    app.add_volume(DATA, reason.clone());
}

/// The URL or the path of a SQLite file, as a variable has it.
pub struct SqliteAddress<'a>(&'a str);

impl<'a> SqliteAddress<'a> {
    /// The volume that SQLite files belong on.
    pub const VOLUME: &'static str = DATA;

    pub fn of(name: &str, value: &'a str) -> Option<Self> {
        let is_about_data = ["DB", "DATABASE", "SQLITE"].iter().any(|word| name.contains(word));
        let is_url = value.starts_with("file:") || (value.starts_with("sqlite") && value.contains(':'));
        let is_path = !value.contains("://") && (is_sqlite_file(value) || is_sqlite_variable(name));
        (is_about_data && !value.contains(":memory:") && (is_url || is_path)).then_some(Self(value))
    }

    /// Whether the app writes to it, and it is a SQLite file for sure. Other formats end in `.db` too.
    pub fn is_written(&self, name: &str) -> bool {
        let is_read_only = self.0.contains("mode=ro") || self.0.contains("immutable=1");
        !is_read_only && !self.0.is_empty() && (self.0.contains(':') || is_sqlite_variable(name))
    }

    /// Whether the file is inside a directory of the image. Drivers disagree on how many slashes make a path absolute.
    pub fn is_in(&self, directory: &str) -> bool {
        let path = self.0.split_once(':').map_or(self.0, |(_, path)| path).trim_start_matches(['/', '.']);
        let inside = format!("{}/", directory.trim_end_matches('/'));
        [format!("/{path}"), format!("{APP}/{path}")].iter().any(|path| path.starts_with(&inside))
    }

    /// The address of a file with its name on [`Self::VOLUME`].
    pub fn on_volume(&self) -> String {
        let path = self.0.split('?').next().unwrap_or_default();
        let file = path.rsplit(['/', ':', '\\']).next().filter(|file| !file.is_empty()).unwrap_or("app.db");
        let scheme = match self.0.split_once(':') {
            Some((scheme, rest)) if rest.starts_with("///") && scheme != "file" => format!("{scheme}:///"),
            Some((scheme, rest)) if rest.starts_with("//") => format!("{scheme}://"),
            Some((scheme, _)) => format!("{scheme}:"),
            None => String::new(),
        };
        format!("{scheme}{DATA}/{file}")
    }
}

/// Adds a database, unless the app has its rival.
fn add(app: &mut App, engine: Engine, reason: &Reason) {
    let rival = match engine {
        Engine::Postgres => Some(Engine::Mysql),
        Engine::Mysql => Some(Engine::Postgres),
        Engine::Mongodb | Engine::Redis => None,
    };
    if !rival.is_some_and(|rival| app.has_database(rival)) {
        app.add_database(engine, reason.clone());
    }
}

fn add_url(app: &mut App, setting: &Setting, reason: &Reason) {
    let Some((scheme, _)) = setting.value.split_once("://") else { return };
    let (dialect, driver) = scheme.split_once('+').unwrap_or((scheme, ""));
    let Some(engine) = engine_named(dialect.trim_start_matches("jdbc:")) else { return };
    let has_driver = !["", "srv"].contains(&driver) && driver.chars().all(|c| c.is_ascii_alphanumeric());
    let value = match (dialect.starts_with("jdbc:"), has_driver) {
        (true, _) => DatabaseValue::JdbcUrl,
        (false, true) => DatabaseValue::UrlWithScheme(scheme.to_owned()),
        (false, false) => DatabaseValue::Url,
    };
    if !app.sets(&setting.name) {
        add(app, engine, reason);
        app.connect(engine, &setting.name, value);
    }
}

/// The engine that the example selects with a variable such as `DB_CLIENT`, in lower case.
fn selection(example: &Example) -> Option<String> {
    let names =
        GENERIC.iter().flat_map(|prefix| SELECTORS.iter().map(move |suffix| format!("{prefix}{suffix}")));
    let mut values =
        names.filter_map(|name| Some(example.get(&name)?.rsplit('.').next()?.to_ascii_lowercase()));
    values.find(|value| value.contains("sqlite") || engine_named(value).is_some())
}

pub(crate) fn add_from(example: &Example, app: &mut App) {
    let reason = Reason::file(&example.file);
    let selection = selection(example);
    let selects_sqlite = selection.as_ref().is_some_and(|name| name.contains("sqlite"));
    if let Some(engine) = selection.as_deref().and_then(engine_named) {
        add(app, engine, &reason);
    }
    for setting in example.active() {
        add_url(app, setting, &reason);
    }
    for setting in
        example.active().filter(|setting| SqliteAddress::of(&setting.name, &setting.value).is_some())
    {
        if main_engine(app).is_none() {
            add_sqlite(app, &setting.name, &setting.value, &reason);
        }
    }
    for setting in example.active() {
        let Some((prefix, part)) = part_of(&setting.name) else { continue };
        let by_port = || ENGINES.iter().find(|(.., port)| *port == setting.value).map(|(engine, ..)| *engine);
        let engine = match part {
            DatabaseValue::Host => engine_named(prefix),
            DatabaseValue::Port if main_engine(app).is_none() => by_port(),
            _ => None,
        };
        // An example lists the settings of every engine that the app supports.
        let is_unused = |engine| engine != Engine::Redis && (selects_sqlite || uses_sqlite(app));
        if let Some(engine) = engine.filter(|engine| !is_unused(*engine)) {
            add(app, engine, &reason);
        }
    }
    for setting in example.active() {
        connect_by_name(app, &setting.name);
    }
}
