//! The outbox through which servers notify each other of changes. `NOTIFY` is only a wake-up, so losing one loses no
//! data.

use std::time::Duration;

use tokio::sync::Notify;

use crate::error::StoreError;
use crate::postgres::Session;
use crate::sql::Connection;
use crate::store::Store;
use crate::value::{signed, unsigned};
use crate::writer::Durability;

/// Number of notices retained for lagging servers.
const MAX_NOTICES: i64 = 20_000;

/// How often the listener checks its connection.
const PING_INTERVAL: Duration = Duration::from_millis(500);

/// The notices published after a given id.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Notices {
    /// The id to continue from.
    pub last: u64,
    /// Whether notices were pruned before they were read. If so, the caller must reload everything that it caches.
    pub missed: bool,
    /// The publisher's epoch and the payload, in order.
    pub items: Vec<(u64, String)>,
}

impl Store {
    /// Appends notices to the outbox and wakes every server.
    pub async fn publish(&self, payloads: Vec<String>) -> Result<(), StoreError> {
        if payloads.is_empty() {
            return Ok(());
        }
        self.write(Durability::WriteBehind, payloads.len(), move |db| {
            let mut id = last_id(db.conn)?;
            let mut insert =
                db.conn.prepare_cached("INSERT INTO notice (id, origin, payload) VALUES (?1, ?2, ?3)")?;
            for payload in &payloads {
                id += 1;
                insert.submit_batched((id, signed(db.epoch), payload))?;
            }
            db.conn.prepare_cached("DELETE FROM notice WHERE id <= ?1")?.submit([id - MAX_NOTICES])?;
            if db.conn.is_postgres() {
                db.conn.prepare_cached("NOTIFY muster")?.submit([])?;
            }
            Ok(())
        })
        .await?;
        if !self.is_shared() {
            self.notifications().notify_one();
        }
        Ok(())
    }

    /// The notices after `id`. `None` asks only for the id to continue from.
    pub async fn notices_after(&self, id: Option<u64>) -> Result<Notices, StoreError> {
        self.run_urgent(move |conn| {
            let last = last_id(conn)?;
            let mut notices = Notices { last: unsigned(last), ..Notices::default() };
            let Some(id) = id.map(signed).filter(|id| *id != last) else { return Ok(notices) };
            super::verify_commits(conn)?;
            let mut select = conn.prepare_cached(
                "SELECT origin, payload FROM notice WHERE id > ?1 AND id <= ?2 ORDER BY id",
            )?;
            let items = select.query_map((id, last), |row| Ok((unsigned(row.get(0)?), row.get(1)?)))?;
            notices.items = items.collect::<Result<_, _>>()?;
            // Ids have no gaps. An id beyond the last means that the database was replaced.
            notices.missed = usize::try_from(last.saturating_sub(id)) != Ok(notices.items.len());
            Ok(notices)
        })
        .await
    }

    /// Resolves when there may be new notices, immediately if any arrived since the previous call. Supports one caller.
    pub async fn notified(&self) {
        self.notifications().notified().await;
    }
}

fn last_id(conn: &Connection) -> Result<i64, StoreError> {
    Ok(conn.query_row("SELECT coalesce(max(id), 0) FROM notice", [], |row| row.get(0))?)
}

/// Keeps a listening session connected until `stop`.
pub(crate) fn listen(session: &Session, stop: &Notify) {
    loop {
        if let Err(error) = session.execute_batch("") {
            tracing::debug!(error = &error as &dyn std::error::Error, "cannot listen for notifications");
        }
        if session.idle(PING_INTERVAL, stop.notified()) {
            return;
        }
    }
}
