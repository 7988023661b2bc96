//! The outbox of all channels and webhooks, and its history. `enqueue_event` queues an event in the transaction of the
//! change that caused it.

use std::collections::{BTreeMap, BTreeSet};

use model::RunningTime;
use model::alert::channel::Namespace;
use model::alert::event::Event;
use model::alert::notify::{Message, SentNotification};
use serde_json::{Value, json};

use crate::audit::{self, AuditEntry};
use crate::channels;
use crate::error::StoreError;
use crate::sql::{Connection, Params};
use crate::store::Store;
use crate::value::{millis, optional_millis, signed, unsigned};
use crate::writer::{Db, Durability};

pub const ALERT_FIRING: &str = "alert.firing";
pub const ALERT_RESOLVED: &str = "alert.resolved";

/// Finished deliveries kept per channel.
const MAX_HISTORY: i64 = 100;
/// A waiting event is dropped when this many newer messages have been queued.
const MAX_EVENT_BACKLOG: i64 = 10_000;
/// Messages about alerts are never dropped. At this many, no more are queued; what still fires is queued later.
const MAX_ALERT_BACKLOG: i64 = 1_000;
/// Events read at a time.
const EVENT_BATCH: i64 = 100;
/// Longer summaries are truncated.
const MAX_SUMMARY: usize = 2_000;

/// One message for one channel.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Delivery {
    /// The channel's key.
    pub channel: String,
    /// Counts from 1 per channel.
    pub number: i64,
    /// The `type` of the payload.
    pub event: String,
    pub text: String,
    /// For a webhook, the event's data. For an alert channel, a [`Message`].
    pub data: Value,
    pub created_at: RunningTime,
    /// Time of the next attempt; `None` once delivered or given up.
    pub due_at: Option<RunningTime>,
    /// Attempts so far.
    pub attempts: u32,
    /// Time of the last attempt.
    pub attempted_at: Option<RunningTime>,
    /// HTTP status or SMTP reply code of the last attempt.
    pub status: Option<u16>,
    /// Error of the last attempt.
    pub error: Option<String>,
    /// The mail addresses that have the message.
    pub accepted: Vec<String>,
}

impl Delivery {
    /// A delivery of `message` to an alert channel. It is not due.
    pub fn of_message(channel: String, message: &Message, now: RunningTime) -> Self {
        let event = match (message.event, message.rule) {
            (Some(kind), _) => kind.as_str(),
            (None, None) => "alert.test",
            (None, Some(_)) if message.resolved => ALERT_RESOLVED,
            (None, Some(_)) => ALERT_FIRING,
        };
        let (event, text) = (event.to_owned(), message.title.clone());
        Self { channel, event, text, data: json!(message), created_at: now, ..Self::default() }
    }

    /// The IDs of the alerts that it is about.
    pub fn alerts(&self) -> impl Iterator<Item = i64> {
        self.data["alerts"].as_array().into_iter().flatten().filter_map(Value::as_i64)
    }
}

/// A summary of a channel's deliveries.
#[derive(Debug, Clone, PartialEq)]
pub struct Backlog {
    /// Number of queued messages.
    pub pending: u64,
    /// The delivery that was attempted last.
    pub last: Option<Delivery>,
}

/// The names of the projects about which nobody is told: previews and isolated copies.
fn silent_projects(conn: &Connection) -> Result<BTreeSet<String>, StoreError> {
    let mut select = conn.prepare_cached(
        "SELECT p.name FROM project_kind k JOIN project p ON p.id = k.project_id WHERE k.kind IN ('preview', 'copy')",
    )?;
    select.query_and_then([], |row| Ok(row.get(0)?))?.collect()
}

impl Store {
    /// The names of the projects that raise no alerts, and are not part of the status.
    pub async fn silent_projects(&self) -> Result<BTreeSet<String>, StoreError> {
        self.read(|reader| silent_projects(&reader.conn)).await
    }
}

/// Queues an event for every channel and webhook that receives it.
pub fn enqueue_event(db: &Db<'_>, event: &Event, now: RunningTime) -> Result<(), StoreError> {
    if let Some(project) = event.owner.project()
        && silent_projects(db.conn)?.contains(project)
    {
        return Ok(());
    }
    for channel in channels::all(db.conn)?.iter().filter(|channel| channel.receives(event)) {
        let new = match channel.namespace {
            Namespace::Channel => Delivery::of_message(channel.key(), &Message::of_event(event), now),
            Namespace::Webhook => Delivery {
                channel: channel.key(),
                event: event.kind.into(),
                text: event.text.chars().take(MAX_SUMMARY).collect(),
                data: event.data.clone(),
                created_at: now,
                ..Delivery::default()
            },
        };
        insert(db, &Delivery { due_at: Some(now), ..new })?;
    }
    Ok(())
}

