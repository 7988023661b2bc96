//! Alerts, the settings of their rules, and silences.

use std::time::Duration;

use model::RunningTime;
use model::alert::machine::Changes;
use model::alert::{Alert, Rule, RuleSettings, Rules, Silence};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::accounts::owners::{self, Kind};
use crate::audit::{self, AuditEntry};
use crate::error::StoreError;
use crate::sql::{Connection, Params};
use crate::store::Store;
use crate::writer::Durability;

/// How long resolved alerts are kept.
const HISTORY_RETENTION: Duration = Duration::from_hours(30 * 24);

impl Store {
    /// Returns the unresolved alerts, and resolved ones whose resolution a channel has not been sent yet. Oldest first.
    pub async fn current_alerts(&self) -> Result<Vec<Alert>, StoreError> {
        let sql = "SELECT id, body FROM alert WHERE resolved_at IS NULL
                   UNION SELECT id, body FROM alert WHERE id IN (SELECT alert_id FROM alert_sent) ORDER BY 1";
        self.read(move |reader| alerts(&reader.conn, sql, [])).await
    }

    /// Returns the resolved alerts with an ID below `before`, newest first.
    pub async fn resolved_alerts(&self, before: i64, limit: u32) -> Result<Vec<Alert>, StoreError> {
        let sql =
            "SELECT id, body FROM alert WHERE resolved_at IS NOT NULL AND id < $1 ORDER BY id DESC LIMIT $2";
        self.read(move |reader| alerts(&reader.conn, sql, (before, limit))).await
    }

    /// Stores the outcome of an evaluation, and deletes old history. Durable.
    pub async fn change_alerts(&self, changes: Changes, now: RunningTime) -> Result<(), StoreError> {
        self.write(Durability::Durable, changes.put.len().max(1), move |db| {
            for alert in &changes.put {
                let (resolved, body) = (alert.resolved_at.map(|at| at.0), encode(alert)?);
                match alert.id {
                    0 => db
                        .conn
                        .execute("INSERT INTO alert (resolved_at, body) VALUES ($1, $2)", (resolved, body))?,
                    id => db.conn.execute(
                        "UPDATE alert SET resolved_at = $1, body = $2 WHERE id = $3",
                        (resolved, body, id),
                    )?,
                };
            }
            for id in &changes.dropped {
                db.conn.execute("DELETE FROM alert WHERE id = $1", [id])?;
            }
            let sql =
                "DELETE FROM alert WHERE resolved_at < $1 AND id NOT IN (SELECT alert_id FROM alert_sent)";
            Ok(db.conn.execute(sql, [now.before(HISTORY_RETENTION).0]).map(drop)?)
        })
        .await
    }

    /// The settings of the rules.
    pub async fn alert_rules(&self) -> Result<Rules, StoreError> {
        self.read(|reader| {
            let mut statement = reader.conn.prepare_cached("SELECT name, settings FROM alert_rule")?;
            let mut rules = Rules::default();
            for row in
                statement.query_map([], |row| Ok((row.get::<_, String>(0)?, row.get::<_, String>(1)?)))?
            {
                let (name, settings) = row?;
                rules.0.extend(Rule::of(&name).zip(Some(decode(&settings)?)));
            }
            Ok(rules)
        })
        .await
    }

    /// Replaces the settings of a rule. Durable.
    pub async fn set_alert_rule(
        &self,
        rule: Rule,
        settings: RuleSettings,
        entry: AuditEntry,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql = "INSERT INTO alert_rule (name, settings) VALUES ($1, $2)
                       ON CONFLICT (name) DO UPDATE SET settings = excluded.settings";
            db.conn.execute(sql, (rule.as_str(), encode(&settings)?))?;
            audit::record(db, &entry)
        })
        .await
    }

    /// The silences that have not ended, oldest first. One that its owner could not make any more is suspended.
    pub async fn silences(&self, now: RunningTime) -> Result<Vec<Silence>, StoreError> {
        self.read(move |reader| {
            let sql = "SELECT id, body FROM alert_silence WHERE ends_at > $1 ORDER BY id";
            let rows = json_rows(&reader.conn, sql, [now.0])?;
            let owners = owners::select(&reader.conn, Kind::SILENCE, None)?;
            let is_in_force = |silence: &Silence| {
                let Some(owner) = owners.get(&silence.id.to_string()) else { return true };
                let is_in_scope = owner.scope.as_ref().is_none_or(|scope| match &silence.project {
                    Some(project) => scope.allows_project(project),
                    None => silence.scope.as_ref().is_some_and(|it| scope.contains(it)),
                });
                owner.is_authorized && is_in_scope
            };
            Ok(rows.into_iter().map(|(id, it)| Silence { id, ..it }).filter(is_in_force).collect())
        })
        .await
    }

    /// Adds a silence and returns its ID, which is appended to the entry's object. Durable.
    pub async fn add_silence(&self, silence: Silence, entry: AuditEntry) -> Result<i64, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            db.conn.execute("DELETE FROM alert_silence WHERE ends_at <= $1", [silence.created_at.0])?;
            let sql = "INSERT INTO alert_silence (ends_at, body) VALUES ($1, $2) RETURNING id";
            let id: i64 = db.conn.query_row(sql, (silence.until.0, encode(&silence)?), |row| row.get(0))?;
            audit::record(db, &AuditEntry { object: format!("{}{id}", entry.object), ..entry.clone() })?;
            Ok(id)
        })
        .await
    }

    /// Ends a silence. Durable.
    pub async fn delete_silence(&self, id: i64, entry: AuditEntry) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            db.conn.execute("DELETE FROM alert_silence WHERE id = $1", [id])?;
            audit::record(db, &entry)
        })
        .await
    }
}

fn alerts(conn: &Connection, sql: &str, values: impl Params) -> Result<Vec<Alert>, StoreError> {
    Ok(json_rows(conn, sql, values)?.into_iter().map(|(id, it)| Alert { id, ..it }).collect())
}

/// Queries rows of an ID and a JSON body.
fn json_rows<T: DeserializeOwned>(
    conn: &Connection,
    sql: &str,
    values: impl Params,
) -> Result<Vec<(i64, T)>, StoreError> {
    let mut statement = conn.prepare_cached(sql)?;
    let rows = statement.query_map(values, |row| Ok((row.get(0)?, row.get::<_, String>(1)?)))?;
    rows.collect::<Result<Vec<_>, _>>()?.into_iter().map(|(id, body)| Ok((id, decode(&body)?))).collect()
}

pub(crate) fn encode(value: &impl Serialize) -> Result<String, StoreError> {
    serde_json::to_string(value).map_err(|_| StoreError::Corrupt("alert data"))
}

pub(crate) fn decode<T: DeserializeOwned>(text: &str) -> Result<T, StoreError> {
    serde_json::from_str(text).map_err(|_| StoreError::Corrupt("alert data"))
}
