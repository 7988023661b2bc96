//! Decides where an outside dump goes: into which server, and under which names. Pure.

use std::collections::BTreeSet;

use dumps::{Contents, Format, Server};
use hosting_api::backup_data::{ImportedDatabase, NewImport};
use hosting_model::database::import::Import;
use hosting_model::database::{Database, Engine};
use hosting_model::hosting::ProjectSnapshot;
use server_base::http::problem::ApiError;

use super::target::Evidence;
use crate::volumes::backup::request::{database_on, find_volume};
use crate::volumes::invalid;

/// The limit of PostgreSQL, which is the lowest.
const MAX_NAME_BYTES: usize = 63;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ImportRefusal {
    #[error(
        "{volume} is not the volume of a PostgreSQL, MySQL, MariaDB or MongoDB server that can load a dump"
    )]
    NoDatabase { volume: String },
    #[error("a database's name has 1 to {MAX_NAME_BYTES} letters, digits, spaces, - _ and .")]
    InvalidName,
    #[error(
        "the dump has the databases {found}, and the app uses {target}; choose the one to load as {target} with --source-database, or name another with --database"
    )]
    SeveralDatabases { found: String, target: String },
    #[error("the dump has no database {name}, but {found}")]
    UnknownSource { name: String, found: String },
    #[error("{name} cannot be loaded as {target}, because the dump has a database of that name too")]
    NameTaken { name: String, target: String },
    #[error(
        "the server has the databases {found}, and nothing says which the app uses; name it with --database"
    )]
    SeveralTargets { found: String },
    #[error(
        "the server cannot be asked for its databases, and no variable names the app's; name it with --database"
    )]
    ServerNotAsked,
    #[error("neither the dump nor the project names the database; name it with --database")]
    Unnamed,
}

impl From<ImportRefusal> for ApiError {
    fn from(refusal: ImportRefusal) -> Self {
        let field = match refusal {
            ImportRefusal::NoDatabase { .. } => "volume",
            ImportRefusal::InvalidName
            | ImportRefusal::SeveralTargets { .. }
            | ImportRefusal::ServerNotAsked
            | ImportRefusal::Unnamed => "database",
            _ => "source_database",
        };
        invalid(field, refusal.to_string())
    }
}

/// The server that loads a dump, and how the app connects to it.
#[derive(Debug, Clone)]
pub(super) struct Destination {
    pub(super) volume: String,
    pub(super) service: String,
    pub(super) server: Server,
    pub(super) database: Database,
    pub(super) evidence: Evidence,
    requested_source: Option<String>,
}

/// How a dump is loaded.
pub(super) struct Load {
    pub(super) command: String,
    pub(super) databases: Vec<ImportedDatabase>,
    /// What the service has now, and may lack afterwards.
    pub(super) losses: Vec<String>,
}

impl Destination {
    /// Pass a snapshot with its directories.
    pub(super) fn of(snapshot: &ProjectSnapshot, request: &NewImport) -> Result<Self, ApiError> {
        if request.database.as_deref().is_some_and(|name| !is_valid_name(name)) {
            return Err(ImportRefusal::InvalidName.into());
        }
        let volume = find_volume(snapshot, &request.volume)?;
        let unsuited = || ImportRefusal::NoDatabase { volume: volume.spec.name.base.clone() };
        let found = database_on(snapshot, volume).ok_or_else(unsuited)?;
        let server = match found.database.engine {
            Engine::Postgres => Server::Postgres,
            Engine::MySql => Server::MySql,
            Engine::MariaDb => Server::MariaDb,
            Engine::MongoDb => Server::MongoDb,
            Engine::Redis | Engine::Valkey | Engine::ClickHouse => return Err(unsuited().into()),
        };
        let container = &snapshot.desired(found.service).release.ok_or_else(unsuited)?.spec.container;
        let others = snapshot.services.iter().filter(|service| service.id != found.service.id);
        let releases = others.filter_map(|service| snapshot.desired(service).release);
        let apps: Vec<_> = releases.map(|release| &release.spec.container).collect();
        let evidence = Evidence::of(request.database.as_deref(), container, &found.service.name, &apps);
        Ok(Self {
            volume: volume.spec.name.base.clone(),
            service: found.service.name.clone(),
            server,
            database: found.database,
            evidence,
            requested_source: request.source_database.clone(),
        })
    }

