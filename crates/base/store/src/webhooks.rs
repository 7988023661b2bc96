//! Webhooks and their outbox. `enqueue_event` queues an event in the transaction of the change that caused it.

use model::UnixMillis;
use serde_json::Value;

use crate::audit::{self, AuditEntry};
use crate::error::StoreError;
use crate::secrets::SealedSecret;
use crate::sql::{self, Row};
use crate::store::Store;
use crate::value::{millis, optional_millis};
use crate::writer::{Db, Durability};

/// Finished deliveries kept per webhook.
const MAX_HISTORY: i64 = 100;
/// Deliveries kept per webhook, pending ones included.
const MAX_BACKLOG: i64 = 10_000;
/// Longer summaries are truncated.
const MAX_SUMMARY: usize = 2_000;
pub(crate) const SELECT_DELIVERY: &str =
    "SELECT webhook, number, event, summary, data, created_at, due_at, attempts, attempted_at, status, error";

/// What a webhook can subscribe to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventKind {
    /// A gate paused a rollout.
    RolloutPaused,
    /// A gate rolled a rollout back.
    RolloutRolledBack,
    /// A host went offline.
    HostOffline,
    /// A deployment failed or was rolled back.
    DeploymentFailed,
    /// A volume backup failed.
    BackupFailed,
    /// A certificate could not be issued or renewed.
    CertificateFailed,
    /// An agent was revoked.
    AgentRevoked,
    /// An enrolment token was revoked.
    TokenRevoked,
}

impl EventKind {
    /// Every kind.
    pub const ALL: [Self; 8] = [
        Self::RolloutPaused,
        Self::RolloutRolledBack,
        Self::HostOffline,
        Self::DeploymentFailed,
        Self::BackupFailed,
        Self::CertificateFailed,
        Self::AgentRevoked,
        Self::TokenRevoked,
    ];

    /// The `type` of the payload.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::RolloutPaused => "rollout.paused",
            Self::RolloutRolledBack => "rollout.rolled_back",
            Self::HostOffline => "host.offline",
            Self::DeploymentFailed => "deployment.failed",
            Self::BackupFailed => "backup.failed",
            Self::CertificateFailed => "certificate.failed",
            Self::AgentRevoked => "agent.revoked",
            Self::TokenRevoked => "token.revoked",
        }
    }
}

/// A webhook event. It leaves the server, so it must contain no secrets.
#[derive(Debug, Clone, PartialEq)]
pub struct Event {
    /// The event type.
    pub kind: EventKind,
    /// A human-readable summary.
    pub text: String,
    /// A machine-readable JSON object.
    pub data: Value,
}

/// A webhook, without its URL and signing secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Webhook {
    pub name: String,
    /// Scheme, host and port of the URL.
    pub origin: String,
    /// Event types; empty means all.
    pub events: Vec<String>,
    pub created_by: String,
    pub created_at: UnixMillis,
}

impl Webhook {
    /// The name of the secret that holds a webhook's URL and signing key.
    pub fn secret_name(name: &str) -> String {
        format!("webhook/{name}")
    }
}

/// One event for one webhook.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Delivery {
    /// The webhook's name.
    pub webhook: String,
    /// Counts from 1 per webhook.
    pub number: i64,
    /// The event type.
    pub event: String,
    /// See [`Event::text`].
    pub text: String,
    /// See [`Event::data`].
    pub data: Value,
    /// When the event happened.
    pub created_at: UnixMillis,
    /// Time of the next attempt; `None` once delivered or abandoned.
    pub due_at: Option<UnixMillis>,
    /// Attempts so far.
    pub attempts: u32,
    /// Time of the last attempt.
    pub attempted_at: Option<UnixMillis>,
    /// HTTP status of the last attempt.
    pub status: Option<u16>,
    /// Error of the last attempt.
    pub error: Option<String>,
}

impl Delivery {
    /// Whether it is a message for an alert channel.
    pub fn is_alert(&self) -> bool {
        self.event.starts_with("alert.")
    }
}

/// Queues an event for every webhook that subscribes to it.
pub fn enqueue_event(db: &Db<'_>, event: &Event, now: UnixMillis) -> Result<(), StoreError> {
    let kind = event.kind.as_str();
    for webhook in webhooks(db.conn)? {
        if webhook.events.is_empty() || webhook.events.iter().any(|it| it == kind) {
            let new = Delivery {
                webhook: webhook.name,
                event: kind.to_owned(),
                text: event.text.chars().take(MAX_SUMMARY).collect(),
                data: event.data.clone(),
                created_at: now,
                due_at: Some(now),
                ..Delivery::default()
            };
            insert(db, &new)?;
        }
    }
    Ok(())
}

