//! `.env.example` and its relatives. They are written for a developer's machine, so only what is also right in
//! production is taken: no credential, no local address and no switch.

use std::collections::BTreeMap;

use crate::dockerfile::is_public;
use crate::proposal::is_variable_name;
use crate::repo::{Repo, join};
use crate::{App, Reason, Stop, Value, databases, variables};

const FILES: &[&str] = &[
    ".env.production.example",
    ".env.example",
    ".env.sample",
    ".env.template",
    ".env.dist",
    ".env-example",
    ".env.local.example",
    ".example.env",
    ".sample.env",
    "example.env",
    "sample.env",
    "env.example",
    "env.sample",
];
const LOCAL_HOSTS: &[&str] = &["localhost", "127.0.0.1", "0.0.0.0", "[::1]", "host.docker.internal"];
const PLACEHOLDERS: &[&str] = &[
    "your",
    "example",
    "changeme",
    "change-me",
    "change_me",
    "replace",
    "xxx",
    "***",
    "...",
    "<",
    "${",
    "path/to",
];
const OFF: &[&str] = &["false", "0", "no", "off"];
const SWITCHES: &[&str] = &["true", "false", "yes", "no", "on", "off"];
/// Words in the names of switches that are written as 0 or 1.
const SWITCH_WORDS: &[&str] = &["SKIP", "DISABLE", "ENABLE", "ALLOW", "SECURE", "MOCK", "TLS", "SSL", "DEV"];
const UPLOAD_DIRECTORIES: &[&str] = &[
    "UPLOAD_DIR",
    "UPLOADS_DIR",
    "UPLOAD_PATH",
    "UPLOADS_PATH",
    "UPLOAD_FOLDER",
    "STORAGE_DIR",
    "STORAGE_PATH",
    "DATA_DIR",
];

pub(crate) struct Example {
    /// From the tree's root.
    pub(crate) file: String,
    pub(crate) entries: Vec<Setting>,
}

pub(crate) struct Setting {
    pub(crate) name: String,
    pub(crate) value: String,
    pub(crate) is_commented: bool,
}

/// How the app's code reads a variable. Of several uses, the greatest counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Use {
    WithDefault,
    Plain,
    /// The app does not start without it.
    Required,
}

pub(crate) fn read(repo: &Repo<'_>) -> Result<Option<Example>, Stop> {
    let Some(file) = repo.first(FILES) else { return Ok(None) };
    Ok(repo.text(file)?.map(|text| Example::parse(repo.path(file), &text)))
}

/// Examples are often not valid `.env` files, so a line that is no setting is skipped.
fn parse_line(line: &str) -> Option<Setting> {
    let line = model::text::trim(line);
    let is_commented = line.starts_with('#');
    let (name, value) = line.trim_start_matches(['#', ' ']).trim_start_matches("export ").split_once('=')?;
    let value = value.trim_end();
    let value = match value.trim_start().chars().next() {
        Some(quote @ ('"' | '\'')) => value.split(quote).nth(1).unwrap_or_default(),
        _ => value.split(" #").next().unwrap_or_default().trim(),
    };
    let name = name.trim();
    is_variable_name(name).then(|| Setting { name: name.to_owned(), value: value.to_owned(), is_commented })
}

impl Example {
    fn parse(file: String, text: &str) -> Self {
        Self { file, entries: text.lines().filter_map(parse_line).take(variables::MAX_VARIABLES).collect() }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        let setting = self.entries.iter().find(|setting| setting.name == name && !setting.is_commented)?;
        Some(&setting.value)
    }

    /// Whether a variable belongs to a feature that is off, as with `REDIS_ENABLED=false`.
    pub(crate) fn is_disabled(&self, name: &str) -> bool {
        let feature = name.split('_').next().unwrap_or_default();
        let switches = [format!("{feature}_ENABLED"), format!("ENABLE_{feature}"), format!("USE_{feature}")];
        switches
            .iter()
            .filter_map(|switch| self.get(switch))
            .any(|value| OFF.contains(&value.to_lowercase().as_str()))
    }

