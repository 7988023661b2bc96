//! Changes of a database's major version, which are known from the tags of its images.

use std::fmt;

use hosting_model::hosting::{ProjectSnapshot, Release, Service};
use hosting_model::service::backup::Engine;
use hosting_model::service::{Mount, MountSource, ServiceSpec};

use super::Database;

/// The `VOLUME` of the official PostgreSQL image until version 17, and from version 18.
const POSTGRES_VOLUMES: [&str; 2] = ["/var/lib/postgresql/data", "/var/lib/postgresql"];

/// A release series, between which an engine's files may change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Series(u32, Option<u32>);

impl Series {
    fn of(database: &Database) -> Option<Self> {
        let major = database.major?;
        let has_minor_series = match database.engine {
            Engine::Postgres => major < 10,
            Engine::MySql => major < 9,
            Engine::MariaDb | Engine::MongoDb => true,
            // Every version reads the files of earlier ones.
            Engine::Redis | Engine::Valkey | Engine::ClickHouse => return None,
        };
        Some(Self(major, database.minor.filter(|_| has_minor_series)))
    }

    /// A tag without a minor version may be any of them.
    fn differs_from(self, other: Self) -> bool {
        self.0 != other.0 || self.1.zip(other.1).is_some_and(|(one, other)| one != other)
    }

    /// Its position in an upgrade path on which no series may be skipped. `mysql:8` is the last series of 8.
    fn step(self, engine: Engine) -> u32 {
        match (engine, self.0, self.1) {
            (Engine::MySql, ..8, minor) => minor.unwrap_or(7),
            (Engine::MySql, 8, Some(0)) => 8,
            (Engine::MySql, major, _) => major.saturating_add(1),
            (_, ..4, minor) => 8 + minor.unwrap_or(6) / 2,
            (_, 4, minor) => 12 + minor.unwrap_or(4) / 2,
            (_, major, _) => major.saturating_add(10),
        }
    }
}

impl fmt::Display for Series {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)?;
        self.1.map_or(Ok(()), |minor| write!(f, ".{minor}"))
    }
}

/// A change of a database to another major version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MajorChange {
    pub engine: Engine,
    pub from: Series,
    pub to: Series,
    /// Whether it is done by dump and reload.
    pub reloads: bool,
    /// Whether the new release is given the old one's data.
    pub keeps_storage: bool,
    /// The mount points of the data under both releases.
    pub targets: [String; 2],
}

/// Returns how the major version of a service's database changes, if it does.
pub fn major_change(from: &ServiceSpec, to: &ServiceSpec) -> Option<MajorChange> {
    let (old, new) = (Database::of(&from.container)?, Database::of(&to.container)?);
    let (engine, before, after) = (new.engine, Series::of(&old)?, Series::of(&new)?);
    if old.engine != engine || !before.differs_from(after) || is_client(to) {
        return None;
    }
    let targets = [data_target(from, &old), data_target(to, &new)];
    let has = |spec: &ServiceSpec, mount: &Mount| {
        let source = |it: &Mount| (it.source.clone(), it.subpath.clone());
        spec.container.mounts.iter().any(|it| source(it) == source(mount))
    };
    let keeps_storage = match (mount_at(from, &targets[0]), mount_at(to, &targets[1])) {
        (Some(Mount { source: MountSource::Tmpfs { .. }, .. }), _) => return None,
        (Some(old), _) => has(to, old),
        (None, Some(new)) => has(from, new),
        (None, None) => true,
    };
    let upgrades_in_place = after > before
        && match engine {
            Engine::Postgres => to.container.image.repository().contains("pgautoupgrade"),
            Engine::MySql | Engine::MongoDb => after.step(engine) <= before.step(engine).saturating_add(1),
            Engine::MariaDb | Engine::Redis | Engine::Valkey | Engine::ClickHouse => true,
        };
    let reloads = keeps_storage && to.update.reload.unwrap_or(!upgrades_in_place);
    Some(MajorChange { engine, from: before, to: after, reloads, keeps_storage, targets })
}

