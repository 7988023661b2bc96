//! Finds the database that a project's app uses, from its variables and from what its server has. A dump under any other
//! name would load well, and leave the app without data. Pure.

use std::collections::{BTreeMap, BTreeSet};

use hosting_model::ContainerSpec;
use hosting_model::database::import::configured_database;
use percent_encoding::percent_decode_str;

use super::names::{ImportRefusal, is_valid_name};

/// How the names of apps' variables end, as in `WORDPRESS_DB_NAME` or `database__connection__database`.
const NAME_SUFFIXES: [&str; 5] = ["database", "database_name", "db_name", "dbname", "_db"];

/// The number of tables in each database of a server, without its own databases.
pub(super) type Tables = BTreeMap<String, u64>;

/// Reads the output of `Database::listing_command`.
pub(super) fn read_tables(listing: &str) -> Tables {
    let counts = listing.lines().filter_map(|line| line.split_once(' '));
    counts.filter_map(|(count, name)| Some((name.to_owned(), count.parse().ok()?))).collect()
}

/// What the URL in an app's variable says.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Connection {
    database: String,
    account: String,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Evidence {
    /// The name in the request, the server's variable, or all URLs.
    stated: Option<String>,
    connections: Vec<Connection>,
    /// The values of the variables that look like a database's name.
    mentioned: BTreeSet<String>,
    /// PostgreSQL's image names its database after its user.
    image_default: Option<String>,
    /// `None` if the server cannot be asked.
    pub(super) tables: Option<Tables>,
}

impl Evidence {
    /// `apps` are the other services of the project, which reach `server` as `host`.
    pub(super) fn of(
        requested: Option<&str>,
        server: &ContainerSpec,
        host: &str,
        apps: &[&ContainerSpec],
    ) -> Self {
        let mut connections = Vec::new();
        let mut mentioned = BTreeSet::new();
        for app in apps {
            connections.extend(app.env.values().filter_map(|value| connection(value, host)));
            mentioned.extend(mentioned_names(&app.env, host));
        }
        let in_urls = only(connections.iter().map(|connection| &connection.database)).cloned();
        // The server's own variable comes first, because a URL may be that of an exporter or another tool.
        let stated = requested.or(configured_database(server)).map(str::to_owned).or(in_urls);
        let image_default = server.env.get("POSTGRES_USER").cloned();
        Self { stated, connections, mentioned, image_default, tables: None }
    }

    /// The app's database. `None` if those of the dump keep their names.
    pub(super) fn target(&self, in_dump: &BTreeSet<String>) -> Result<Option<String>, ImportRefusal> {
        if self.stated.is_some() {
            return Ok(self.stated.clone());
        }
        let guess = only(self.mentioned.iter()).or(self.image_default.as_ref()).cloned();
        let Some(tables) = &self.tables else {
            return guess.map(Some).ok_or(ImportRefusal::ServerNotAsked);
        };
        // An app may create its database only once it is set up.
        if tables.is_empty() {
            return Ok(guess);
        }
        if let Some(name) = only(tables.keys().filter(|name| self.mentioned.contains(*name))) {
            return Ok(Some(name.clone()));
        }
        if let Some(name) = self.filled().find(|name| Some(*name) == self.image_default.as_ref()) {
            return Ok(Some(name.clone()));
        }
        if in_dump.iter().any(|name| tables.contains_key(name)) {
            return Ok(None);
        }
        match only(self.filled()).or(only(tables.keys())) {
            Some(name) => Ok(Some(name.clone())),
            None => {
                let found = Vec::from_iter(tables.keys().cloned()).join(", ");
                Err(ImportRefusal::SeveralTargets { found })
            }
        }
    }

    /// The server's databases that have tables.
    pub(super) fn filled(&self) -> impl Iterator<Item = &String> {
        self.tables.iter().flatten().filter(|(_, count)| **count > 0).map(|(name, _)| name)
    }

    /// The account with which the app logs in to a database, if its URLs say so.
    pub(super) fn account(&self, database: &str) -> Option<&str> {
        let own = self.connections.iter().filter(|connection| connection.database == database);
        only(own.map(|connection| &connection.account)).map(String::as_str)
    }
}

/// The one name that all agree on.
fn only<'a>(names: impl Iterator<Item = &'a String>) -> Option<&'a String> {
    let names: BTreeSet<_> = names.filter(|name| !name.is_empty()).collect();
    names.first().copied().filter(|_| names.len() == 1)
}

