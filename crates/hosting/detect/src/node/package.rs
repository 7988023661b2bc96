//! A `package.json`.

use serde_json::Value;

use super::facts;
use crate::Stop;
use crate::repo::Repo;

pub(super) const FILE: &str = "package.json";
const KINDS: &[&str] = &["dependencies", "optionalDependencies", "devDependencies"];

#[derive(Debug, Clone)]
pub(crate) struct Package {
    pub(crate) json: Value,
}

impl Package {
    pub(crate) fn read(repo: &Repo<'_>) -> Result<Option<Self>, Stop> {
        match repo.json(FILE)? {
            Some(json) if !json.is_object() => Err(repo.invalid(FILE, "it is not an object")),
            json => Ok(json.map(|json| Self { json })),
        }
    }

    pub(crate) fn name(&self) -> Option<&str> {
        self.json["name"].as_str()
    }

    fn range(&self, dependency: &str) -> Option<&str> {
        KINDS.iter().find_map(|kind| self.json[kind][dependency].as_str())
    }

    /// Whether it has a dependency of any kind.
    pub(crate) fn has(&self, dependency: &str) -> bool {
        self.range(dependency).is_some()
    }

    /// Whether it has a dependency in production.
    pub(crate) fn needs(&self, dependency: &str) -> bool {
        self.json["dependencies"][dependency].is_string()
    }

    /// The lowest major version of a dependency, if its range states one.
    pub(crate) fn major(&self, dependency: &str) -> Option<u32> {
        let range = self.range(dependency)?.trim_start_matches(['^', '~', '>', '=', 'v', ' ']);
        range.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
    }

    pub(crate) fn script(&self, name: &str) -> Option<&str> {
        self.json["scripts"][name].as_str().map(str::trim).filter(|script| !script.is_empty())
    }

    /// The names and ranges of its dependencies of all kinds.
    pub(super) fn dependencies(&self) -> impl Iterator<Item = (&str, &str)> {
        let entries = KINDS.iter().filter_map(|kind| self.json[kind].as_object()).flatten();
        entries.filter_map(|(name, range)| Some((name.as_str(), range.as_str()?)))
    }

    pub(super) fn development_dependencies(&self) -> impl Iterator<Item = &str> {
        self.json["devDependencies"].as_object().into_iter().flatten().map(|(name, _)| name.as_str())
    }

    /// The package and the name of its server framework.
    pub(super) fn server(&self) -> Option<(&'static str, &'static str)> {
        facts::SERVERS.iter().copied().find(|(dependency, _)| self.needs(dependency))
    }
}
