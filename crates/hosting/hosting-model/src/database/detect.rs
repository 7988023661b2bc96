//! Tells database servers from their tools and from other programs, including servers that Muster cannot dump.

use std::path::Path;

use super::{Database, data_target, mount_at, options, profiles};
use crate::{ContainerSpec, ServiceSpec};

/// The images and data directories of servers that have no [`super::Engine`].
const OTHER_IMAGES: &[&str] = &[
    "arangodb",
    "cassandra",
    "cockroach",
    "couchbase",
    "couchdb",
    "dragonfly",
    "elasticsearch",
    "etcd",
    "firebird",
    "influxdb",
    "keydb",
    "mssql",
    "neo4j",
    "opensearch",
    "qdrant",
    "rethinkdb",
    "scylla",
    "surrealdb",
];
/// The images of message brokers and caches that are no databases.
const BROKER_IMAGES: &[&str] = &[
    "activemq",
    "activemq-artemis",
    "activemq-classic",
    "beanstalkd",
    "cp-kafka",
    "eclipse-mosquitto",
    "emqx",
    "kafka",
    "lavinmq",
    "memcached",
    "nats",
    "pulsar",
    "rabbitmq",
    "redpanda",
    "zookeeper",
];
const OTHER_DATA_ROOTS: &[&str] = &["/var/lib/cassandra", "/var/opt/mssql"];
const APPS_WITH_DATABASE: &[&str] =
    &["filebrowser", "meilisearch", "portainer-ce", "portainer-ee", "prometheus", "solr", "typesense"];
/// Words in the name of a tool for a database, or of a directory that holds no live database files.
const AUXILIARY_WORDS: &[&str] = &[
    "backup",
    "backups",
    "certs",
    "client",
    "commander",
    "conf",
    "config",
    "configdb",
    "dashboards",
    "dump",
    "dumps",
    "entrypoint",
    "etc",
    "export",
    "exporter",
    "express",
    "import",
    "insight",
    "log",
    "logs",
    "plugins",
    "run",
    "scripts",
];

/// Whether a container of `image` keeps the files of a database at the mount point `target`.
pub fn holds_database(image: &str, target: &str) -> bool {
    let repository = image.split('@').next().unwrap_or(image);
    let (namespace, name) = repository.rsplit_once('/').unwrap_or(("", repository));
    let name = name.split(':').next().unwrap_or(name);
    if is_auxiliary(name) || is_auxiliary(target) {
        return false;
    }
    let mut images = profiles().flat_map(|profile| profile.images).chain(OTHER_IMAGES);
    if images.any(|image| *image == image_family(name)) || namespace.ends_with("/mssql") {
        return true;
    }
    let mut roots = profiles().flat_map(|profile| profile.data_roots).chain(OTHER_DATA_ROOTS);
    roots.any(|root| Path::new(target).starts_with(root))
}

/// Whether an image is known to keep a database among its files that a host cannot copy while it runs.
pub fn embeds_database(container: &ContainerSpec) -> bool {
    APPS_WITH_DATABASE.contains(&last_segment(container.image.repository()))
}

/// Whether a container runs a database server of any kind.
pub fn is_database(container: &ContainerSpec) -> bool {
    Database::of(container).is_some() || holds_database(&container.image.to_string(), "/")
}

/// Whether a service is a database server or a broker, to which other services hold connections.
pub fn is_backing_service(spec: &ServiceSpec) -> bool {
    let is_broker = BROKER_IMAGES.contains(&last_segment(spec.container.image.repository()));
    is_broker || (is_database(&spec.container) && !is_client(spec))
}

/// Whether an image or a directory is for something other than a database's files.
pub fn is_auxiliary(name: &str) -> bool {
    let mut words = name.split(|character: char| !character.is_ascii_alphanumeric());
    words.any(|word| AUXILIARY_WORDS.contains(&word))
}

/// Whether a service uses a database's image only for its tools, as a job or a backup sidecar does.
pub fn is_client(spec: &ServiceSpec) -> bool {
    let Some(database) = Database::of(&spec.container) else { return false };
    if spec.one_shot {
        return true;
    }
    let mounts_data = mount_at(spec, &data_target(spec, &database)).is_some();
    !mounts_data && !runs_server(&spec.container)
}

fn runs_server(container: &ContainerSpec) -> bool {
    // Without a command, or with only options, the image starts its server.
    let Some(program) = options::arguments(container).next() else { return true };
    if program.starts_with('-') || starts_server(program) {
        return true;
    }
    // Only a shell's script counts: after another program, `postgres` is the name of a user or a database.
    let is_script_flag = |argument: &str| argument.starts_with('-') && argument.ends_with('c');
    let script = options::arguments(container).skip_while(|argument| !is_script_flag(argument)).nth(1);
    script.is_some_and(starts_server)
}

fn starts_server(script: &str) -> bool {
    script.split([';', '&', '\n']).any(|command| {
        let command = command.trim().trim_start_matches("exec ");
        let program = last_segment(command.split(' ').next().unwrap_or(command));
        program == "docker-entrypoint.sh" || profiles().any(|profile| profile.server_program == program)
    })
}

pub(super) fn last_segment(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// An image's name without the suffix of a variant.
pub(super) fn image_family(name: &str) -> &str {
    name.split('-').next().unwrap_or(name)
}