fn connection(value: &str, host: &str) -> Option<Connection> {
    let url = url::Url::parse(value.trim_start_matches("jdbc:")).ok()?;
    if url.host_str() != Some(host) {
        return None;
    }
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let database = decode(url.path().trim_start_matches('/'));
    is_valid_name(&database).then(|| Connection { database, account: decode(url.username()) })
}

fn mentioned_names(variables: &BTreeMap<String, String>, host: &str) -> Vec<String> {
    if !variables.values().any(|value| value.split(':').next() == Some(host)) {
        return Vec::new();
    }
    let mut names = Vec::new();
    for (variable, value) in variables {
        let variable = variable.to_ascii_lowercase();
        // Redis numbers its databases, and such a variable can also be a switch or a host.
        let is_other = value.parse::<u32>().is_ok() || value.parse::<bool>().is_ok() || value == host;
        if NAME_SUFFIXES.iter().any(|suffix| variable.ends_with(suffix)) && is_valid_name(value) && !is_other
        {
            names.push(value.clone());
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(
        mentioned: &[&str],
        listing: Option<&str>,
        in_dump: &str,
    ) -> Result<Option<String>, ImportRefusal> {
        let mentioned = mentioned.iter().map(|name| (*name).to_owned()).collect();
        let evidence = Evidence { mentioned, tables: listing.map(read_tables), ..Evidence::default() };
        evidence.target(&BTreeSet::from([in_dump.to_owned()]))
    }

    #[test]
    fn a_dump_gets_the_name_of_the_database_that_the_app_has_created() {
        let ghost = Ok(Some("ghost".to_owned()));
        assert_eq!(target(&[], Some("78 ghost\n"), "ghost_prod"), ghost);
        assert_eq!(target(&[], Some("0 ghost\n"), ""), ghost);
        assert_eq!(target(&[], Some("0 admin\n78 ghost\n"), "ghost_prod"), ghost);
        assert_eq!(target(&["ghost"], Some("78 ghost\n78 ghost_prod\n"), "ghost_prod"), ghost);
        assert_eq!(target(&["ghost"], Some(""), "ghost_prod"), ghost);
        assert_eq!(target(&["ghost"], None, "ghost_prod"), ghost);
    }

    #[test]
    fn a_dump_keeps_a_name_that_the_server_has_and_no_other_is_guessed() {
        assert_eq!(target(&[], Some("3 blog\n0 shop\n"), "shop"), Ok(None));
        assert_eq!(target(&[], Some(""), "shop"), Ok(None));
        let found = "blog, shop".to_owned();
        assert_eq!(
            target(&[], Some("3 blog\n4 shop\n"), "old"),
            Err(ImportRefusal::SeveralTargets { found })
        );
        assert_eq!(target(&[], None, "old"), Err(ImportRefusal::ServerNotAsked));
    }

    #[test]
    fn the_database_of_postgres_user_counts_if_it_is_in_use() {
        for (listing, expected) in
            [("2 admin\n3 shop\n", "admin"), ("0 admin\n3 shop\n", "shop"), ("0 admin\n", "admin")]
        {
            let tables = Some(read_tables(listing));
            let evidence =
                Evidence { image_default: Some("admin".to_owned()), tables, ..Evidence::default() };
            assert_eq!(evidence.target(&BTreeSet::from(["old".to_owned()])), Ok(Some(expected.to_owned())));
        }
    }

    #[test]
    fn only_the_variables_of_an_app_that_uses_the_service_name_its_database() {
        let variables = [
            ("database__connection__host", "db:3306"),
            ("database__connection__database", "ghost"),
            ("REDIS_DB", "0"),
        ];
        let variables: BTreeMap<_, _> =
            variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        assert_eq!(mentioned_names(&variables, "db"), ["ghost"]);
        assert!(mentioned_names(&variables, "other").is_empty());

        let expected = Connection { database: "my shop".to_owned(), account: "app".to_owned() };
        assert_eq!(
            connection("postgres://app:secret@db:5432/my%20shop?sslmode=disable", "db"),
            Some(expected)
        );
        assert_eq!(connection("jdbc:mysql://db/shop", "db").unwrap().database, "shop");
        assert_eq!(connection("postgres://app@other/shop", "db"), None);
        assert_eq!(connection("mongodb://db:27017", "db"), None);
    }
}