    /// The settings that a developer's copy would use, without those for tests.
    pub(crate) fn active(&self) -> impl Iterator<Item = &Setting> {
        self.entries.iter().filter(|setting| {
            let is_for_tests = setting.name.split('_').any(|word| word == "TEST" || word == "SHADOW");
            !setting.is_commented && !is_for_tests && !self.is_disabled(&setting.name)
        })
    }

    /// Adds the variables that are not about databases. `workdir` is the app's directory in the image.
    pub(crate) fn add_variables(&self, app: &mut App, workdir: &str, uses: &BTreeMap<String, Use>) {
        let reason = Reason::file(&self.file);
        for setting in self.active() {
            let Setting { name, value, .. } = setting;
            if app.sets(name) || variables::is_reserved(name) {
                continue;
            }
            if let Some(path) = upload_directory(setting, workdir) {
                app.add_uploads(&path, Reason::Setting { name: name.clone(), file: self.file.clone() });
                app.add_variable(name, Value::Fixed(value.clone()), reason.clone());
            } else if let Some(value) = self.production_value(setting, uses.get(name).copied()) {
                app.add_variable(name, value, reason.clone());
            }
        }
    }

    fn production_value(&self, setting: &Setting, usage: Option<Use>) -> Option<Value> {
        let Setting { name, value, .. } = setting;
        let lower = value.to_lowercase();
        let fixed = |text: &str| Some(Value::Fixed(text.to_owned()));
        if variables::is_own_secret(name) {
            return Some(Value::Generated);
        }
        // A URL with a path, or on a real host, is another server's.
        let has_path = lower.trim_end_matches('/').matches('/').count() > 2;
        if let Some(address) = variables::own_address(name).filter(|_| is_unusable(&lower) && !has_path) {
            return Some(address);
        }
        if name == "DEBUG" || name.ends_with("_DEBUG") {
            return match value.as_str() {
                "True" | "False" => fixed("False"),
                "true" | "false" => fixed("false"),
                _ => None,
            };
        }
        if ["development", "dev", "local"].contains(&lower.as_str()) && name.contains("ENV") {
            return fixed(if lower == "dev" { "prod" } else { "production" });
        }
        if usage == Some(Use::WithDefault) {
            return None;
        }
        if name.ends_with("LOG_LEVEL") && ["debug", "trace", "verbose"].contains(&lower.as_str()) {
            return fixed(if *value == lower { "info" } else { "INFO" });
        }
        let is_required = usage == Some(Use::Required);
        if !is_required && databases::part_of(name).is_some() {
            return None;
        }
        if variables::is_credential(name) || is_unusable(&lower) || self.has_unknown_server(name) {
            return Some(if is_required { Value::Needed } else { Value::Optional });
        }
        // The code's default is safer than a developer's choice.
        let is_switch = SWITCHES.contains(&lower.as_str())
            || (["0", "1"].contains(&lower.as_str()) && SWITCH_WORDS.iter().any(|word| name.contains(word)));
        if is_switch && !is_required && !is_public(name) {
            return None;
        }
        fixed(value)
    }

    /// Whether this is the address or the account of a server whose password only the user knows.
    fn has_unknown_server(&self, name: &str) -> bool {
        let Some((prefix, "HOST" | "SERVER" | "USER" | "USERNAME")) = name.rsplit_once('_') else {
            return false;
        };
        ["PASSWORD", "PASS"]
            .iter()
            .map(|suffix| format!("{prefix}_{suffix}"))
            .any(|password| self.get(&password).is_some() && !variables::is_own_secret(&password))
    }
}

/// Whether a value in lower case is empty, a placeholder or an address on the developer's machine.
fn is_unusable(value: &str) -> bool {
    value.is_empty() || LOCAL_HOSTS.iter().chain(PLACEHOLDERS).any(|text| value.contains(text))
}

fn upload_directory(setting: &Setting, workdir: &str) -> Option<String> {
    if !UPLOAD_DIRECTORIES.contains(&setting.name.as_str()) || is_unusable(&setting.value) {
        return None;
    }
    let base = if setting.value.starts_with('/') { "" } else { workdir };
    let path = format!("/{}", join(base, setting.value.trim_start_matches('/'))?);
    // A volume over the app would keep its first version for ever.
    let hides_app = format!("{workdir}/").starts_with(&format!("{}/", path.trim_end_matches('/')));
    (!hides_app).then_some(path)
}