impl Store {
    /// Queues an event for every webhook that subscribes to it. Durable.
    pub async fn raise_event(&self, event: Event, now: UnixMillis) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| enqueue_event(db, &event, now)).await
    }

    /// All webhooks, by name.
    pub async fn webhooks(&self) -> Result<Vec<Webhook>, StoreError> {
        self.read(|reader| webhooks(&reader.conn)).await
    }

    /// Adds a webhook. Returns false if the name is taken. Durable.
    pub async fn create_webhook(
        &self,
        new: Webhook,
        sealed: SealedSecret,
        entry: AuditEntry,
    ) -> Result<bool, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql = "INSERT INTO webhook (name, origin, events, created_by, created_at)
                       VALUES ($1, $2, $3, $4, $5) ON CONFLICT DO NOTHING";
            let at = new.created_at.0;
            if db.conn.execute(sql, (&new.name, &new.origin, new.events.join(" "), &new.created_by, at))? == 0
            {
                return Ok(false);
            }
            let sql = "INSERT INTO secret (name, key_id, ciphertext, updated_at) VALUES ($1, $2, $3, $4)";
            db.conn
                .execute(sql, (Webhook::secret_name(&new.name), &sealed.key_id, &sealed.ciphertext, at))?;
            audit::record(db, &entry).map(|()| true)
        })
        .await
    }

    /// Deletes a webhook and its deliveries. Returns whether it existed. Durable.
    pub async fn delete_webhook(&self, name: String, entry: AuditEntry) -> Result<bool, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            if db.conn.execute("DELETE FROM webhook WHERE name = $1", [&name])? == 0 {
                return Ok(false);
            }
            db.conn.execute("DELETE FROM secret WHERE name = $1", [Webhook::secret_name(&name)])?;
            audit::record(db, &entry).map(|()| true)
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

    /// A webhook's latest deliveries, newest first.
    pub async fn deliveries(&self, webhook: String, limit: u32) -> Result<Vec<Delivery>, StoreError> {
        self.read(move |reader| {
            let sql = format!(
                "{SELECT_DELIVERY} FROM webhook_delivery WHERE webhook = $1 ORDER BY number DESC LIMIT $2"
            );
            let mut statement = reader.conn.prepare_cached(&sql)?;
            Ok(statement.query_map((webhook, limit), delivery_from_row)?.collect::<Result<_, _>>()?)
        })
        .await
    }

    /// The oldest due delivery of each webhook. Alerts keep their order: none overtakes one that waits for a retry.
    pub async fn due_deliveries(&self, now: UnixMillis) -> Result<Vec<Delivery>, StoreError> {
        self.read(move |reader| {
            let sql = format!(
                "{SELECT_DELIVERY} FROM webhook_delivery WHERE (due_at <= $1 OR due_at > $2) AND (webhook, number) IN
                 (SELECT webhook, min(number) FROM webhook_delivery
                  WHERE due_at IS NOT NULL AND (due_at <= $1 OR due_at > $2 OR event LIKE 'alert.%') GROUP BY webhook)"
            );
            let mut statement = reader.conn.prepare_cached(&sql)?;
            // No retry waits for a day, so a later one was scheduled by a clock that was ahead.
            let latest = now.after(std::time::Duration::from_hours(24));
            Ok(statement.query_map([now.0, latest.0], delivery_from_row)?.collect::<Result<_, _>>()?)
        })
        .await
    }

    /// Stores the result of an attempt. If a crash loses it, the delivery is repeated.
    pub async fn record_attempt(&self, attempted: Delivery) -> Result<(), StoreError> {
        self.write(Durability::WriteBehind, 1, move |db| {
            let sql =
                "UPDATE webhook_delivery SET due_at = $1, attempts = $2, attempted_at = $3, status = $4,
                       error = $5 WHERE webhook = $6 AND number = $7 AND created_at = $8";
            let (due, at) = (attempted.due_at.map(|at| at.0), attempted.attempted_at.map(|at| at.0));
            let row = (
                due,
                attempted.attempts,
                at,
                attempted.status,
                &attempted.error,
                &attempted.webhook,
                attempted.number,
                attempted.created_at.0,
            );
            Ok(db.conn.prepare_cached(sql)?.execute(row).map(drop)?)
        })
        .await
    }
}

fn webhooks(conn: &crate::sql::Connection) -> Result<Vec<Webhook>, StoreError> {
    let sql = "SELECT name, origin, events, created_by, created_at FROM webhook WHERE channel IS NULL ORDER BY name";
    let mut statement = conn.prepare_cached(sql)?;
    let rows = statement.query_map([], |row| {
        Ok(Webhook {
            name: row.get(0)?,
            origin: row.get(1)?,
            events: row.get::<_, String>(2)?.split_whitespace().map(str::to_owned).collect(),
            created_by: row.get(3)?,
            created_at: millis(row, 4)?,
        })
    })?;
    Ok(rows.collect::<Result<_, _>>()?)
}

pub(crate) fn insert(db: &Db<'_>, new: &Delivery) -> Result<i64, StoreError> {
    let sql =
        "INSERT INTO webhook_delivery (webhook, number, event, summary, data, created_at, due_at, attempts)
               VALUES ($1, (SELECT coalesce(max(number), 0) + 1 FROM webhook_delivery WHERE webhook = $1),
               $2, $3, $4, $5, $6, 0) RETURNING number";
    let due = new.due_at.map(|at| at.0);
    let row = (&new.webhook, &new.event, &new.text, new.data.to_string(), new.created_at.0, due);
    let number: i64 = db.conn.prepare_cached(sql)?.query_row(row, |row| row.get(0))?;
    let sql = "DELETE FROM webhook_delivery WHERE webhook = $1 AND number <= $2 AND (due_at IS NULL OR number <= $3)";
    db.conn.prepare_cached(sql)?.execute((&new.webhook, number - MAX_HISTORY, number - MAX_BACKLOG))?;
    Ok(number)
}

pub(crate) fn delivery_from_row(row: &Row<'_>) -> sql::Result<Delivery> {
    Ok(Delivery {
        webhook: row.get(0)?,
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
    })
}
