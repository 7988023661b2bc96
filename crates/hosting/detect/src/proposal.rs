//! The result of a detection. The first rule that adds a database, a volume or a variable decides about it.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Choices, Command};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// Such as "Django 5 on Python 3.13, from pyproject.toml and uv.lock".
    pub summary: String,
    /// The directory of the build context, from the tree's root, which is the empty path.
    pub context: String,
    pub dockerfile: String,
    /// Lines of a `.dockerignore`, to follow those of the context's own.
    pub ignore: Vec<String>,
    /// The web process listens on it. The image sets `PORT` to it.
    pub port: u16,
    /// The variables whose values the build takes as arguments, because they become part of the image.
    pub build_arguments: Vec<String>,
    /// Whether the build reads the optional secret [`crate::VARIABLES_SECRET`].
    pub reads_variables: bool,
    pub app: App,
    pub choices: Choices,
}

/// What runs from the image, and what it needs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct App {
    /// In a [`Proposal`], this is the image's command. It is `None` if the app has only workers.
    pub web: Option<Process>,
    /// By service name.
    pub workers: BTreeMap<String, Process>,
    /// Runs before each deployment.
    pub job: Option<Process>,
    pub databases: Vec<Database>,
    pub volumes: Vec<Volume>,
    pub variables: Vec<Variable>,
    /// The sign of an embedded database that is in memory, or whose file was not found.
    #[serde(default)]
    pub unkept_data: Option<Reason>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Process {
    pub command: Command,
    pub reason: Reason,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Engine {
    Postgres,
    Mysql,
    Mongodb,
    Redis,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Database {
    pub engine: Engine,
    /// The variables through which the app finds it.
    pub variables: BTreeMap<String, DatabaseValue>,
    pub reason: Reason,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DatabaseValue {
    /// With the engine's usual scheme.
    Url,
    /// With another scheme, such as `postgresql+asyncpg`.
    UrlWithScheme(String),
    /// `jdbc:postgresql://HOST:PORT/NAME`, without credentials.
    JdbcUrl,
    Host,
    Port,
    User,
    Password,
    Name,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    /// A directory in the container. The image's user owns it.
    pub path: String,
    pub reason: Reason,
    /// Whether it holds nothing but uploads, which several containers can write at once.
    #[serde(default)]
    pub only_uploads: bool,
}

/// A default for a variable. The project's own value wins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Variable {
    pub name: String,
    pub value: Value,
    pub reason: Reason,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Value {
    /// A random secret, made once.
    Generated,
    /// Literal text.
    Fixed(String),
    /// The web service's URL, without a trailing slash.
    OwnUrl,
    /// The web service's host name.
    OwnHost,
    /// All of the web service's host names, with commas between them, or `*` while it has no domain.
    OwnHosts,
    /// The app does not start without it, and only the user knows it.
    Needed,
    /// Only the user knows it, and the app may start without it. It is listed, and not set.
    Optional,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// The caller's options say so.
    Option,
    File(String),
    Dependency(String),
    /// A script of `package.json`.
    Script(String),
    /// A setting in a file, such as `MEDIA_ROOT`.
    Setting {
        name: String,
        file: String,
    },
    /// What this framework always does or needs.
    Framework(String),
}

impl Reason {
    pub(crate) fn file(path: impl Into<String>) -> Self {
        Self::File(path.into())
    }

    pub(crate) fn dependency(name: impl Into<String>) -> Self {
        Self::Dependency(name.into())
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Option => write!(f, "as given"),
            Self::File(file) => write!(f, "from {file}"),
            Self::Dependency(name) => write!(f, "{name} is a dependency"),
            Self::Script(name) => write!(f, "from the {name} script"),
            Self::Setting { name, file } => write!(f, "{name} in {file}"),
            Self::Framework(name) => write!(f, "usual for {name}"),
        }
    }
}

impl Process {
    /// Whether it starts tasks by the clock, so that a second one would start each twice.
    pub fn is_scheduler(&self, name: &str) -> bool {
        const WORDS: &[&str] = &[
            "apscheduler",
            "beat",
            "celerybeat",
            "clock",
            "cron",
            "crond",
            "huey",
            "qcluster",
            "rqscheduler",
            "runapscheduler",
            "schedule",
            "scheduler",
            "supercronic",
        ];
        let line = format!("{name} {}", self.command.0.join(" "));
        let embeds_beat = line.contains("celery") && line.split(' ').any(|word| word == "-B");
        embeds_beat || line.split(|c: char| !c.is_ascii_alphanumeric()).any(|word| WORDS.contains(&word))
    }
}

impl Engine {
    /// Its name for `--database`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Postgres => "postgres",
            Self::Mysql => "mysql",
            Self::Mongodb => "mongodb",
            Self::Redis => "redis",
        }
    }

    /// The variable of its URL, if the app names none.
    pub(crate) fn url_variable(self) -> &'static str {
        match self {
            Self::Postgres | Self::Mysql => "DATABASE_URL",
            Self::Mongodb => "MONGODB_URI",
            Self::Redis => "REDIS_URL",
        }
    }
}

impl App {
    /// Whether a variable has a value already, also from a database.
    pub(crate) fn sets(&self, name: &str) -> bool {
        self.variables.iter().any(|variable| variable.name == name)
            || self.databases.iter().any(|database| database.variables.contains_key(name))
    }

    pub(crate) fn has_database(&self, engine: Engine) -> bool {
        self.databases.iter().any(|database| database.engine == engine)
    }

    /// Adds a database. Unless a rule connects a variable to it, it gets the engine's usual one.
    pub(crate) fn add_database(&mut self, engine: Engine, reason: Reason) {
        if !self.has_database(engine) {
            self.databases.push(Database { engine, variables: BTreeMap::new(), reason });
        }
    }

    /// Gives a variable a value of a database that was added.
    pub(crate) fn connect(&mut self, engine: Engine, name: &str, value: DatabaseValue) {
        if self.sets(name) || !is_variable_name(name) {
            return;
        }
        if let Some(database) = self.databases.iter_mut().find(|database| database.engine == engine) {
            database.variables.insert(name.to_owned(), value);
        }
    }

    pub(crate) fn add_variable(&mut self, name: &str, value: Value, reason: Reason) {
        if !self.sets(name) && is_variable_name(name) {
            self.variables.push(Variable { name: name.to_owned(), value, reason });
        }
    }

    /// Adds a volume for data that tolerates only one writer.
    pub(crate) fn add_volume(&mut self, path: &str, reason: Reason) {
        self.insert_volume(path, reason, false);
    }

    pub(crate) fn add_uploads(&mut self, path: &str, reason: Reason) {
        self.insert_volume(path, reason, true);
    }

    /// Adds a volume at an absolute path, unless another contains it.
    fn insert_volume(&mut self, path: &str, reason: Reason, is_uploads: bool) {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-@".contains(c);
        let contains = |outer: &str, inner: &str| format!("{inner}/").starts_with(&format!("{outer}/"));
        if !path.starts_with('/') || !path.chars().all(is_plain) {
            return;
        }
        if let Some(outer) = self.volumes.iter_mut().find(|volume| contains(&volume.path, path)) {
            outer.only_uploads &= is_uploads;
            return;
        }
        let only_uploads = is_uploads
            && self.volumes.iter().all(|volume| volume.only_uploads || !contains(path, &volume.path));
        self.volumes.retain(|volume| !contains(path, &volume.path));
        self.volumes.push(Volume { path: path.to_owned(), reason, only_uploads });
    }
}

pub(crate) fn is_variable_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && name.len() <= 128
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}
