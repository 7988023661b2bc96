//! What Muster knows about database servers. Each [`Engine`] has a module with its `Profile`, beside the script that
//! dumps, loads and checks it. To add one, write those two files, and list it here.

mod app;
mod clickhouse;
mod detect;
mod further_mount;
pub mod import;
mod libc;
mod mariadb;
mod mongodb;
mod mysql;
mod options;
pub(crate) mod postgres;
mod profile;
mod rdb;
mod redis;
mod reported;
mod server;
#[cfg(test)]
mod tests;
mod valkey;
mod version;

pub use app::{AppDatabase, ConnectionPart};
pub use detect::{embeds_database, holds_database, is_auxiliary, is_backing_service, is_client, is_database};
pub use further_mount::FurtherMount;
use host_proto::task::masking::DumpFormat;
pub use libc::{LibcChange, is_libc_unknown, may_change_libc};
use profile::Profile;
pub use server::{Database, REINDEX_FAILED, data_target, mount_at};
pub use version::{FormatChange, MovedVolume, Series, format_change, is_version_unknown};

/// The action of a script that loads a dump from standard input.
const LOAD: &str = "is_loading=true; await 300; load";
/// The variables that name the app's database. PostgreSQL's is named after its user by default.
const NAME_VARIABLES: [&str; 7] = [
    "POSTGRES_DB",
    "POSTGRESQL_DATABASE",
    "POSTGRES_USER",
    "MARIADB_DATABASE",
    "MYSQL_DATABASE",
    "MONGO_INITDB_DATABASE",
    "CLICKHOUSE_DB",
];

stored_states! {
    /// A database server that Muster can dump with its own tools.
    pub enum Engine {
        Postgres = "postgres",
        MySql = "mysql",
        MariaDb = "mariadb",
        MongoDb = "mongodb",
        Redis = "redis",
        Valkey = "valkey",
        ClickHouse = "clickhouse",
    }
}

impl Engine {
    const fn profile(self) -> &'static Profile {
        match self {
            Self::Postgres => &postgres::PROFILE,
            Self::MySql => &mysql::PROFILE,
            Self::MariaDb => &mariadb::PROFILE,
            Self::MongoDb => &mongodb::PROFILE,
            Self::Redis => &redis::PROFILE,
            Self::Valkey => &valkey::PROFILE,
            Self::ClickHouse => &clickhouse::PROFILE,
        }
    }

    /// The product's name.
    pub const fn title(self) -> &'static str {
        self.profile().title
    }

    /// Whether its dump is an archive of a volume, which is unpacked and not loaded.
    pub const fn dumps_archive(self) -> bool {
        self.profile().dumps_archive
    }

    /// The format of its dump, if hosts can read rows from that.
    pub const fn row_format(self) -> Option<DumpFormat> {
        match self {
            Self::Postgres => Some(DumpFormat::Postgres),
            Self::MySql | Self::MariaDb => Some(DumpFormat::Mysql),
            Self::MongoDb => Some(DumpFormat::Mongodb),
            Self::Redis | Self::Valkey | Self::ClickHouse => None,
        }
    }

    /// The oldest major version that can have continuous backups; `None` if none can.
    pub const fn continuous_since(self) -> Option<u32> {
        self.profile().continuous_since
    }

    /// A setting in a container's command or environment that rules out continuous backups.
    pub fn continuous_obstacle(self, container: &crate::ContainerSpec) -> Option<&'static str> {
        (self.profile().continuous_obstacle)(container)
    }

    /// A command that loads a dump from standard input.
    pub fn load_command(self) -> Option<String> {
        (!self.dumps_archive()).then(|| self.script("", LOAD))
    }

    /// A script that sets `variables`, and runs `action` with this engine's functions.
    fn script(self, variables: &str, action: &str) -> String {
        let lines = include_str!("database/common.sh").lines().chain(self.profile().script.lines());
        let code: Vec<_> = lines.filter(|line| !line.trim_start().starts_with('#')).collect();
        format!("{variables}{}\n{action}", code.join("\n"))
    }
}

fn profiles() -> impl Iterator<Item = &'static Profile> {
    Engine::ALL.into_iter().map(Engine::profile)
}

/// The variables with accounts that a database's image reads only when it creates its data.
pub fn credential_variables() -> impl Iterator<Item = &'static str> {
    profiles().flat_map(|profile| profile.credential_variables).copied()
}

/// The variable by which two servers give their app's database different names.
pub fn differing_name(first: &crate::ContainerSpec, second: &crate::ContainerSpec) -> Option<&'static str> {
    let named = |container: &crate::ContainerSpec| {
        NAME_VARIABLES.into_iter().find_map(|variable| Some((variable, container.env.get(variable)?.clone())))
    };
    let (_, original) = named(first)?;
    let (variable, name) = named(second)?;
    (name != original).then_some(variable)
}
