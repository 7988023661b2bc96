//! MariaDB, which shares MySQL's script.

use super::profile::{Profile, Upgrades};
use super::{AppDatabase, Engine, mysql};

pub(super) const PROFILE: Profile = Profile {
    title: "MariaDB",
    images: &["mariadb"],
    server_program: "mariadbd",
    version_variable: Some("MARIADB_VERSION"),
    own_directories: &["/bitnami/mariadb/data"],
    other_directories: &["/var/lib/mysql", "/config/databases"],
    data_roots: &["/bitnami/mariadb"],
    credential_variables: &["MARIADB_USER", "MARIADB_PASSWORD", "MARIADB_ROOT_PASSWORD"],
    upgrades: Some(Upgrades {
        has_minor_series: |_| true,
        is_in_place: |_, _, _| true,
        advice: |_| Some("MARIADB_AUTO_UPGRADE=1 upgrades its system tables".to_owned()),
    }),
    app: Some(AppDatabase {
        engine: Engine::MariaDb,
        service_keys: APP_SERVICE,
        url_variable: "DATABASE_URL",
        url: "mysql://app:PASSWORD@mariadb:3306/app",
        jdbc_url: Some("jdbc:mariadb://mariadb:3306/app"),
        port: 3306,
        user: "app",
        database: "app",
    }),
    ..mysql::PROFILE
};

// The check connects over TCP, because the temporary server that sets up a new volume listens only on its socket.
const APP_SERVICE: &str = r#"    image: mariadb:11.8
    environment:
      MARIADB_USER: app
      MARIADB_DATABASE: app
      MARIADB_PASSWORD_FILE: /run/secrets/mariadb-password
      MARIADB_ROOT_PASSWORD_FILE: /run/secrets/mariadb-password
    volumes: ["mariadb-data:/var/lib/mysql"]
    healthcheck:
      test: MYSQL_PWD="$$(cat /run/secrets/mariadb-password)" mariadb -h 127.0.0.1 -u app -e 'DO 0' app
"#;
