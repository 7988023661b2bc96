//! Finds the databases and queues that a project's settings name, to tell whether it would use one of production's.
//! It reads URLs, connection strings, and pairs of variables such as `DB_HOST` and `DB_NAME`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use hosting_model::service::ServiceSpec;

/// The beginnings of the URL schemes of databases and queues.
const SCHEMES: &str = "amqp beanstalk bolt cassandra clickhouse cockroach couchbase db2 ecto gcppubsub influx kafka \
    libsql mariadb memcache mongo mqtt mssql mysql nats neo4j nsq oracle pgsql postgis postgres pulsar redis sentinel \
    sqlserver sqs stomp tidb valkey";
/// Words that mark a variable as being about one.
const WORDS: &str = "AMQP BROKER BROKERS CASSANDRA CLICKHOUSE COUCHDB DATABASE DATASOURCE DB DYNAMODB ELASTIC \
    ELASTICSEARCH ETCD INFLUX INFLUXDB KAFKA MARIADB MEILI MEILISEARCH MEMCACHE MEMCACHED MONGO MONGODB MQ MQTT MSSQL \
    MYSQL NATS NEO4J OPENSEARCH PG POSTGRES POSTGRESDB POSTGRESQL QDRANT QUEUE RABBIT RABBITMQ REDIS SQL SQS SUPABASE \
    TYPESENSE VALKEY";
/// The endings of variables whose value is a host, or a list of hosts.
const HOST_ENDINGS: &str = "HOSTNAME HOSTS HOST SERVERS SERVER ADDRESS ADDR BROKERS ENDPOINT NODES URL URI";
/// A port that is left out is one of these.
const DEFAULT_PORTS: [u16; 17] =
    [80, 443, 1433, 1521, 1883, 3306, 4222, 5432, 5671, 5672, 6379, 7687, 9042, 9092, 9200, 11211, 27017];

/// A database or a queue, without credentials.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    host: String,
    /// `None` for a default port.
    port: Option<u16>,
    /// The database on that server; `None` if it is not known.
    name: Option<String>,
}

impl Address {
    fn new(authority: &str, name: Option<&str>) -> Option<Self> {
        let (host, port) = match authority.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')) {
            Some((host, port)) => (host, Some(port.parse::<u16>().ok()?)),
            None => (authority, None),
        };
        let is_host = |c: char| c.is_ascii_alphanumeric() || ".-_:[]".contains(c);
        if host.is_empty() || !host.chars().all(is_host) {
            return None;
        }
        // The first database of Redis is also its default.
        let name = name.map(|name| if name == "0" { "" } else { name }.to_owned());
        let port = port.filter(|port| !DEFAULT_PORTS.contains(port));
        Some(Self { host: host.trim_end_matches('.').to_ascii_lowercase(), port, name })
    }

    /// Whether both may be the same database.
    pub fn overlaps(&self, other: &Self) -> bool {
        let may_be_same = self.name.is_none() || other.name.is_none() || self.name == other.name;
        self.host == other.host && self.port == other.port && may_be_same
    }

    fn is_loopback(&self) -> bool {
        matches!(self.host.as_str(), "localhost" | "[::1]" | "0.0.0.0") || self.host.starts_with("127.")
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.host)?;
        if let Some(port) = self.port {
            write!(f, ":{port}")?;
        }
        match self.name.as_deref() {
            None | Some("") => Ok(()),
            Some(name) => write!(f, "/{name}"),
        }
    }
}

/// What a service is told.
pub struct Settings<'a> {
    pub service: &'a str,
    pub spec: &'a ServiceSpec,
    /// The contents of its secrets and configs.
    pub files: Vec<String>,
}

/// The addresses that each service of a project names. One of the project's own services has its full internal name, under
/// which another project would know it.
pub fn of_project<'a>(project: &str, services: &[Settings<'a>]) -> Vec<(&'a str, Address)> {
    let mut own = BTreeMap::new();
    for Settings { service, spec, .. } in services {
        let aliases = spec.container.networks.iter().flat_map(|attachment| &attachment.aliases);
        let names = aliases.chain(&spec.container.hostname).cloned();
        for name in names.chain([(*service).to_owned(), format!("{project}-{service}-1")]) {
            own.insert(
                name.to_ascii_lowercase(),
                format!("{service}.{project}.internal").to_ascii_lowercase(),
            );
        }
    }
    let mut found = BTreeSet::new();
    for settings in services {
        let shares_loopback = settings.spec.container.engine.network_mode() == Some("host");
        for mut address in of_service(settings) {
            if address.is_loopback() && !shares_loopback {
                continue;
            }
            if let Some(full_name) = own.get(&address.host) {
                address.host.clone_from(full_name);
            }
            found.insert((settings.service, address));
        }
    }
    found.into_iter().collect()
}