impl Store {
    /// Queues an event for every channel and webhook that receives it. Durable.
    pub async fn raise_event(&self, event: Event, now: RunningTime) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| enqueue_event(db, &event, now)).await
    }

    /// Queues a message about alerts and updates the channel's sent alerts, in one transaction. Returns false, and does
    /// neither, if the channel's outbox is full. Durable.
    pub async fn queue_message(
        &self,
        key: String,
        (message, sent): (Message, BTreeMap<i64, SentNotification>),
        now: RunningTime,
    ) -> Result<bool, StoreError> {
        let sql = "SELECT count(*) FROM webhook_delivery
                   WHERE webhook = $1 AND due_at IS NOT NULL AND event LIKE 'alert.%'";
        let name = key.clone();
        let waiting: i64 =
            self.read(move |reader| Ok(reader.conn.query_row(sql, [&name], |row| row.get(0))?)).await?;
        if waiting >= MAX_ALERT_BACKLOG {
            return Ok(false);
        }
        let delivery = Delivery { due_at: Some(now), ..Delivery::of_message(key, &message, now) };
        self.write(Durability::Durable, message.alerts.len(), move |db| {
            let key = &delivery.channel;
            for id in &message.alerts {
                db.conn.execute("DELETE FROM alert_sent WHERE webhook = $1 AND alert_id = $2", (key, id))?;
            }
            for (id, SentNotification { thread, count }) in &sent {
                let sql =
                    "INSERT INTO alert_sent (webhook, alert_id, thread, quantity) VALUES ($1, $2, $3, $4)";
                db.conn.execute(sql, (key, id, thread, signed(*count)))?;
            }
            insert(db, &delivery).map(|_| true)
        })
        .await
    }

    /// Records a delivery that bypasses the queue, and returns its number. Durable.
    pub async fn add_delivery(&self, new: Delivery, entry: AuditEntry) -> Result<i64, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            audit::record(db, &entry)?;
            insert(db, &new)
        })
        .await
    }

    /// A channel's latest deliveries, newest first.
    pub async fn deliveries(&self, key: String, limit: u32) -> Result<Vec<Delivery>, StoreError> {
        self.read(move |reader| select(&reader.conn, "ORDER BY number DESC LIMIT $2", (key, limit))).await
    }

    pub async fn backlog(&self, key: String) -> Result<Backlog, StoreError> {
        self.read(move |reader| {
            let sql = "SELECT count(*) FROM webhook_delivery WHERE webhook = $1 AND due_at IS NOT NULL";
            let pending = unsigned(reader.conn.query_row(sql, [&key], |row| row.get(0))?);
            let latest = "AND attempted_at IS NOT NULL ORDER BY attempted_at DESC, number DESC LIMIT 1";
            Ok(Backlog { pending, last: select(&reader.conn, latest, [&key])?.pop() })
        })
        .await
    }

    /// The keys of the channels that have a due message and are not paused.
    pub async fn due_channels(&self, now: RunningTime) -> Result<Vec<String>, StoreError> {
        self.read(move |reader| {
            let sql = "SELECT name FROM webhook WHERE (paused_until IS NULL OR paused_until <= $1)
                       AND name IN (SELECT webhook FROM webhook_delivery WHERE due_at <= $1)";
            let mut statement = reader.conn.prepare_cached(sql)?;
            let keys = statement.query_map([now.0], |row| row.get(0))?;
            Ok(keys.collect::<Result<_, _>>()?)
        })
        .await
    }

    /// Whether any message waits for an attempt.
    pub async fn has_pending_deliveries(&self) -> Result<bool, StoreError> {
        let sql = "SELECT EXISTS (SELECT 1 FROM webhook_delivery WHERE due_at IS NOT NULL)";
        self.read(move |reader| Ok(reader.conn.prepare_cached(sql)?.query_row([], |row| row.get(0))?)).await
    }

    /// The messages to attempt now, oldest first. If one about alerts is due, all of those are, so that none overtakes an
    /// older one that the destination would accept.
    pub async fn due_deliveries(&self, key: String, now: RunningTime) -> Result<Vec<Delivery>, StoreError> {
        self.read(move |reader| {
            let mut due = waiting_alerts(&reader.conn, &key)?;
            if !due.iter().filter_map(|it| it.due_at).any(|at| at <= now) {
                due.clear();
            }
            let events = "AND due_at <= $2 AND event NOT LIKE 'alert.%' ORDER BY number LIMIT $3";
            due.extend(select(&reader.conn, events, (&key, now.0, EVENT_BATCH))?);
            due.sort_by_key(|it| it.number);
            Ok(due)
        })
        .await
    }

    /// Stores the result of an attempt, and pauses the channel until `paused_until`. Returns whether the delivery still
    /// exists. If a crash loses the result, the delivery is repeated.
    pub async fn record_attempt(
        &self,
        attempted: Delivery,
        paused_until: Option<RunningTime>,
    ) -> Result<bool, StoreError> {
        self.write(Durability::WriteBehind, 1, move |db| {
            let sql =
                "UPDATE webhook_delivery SET due_at = $1, attempts = $2, attempted_at = $3, status = $4,
                       error = $5, accepted = $6 WHERE webhook = $7 AND number = $8 AND created_at = $9";
            let attempted_at = attempted.attempted_at.map(|at| at.0);
            let row = (
                attempted.due_at.map(|at| at.0),
                attempted.attempts,
                attempted_at,
                attempted.status,
                &attempted.error,
                json!(attempted.accepted).to_string(),
                &attempted.channel,
                attempted.number,
                attempted.created_at.0,
            );
            let exists = db.conn.prepare_cached(sql)?.execute(row)? > 0;
            if let Some(error) = attempted.error.as_ref().filter(|_| exists) {
                let sql = "UPDATE webhook SET failing_since = coalesce(failing_since, $1), error = $2,
                           paused_until = coalesce($3, paused_until) WHERE name = $4";
                db.conn
                    .execute(sql, (attempted_at, error, paused_until.map(|at| at.0), &attempted.channel))?;
            }
            Ok(exists)
        })
        .await
    }

    /// Notes that a channel has accepted a message: its other messages need not wait out their backoff.
    pub async fn record_success(&self, key: String, now: RunningTime) -> Result<(), StoreError> {
        self.write(Durability::WriteBehind, 1, move |db| {
            retry_now(db, &key, now)?;
            clear_failure(db, &key)
        })
        .await
    }
}

