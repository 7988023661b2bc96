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
    /// JDBC takes the user and the password apart from the URL.
    pub(super) jdbc_url: Option<&'static str>,
    pub(super) port: u16,
    pub(super) user: &'static str,
    pub(super) database: &'static str,
}

/// Something that an app needs to connect to a database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectionPart {
    Url,
    Host,
    Port,
    User,
    Password,
    Database,
    JdbcUrl,
}

impl ConnectionPart {
    /// The part whose variables end in `name`.
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "URL" => Some(Self::Url),
            "HOST" => Some(Self::Host),
            "PORT" => Some(Self::Port),
            "USER" => Some(Self::User),
            "PASSWORD" => Some(Self::Password),
            "DATABASE" => Some(Self::Database),
            "JDBC_URL" => Some(Self::JdbcUrl),
            _ => None,
        }
    }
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

    /// The image that a new one gets.
    pub fn image(self) -> &'static str {
        let mut keys = self.service_keys.lines();
        keys.find_map(|line| line.trim_start().strip_prefix("image: ")).unwrap_or_default()
    }

    /// The project variable that holds its password. The prefix keeps it from overriding one in a project's `.env`.
    pub fn password_variable(self) -> String {
        format!("MUSTER_{}_PASSWORD", self.name().to_ascii_uppercase())
    }

    /// The app's connection variable, as a line of `environment`.
    pub fn connection(self) -> String {
        format!("{}: \"{}\"", self.url_variable, self.url_with(&self.password_reference()))
    }

    /// What stands for its password in a Compose file.
    pub fn password_reference(self) -> String {
        format!("${{{}:?}}", self.password_variable())
    }

    /// `None` if this database has no such part.
    pub fn part(self, part: ConnectionPart, password: &str) -> Option<String> {
        Some(match part {
            ConnectionPart::Url => self.url_with(password),
            ConnectionPart::Host => self.name().to_owned(),
            ConnectionPart::Port => self.port.to_string(),
            ConnectionPart::User => self.user.to_owned(),
            ConnectionPart::Password => password.to_owned(),
            ConnectionPart::Database => self.database.to_owned(),
            ConnectionPart::JdbcUrl => self.jdbc_url?.to_owned(),
        })
    }

    fn url_with(self, password: &str) -> String {
        self.url.replace("PASSWORD", password)
    }
}
