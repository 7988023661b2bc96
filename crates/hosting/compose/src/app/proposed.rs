//! The app that a project without a Compose file runs: what was found in its repository, merged with what it already has.
//! A database or a volume stays once it has been deployed, whatever a later commit says.

use std::collections::{BTreeMap, BTreeSet};

use detect::{App, Database, DatabaseValue, Engine, Reason, SqliteAddress, Value, Volume};
use hosting_model::database::AppDatabase;
use serde::{Deserialize, Serialize};

/// Maximum length of a build setting, in bytes.
const MAX_SETTING_BYTES: usize = 4096;
/// The value that removes a stored build setting.
const NONE: &str = "none";

/// What a user says instead of a guess.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BuildSettings {
    /// The app's directory, below the one that is deployed.
    pub directory: Option<String>,
    pub runtime_version: Option<String>,
    pub build_command: Option<String>,
    pub start_command: Option<String>,
}

impl BuildSettings {
    pub(super) fn validate(&self) -> Result<(), String> {
        for (name, value) in [
            ("directory", &self.directory),
            ("runtime version", &self.runtime_version),
            ("build command", &self.build_command),
            ("start command", &self.start_command),
        ] {
            let Some(value) = value else { continue };
            if value.trim().is_empty() || value.len() > MAX_SETTING_BYTES || value.contains(char::is_control)
            {
                return Err(format!(
                    "the {name} must be one line of 1 to {MAX_SETTING_BYTES} bytes, or {NONE}"
                ));
            }
        }
        Ok(())
    }

    /// These settings, and the stored ones that they neither replace nor remove.
    pub fn over(&self, stored: &Self) -> Self {
        let choose = |given: &Option<String>, stored: &Option<String>| {
            given.as_ref().or(stored.as_ref()).filter(|value| *value != NONE).cloned()
        };
        Self {
            directory: choose(&self.directory, &stored.directory),
            runtime_version: choose(&self.runtime_version, &stored.runtime_version),
            build_command: choose(&self.build_command, &stored.build_command),
            start_command: choose(&self.start_command, &stored.start_command),
        }
    }
}

/// What is stored with a deployment, for the next one to start from.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    pub settings: BuildSettings,
    pub proposed: Proposed,
    /// `None` if the repository has its own Dockerfile.
    pub detection: Option<Detection>,
    /// What a Procfile declared when the app already ran without it.
    pub ignored: Option<App>,
}

impl Record {
    pub fn parse(text: &str) -> Result<Self, String> {
        serde_json::from_str(text).map_err(|_| {
            "a newer release of Muster stored this project's choices; upgrade this one".to_owned()
        })
    }

    pub fn text(&self) -> String {
        // Only a map whose keys are not strings can fail.
        serde_json::to_string(self).unwrap_or_default()
    }
}

/// A result of `detect`. It stands for as long as its inputs are the same, whatever another release would find.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Detection {
    pub proposal: detect::Proposal,
    pub inputs: Inputs,
    /// A hash of the options, and of the content of `inputs`.
    pub fingerprint: String,
}

/// The paths that a detection looked at.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inputs {
    pub directories: BTreeSet<String>,
    /// With the number of bytes that were asked for.
    pub files: BTreeMap<String, usize>,
}

/// All that the app's Compose file is written from.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Proposed {
    pub summary: String,
    /// The build context, from the project directory.
    pub context: String,
    /// Whether the Dockerfile is Muster's, whose command is the web process.
    pub is_generated: bool,
    pub port: Option<u16>,
    /// Every port that the repository's own Dockerfile exposes.
    pub exposed: BTreeSet<u16>,
    pub has_health_check: bool,
    /// The mount points that the repository's own Dockerfile declares.
    pub image_volumes: BTreeSet<String>,
    /// The variables that become part of the image.
    pub build_arguments: Vec<String>,
    pub app: App,
    /// The image that each database began with, by name.
    pub database_images: BTreeMap<String, String>,
    /// The databases that an override file defines, by name.
    pub added: BTreeSet<String>,
    /// The databases that are left out, each with the project variable that names another server.
    pub external: BTreeMap<String, String>,
}

