//! The command that loads a dump from another server, as the `dumps` crate has converted it. The new server keeps the
//! accounts and passwords that its variables and init scripts give it, and the app's account gets the loaded data.

use std::collections::BTreeSet;

use model::shell::quote;

use super::{Database, Engine};
use crate::ContainerSpec;

/// The variables that name the app's database.
const DATABASE_VARIABLES: [&str; 6] = [
    "POSTGRES_DB",
    "POSTGRESQL_DATABASE",
    "MARIADB_DATABASE",
    "MYSQL_DATABASE",
    "MONGO_INITDB_DATABASE",
    "MONGODB_DATABASE",
];

/// What to load, and under which name.
#[derive(Debug, Clone)]
pub struct Import<'a> {
    /// The dump's databases. One whose name it does not state has the empty name.
    pub databases: &'a BTreeSet<String>,
    /// The one of them that becomes the app's. Without it, all keep their names.
    pub source: Option<&'a str>,
    /// The name that `source` gets.
    pub target: Option<&'a str>,
    /// The account that the app logs in with, if that is known.
    pub account: Option<&'a str>,
    /// Set for an archive of PostgreSQL: the roles that it refers to.
    pub archive_roles: Option<&'a BTreeSet<String>>,
}

/// The app's database, if a variable of the server names it.
pub fn configured_database(container: &ContainerSpec) -> Option<&str> {
    let mut names = DATABASE_VARIABLES.iter().filter_map(|variable| container.env.get(*variable));
    names.find(|name| !name.is_empty()).map(String::as_str)
}

const fn script_of(engine: Engine) -> Option<&'static str> {
    match engine {
        Engine::Postgres => Some(include_str!("import/postgres.sh")),
        Engine::MySql | Engine::MariaDb => Some(include_str!("import/mysql.sh")),
        Engine::MongoDb => Some(include_str!("import/mongodb.sh")),
        Engine::Redis | Engine::Valkey | Engine::ClickHouse => None,
    }
}

impl Database {
    /// A command that prints a line `TABLES NAME` for each database that is not the server's own.
    pub fn listing_command(&self) -> Option<String> {
        let action = format!("{}await 10; own_databases", script_of(self.engine)?);
        Some(self.engine.script(&self.variables, &action))
    }

    /// A command that loads such a dump from standard input into a new server. `None` if the engine has none.
    pub fn import_command(&self, import: &Import<'_>) -> Option<String> {
        let script = script_of(self.engine)?;
        let roles: Vec<_> = import.archive_roles.into_iter().flatten().map(String::as_str).collect();
        let variables = format!(
            "{}has_source={}\nsource={}\ntarget={}\napp_account={}\nis_archive={}\nroles={}\n",
            self.variables,
            import.source.is_some(),
            quote(import.source.unwrap_or_default()),
            quote(import.target.unwrap_or_default()),
            quote(import.account.unwrap_or_default()),
            import.archive_roles.is_some(),
            quote(&roles.join("\n")),
        );
        let databases: Vec<_> = import.databases.iter().map(|name| quote(name)).collect();
        let action = format!("{script}is_loading=true; await 300; load_outside {}", databases.join(" "));
        Some(self.engine.script(&variables, &action))
    }
}
