//! Alert channels and webhooks. Both are rows of `webhook`; an alert channel has its settings in the column `channel`.

use std::collections::BTreeMap;

use model::alert::channel::{Channel, ChannelSettings, Failure, Namespace};
use model::alert::event::EventKind;
use model::alert::notify::SentNotification;

use crate::alerts::{decode, encode};
use crate::audit::{self, AuditEntry};
use crate::error::StoreError;
use crate::outbox;
use crate::secrets::SealedSecret;
use crate::sql::Connection;
use crate::store::Store;
use crate::value::{millis, optional_millis, unsigned};
use crate::writer::{Db, Durability};

/// A channel's address and credentials.
#[derive(Debug, Clone)]
pub struct Destination {
    pub sealed: SealedSecret,
    /// Whether it may reach someone whom the previous one did not.
    pub has_new_recipients: bool,
}

/// The name of the secret that holds the destination of the channel with this key.
pub fn secret_name(key: &str) -> String {
    format!("webhook/{key}")
}

impl Store {
    /// All alert channels and webhooks, by name.
    pub async fn channels(&self) -> Result<Vec<Channel>, StoreError> {
        self.read(|reader| all(&reader.conn)).await
    }

    /// Adds a channel. Returns false if the name is taken. Durable.
    pub async fn create_channel(
        &self,
        new: Channel,
        sealed: SealedSecret,
        entry: AuditEntry,
    ) -> Result<bool, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let (settings, events) = match new.namespace {
                Namespace::Channel => (Some(encode(&new.settings)?), Vec::new()),
                Namespace::Webhook => {
                    (None, new.settings.route.events.iter().flatten().map(|it| it.as_str()).collect())
                }
            };
            let sql = "INSERT INTO webhook (name, origin, channel, events, created_by, created_at)
                       VALUES ($1, $2, $3, $4, $5, $6) ON CONFLICT DO NOTHING";
            let row =
                (new.key(), &new.destination, settings, events.join(" "), &new.created_by, new.created_at.0);
            if db.conn.execute(sql, row)? == 0 {
                return Ok(false);
            }
            put_secret(db, &new.key(), &sealed, &entry)?;
            audit::record(db, &entry).map(|()| true)
        })
        .await
    }

    /// Updates an alert channel, and makes its waiting messages due. Returns whether it exists. Durable.
    pub async fn change_channel(
        &self,
        channel: Channel,
        destination: Option<Destination>,
        entry: AuditEntry,
    ) -> Result<bool, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let key = channel.key();
            let sql = "UPDATE webhook SET origin = $1, channel = $2 WHERE name = $3";
            if db.conn.execute(sql, (&channel.destination, encode(&channel.settings)?, &key))? == 0 {
                return Ok(false);
            }
            outbox::retry_now(db, &key, entry.at)?;
            if let Some(Destination { sealed, has_new_recipients }) = &destination {
                put_secret(db, &key, sealed, &entry)?;
                outbox::clear_failure(db, &key)?;
                if *has_new_recipients {
                    send_alerts_again(db, &key)?;
                }
            }
            audit::record(db, &entry).map(|()| true)
        })
        .await
    }

    /// Deletes a channel and its deliveries. Returns whether it existed. Durable.
    pub async fn delete_channel(&self, key: String, entry: AuditEntry) -> Result<bool, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            if db.conn.execute("DELETE FROM webhook WHERE name = $1", [&key])? == 0 {
                return Ok(false);
            }
            db.conn.execute("DELETE FROM secret WHERE name = $1", [secret_name(&key)])?;
            audit::record(db, &entry).map(|()| true)
        })
        .await
    }

    /// Returns the alerts whose latest message for a channel says that they fire.
    pub async fn sent_alerts(&self, key: String) -> Result<BTreeMap<i64, SentNotification>, StoreError> {
        self.read(move |reader| sent_alerts(&reader.conn, &key)).await
    }
}

pub(crate) fn all(conn: &Connection) -> Result<Vec<Channel>, StoreError> {
    let sql = "SELECT name, origin, channel, events, created_by, created_at, failing_since, error
               FROM webhook ORDER BY name";
    let mut statement = conn.prepare_cached(sql)?;
    let (mut rows, mut channels) = (statement.query([])?, Vec::new());
    while let Some(row) = rows.next_row()? {
        let (key, events): (String, String) = (row.get(0)?, row.get(3)?);
        let (namespace, settings) = match row.get::<_, Option<String>>(2)? {
            Some(settings) => (Namespace::Channel, decode(&settings)?),
            None => (
                Namespace::Webhook,
                ChannelSettings::webhook(events.split_whitespace().filter_map(EventKind::of)),
            ),
        };
        let failure = optional_millis(&row, 6)?.zip(row.get::<_, Option<String>>(7)?);
        channels.push(Channel {
            namespace,
            name: key.rsplit('/').next().unwrap_or_default().to_owned(),
            destination: row.get(1)?,
            settings,
            created_by: row.get(4)?,
            created_at: millis(&row, 5)?,
            failure: failure.map(|(since, error)| Failure { since, error }),
        });
    }
    Ok(channels)
}

fn sent_alerts(conn: &Connection, key: &str) -> Result<BTreeMap<i64, SentNotification>, StoreError> {
    let mut statement =
        conn.prepare_cached("SELECT alert_id, thread, quantity FROM alert_sent WHERE webhook = $1")?;
    let rows = statement.query_map([key], |row| {
        Ok((row.get(0)?, SentNotification { thread: row.get(1)?, count: unsigned(row.get(2)?) }))
    })?;
    Ok(rows.collect::<Result<_, _>>()?)
}

/// Makes the firing alerts due again, except those whose message still waits.
fn send_alerts_again(db: &Db<'_>, key: &str) -> Result<(), StoreError> {
    let mut sent = sent_alerts(db.conn, key)?;
    for id in outbox::waiting_alerts(db.conn, key)?.iter().flat_map(outbox::Delivery::alerts) {
        sent.remove(&id);
    }
    for id in sent.keys() {
        db.conn
            .execute("UPDATE alert_sent SET quantity = 0 WHERE webhook = $1 AND alert_id = $2", (key, id))?;
    }
    Ok(())
}

fn put_secret(db: &Db<'_>, key: &str, sealed: &SealedSecret, entry: &AuditEntry) -> Result<(), StoreError> {
    let sql = "INSERT INTO secret (name, key_id, ciphertext, updated_at) VALUES ($1, $2, $3, $4)
               ON CONFLICT (name) DO UPDATE SET key_id = excluded.key_id,
               ciphertext = excluded.ciphertext, updated_at = excluded.updated_at";
    db.conn.execute(sql, (secret_name(key), &sealed.key_id, &sealed.ciphertext, entry.at.0))?;
    Ok(())
}
