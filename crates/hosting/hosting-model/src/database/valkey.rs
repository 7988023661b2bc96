//! Valkey, which shares the script and the options of Redis.

use super::{AppDatabase, Engine, Profile, redis};

pub(super) const PROFILE: Profile = Profile {
    title: "Valkey",
    images: &["valkey"],
    server_program: "valkey-server",
    version_variable: Some("VALKEY_VERSION"),
    own_directories: &["/bitnami/valkey/data", "/var/lib/valkey"],
    app: Some(AppDatabase {
        engine: Engine::Valkey,
        service_keys: APP_SERVICE,
        url_variable: "REDIS_URL",
        url: "redis://default:PASSWORD@valkey:6379",
        jdbc_url: None,
        port: 6379,
        user: "default",
        database: "0",
    }),
    ..redis::PROFILE
};

// Going through the entry point again makes the server run as its own user.
const APP_SERVICE: &str = r#"    image: valkey/valkey:9
    command:
      - sh
      - -c
      - exec docker-entrypoint.sh valkey-server --appendonly yes --requirepass "$$(cat /run/secrets/valkey-password)"
    volumes: ["valkey-data:/data"]
    healthcheck:
      test: REDISCLI_AUTH="$$(cat /run/secrets/valkey-password)" valkey-cli ping | grep -q PONG
"#;