fn of_service(Settings { spec, files, .. }: &Settings<'_>) -> Vec<Address> {
    let container = &spec.container;
    let mut found = in_variables(&container.env);
    let commands = [&container.entrypoint, &container.command].into_iter();
    for command in commands.chain(spec.jobs.values().map(|job| &job.command)).flatten() {
        let line = command.join(" ");
        found.extend(in_text(&line, false));
        found.extend(in_client_flags(&line));
    }
    for text in files {
        let assignments = text.lines().filter_map(|line| line.split_once('='));
        let unquote = |value: &str| value.trim().trim_matches(['"', '\'']).to_owned();
        found.extend(in_variables(
            &assignments.map(|(name, value)| (unquote(name), unquote(value))).collect(),
        ));
        found.extend(text.lines().flat_map(|line| in_text(line, false)));
    }
    found
}

fn in_variables(variables: &BTreeMap<String, String>) -> Vec<Address> {
    let normalize = |name: &str| name.to_ascii_uppercase().replace(['.', '-'], "_");
    let variables: BTreeMap<String, &str> =
        variables.iter().map(|(name, value)| (normalize(name), value.as_str())).collect();
    let mut found = Vec::new();
    for (name, value) in &variables {
        let prefix = HOST_ENDINGS.split(' ').find_map(|ending| name.strip_suffix(ending));
        let mut words = name.split('_').chain(prefix);
        let is_about_data = words.any(|word| WORDS.split(' ').any(|known| known == word));
        found.extend(in_text(value, is_about_data));
        let Some(prefix) = prefix.filter(|_| is_about_data) else { continue };
        let sibling = |endings: &str| {
            endings.split(' ').find_map(|ending| variables.get(&format!("{prefix}{ending}")).copied())
        };
        let database = sibling("NAME DATABASE DB DBNAME DB_NAME VHOST");
        for host in value.split(',').map(str::trim) {
            let port = sibling("PORT").filter(|port| !host.contains(':') && !port.is_empty());
            let authority = port.map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
            found.extend(Address::new(&authority, database));
        }
    }
    found
}

/// With `is_about_data`, a URL of any scheme counts, as for a search engine that speaks HTTP.
fn in_text(text: &str, is_about_data: bool) -> Vec<Address> {
    let mut found = Vec::from_iter(in_connection_string(text));
    for (at, separator) in text.match_indices("://") {
        let is_in_scheme = |c: char| c.is_ascii_alphanumeric() || c == '+';
        let scheme = text[..at].rsplit(|c| !is_in_scheme(c)).next().unwrap_or_default().to_ascii_lowercase();
        if is_about_data || SCHEMES.split(' ').any(|known| scheme.starts_with(known)) {
            found.extend(in_url(&text[at + separator.len()..]));
        }
    }
    // The form of Go's MySQL driver.
    if let Some((_, rest)) = text.split_once("@tcp(") {
        found.extend(in_url(&rest.replacen(')', "", 1)));
    }
    found
}

/// Reads what follows a URL's scheme.
fn in_url(rest: &str) -> Vec<Address> {
    let url = rest.split(|c: char| c.is_whitespace() || c == '"' || c == '\'').next().unwrap_or_default();
    // An @ in the query, as in `?user=a@b`, does not end the credentials.
    let before_query =
        url.split_once('?').filter(|(start, _)| start.contains('/')).map_or(url, |(start, _)| start);
    let location = before_query.rsplit('@').next().unwrap_or_default();
    let location = location.split(['?', ';', '#']).next().unwrap_or_default();
    let (hosts, path) = location.split_once('/').unwrap_or((location, ""));
    hosts.split(',').filter_map(|host| Address::new(host, Some(path.trim_end_matches('/')))).collect()
}

