//! The databases that can be added to an app, written for their official images.

use super::{Engine, profiles};

/// A database that Muster can add to a project.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct AppDatabase {
    pub(super) engine: Engine,
    /// The Compose keys that differ between the databases. They end inside `healthcheck`.
    pub service_keys: &'static str,
    /// The app's variable for the connection URL.
    pub url_variable: &'static str,
    /// With `PASSWORD` in place of the password.
    pub(super) url: &'static str,
}

impl AppDatabase {
    pub fn all() -> impl Iterator<Item = Self> {
        profiles().filter_map(|profile| profile.app)
    }

    pub fn named(name: &str) -> Option<Self> {
        Engine::of(name)?.profile().app
    }

    /// Its name in the API, and the name of its service.
    pub fn name(self) -> &'static str {
        self.engine.as_str()
    }

    /// The project variable that holds its password. The prefix keeps it from overriding one in a project's `.env`.
    pub fn password_variable(self) -> String {
        format!("MUSTER_{}_PASSWORD", self.name().to_ascii_uppercase())
    }

    /// The app's connection variable, as a line of `environment`.
    pub fn connection(self) -> String {
        let password = format!("${{{}:?}}", self.password_variable());
        format!("{}: \"{}\"", self.url_variable, self.url.replace("PASSWORD", &password))
    }
}
