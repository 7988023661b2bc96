//! The append-only audit log. Each entry is written in the same transaction as the change that it describes.

use model::alert::event::Event;
pub use model::states::ActorKind;
use model::{RunningTime, Scope};
use rusqlite::types::Value as Sql;
use serde_json::Value;

use crate::error::StoreError;
use crate::outbox;
use crate::sql::{Connection, Row, params_from_iter};
use crate::store::Store;
use crate::value;
use crate::writer::Db;

/// The name under which the server itself acts.
pub(crate) const SERVER: &str = "muster";

/// The author of a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Actor {
    pub kind: ActorKind,
    /// The user's name, or the token's label and ID.
    pub name: String,
}

/// An audit entry to write.
#[derive(Debug, Clone, PartialEq)]
pub struct AuditEntry {
    pub at: RunningTime,
    pub actor: Actor,
    /// Client address; empty for the server itself.
    pub address: String,
    /// For example `config.create`.
    pub action: &'static str,
    /// For example `config/otel`.
    pub object: String,
    /// Relevant state before the change. Never a secret or a configuration body.
    pub before: Option<Value>,
    /// Relevant state after the change.
    pub after: Option<Value>,
    /// Event to send to channels and webhooks.
    pub event: Option<Box<Event>>,
}

impl AuditEntry {
    /// Creates an entry with the server as its actor.
    pub fn system(at: RunningTime, action: &'static str, object: impl Into<String>) -> Self {
        let actor = Actor { kind: ActorKind::System, name: SERVER.to_owned() };
        Self {
            at,
            actor,
            address: String::new(),
            action,
            object: object.into(),
            before: None,
            after: None,
            event: None,
        }
    }

    /// Returns a copy for another object, such as one whose ID the transaction assigns.
    #[must_use]
    pub fn with_object(&self, object: impl Into<String>) -> Self {
        Self { object: object.into(), ..self.clone() }
    }

    /// Returns a copy with the state before and after.
    #[must_use]
    pub fn with(&self, before: Option<Value>, after: Option<Value>) -> Self {
        Self { before, after, ..self.clone() }
    }
}

/// A stored audit entry.
#[derive(Debug, Clone, PartialEq)]
pub struct AuditRecord {
    /// Increases with each entry.
    pub id: i64,
    pub at: RunningTime,
    /// `user`, `token` or `system`.
    pub actor_kind: String,
    pub actor: String,
    pub address: String,
    pub action: String,
    pub object: String,
    /// Relevant state before the change.
    pub before: Option<Value>,
    /// Relevant state after the change.
    pub after: Option<Value>,
}

/// Audit log filters. An unset filter matches everything.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AuditQuery {
    /// The actor's name.
    pub actor: Option<String>,
    /// The action, or its prefix before the dot.
    pub action: Option<String>,
    /// The object, or its prefix before the slash.
    pub object: Option<String>,
    /// Inclusive lower time bound.
    pub since: Option<RunningTime>,
    /// Exclusive upper time bound.
    pub until: Option<RunningTime>,
    /// Only objects in this scope.
    pub scope: Option<Scope>,
    /// Words that must all occur, in any ASCII case. `word|a.b|c.d` also matches the actions `a.b` and `c.d`.
    pub words: Vec<String>,
    /// Keys that are masked for the reader. Details that have one are not searched, because a match would reveal it.
    pub masked: &'static [&'static str],
}

/// Direction and starting point of an audit query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuditOrder {
    /// Newest first, below this ID.
    NewestBefore(i64),
    /// Oldest first, above this ID.
    OldestAfter(i64),
}

/// Writes an entry in the current transaction, and stores the owner of what it makes.
pub fn record(db: &Db<'_>, entry: &AuditEntry) -> Result<(), StoreError> {
    let AuditEntry { at, actor, address, action, object, before, after, event } = entry;
    let mut statement = db.conn.prepare_cached(
        "INSERT INTO audit (at, actor_kind, actor, address, action, object, before, after)
         VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)",
    )?;
    let json = |value: &Option<Value>| value.as_ref().map(Value::to_string);
    let kind = actor.kind.as_str();
    statement.submit((at.0, kind, &actor.name, address, action, object, json(before), json(after)))?;
    crate::accounts::owners::track(db, entry)?;
    event.iter().try_for_each(|event| outbox::enqueue_event(db, event, *at))
}

impl Store {
    /// Records an action that changes nothing else in the database. Durable.
    pub async fn record_action(&self, entry: AuditEntry) -> Result<(), StoreError> {
        self.write(crate::writer::Durability::Durable, 1, move |db| record(db, &entry)).await
    }

    /// Returns up to `limit` matching entries.
    pub async fn audit(
        &self,
        query: AuditQuery,
        order: AuditOrder,
        limit: u32,
    ) -> Result<Vec<AuditRecord>, StoreError> {
        self.read(move |reader| {
            let (mut filter, mut values) = filter(&reader.conn, &query)?;
            let (bound, number, direction) = match order {
                AuditOrder::NewestBefore(number) => ("id < ?", number, "DESC"),
                AuditOrder::OldestAfter(number) => ("id > ?", number, "ASC"),
            };
            filter.push(bound.to_owned());
            values.extend([Sql::Integer(number), Sql::Integer(i64::from(limit))]);
            let sql = format!(
                "SELECT id, at, actor_kind, actor, address, action, object, before, after FROM audit
                 WHERE {} ORDER BY id {direction} LIMIT ?",
                filter.join(" AND ")
            );
            let mut statement = reader.conn.prepare_cached(&sql)?;
            let rows = statement.query_map(params_from_iter(values), |row| Ok(from_row(row)))?;
            rows.collect::<Result<Vec<_>, _>>()?.into_iter().collect()
        })
        .await
    }