/// What a project has apart from its repository.
pub struct Circumstances<'a> {
    /// What it runs.
    pub earlier: &'a Proposed,
    /// The databases that a user has added.
    pub added: &'a [AppDatabase],
    pub variables: &'a BTreeMap<String, String>,
}

impl Proposed {
    /// Fits what was found to the project. Returns a warning for each database or volume that only stays for its data.
    pub fn merge(&mut self, project: &Circumstances<'_>) -> Vec<String> {
        let mut warnings = self.merge_databases(project);
        self.keep_images(project.earlier);
        self.add_sqlite_volume(project.variables);
        for volume in &project.earlier.app.volumes {
            if self.app.volumes.iter().any(|found| found.path == volume.path) {
                continue;
            }
            let inside = format!("{}/", volume.path);
            let count = self.app.volumes.len();
            let only_uploads = volume.only_uploads
                && self
                    .app
                    .volumes
                    .iter()
                    .all(|found| found.only_uploads || !found.path.starts_with(&inside));
            // An empty volume there would hide files of the old one.
            self.app.volumes.retain(|found| !found.path.starts_with(&inside));
            if self.app.volumes.len() == count {
                warnings.push(stays(&format!("the volume at {}", volume.path)));
            }
            self.app.volumes.push(Volume { only_uploads, ..volume.clone() });
        }
        for (name, value) in project.variables {
            let Some(address) = SqliteAddress::of(name, value) else { continue };
            for volume in &mut self.app.volumes {
                volume.only_uploads &= !address.is_in(&volume.path);
            }
        }
        self.app.volumes.sort_by(|first, second| first.path.cmp(&second.path));
        self.keep_variables(&project.earlier.app);
        let databases = &self.app.databases;
        let is_connection = |name: &String| {
            databases.iter().any(|database| database.variables.contains_key(name))
                || project.added.iter().any(|database| database.url_variable == name)
        };
        self.app.variables.retain(|variable| !is_connection(&variable.name));
        warnings
    }

    /// A project variable can put a SQLite file where the repository gives no sign of one.
    fn add_sqlite_volume(&mut self, variables: &BTreeMap<String, String>) {
        let path = SqliteAddress::VOLUME;
        if !self.is_generated || self.app.volumes.iter().any(|volume| volume.path == path) {
            return;
        }
        for (name, value) in variables {
            if SqliteAddress::of(name, value).is_some_and(|address| address.is_in(path)) {
                let reason =
                    Reason::Setting { name: name.clone(), file: "the project's variables".to_owned() };
                self.app.volumes.push(Volume { path: path.to_owned(), reason, only_uploads: false });
                self.app.unkept_data = None;
                return;
            }
        }
    }

    /// Another version of a database may not open its data.
    fn keep_images(&mut self, earlier: &Self) {
        for database in &self.app.databases {
            let name = service_name(database.engine);
            let Some(new) = AppDatabase::named(name).filter(|_| !self.added.contains(name)) else { continue };
            let image = earlier.database_images.get(name).map_or(new.image(), String::as_str);
            self.database_images.insert(name.to_owned(), image.to_owned());
        }
    }

    /// Keeps the variables that data depends on: a secret may encrypt it, and a path leads to its volume.
    fn keep_variables(&mut self, earlier: &App) {
        for variable in &earlier.variables {
            let is_for_data = match &variable.value {
                Value::Generated => true,
                Value::Fixed(text) => earlier.volumes.iter().any(|volume| text.contains(&volume.path)),
                _ => false,
            };
            if is_for_data && self.app.variables.iter().all(|found| found.name != variable.name) {
                self.app.variables.push(variable.clone());
            }
        }
    }

