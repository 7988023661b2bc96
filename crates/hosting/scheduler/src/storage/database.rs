//! Recognises database servers by their image and their data directory.

use std::path::Path;

/// Image names without registry, namespace or tag. A variant adds a suffix, as in `timescaledb-ha`.
const IMAGES: &str = "arangodb cassandra clickhouse cockroach couchbase couchdb dragonfly elasticsearch etcd \
    firebird influxdb keydb mariadb mongo mongodb mssql mysql neo4j opensearch percona pgautoupgrade pgvecto \
    pgvector postgis postgres postgresql qdrant redis rethinkdb scylla surrealdb timescaledb valkey";
/// Data directories, which identify a database in an image of any name.
const DIRECTORIES: &str = "/bitnami/mariadb /bitnami/mongodb /bitnami/mysql /bitnami/postgresql /bitnami/redis \
    /var/lib/cassandra /var/lib/clickhouse /var/lib/mongodb /var/lib/mysql /var/lib/pgsql /var/lib/postgresql \
    /var/lib/redis /var/opt/mssql";
/// Words in the name of a tool for a database, or of a directory that holds no live database files.
const OTHER_WORDS: &str = "backup backups certs client commander conf config dashboards dump dumps entrypoint etc \
    export exporter express import insight log logs plugins run scripts";

/// Whether a container of `image` keeps the files of a database at the mount point `target`.
pub(super) fn holds_database(image: &str, target: &str) -> bool {
    let repository = image.split('@').next().unwrap_or(image);
    let (namespace, name) = repository.rsplit_once('/').unwrap_or(("", repository));
    let name = name.split(':').next().unwrap_or(name);
    let is_other = |text: &str| {
        let mut words = text.split(|it: char| !it.is_ascii_alphanumeric());
        words.any(|word| OTHER_WORDS.split(' ').any(|it| it == word))
    };
    let is_server =
        IMAGES.split(' ').any(|it| name.split('-').next() == Some(it)) || namespace.ends_with("/mssql");
    let is_directory = DIRECTORIES.split(' ').any(|it| Path::new(target).starts_with(it));
    (is_server || is_directory) && !is_other(name) && !is_other(target)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_database_is_known_by_its_image_or_its_directory_and_its_tools_are_not() {
        for (image, target, expected) in [
            ("docker.io/library/postgres:17-alpine", "/pgdata", true),
            ("localhost:5000/mirror/mariadb@sha256:00", "/data", true),
            ("docker.io/library/mongo:8", "/data/db", true),
            ("docker.io/library/redis:7", "/data", true),
            ("docker.io/timescale/timescaledb-ha:pg17", "/home/postgres/pgdata", true),
            ("mcr.microsoft.com/mssql/server:2022-latest", "/data", true),
            ("registry.example.com/shop/db:3", "/var/lib/postgresql/data", true),
            ("docker.io/library/postgres:17", "/backups", false),
            ("docker.io/library/mysql:8", "/docker-entrypoint-initdb.d", false),
            ("docker.io/library/mongo-express:1", "/data", false),
            ("docker.io/postgrest/postgrest:v12", "/data", false),
            ("docker.io/library/nginx:redis", "/data", false),
        ] {
            assert_eq!(holds_database(image, target), expected, "{image} at {target}");
        }
    }
}
