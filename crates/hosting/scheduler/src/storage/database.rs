//! Recognises database servers by their image and their data directory, and builds the commands that dump and check them.

use std::collections::BTreeMap;
use std::path::Path;

use hosting_model::ContainerSpec;
use hosting_model::dump::{LOAD, quote, script};
use hosting_model::service::backup::Engine;

/// Image names without registry, namespace or tag. A variant adds a suffix, as in `timescaledb-ha`.
const IMAGES: &str = "arangodb cassandra clickhouse cockroach couchbase couchdb dragonfly elasticsearch etcd \
    firebird influxdb keydb mariadb mongo mongodb mssql mysql neo4j opensearch percona pgautoupgrade pgvecto \
    pgvector postgis postgres postgresql qdrant redis rethinkdb scylla surrealdb timescaledb valkey";
/// Data directories, which identify a database in an image of any name.
const DIRECTORIES: &str = "/bitnami/mariadb /bitnami/mongodb /bitnami/mysql /bitnami/postgresql /bitnami/redis \
    /var/lib/cassandra /var/lib/clickhouse /var/lib/mongodb /var/lib/mysql /var/lib/pgsql /var/lib/postgresql \
    /var/lib/redis /var/opt/mssql";
/// Words in the name of a tool for a database, or of a directory that holds no live database files.
const OTHER_WORDS: &str = "backup backups certs client commander conf config configdb dashboards dump dumps entrypoint etc \
    export exporter express import insight log logs plugins run scripts";

/// Whether a container of `image` keeps the files of a database at the mount point `target`.
pub(super) fn holds_database(image: &str, target: &str) -> bool {
    let repository = image.split('@').next().unwrap_or(image);
    let (namespace, name) = repository.rsplit_once('/').unwrap_or(("", repository));
    let name = name.split(':').next().unwrap_or(name);
    let is_server =
        IMAGES.split(' ').any(|it| name.split('-').next() == Some(it)) || namespace.ends_with("/mssql");
    let is_directory = DIRECTORIES.split(' ').any(|it| Path::new(target).starts_with(it));
    (is_server || is_directory) && !is_other(name) && !is_other(target)
}

/// Whether an image is known to keep a database among its files that a host cannot copy while it runs.
pub(super) fn embeds_database(container: &ContainerSpec) -> bool {
    const APPS: [&str; 7] =
        ["filebrowser", "meilisearch", "portainer-ce", "portainer-ee", "prometheus", "solr", "typesense"];
    container.image.repository().rsplit('/').next().is_some_and(|it| APPS.contains(&it))
}

/// Whether a container runs a database server of any kind.
pub fn is_database(container: &ContainerSpec) -> bool {
    Database::of(container).is_some() || holds_database(&container.image.to_string(), "/")
}

/// Whether an image or a directory is for something other than a database's files.
pub(super) fn is_other(name: &str) -> bool {
    let mut words = name.split(|it: char| !it.is_ascii_alphanumeric());
    words.any(|word| OTHER_WORDS.split(' ').any(|it| it == word))
}

/// Each engine's image names, the directories that identify it in any image, and the other places of its files.
const ENGINES: [(Engine, &str, &str, &str); 7] = [
    (
        Engine::Postgres,
        "pgautoupgrade pgvecto pgvector postgis postgres postgresql timescaledb",
        "/var/lib/postgresql/data /bitnami/postgresql/data /var/lib/pgsql/data",
        "/home/postgres/pgdata/data",
    ),
    (Engine::MySql, "mysql percona", "/var/lib/mysql /bitnami/mysql/data", ""),
    (Engine::MariaDb, "mariadb", "/bitnami/mariadb/data", "/var/lib/mysql /config/databases"),
    (Engine::MongoDb, "mongo mongodb", "/bitnami/mongodb/data /var/lib/mongodb", "/data/db"),
    (Engine::Redis, "redis", "/bitnami/redis/data /var/lib/redis", "/data"),
    (Engine::Valkey, "valkey", "/bitnami/valkey/data /var/lib/valkey", "/data"),
    (Engine::ClickHouse, "clickhouse", "", "/var/lib/clickhouse"),
];

/// Words in the command of a server that is part of a cluster, or accepts only TLS.
const WITHOUT_DUMP: [&str; 5] =
    ["--cluster-enabled", "--configsvr", "--shardsvr", "--tls-port", "requireTLS"];