    /// Returns up to `limit` entries for these objects and for bulk changes that name `agent`, newest first.
    pub async fn audit_for_objects(
        &self,
        objects: Vec<String>,
        agent: String,
        limit: u32,
    ) -> Result<Vec<AuditRecord>, StoreError> {
        self.read(move |reader| {
            let placeholders = ", ?".repeat(objects.len());
            let sql = format!(
                "SELECT id, at, actor_kind, actor, address, action, object, before, after FROM audit
                 WHERE object IN (NULL{placeholders}) OR (object = 'agents' AND instr(after, ?) > 0)
                 ORDER BY id DESC LIMIT ?"
            );
            let values = objects.into_iter().chain([agent]).map(Sql::Text);
            let values = values.chain([Sql::Integer(i64::from(limit))]);
            let mut statement = reader.conn.prepare_cached(&sql)?;
            let rows = statement.query_map(params_from_iter(values), |row| Ok(from_row(row)))?;
            rows.collect::<Result<Vec<_>, _>>()?.into_iter().collect()
        })
        .await
    }

    /// Counts the matching entries.
    pub async fn audit_count(&self, query: AuditQuery) -> Result<u64, StoreError> {
        self.read(move |reader| {
            let (filter, values) = filter(&reader.conn, &query)?;
            let filter = if filter.is_empty() { "TRUE".to_owned() } else { filter.join(" AND ") };
            let sql = format!("SELECT count(*) FROM audit WHERE {filter}");
            let mut statement = reader.conn.prepare_cached(&sql)?;
            Ok(value::unsigned(statement.query_row(params_from_iter(values), |row| row.get(0))?))
        })
        .await
    }
}

/// Builds the conditions and their values. An action or object matches exactly or as a prefix before the separator. The
/// prefix is a range that ends at the character after the separator, so that it can use an index.
fn filter(conn: &Connection, query: &AuditQuery) -> Result<(Vec<String>, Vec<Sql>), StoreError> {
    let AuditQuery { actor, action, object, since, until, scope, words, masked } = query;
    let (mut filter, mut values) = (Vec::new(), Vec::new());
    if let Some(actor) = actor {
        filter.push("actor = ?");
        values.push(Sql::Text(actor.clone()));
    }
    if let Some(action) = action {
        filter.push("(action = ? OR (action >= ? AND action < ?))");
        values.extend([action.clone(), format!("{action}."), format!("{action}/")].map(Sql::Text));
    }
    if let Some(object) = object {
        filter.push("(object = ? OR (object >= ? AND object < ?))");
        values.extend([object.clone(), format!("{object}/"), format!("{object}0")].map(Sql::Text));
    }
    for (condition, time) in [("at >= ?", since), ("at < ?", until)] {
        if let Some(time) = time {
            filter.push(condition);
            values.push(Sql::Integer(time.0));
        }
    }
    let scope = scope
        .as_ref()
        .map(|scope| crate::sql::scopes::audit_condition(conn, scope, &mut values))
        .transpose()?;
    let words: Vec<_> = words.iter().map(|word| search(conn, word, masked, &mut values)).collect();
    Ok((filter.into_iter().map(str::to_owned).chain(scope).chain(words).collect(), values))
}

/// The condition for one word. Entries name agents and assignments by ID, so their current names are searched too.
fn search(conn: &Connection, term: &str, masked: &[&str], values: &mut Vec<Sql>) -> String {
    let (word, actions) = term.split_once('|').unwrap_or((term, ""));
    values.push(Sql::Text(format!("|{actions}|")));
    values.extend(std::iter::repeat_n(Sql::Text(word.to_ascii_lowercase()), 4));
    let details = "coalesce(before, '') || ' ' || coalesce(after, '')";
    let readable: String =
        masked.iter().map(|key| format!(" AND instr({details}, '\"{key}\":') = 0")).collect();
    let agent = crate::sql::scopes::agent_audit_condition(conn, |uid| {
        format!("(SELECT instr(lower(a.name || ' ' || a.host), ?) > 0 FROM agent a WHERE a.uid = {uid})")
    });
    format!(
        "(instr(?, '|' || action || '|') > 0 OR instr(lower(actor || ' ' || action || ' ' || object), ?) > 0
          OR (instr(lower({details}), ?) > 0{readable}) OR {agent}
          OR object IN (SELECT 'assignment/' || a.id FROM assignment a JOIN config c ON c.id = a.config_id
                        WHERE instr(lower(c.name), ?) > 0))"
    )
}

fn from_row(row: &Row<'_>) -> Result<AuditRecord, StoreError> {
    Ok(AuditRecord {
        id: row.get(0)?,
        at: value::millis(row, 1)?,
        actor_kind: row.get(2)?,
        actor: row.get(3)?,
        address: row.get(4)?,
        action: row.get(5)?,
        object: row.get(6)?,
        before: json(row.get(7)?)?,
        after: json(row.get(8)?)?,
    })
}

fn json(text: Option<String>) -> Result<Option<Value>, StoreError> {
    text.map(|text| serde_json::from_str(&text).map_err(|_| StoreError::Corrupt("audit entry"))).transpose()
}