/// Whether a service uses a database's image only for its tools, as a job or a backup sidecar does.
pub fn is_client(spec: &ServiceSpec) -> bool {
    const SERVERS: [&str; 8] = [
        "clickhouse-server",
        "docker-entrypoint.sh",
        "mariadbd",
        "mongod",
        "mysqld",
        "postgres",
        "redis-server",
        "valkey-server",
    ];
    let Some(database) = Database::of(&spec.container) else { return false };
    let arguments = spec.container.entrypoint.iter().chain(&spec.container.command).flatten();
    let is_server = |argument: &String| {
        let commands = argument.split([';', '&', '\n']).map(|it| it.trim().trim_start_matches("exec "));
        commands.filter_map(|it| it.split(' ').next()?.rsplit('/').next()).any(|it| SERVERS.contains(&it))
    };
    // After a program other than a shell, `postgres` is the name of a user or a database.
    let mut programs = arguments.clone().take_while(|it| !it.starts_with('-')).take(1).chain(
        arguments.clone().skip_while(|it| !(it.starts_with('-') && it.ends_with('c'))).skip(1).take(1),
    );
    let runs_other =
        arguments.clone().next().is_some_and(|it| !it.starts_with('-')) && !programs.any(is_server);
    spec.one_shot || (runs_other && mount_at(spec, &data_target(spec, &database)).is_none())
}

/// Like [`major_change`], for a service that has data.
pub(crate) fn major_change_of(
    snapshot: &ProjectSnapshot,
    service: &Service,
    from: &Release,
    to: &Release,
) -> Option<MajorChange> {
    major_change(&from.spec, &to.spec).filter(|it| {
        let target = it.targets[0].as_str();
        mount_at(&from.spec, target).is_some()
            || crate::anonymous::targets(snapshot, service).contains(target)
    })
}

pub(crate) fn mount_at<'a>(spec: &'a ServiceSpec, target: &str) -> Option<&'a Mount> {
    spec.container.mounts.iter().find(|it| it.target == target)
}

/// The mount point of a database's files: one of its mounts, or the `VOLUME` of the official image.
pub(crate) fn data_target(spec: &ServiceSpec, database: &Database) -> String {
    let volume = match database.engine {
        Engine::Postgres => POSTGRES_VOLUMES[usize::from(database.major >= Some(18))],
        Engine::MySql | Engine::MariaDb => "/var/lib/mysql",
        Engine::MongoDb => "/data/db",
        Engine::Redis | Engine::Valkey => "/data",
        Engine::ClickHouse => "/var/lib/clickhouse",
    };
    let targets = spec.container.mounts.iter().map(|it| it.target.as_str());
    database.data_mount(targets.chain([volume])).unwrap_or(volume).to_owned()
}

impl MajorChange {
    /// The start of its line in a plan.
    pub fn heading(&self, service: &str) -> String {
        let kind = if self.to > self.from { "upgrade" } else { "downgrade" };
        format!("{service}: major {kind} from {} {} to {}", self.engine.title(), self.from, self.to)
    }

    /// Its line in a plan.
    pub fn describe(&self, service: &str) -> String {
        const ONE_WAY: &str = "in place, and the old version may not read the files afterwards";
        let method = match self.engine {
            _ if self.reloads => {
                "by dump and reload; clients cannot connect meanwhile, and the old volume goes to the trash"
                    .to_owned()
            }
            _ if !self.keeps_storage => "on other storage, to which nothing is copied".to_owned(),
            _ if self.to < self.from => "in place, which needs files of that version".to_owned(),
            Engine::MariaDb => format!("{ONE_WAY}; MARIADB_AUTO_UPGRADE=1 upgrades its system tables"),
            Engine::MongoDb => {
                format!("{ONE_WAY}; its featureCompatibilityVersion must be that of {} first", self.from)
            }
            _ => ONE_WAY.to_owned(),
        };
        format!("{} {method}", self.heading(service))
    }

    /// Explains why the new image would not start with a release's mounts.
    pub(crate) fn misplaced_mount(&self, to: &ServiceSpec) -> Option<String> {
        let [old, new] = POSTGRES_VOLUMES;
        let is_moved = self.engine == Engine::Postgres && self.from.0 < 18 && self.to.0 >= 18;
        let mount = mount_at(to, old).filter(|_| is_moved && !to.container.env.contains_key("PGDATA"))?;
        Some(format!(
            "PostgreSQL {} does not start with a mount at {old}; mount `{}` at {new}, or set PGDATA={old}",
            self.to,
            super::effects::source(mount)
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_next_series_of_mysql_and_mongodb_is_one_step_away() {
        let mysql =
            [Series(5, Some(6)), Series(5, Some(7)), Series(8, Some(0)), Series(8, None), Series(9, None)];
        assert_eq!(mysql.map(|it| it.step(Engine::MySql)), [6, 7, 8, 9, 10]);
        let mongo =
            [Series(3, Some(6)), Series(4, Some(0)), Series(4, Some(4)), Series(5, None), Series(6, Some(0))];
        assert_eq!(mongo.map(|it| it.step(Engine::MongoDb)), [11, 12, 14, 15, 16]);
    }
}