/// A database server that Muster has commands for.
#[derive(Clone, PartialEq, Eq)]
pub struct Database {
    pub engine: Engine,
    /// The version in the image's tag. A custom image's tag says nothing about it.
    pub major: Option<u32>,
    pub minor: Option<u32>,
    /// Where it may keep its files.
    directories: Vec<String>,
    /// The part of a volume that each mount point shows.
    pub(super) subpaths: BTreeMap<String, String>,
    /// Shell assignments for the options in its command, which may include a password.
    variables: String,
    /// False if a new server on an empty volume cannot load its dump.
    pub can_reload: bool,
    /// Whether it is a member of a MongoDB replica set.
    is_member: bool,
    /// False if only a directory identifies it, so that the image may be an app with a database inside.
    pub is_stock_image: bool,
}

impl std::fmt::Debug for Database {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Database")
            .field("engine", &self.engine)
            .field("major", &self.major)
            .finish_non_exhaustive()
    }
}

impl Database {
    /// Recognises a server by its image's name, or else by a data directory that it mounts writable.
    pub fn of(container: &ContainerSpec) -> Option<Self> {
        let repository = container.image.repository();
        let name = repository
            .rsplit('/')
            .next()
            .filter(|it| !is_other(it) && !it.contains("sentinel") && !it.contains("keeper"))?;
        let family = name.split('-').next().filter(|_| !name.starts_with("percona-server-mongodb"));
        let family = family.unwrap_or("mongodb");
        let is_mounted = |directory: &str| {
            let targets = container.mounts.iter().filter(|it| !it.read_only).map(|it| Path::new(&it.target));
            // `/var/lib` alone says nothing.
            targets
                .filter(|it| !Path::new("/var/lib").starts_with(it) && *it != Path::new("/bitnami"))
                .any(|it| Path::new(directory).starts_with(it))
        };
        let by_name = ENGINES.iter().find(|it| it.1.split(' ').any(|it| it == family));
        let &(engine, _, own, others) =
            by_name.or_else(|| ENGINES.iter().find(|it| it.2.split_whitespace().any(is_mounted)))?;
        let arguments: Vec<&str> =
            container.entrypoint.iter().chain(&container.command).flatten().map(String::as_str).collect();
        let words = || arguments.iter().flat_map(|it| it.split([' ', '\n', '=']));
        let configured = match engine {
            Engine::Postgres => container.env.get("PGDATA").map(String::as_str),
            _ => words().skip_while(|it| !matches!(*it, "--datadir" | "--dbpath" | "--dir")).nth(1),
        };
        let defaults = own.split_whitespace().chain(others.split_whitespace());
        let (major, minor) = by_name.and(container.image.tag()).map_or((None, None), |it| version(name, it));
        let config = words().find(|it| Path::new(it).extension().is_some_and(|it| it == "conf"));
        let options = [
            ("port", option(&arguments, "--port")),
            ("password", option(&arguments, "--requirepass")),
            ("config", config.map(quote)),
        ];
        let subpaths =
            container.mounts.iter().filter_map(|it| Some((it.target.clone(), it.subpath.clone()?)));
        Some(Self {
            engine,
            major,
            minor,
            directories: configured
                .map_or_else(|| defaults.map(str::to_owned).collect(), |it| vec![it.to_owned()]),
            subpaths: subpaths.collect(),
            is_stock_image: by_name.is_some(),
            variables: options
                .map(|(name, value)| format!("{name}={}\n", value.unwrap_or_default()))
                .concat(),
            can_reload: family != "timescaledb" && !words().any(|it| WITHOUT_DUMP.contains(&it)),
            is_member: words().any(|it| it == "--replSet")
                || container.env.contains_key("MONGODB_REPLICA_SET_MODE"),
        })
    }

    /// Whether another service may hold a part of its state, so that its dump alone would not restore it.
    pub(super) fn shares_state_with(&self, other: &ContainerSpec) -> bool {
        match self.engine {
            Engine::ClickHouse => {
                ["zookeeper", "clickhouse-keeper"].iter().any(|it| other.image.repository().contains(it))
            }
            _ => self.is_member && Self::of(other).is_some_and(|it| it.is_member),
        }
    }