/// Reads `host=db dbname=shop` and `Server=db,1433;Database=shop`.
fn in_connection_string(text: &str) -> Option<Address> {
    let separator = if text.contains(';') { ';' } else { ' ' };
    let value = |keys: &[&str]| {
        let mut pairs = text.split(separator).filter_map(|pair| pair.split_once('='));
        let is_key = |key: &str| {
            // PDO puts its driver before the first key.
            let key = key.rsplit([':', '"', '\'']).next().unwrap_or_default().trim();
            keys.iter().any(|known| key.eq_ignore_ascii_case(known))
        };
        pairs.find(|(key, _)| is_key(key)).map(|(_, value)| value.trim().trim_matches(['"', '\'']))
    };
    let name = value(&["dbname", "database", "initial catalog"])?;
    let host = value(&["host", "server", "data source"])?.trim_start_matches("tcp:").replace(',', ":");
    let authority = value(&["port"]).map_or_else(|| host.clone(), |port| format!("{host}:{port}"));
    Address::new(&authority, Some(name))
}

/// Reads `psql -h HOST -d NAME`, and the same flags of other clients.
fn in_client_flags(line: &str) -> Option<Address> {
    const CLIENTS: [&str; 7] =
        ["psql", "pg_restore", "mysql", "mariadb", "mongosh", "redis-cli", "valkey-cli"];
    let is_client = |word: &str| CLIENTS.contains(&word.rsplit('/').next().unwrap_or_default());
    let words: Vec<&str> = line.split([' ', '=']).skip_while(|word| !is_client(word)).collect();
    let flag = |names: &[&str]| words.windows(2).find(|pair| names.contains(&pair[0])).map(|pair| pair[1]);
    Address::new(flag(&["-h", "--host"])?, flag(&["-d", "--dbname", "-D", "--database"]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Variables are separated by ` & `.
    fn addresses(variables: &str) -> Vec<Address> {
        let pairs = variables.split(" & ").map(|pair| pair.split_once('=').unwrap());
        in_variables(&pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    #[test]
    fn an_address_is_found_in_each_common_form_and_has_no_credentials() {
        for (variables, expected) in [
            ("DATABASE_URL=postgres://app:s3/cr@t@DB.test:5432/shop?sslmode=require", "db.test/shop"),
            ("X=postgresql+asyncpg://db.test:6543/shop?user=a@b", "db.test:6543/shop"),
            ("X=jdbc:mysql://db.test/shop?password=secret", "db.test/shop"),
            ("X=mongodb://app:secret@a.test,b.test/shop", "a.test/shop b.test/shop"),
            ("X=rediss://:secret@[2001:db8::1]/0", "[2001:db8::1]"),
            ("X=amqps://app:secret@mq.test/orders", "mq.test/orders"),
            ("X=app:secret@tcp(db.test:3306)/shop", "db.test/shop"),
            ("X=host=db.test port=5433 dbname=shop password=secret", "db.test:5433/shop"),
            ("X=Server=tcp:db.test,1433;Initial Catalog=shop;Password=secret", "db.test/shop"),
            ("X=mysql:host=db.test;dbname=shop", "db.test/shop"),
            ("DB_HOST=db.test & DB_PORT=5433 & DB_NAME=shop", "db.test:5433/shop"),
            ("PGHOST=db.test & PGDATABASE=shop", "db.test/shop"),
            ("database__connection__host=db.test & database__connection__database=shop", "db.test/shop"),
            ("KAFKA_BOOTSTRAP_SERVERS=a.test:9092,b.test:9092", "a.test b.test"),
            ("ELASTICSEARCH_URL=https://search.test:9200", "search.test"),
            ("API_URL=https://api.test & SMTP_HOST=mail.test & SENTRY_DSN=https://key@sentry.test/1", ""),
            ("DB_HOST=/var/run/postgresql & DATABASE_URL=sqlite:///data/app.db & DB_CONNECTION=pgsql", ""),
        ] {
            let found: Vec<_> = addresses(variables).iter().map(ToString::to_string).collect();
            assert_eq!(found.join(" "), expected, "{variables}");
        }
        let by_flags = in_client_flags("sh -c /usr/bin/psql -h db.test -d shop -f migrate.sql").unwrap();
        assert_eq!(by_flags.to_string(), "db.test/shop");
    }

    #[test]
    fn another_database_on_the_same_server_is_not_shared() {
        let production = addresses("X=postgres://app:one@db.test/shop").remove(0);
        for (variables, is_shared) in [
            ("X=postgresql://other:two@db.test:5432/shop", true),
            ("DB_HOST=db.test", true),
            ("X=postgres://app:one@db.test/shop_staging", false),
            ("DB_HOST=db.test & DB_NAME=shop_staging", false),
            ("X=postgres://app:one@db.test:5433/shop", false),
            ("X=postgres://app:one@staging.test/shop", false),
        ] {
            assert_eq!(addresses(variables)[0].overlaps(&production), is_shared, "{variables}");
        }
    }
}
