//! The variables that source code reads, and what their names say about their values.

use super::{Line, Sources, literals};
use crate::databases::{self, engine_named, part_of};
use crate::env_example::{self, Use};
use crate::plan::Plan;
use crate::proposal::is_variable_name;
use crate::repo::Repo;
use crate::variables::{is_own_secret, is_reserved, own_address};
use crate::{App, DatabaseValue, Engine, Reason, Stop, Value};

/// Words that mark another database than the app's own.
const OTHER_DATABASES: &[&str] = &["TEST", "TESTING", "DEV", "REPLICA", "LEGACY"];

/// A variable that the code reads.
pub(crate) struct Read {
    pub(crate) name: String,
    /// From the tree's root.
    pub(crate) file: String,
    /// Whether the app fails at its start without it.
    pub(crate) is_required: bool,
    /// Whether its default is another server's URL.
    is_remote: bool,
}

impl Read {
    pub(crate) fn new(repo: &Repo<'_>, line: Line<'_>, name: &str, is_required: bool) -> Self {
        let is_remote = line.text.contains("https://");
        Self { name: name.to_owned(), file: repo.path(line.path), is_required, is_remote }
    }

    pub(crate) fn reason(&self) -> Reason {
        Reason::file(&self.file)
    }
}

pub(crate) fn is_upper_name(text: &str) -> bool {
    is_variable_name(text) && !text.contains(char::is_lowercase)
}

/// Every literal that could name a variable. Libraries for settings read them in too many ways to list.
pub(crate) fn named_in(repo: &Repo<'_>, sources: &Sources) -> Vec<Read> {
    let mut reads = Vec::new();
    for line in sources.lines() {
        for name in literals(line.text).into_iter().filter(|literal| is_upper_name(literal)) {
            reads.push(Read::new(repo, line, name, false));
        }
    }
    reads
}

/// What a variable holds of a database of this engine, going by its name.
pub(crate) fn database_value(name: &str, engine: Engine) -> Option<DatabaseValue> {
    if name.split('_').any(|word| OTHER_DATABASES.contains(&word)) {
        return None;
    }
    if name.ends_with("BROKER_URL") {
        return (engine == Engine::Redis).then_some(DatabaseValue::Url);
    }
    // Code often puts the app's or a provider's name first.
    let mut tails = [name].into_iter().chain(name.match_indices('_').map(|(index, _)| &name[index + 1..]));
    let (prefix, value) = tails.find_map(part_of)?;
    let named = engine_named(prefix).or_else(|| name.split('_').find_map(engine_named));
    let is_sql = matches!(engine, Engine::Postgres | Engine::Mysql);
    // Redis numbers its databases, and has a default user.
    let is_part = engine != Engine::Redis || !matches!(value, DatabaseValue::Name | DatabaseValue::User);
    (is_part && named.map_or(is_sql, |named| named == engine)).then_some(value)
}

pub(crate) fn reaches(reads: &[Read], engine: Engine) -> bool {
    let is_address = |value| matches!(value, DatabaseValue::Url | DatabaseValue::Host);
    reads.iter().any(|read| database_value(&read.name, engine).is_some_and(is_address))
}

/// Connects the variables that are about a database that was added. Those for its URL get `url`.
pub(crate) fn connect(app: &mut App, reads: &[Read], engine: Engine, url: &DatabaseValue) {
    for read in reads {
        match database_value(&read.name, engine) {
            Some(DatabaseValue::Url) => app.connect(engine, &read.name, url.clone()),
            Some(part) => app.connect(engine, &read.name, part),
            None => {}
        }
    }
}

/// Adds the app's own secrets and address, and asks for what else it requires.
pub(crate) fn add_rest(repo: &Repo<'_>, plan: &mut Plan, reads: &[Read]) -> Result<(), Stop> {
    for read in reads {
        let name = read.name.as_str();
        // An optional password or token may switch a feature on.
        if is_own_secret(name) && (read.is_required || name.contains("SECRET")) {
            plan.app.add_variable(name, Value::Generated, read.reason());
        } else if own_address(name) == Some(Value::OwnUrl) && name.contains('_') && !read.is_remote {
            plan.app.add_variable(name, Value::OwnUrl, read.reason());
        }
    }
    let required = || reads.iter().filter(|read| read.is_required && !is_reserved(&read.name));
    plan.uses.extend(required().map(|read| (read.name.clone(), Use::Required)));
    // The example may have a value, and a build step may need it.
    if let Some(example) = env_example::read(repo)? {
        databases::add_from(&example, &mut plan.app);
        example.add_variables(&mut plan.app, &plan.workdir, &plan.uses);
    }
    for read in required() {
        plan.app.add_variable(&read.name, Value::Needed, read.reason());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_say_what_they_hold() {
        let cases = [
            ("DATABASE_URL", Engine::Postgres, Some(DatabaseValue::Url)),
            ("SQLALCHEMY_DATABASE_URI", Engine::Mysql, Some(DatabaseValue::Url)),
            ("DBPASS", Engine::Postgres, Some(DatabaseValue::Password)),
            ("PGDATABASE", Engine::Postgres, Some(DatabaseValue::Name)),
            ("DB_USERNAME", Engine::Postgres, Some(DatabaseValue::User)),
            ("CLOUD_POSTGRESQL_HOST", Engine::Postgres, Some(DatabaseValue::Host)),
            ("CELERY_BROKER_URL", Engine::Redis, Some(DatabaseValue::Url)),
            ("MONGO_DB_URL", Engine::Mongodb, Some(DatabaseValue::Url)),
            ("MONGO_DB_URL", Engine::Postgres, None),
            ("DATABASE_URL", Engine::Redis, None),
            ("REDIS_DB", Engine::Redis, None),
            ("TEST_DATABASE_URL", Engine::Postgres, None),
            ("DATABASE_URL_FILE", Engine::Postgres, None),
            ("DB_TABLE_NAME", Engine::Postgres, None),
            ("EMAIL_HOST", Engine::Postgres, None),
        ];
        for (name, engine, expected) in cases {
            assert_eq!(database_value(name, engine), expected, "{name} for {engine:?}");
        }
    }
}