    /// The mount point that holds its files: the innermost one above its data directory.
    pub fn data_mount<'a>(&self, targets: impl Iterator<Item = &'a str>) -> Option<&'a str> {
        targets.filter(|it| self.is_below(it)).max_by_key(|it| it.len())
    }

    /// Whether a mount point is its data directory, or above it.
    pub(super) fn is_below(&self, target: &str) -> bool {
        self.directories.iter().any(|it| Path::new(it).starts_with(target))
    }

    /// A command that writes a dump to standard output. `mount_point` is its [`Self::data_mount`].
    pub fn dump_command(&self, mount_point: &str) -> String {
        let subpath = self.subpaths.get(mount_point).map_or("", String::as_str);
        let variables =
            format!("{}mount={}\nsubpath={}\n", self.variables, quote(mount_point), quote(subpath));
        script(self.engine, &variables, "await 60; dump")
    }

    /// A command that loads a dump from standard input, and checks the result.
    pub fn load_command(&self) -> String {
        script(self.engine, &self.variables, LOAD)
    }

    /// A command that reads every table, and prints a summary.
    pub fn check_command(&self) -> String {
        script(self.engine, &self.variables, "await 300; check")
    }

    /// Runs a user's command once the server accepts connections, or has refused the usual credentials.
    pub fn when_ready(&self, command: &str) -> String {
        let command = quote(&hosting_model::dump::with_pipefail(command));
        script(self.engine, &self.variables, &format!("(await 300) 2>/dev/null; /bin/sh -c {command}"))
    }

    /// Runs a user's restore command, and also fails if its input is an SQL dump without an end.
    pub fn checked_load(&self, command: &str) -> String {
        let command = quote(&hosting_model::dump::with_pipefail(command));
        let action =
            format!("(await 300) 2>/dev/null; whole_dump | {{ /bin/sh -c {command} && cat >/dev/null; }}");
        script(self.engine, &self.variables, &action)
    }
}

/// The major and minor version in a tag such as `17.2-alpine`, `17-3.5` or `0.8.0-pg17`.
fn version(name: &str, tag: &str) -> (Option<u32>, Option<u32>) {
    // An extension's image has its own version first.
    let is_extension = name.starts_with("pgvecto") || name.starts_with("timescaledb");
    let postgres = tag.split('-').find_map(|it| it.strip_prefix("pg"));
    let text = postgres.or((!is_extension).then_some(tag)).unwrap_or_default();
    let end = text.find(|it: char| !it.is_ascii_digit() && it != '.').unwrap_or(text.len());
    let mut numbers = text[..end].split('.').map(|it| it.parse().ok());
    (numbers.next().flatten(), numbers.next().flatten())
}

/// The value of an option in a container's command, as a shell word.
fn option(arguments: &[&str], name: &str) -> Option<String> {
    arguments.iter().enumerate().find_map(|(index, argument)| match argument.split_once(name)? {
        ("", "") => arguments.get(index + 1).map(|it| quote(it)),
        ("", rest) => rest.strip_prefix([' ', '=']).map(|it| quote(it.trim_matches(['"', '\'']))),
        // In a script for `sh -c`, the word is already shell code, such as `"$(cat /run/secrets/redis)"`.
        (_, rest) => shell_word(rest.strip_prefix([' ', '='])?.trim_start()).map(str::to_owned),
    })
}

/// The first word of a script, unless a quote or a parenthesis stays open.
fn shell_word(text: &str) -> Option<&str> {
    let (mut open, mut characters) = (Vec::new(), text.char_indices());
    while let Some((index, character)) = characters.next() {
        match (open.last(), character) {
            (Some('\''), '\'') | (Some('"'), '"') | (Some('`'), '`') | (Some('('), ')') => {
                open.pop();
            }
            (Some('\''), _) => {}
            (_, '\\') => {
                characters.next()?;
            }
            (Some('"'), '(') if text[..index].ends_with('$') => open.push('('),
            (Some('"'), _) => {}
            (_, '\'' | '"' | '`' | '(') => open.push(character),
            (None, ' ' | '\t' | '\n' | ';' | '&' | '|' | '<' | '>' | ')') => return Some(&text[..index]),
            _ => {}
        }
    }
    open.is_empty().then_some(text)
}

#[cfg(test)]
mod tests;
