//! Notification channels. Each is a row of `webhook`, under a name that no webhook can have, and shares its outbox.

use std::collections::BTreeMap;

use model::UnixMillis;
use model::alert::notify::{Message, SentNotification};
use model::alert::{ChannelKind, Route};
use serde::{Deserialize, Serialize};

use super::{decode, encode};
use crate::audit::{self, AuditEntry};
use crate::error::StoreError;
use crate::secrets::SealedSecret;
use crate::sql::OptionalExtension;
use crate::store::Store;
use crate::value::{millis, signed, unsigned};
use crate::webhooks::{self, Delivery, SELECT_DELIVERY, Webhook};
use crate::writer::Durability;

const PREFIX: &str = "channel/";

/// A channel, without its credentials.
#[derive(Debug, Clone, PartialEq)]
pub struct Channel {
    pub name: String,
    /// The non-secret part of its destination.
    pub destination: String,
    pub settings: ChannelSettings,
    pub created_by: String,
    pub created_at: UnixMillis,
}

/// A channel's kind and route.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ChannelSettings {
    pub kind: ChannelKind,
    /// Which alerts it receives.
    pub route: Route,
}

/// A channel's delivery status.
#[derive(Debug, Clone, PartialEq)]
pub struct ChannelStatus {
    /// Number of queued messages.
    pub pending: u64,
    /// The delivery that was attempted last.
    pub last: Option<Delivery>,
}

impl Channel {
    /// Returns the channel's name in the outbox.
    pub fn outbox_name(&self) -> String {
        format!("{PREFIX}{}", self.name)
    }

    /// Builds an unqueued delivery for a message.
    pub fn delivery(&self, message: &Message, now: UnixMillis) -> Delivery {
        let event = match message.rule {
            None => "alert.test",
            Some(_) if message.resolved => "alert.resolved",
            Some(_) => "alert.firing",
        };
        Delivery {
            webhook: self.outbox_name(),
            event: event.to_owned(),
            text: message.title.clone(),
            data: serde_json::json!(message),
            created_at: now,
            ..Delivery::default()
        }
    }
}

impl Store {
    /// All channels, by name.
    pub async fn channels(&self) -> Result<Vec<Channel>, StoreError> {
        self.read(|reader| {
            let sql = "SELECT name, origin, channel, created_by, created_at FROM webhook
                       WHERE channel IS NOT NULL ORDER BY name";
            let mut statement = reader.conn.prepare_cached(sql)?;
            let (mut rows, mut channels) = (statement.query([])?, Vec::new());
            while let Some(row) = rows.next_row()? {
                channels.push(Channel {
                    name: row.get::<_, String>(0)?.replacen(PREFIX, "", 1),
                    destination: row.get(1)?,
                    settings: decode(&row.get::<_, String>(2)?)?,
                    created_by: row.get(3)?,
                    created_at: millis(&row, 4)?,
                });
            }
            Ok(channels)
        })
        .await
    }

    /// Creates a channel if `is_new`; otherwise updates it and retries its queued messages immediately. Returns false
    /// if the name is taken or the channel does not exist. Durable.
    pub async fn put_channel(
        &self,
        (channel, is_new): (Channel, bool),
        sealed: Option<SealedSecret>,
        entry: AuditEntry,
    ) -> Result<bool, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let (name, settings, at) = (channel.outbox_name(), encode(&channel.settings)?, entry.at.0);
            let written = if is_new {
                let sql = "INSERT INTO webhook (name, origin, channel, created_by, created_at, events)
                           VALUES ($1, $2, $3, $4, $5, '') ON CONFLICT DO NOTHING";
                db.conn.execute(sql, (&name, &channel.destination, settings, &channel.created_by, at))?
            } else {
                let sql = "UPDATE webhook_delivery SET due_at = $1 WHERE webhook = $2 AND due_at IS NOT NULL";
                db.conn.execute(sql, (at, &name))?;
                let sql = "UPDATE webhook SET origin = $1, channel = $2 WHERE name = $3";
                db.conn.execute(sql, (&channel.destination, settings, &name))?
            };
            if written == 0 {
                return Ok(false);
            }
            if let Some(sealed) = &sealed {
                let sql = "INSERT INTO secret (name, key_id, ciphertext, updated_at) VALUES ($1, $2, $3, $4)
                           ON CONFLICT (name) DO UPDATE SET key_id = excluded.key_id,
                           ciphertext = excluded.ciphertext, updated_at = excluded.updated_at";
                db.conn
                    .execute(sql, (Webhook::secret_name(&name), &sealed.key_id, &sealed.ciphertext, at))?;
            }
            audit::record(db, &entry).map(|()| true)
        })
        .await
    }

    /// Returns a channel's delivery status.
    pub async fn channel_status(&self, channel: &Channel) -> Result<ChannelStatus, StoreError> {
        let name = channel.outbox_name();
        self.read(move |reader| {
            let sql = "SELECT count(*) FROM webhook_delivery WHERE webhook = $1 AND due_at IS NOT NULL";
            let pending = unsigned(reader.conn.query_row(sql, [&name], |row| row.get(0))?);
            let sql = format!(
                "{SELECT_DELIVERY} FROM webhook_delivery WHERE webhook = $1 AND attempted_at IS NOT NULL
                 ORDER BY attempted_at DESC, number DESC LIMIT 1"
            );
            let last = reader.conn.query_row(&sql, [&name], webhooks::delivery_from_row).optional()?;
            Ok(ChannelStatus { pending, last })
        })
        .await
    }

    /// Returns the alerts that were last sent to a channel as firing.
    pub async fn sent_alerts(
        &self,
        channel: &Channel,
    ) -> Result<BTreeMap<i64, SentNotification>, StoreError> {
        let name = channel.outbox_name();
        self.read(move |reader| {
            let sql = "SELECT alert_id, thread, quantity FROM alert_sent WHERE webhook = $1";
            let mut statement = reader.conn.prepare_cached(sql)?;
            let rows = statement.query_map([&name], |row| {
                Ok((row.get(0)?, SentNotification { thread: row.get(1)?, count: unsigned(row.get(2)?) }))
            })?;
            Ok(rows.collect::<Result<_, _>>()?)
        })
        .await
    }

    /// Queues a message and updates the channel's sent alerts, in one transaction. Durable.
    pub async fn queue_message(
        &self,
        channel: &Channel,
        (message, sent): (Message, BTreeMap<i64, SentNotification>),
        now: UnixMillis,
    ) -> Result<(), StoreError> {
        let delivery = Delivery { due_at: Some(now), ..channel.delivery(&message, now) };
        self.write(Durability::Durable, message.alerts.len(), move |db| {
            let name = &delivery.webhook;
            for id in &message.alerts {
                db.conn.execute("DELETE FROM alert_sent WHERE webhook = $1 AND alert_id = $2", (name, id))?;
            }
            for (id, SentNotification { thread, count }) in &sent {
                let sql =
                    "INSERT INTO alert_sent (webhook, alert_id, thread, quantity) VALUES ($1, $2, $3, $4)";
                db.conn.execute(sql, (name, id, thread, signed(*count)))?;
            }
            webhooks::insert(db, &delivery).map(drop)
        })
        .await
    }
}