    fn merge_databases(&mut self, project: &Circumstances<'_>) -> Vec<String> {
        let mut warnings = Vec::new();
        let mut found = std::mem::take(&mut self.app.databases);
        self.added = project.added.iter().map(|database| database.name().to_owned()).collect();
        for earlier in &project.earlier.app.databases {
            let name = service_name(earlier.engine);
            // Whoever added it decides when it goes.
            if project.earlier.added.contains(name) {
                continue;
            }
            self.added.remove(name);
            let mut kept = earlier.clone();
            match found.iter().position(|database| database.engine == earlier.engine) {
                Some(index) => kept.variables.extend(found.remove(index).variables),
                None => warnings.push(stays(name)),
            }
            let others = project.added.iter().filter(|other| other.name() != name);
            for other in others {
                kept.variables.remove(other.url_variable);
            }
            self.app.databases.push(kept);
        }
        for database in found {
            let name = service_name(database.engine);
            if !self.added.contains(name) {
                if let Some(variable) = names_other_server(&database, &self.app, project.variables) {
                    self.app.variables.retain(|found| found.name != variable);
                    self.external.insert(name.to_owned(), variable);
                    continue;
                }
                if let Some((variable, rival)) = self.rival_of(&database, project.added) {
                    warnings.push(format!(
                        "the repository asks for {name}, but {variable} leads to {rival}, so {name} is not added; to \
                         change the database, write a Compose file with muster init"
                    ));
                    continue;
                }
            }
            self.app.databases.push(database);
        }
        self.app.databases.sort_by_key(|database| database.engine);
        warnings
    }

    /// A variable of `database` that another of the project's databases sets, and that one's name.
    fn rival_of<'a>(
        &self,
        database: &'a Database,
        added: &[AppDatabase],
    ) -> Option<(&'a String, &'static str)> {
        for variable in database.variables.keys() {
            if let Some(rival) =
                self.app.databases.iter().find(|other| other.variables.contains_key(variable))
            {
                return Some((variable, service_name(rival.engine)));
            }
            if let Some(rival) = added.iter().find(|other| other.url_variable == variable) {
                return Some((variable, rival.name()));
            }
        }
        None
    }

    /// Whether it has a service for HTTP.
    pub fn has_web(&self) -> bool {
        !self.is_generated || self.app.web.is_some()
    }

    /// The variables that the app cannot start without, and that only the user knows.
    pub fn needed(&self) -> impl Iterator<Item = &detect::Variable> {
        self.app.variables.iter().filter(|variable| variable.value == Value::Needed)
    }
}

/// The name of the service, and of the [`AppDatabase`], that serves an engine's clients.
pub(super) const fn service_name(engine: Engine) -> &'static str {
    match engine {
        Engine::Postgres => "postgres",
        Engine::Mysql => "mariadb",
        Engine::Mongodb => "mongodb",
        Engine::Redis => "valkey",
    }
}

fn stays(what: &str) -> String {
    format!(
        "the repository no longer asks for {what}, which stays with its data; to remove it, write a Compose file with \
         muster init, and delete it there"
    )
}

/// The project variable by which the app finds such a database elsewhere.
fn names_other_server(
    database: &Database,
    app: &App,
    variables: &BTreeMap<String, String>,
) -> Option<String> {
    // The first three come from a developer's `.env`, and lead nowhere in a container.
    const NOT_ELSEWHERE: [&str; 4] = ["localhost", "127.0.0.1", "[::1]", "${MUSTER_"];
    let mut names = Vec::new();
    for (name, part) in &database.variables {
        let is_address = matches!(
            part,
            DatabaseValue::Url
                | DatabaseValue::UrlWithScheme(_)
                | DatabaseValue::JdbcUrl
                | DatabaseValue::Host
        );
        if !is_address {
            continue;
        }
        names.push(name);
        // Spring puts a URL together from other variables.
        let reference = format!("${{{name}}}");
        for variable in &app.variables {
            if matches!(&variable.value, Value::Fixed(text) if text.contains(&reference)) {
                names.push(&variable.name);
            }
        }
    }
    for name in names {
        let Some(value) = variables.get(name).filter(|value| !value.is_empty()) else { continue };
        let address = value.rsplit('@').next().unwrap_or(value);
        if !NOT_ELSEWHERE.iter().any(|text| address.contains(text)) {
            return Some(name.clone());
        }
    }
    None
}
