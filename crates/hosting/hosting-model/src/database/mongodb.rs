//! How to recognise, dump and restore MongoDB.

use super::profile::{Profile, Upgrades};
use super::{AppDatabase, Engine, Series, options};
use crate::ContainerSpec;

pub(super) const PROFILE: Profile = Profile {
    images: &["mongo", "mongodb"],
    image_prefixes: &["percona-server-mongodb"],
    version_variable: Some("MONGO_VERSION"),
    own_directories: &["/bitnami/mongodb/data", "/var/lib/mongodb"],
    other_directories: &["/data/db"],
    data_roots: &["/bitnami/mongodb", "/var/lib/mongodb"],
    directory_option: Some("--dbpath"),
    credential_variables: &[
        "MONGO_INITDB_ROOT_USERNAME",
        "MONGO_INITDB_ROOT_PASSWORD",
        "MONGODB_PASSWORD",
        "MONGODB_ROOT_PASSWORD",
    ],
    options_without_reload: &["--configsvr", "--shardsvr", "requireTLS"],
    is_replica_set_member,
    upgrades: Some(Upgrades {
        has_minor_series: |_| true,
        is_in_place,
        advice: |from| Some(format!("its featureCompatibilityVersion must be that of {from} first")),
    }),
    app: Some(AppDatabase {
        engine: Engine::MongoDb,
        service_keys: APP_SERVICE,
        url_variable: "MONGODB_URI",
        url: "mongodb://app:PASSWORD@mongodb:27017/app?authSource=admin",
        jdbc_url: None,
        port: 27017,
        user: "app",
        database: "app",
    }),
    ..Profile::new("MongoDB", "mongod", include_str!("mongodb.sh"), |_| "/data/db")
};

// The check connects to 127.0.0.2, because the temporary server that sets up a new volume listens only on 127.0.0.1. It
// avoids mongosh, which would start Node.js every five seconds.
const APP_SERVICE: &str = r#"    image: mongo:8.0
    environment:
      MONGO_INITDB_ROOT_USERNAME: app
      MONGO_INITDB_DATABASE: app
      MONGO_INITDB_ROOT_PASSWORD_FILE: /run/secrets/mongodb-password
    volumes: ["mongodb-data:/data/db"]
    healthcheck:
      test: ["CMD", "bash", "-c", "exec 3<>/dev/tcp/127.0.0.2/27017"]
"#;

fn is_replica_set_member(container: &ContainerSpec) -> bool {
    options::words(container).any(|word| word == "--replSet")
        || container.env.contains_key("MONGODB_REPLICA_SET_MODE")
}

/// From 5, a server accepts the `featureCompatibilityVersion` of two earlier releases: the last one, and the last `X.0`.
fn is_in_place(from: Series, to: Series, new: &ContainerSpec) -> bool {
    if upgrade_step(to) > upgrade_step(from).saturating_add(1) {
        return false;
    }
    if to.major < 5 {
        return true;
    }
    let from_minor = from.minor.unwrap_or(0);
    if from.major == to.major {
        return from_minor == 0 || to.minor == from_minor.checked_add(1);
    }
    // `X.3` comes between these and the next major version.
    if matches!(from_minor, 1 | 2) {
        return false;
    }
    // `mongo:8` has moved on from 8.0. For other such tags, the deployment checks the pulled image.
    let has_moved_on = to.major == 8 && new.image.repository().ends_with("/mongo");
    to.minor.map_or(!has_moved_on, |minor| minor == 0)
}

/// A series' position on the upgrade path, where none may be skipped. Before 5, each even minor version is a series.
pub(super) fn upgrade_step(series: Series) -> u32 {
    match series.major {
        ..4 => 8 + series.minor.unwrap_or(6) / 2,
        4 => 12 + series.minor.unwrap_or(4) / 2,
        major => major.saturating_add(10),
    }
}