pub(crate) fn retry_now(db: &Db<'_>, key: &str, now: RunningTime) -> Result<(), StoreError> {
    db.conn.execute(
        "UPDATE webhook_delivery SET due_at = $1 WHERE webhook = $2 AND due_at > $1",
        (now.0, key),
    )?;
    db.conn.execute("UPDATE webhook SET paused_until = NULL WHERE name = $1", [key])?;
    Ok(())
}

/// Ends a channel's failure, unless a message that failed still waits.
pub(crate) fn clear_failure(db: &Db<'_>, key: &str) -> Result<(), StoreError> {
    let sql = "UPDATE webhook SET failing_since = NULL, error = NULL WHERE name = $1 AND NOT EXISTS
               (SELECT 1 FROM webhook_delivery d WHERE d.webhook = $1 AND d.due_at IS NOT NULL AND d.error IS NOT NULL)";
    db.conn.execute(sql, [key])?;
    Ok(())
}

pub(crate) fn waiting_alerts(conn: &Connection, key: &str) -> Result<Vec<Delivery>, StoreError> {
    select(conn, "AND due_at IS NOT NULL AND event LIKE 'alert.%'", [key])
}

fn insert(db: &Db<'_>, new: &Delivery) -> Result<i64, StoreError> {
    let sql =
        "INSERT INTO webhook_delivery (webhook, number, event, summary, data, created_at, due_at, attempts)
               VALUES ($1, (SELECT coalesce(max(number), 0) + 1 FROM webhook_delivery WHERE webhook = $1),
               $2, $3, $4, $5, $6, 0) RETURNING number";
    let due = new.due_at.map(|at| at.0);
    let row = (&new.channel, &new.event, &new.text, new.data.to_string(), new.created_at.0, due);
    let number: i64 = db.conn.prepare_cached(sql)?.query_row(row, |row| row.get(0))?;
    let sql = "DELETE FROM webhook_delivery WHERE webhook = $1 AND number <= $2
               AND (due_at IS NULL OR (number <= $3 AND event NOT LIKE 'alert.%'))";
    db.conn.prepare_cached(sql)?.execute((&new.channel, number - MAX_HISTORY, number - MAX_EVENT_BACKLOG))?;
    Ok(number)
}

/// Reads the deliveries of the channel `$1`. `rest` continues the condition.
fn select(conn: &Connection, rest: &str, values: impl Params) -> Result<Vec<Delivery>, StoreError> {
    let sql = format!(
        "SELECT webhook, number, event, summary, data, created_at, due_at, attempts, attempted_at, status, error, accepted
         FROM webhook_delivery WHERE webhook = $1 {rest}"
    );
    let mut statement = conn.prepare_cached(&sql)?;
    let rows = statement.query_map(values, |row| {
        let accepted: Option<String> = row.get(11)?;
        Ok(Delivery {
            channel: row.get(0)?,
            number: row.get(1)?,
            event: row.get(2)?,
            text: row.get(3)?,
            data: serde_json::from_str(&row.get::<_, String>(4)?).unwrap_or_default(),
            created_at: millis(row, 5)?,
            due_at: optional_millis(row, 6)?,
            attempts: row.get(7)?,
            attempted_at: optional_millis(row, 8)?,
            status: row.get(9)?,
            error: row.get(10)?,
            accepted: accepted.and_then(|it| serde_json::from_str(&it).ok()).unwrap_or_default(),
        })
    })?;
    Ok(rows.collect::<Result<_, _>>()?)
}
