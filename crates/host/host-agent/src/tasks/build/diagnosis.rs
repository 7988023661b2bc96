//! Recognises, in the output of a failed build, a step that tried to use a database. BuildKit cannot join a project's
//! network, and the drivers' own errors do not say so.

pub(super) const NEEDS_DATABASE: &str = "the build tried to use a database, which no build can reach; run migrations in a \
    pre-deploy job (release: in a Procfile), and query the database only when a request arrives";

/// Errors that only a database's driver reports.
const DRIVER_ERRORS: [&str; 9] = [
    "Can't reach database server",
    "could not translate host name",
    "django.db.utils.OperationalError",
    "MongoServerSelectionError",
    "MongooseServerSelectionError",
    "Can't connect to MySQL server",
    "to use query macros",
    "error communicating with database",
    "org.postgresql.util.PSQLException",
];
const CONNECTION_ERRORS: [&str; 6] =
    ["ENOTFOUND", "EAI_AGAIN", "ECONNREFUSED", "no such host", "Connection refused", "connection refused"];
/// The services that Muster adds, and the usual ports.
const DATABASES: [&str; 8] = ["postgres", "mariadb", "mongodb", "valkey", "5432", "3306", "27017", "6379"];

pub(super) fn is_database_error(line: &str) -> bool {
    if DRIVER_ERRORS.iter().any(|error| line.contains(error)) {
        return true;
    }
    // A package's URL can have a database's name, so only whole addresses count.
    let mut words = line.split([' ', ':', '"', '\'', '(', ')', ',', '\n', '\r']);
    CONNECTION_ERRORS.iter().any(|error| line.contains(error)) && words.any(|word| DATABASES.contains(&word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_database_that_is_out_of_reach_is_told_from_a_registry() {
        for (line, expected) in [
            ("#12 4.2 Error: getaddrinfo ENOTFOUND postgres\n", true),
            ("#12 4.2 Error: connect ECONNREFUSED 127.0.0.1:5432\n", true),
            ("#9 1.0 Error: P1001: Can't reach database server at `db:5432`\n", true),
            (
                "#7 9.1 npm error request to https://registry.test/postgres failed: getaddrinfo ENOTFOUND registry.test\n",
                false,
            ),
            ("#7 2.0 added postgres\n", false),
        ] {
            assert_eq!(is_database_error(line), expected, "{line}");
        }
    }
}
