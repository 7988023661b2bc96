//! The databases that can be added to an app, written for their official images.

/// A database that Muster can add to a project.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Database {
    Postgres,
    MariaDb,
    Valkey,
}

// From version 18, the image keeps its data below /var/lib/postgresql. The checks connect over TCP, because the
// temporary server that sets up a new volume listens only on its socket.
const POSTGRES: &str = r#"    image: postgres:18
    environment:
      POSTGRES_USER: app
      POSTGRES_DB: app
      POSTGRES_PASSWORD_FILE: /run/secrets/postgres-password
    volumes: ["postgres-data:/var/lib/postgresql"]
    healthcheck:
      test: pg_isready -q -h 127.0.0.1 -U app -d app
"#;
const MARIADB: &str = r#"    image: mariadb:11.8
    environment:
      MARIADB_USER: app
      MARIADB_DATABASE: app
      MARIADB_PASSWORD_FILE: /run/secrets/mariadb-password
      MARIADB_ROOT_PASSWORD_FILE: /run/secrets/mariadb-password
    volumes: ["mariadb-data:/var/lib/mysql"]
    healthcheck:
      test: MYSQL_PWD="$$(cat /run/secrets/mariadb-password)" mariadb -h 127.0.0.1 -u app -e 'DO 0' app
"#;
// Going through the entry point again makes the server run as its own user.
const VALKEY: &str = r#"    image: valkey/valkey:9
    command:
      - sh
      - -c
      - exec docker-entrypoint.sh valkey-server --appendonly yes --requirepass "$$(cat /run/secrets/valkey-password)"
    volumes: ["valkey-data:/data"]
    healthcheck:
      test: REDISCLI_AUTH="$$(cat /run/secrets/valkey-password)" valkey-cli ping | grep -q PONG
"#;

impl Database {
    pub const ALL: [Self; 3] = [Self::Postgres, Self::MariaDb, Self::Valkey];

    /// Its name in the API, and the name of its service.
    pub fn name(self) -> &'static str {
        match self {
            Self::Postgres => "postgres",
            Self::MariaDb => "mariadb",
            Self::Valkey => "valkey",
        }
    }

    /// The project variable that holds its password. The prefix keeps it from overriding one in a project's `.env`.
    pub fn password_variable(self) -> String {
        format!("MUSTER_{}_PASSWORD", self.name().to_ascii_uppercase())
    }

    /// The app's connection variable, as a line of `environment`.
    pub(super) fn connection(self) -> String {
        let password = format!("${{{}:?}}", self.password_variable());
        match self {
            Self::Postgres => format!("DATABASE_URL: \"postgresql://app:{password}@postgres:5432/app\""),
            Self::MariaDb => format!("DATABASE_URL: \"mysql://app:{password}@mariadb:3306/app\""),
            Self::Valkey => format!("REDIS_URL: \"redis://default:{password}@valkey:6379\""),
        }
    }

    /// The keys that differ between the databases. They end inside `healthcheck`.
    pub(super) fn keys(self) -> &'static str {
        match self {
            Self::Postgres => POSTGRES,
            Self::MariaDb => MARIADB,
            Self::Valkey => VALKEY,
        }
    }
}
