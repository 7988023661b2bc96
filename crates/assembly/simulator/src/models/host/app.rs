//! Containers that behave like real apps. [`Traits`] say how an app starts and treats its data, and its image's tag says
//! which [`Version`] it is. A volume keeps its schema as rows, so that backups and restores carry it.

use std::time::Duration;

use host_proto::desired::ReplicaSpec;
use serde::{Deserialize, Serialize};

use super::engine::Rows;

/// The variable with an app's traits, as JSON.
pub const TRAITS: &str = "APP_TRAITS";
/// The variable with the service that a proxy passes requests to.
pub const UPSTREAM: &str = "UPSTREAM";
/// The command of the container that migrates.
pub const MIGRATE: &str = "migrate";
pub const APP_PATH: &str = "/app/data";
pub const APP_PORT: u16 = 3000;
const SCHEMA_ROW: &str = "schema ";

/// One row of `apps.toml`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are the table's columns")]
pub struct Traits {
    pub name: String,
    pub start_seconds: u64,
    pub upgrade_seconds: u64,
    /// `closed`, or the status of every answer.
    pub while_starting: String,
    pub root_status: u16,
    pub health_check: Option<HealthCheck>,
    pub database: Database,
    pub own_volume: bool,
    pub migrates: Migrates,
    pub upgrades_volume: bool,
    pub refuses_newer_data: bool,
    pub behind_proxy: bool,
}

/// In seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthCheck {
    pub interval: u64,
    pub retries: u32,
    pub start_period: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Database {
    /// The model has one database server, which also stands for MySQL.
    #[serde(alias = "mysql")]
    Postgres,
    Sqlite,
    /// Files that Muster can neither read nor copy while they are in use.
    Other,
    None,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Migrates {
    AtStart,
    Job,
    Never,
}

/// What is wrong with a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flaw {
    Crash,
    /// It never finishes starting.
    Hang,
    /// It answers 403 to everyone.
    Forbidden,
    /// Half of its real pages answer 500.
    Pages,
    /// It listens on another port.
    Port,
}

impl Flaw {
    pub const ALL: [Self; 5] = [Self::Crash, Self::Hang, Self::Forbidden, Self::Pages, Self::Port];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Crash => "crash",
            Self::Hang => "hang",
            Self::Forbidden => "forbidden",
            Self::Pages => "pages",
            Self::Port => "port",
        }
    }
}

/// A release of an app, and the schema that it needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Version {
    pub number: u32,
    pub schema: u32,
    pub flaw: Option<Flaw>,
}

impl Version {
    pub fn tag(self) -> String {
        format!("{}-{}-{}", self.number, self.schema, self.flaw.map_or("good", Flaw::name))
    }

    fn of(image: &str) -> Option<Self> {
        let mut parts = image.rsplit(':').next()?.split('-');
        let (number, schema) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        let flaw = parts.next()?;
        Some(Self { number, schema, flaw: Flaw::ALL.into_iter().find(|known| known.name() == flaw) })
    }
}

/// What a request asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Page {
    Root,
    Real(u64),
}

/// The app in a container.
#[derive(Debug, Clone)]
pub struct App {
    pub traits: Traits,
    pub version: Version,
    pub is_migration_job: bool,
}

impl App {
    pub(super) fn of(spec: &ReplicaSpec) -> Option<Self> {
        Some(Self {
            traits: serde_json::from_str(spec.env.get(TRAITS)?.expose()).ok()?,
            version: Version::of(&spec.image.reference)?,
            is_migration_job: spec.command.iter().flatten().any(|word| word == MIGRATE),
        })
    }

    pub(super) fn migrates(&self) -> bool {
        self.is_migration_job || self.traits.migrates == Migrates::AtStart
    }

    pub(super) fn startup(&self, is_upgrade: bool) -> Duration {
        if self.version.flaw == Some(Flaw::Hang) && !self.is_migration_job {
            return Duration::from_hours(1000);
        }
        Duration::from_secs(if is_upgrade { self.traits.upgrade_seconds } else { self.traits.start_seconds })
    }

    /// The port that it listens on.
    pub(super) fn port(&self, is_up: bool) -> Option<u16> {
        let port = if self.version.flaw == Some(Flaw::Port) { APP_PORT + 1 } else { APP_PORT };
        (is_up || self.status_while_starting().is_some()).then_some(port)
    }

    fn status_while_starting(&self) -> Option<u16> {
        let status = self.traits.while_starting.parse().ok()?;
        // A page that says "starting" for ever looks like any other, so a hanging app admits it.
        Some(if status == 200 && self.version.flaw == Some(Flaw::Hang) { 503 } else { status })
    }

    pub(super) fn status(&self, page: Page, is_up: bool) -> Option<u16> {
        if !is_up {
            return self.status_while_starting();
        }
        Some(match (self.version.flaw, page) {
            (Some(Flaw::Forbidden), _) => 403,
            (_, Page::Root) => self.traits.root_status,
            (Some(Flaw::Pages), Page::Real(number)) if number % 2 == 0 => 500,
            (_, Page::Real(_)) => 200,
        })
    }
}

pub(super) fn schema_row(schema: u32) -> String {
    format!("{SCHEMA_ROW}{schema}")
}

/// The schema of a volume's data; 0 if no app has set it up.
pub(super) fn schema_of(rows: Option<&Rows>) -> u32 {
    let schemas =
        rows.into_iter().flatten().filter_map(|(name, _)| name.strip_prefix(SCHEMA_ROW)?.parse().ok());
    schemas.max().unwrap_or(0)
}