    pub(super) fn load(&self, contents: &Contents) -> Result<Load, ImportRefusal> {
        let wanted = self.evidence.target(&contents.databases)?;
        let source = choose_source(&contents.databases, self.requested_source.as_deref(), wanted.as_deref())?;
        let target = match wanted.as_deref().or(source) {
            Some("") if self.server == Server::Postgres => Some("postgres"),
            Some("") => return Err(ImportRefusal::Unnamed),
            named => named,
        };
        let import = Import {
            databases: &contents.databases,
            source,
            target,
            account: target.and_then(|name| self.evidence.account(name)),
            archive_roles: (contents.format == Format::PostgresArchive).then_some(&contents.roles),
        };
        let unsuited = || ImportRefusal::NoDatabase { volume: self.volume.clone() };
        let command = self.database.import_command(&import).ok_or_else(unsuited)?;
        let mut databases = Vec::new();
        for name in &contents.databases {
            let own = (!name.is_empty()).then(|| name.clone());
            let is_renamed = source == Some(name.as_str());
            let target = target.filter(|_| is_renamed).unwrap_or(name).to_owned();
            databases.push(ImportedDatabase { source: own, target });
        }
        Ok(Load { command, losses: losses(&self.evidence, &databases), databases })
    }
}

/// A line for each database with tables. A dump does not say whether it has all of a database.
fn losses(evidence: &Evidence, loaded: &[ImportedDatabase]) -> Vec<String> {
    if evidence.tables.is_none() {
        let unknown = "the service did not list its databases; each one that is not in the dump is dropped";
        return vec![unknown.to_owned()];
    }
    let describe = |name: &String| {
        if loaded.iter().any(|database| database.target == *name) {
            format!(
                "database {name} is replaced, not merged: it loses every table and row that the dump lacks"
            )
        } else {
            format!(
                "database {name} is not in the dump, and is dropped; if the app uses it, import with --database {name}"
            )
        }
    };
    evidence.filled().map(describe).collect()
}

pub(super) fn is_valid_name(name: &str) -> bool {
    let is_plain = |character: char| character.is_alphanumeric() || " -_.".contains(character);
    (1..=MAX_NAME_BYTES).contains(&name.len()) && name.chars().all(is_plain)
}

/// The dump's database that becomes the app's. `None` if there are several, and nothing says which the app uses.
fn choose_source<'a>(
    databases: &'a BTreeSet<String>,
    requested: Option<&str>,
    target: Option<&str>,
) -> Result<Option<&'a str>, ImportRefusal> {
    let found = Vec::from_iter(databases.iter().map(String::as_str));
    // A dump of one database need not state its name, so no request can contradict it.
    if found == [""] {
        return Ok(Some(""));
    }
    let namesake = target.and_then(|name| databases.get(name));
    if let Some(name) = requested {
        let Some(source) = databases.get(name) else {
            return Err(ImportRefusal::UnknownSource {
                name: format!("{name:.64}"),
                found: found.join(", "),
            });
        };
        if let Some(target) = namesake.filter(|namesake| *namesake != source) {
            return Err(ImportRefusal::NameTaken { name: source.clone(), target: target.clone() });
        }
        return Ok(Some(source));
    }
    match (&found[..], namesake, target) {
        ([only], ..) => Ok(Some(*only)),
        (_, Some(namesake), _) => Ok(Some(namesake)),
        (_, None, None) => Ok(None),
        (_, None, Some(target)) => {
            Err(ImportRefusal::SeveralDatabases { found: found.join(", "), target: target.to_owned() })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volumes::imports::target::read_tables;

    #[test]
    fn each_database_with_tables_is_named_as_dropped_or_replaced() {
        let loaded = [ImportedDatabase { source: Some("old".to_owned()), target: "shop".to_owned() }];
        let mut evidence = Evidence::default();
        assert!(losses(&evidence, &loaded)[0].contains("did not list its databases"));
        for (listing, expected) in [
            ("0 shop\n", &[][..]),
            (
                "3 blog\n0 spare\n7 shop\n",
                &["database blog is not in the dump", "database shop is replaced"][..],
            ),
        ] {
            evidence.tables = Some(read_tables(listing));
            let found = losses(&evidence, &loaded);
            assert_eq!(found.len(), expected.len(), "{found:?}");
            assert!(found.iter().zip(expected).all(|(line, start)| line.starts_with(*start)), "{found:?}");
        }
    }

    #[test]
    fn the_only_database_or_the_apps_namesake_becomes_the_apps() {
        let one = BTreeSet::from(["old".to_owned()]);
        assert_eq!(choose_source(&one, None, Some("shop")), Ok(Some("old")));
        let two = BTreeSet::from(["old".to_owned(), "shop".to_owned()]);
        assert_eq!(choose_source(&two, None, Some("shop")), Ok(Some("shop")));
        assert_eq!(choose_source(&two, None, None), Ok(None));
        assert_eq!(choose_source(&two, Some("old"), Some("app")), Ok(Some("old")));
        assert!(matches!(
            choose_source(&two, None, Some("app")),
            Err(ImportRefusal::SeveralDatabases { .. })
        ));
        assert!(matches!(
            choose_source(&two, Some("old"), Some("shop")),
            Err(ImportRefusal::NameTaken { .. })
        ));
        assert!(matches!(choose_source(&two, Some("x"), None), Err(ImportRefusal::UnknownSource { .. })));
    }
}
