//! Stored responses to requests with an `Idempotency-Key`, so that a retry gets the same response. A key is claimed
//! before the work starts, so that concurrent duplicates do not both run.

use model::{RunningTime, UserId};

use crate::error::StoreError;
use crate::sql::{Connection, OptionalExtension};
use crate::store::Store;
use crate::value::signed;
use crate::writer::{Db, Durability};

/// Maximum number of keys per caller; the oldest is evicted first.
const MAX_KEYS: i64 = 1000;

/// A request and its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyedRequest {
    /// The caller; see `actor_key`.
    pub actor: String,
    pub key: String,
    /// SHA-256 fingerprint of the request.
    pub hash: [u8; 32],
}

/// The result of claiming a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Claim {
    /// The key was free: do the work, then store the response or release the key.
    Acquired,
    /// The request already completed with this response.
    Done { status: u16, response: Vec<u8> },
    /// Another request with this key is in progress.
    InProgress,
    /// The key was used for a different request.
    Mismatch,
}

/// Returns the actor of a user's or API token's requests. It includes the role, so that a response is not replayed
/// after a role change.
pub fn actor_key(user: UserId, token: Option<model::ApiTokenId>, role: model::Role) -> String {
    match token {
        None => format!("user/{}/{role}", user.0),
        Some(token) => format!("token/{token}/{role}"),
    }
}

impl Store {
    /// Claims a key. Rows older than `expired_before` are ignored. A claim that is older than `stale_before`, or held
    /// by a dead server, may be taken over. Durable.
    pub async fn claim_idempotency_key(
        &self,
        request: KeyedRequest,
        now: RunningTime,
        expired_before: RunningTime,
        stale_before: RunningTime,
    ) -> Result<Claim, StoreError> {
        self.write(Durability::Durable, 1, move |db| claim(db, &request, now, expired_before, stale_before))
            .await
    }

    /// Stores the response to a claimed request. Durable.
    pub async fn store_idempotent_response(
        &self,
        request: KeyedRequest,
        status: u16,
        response: Vec<u8>,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            db.conn.execute(
                "UPDATE idempotency SET status = ?4, answer = ?5
                 WHERE actor = ?1 AND key = ?2 AND request = ?3 AND status = 0",
                (&request.actor, &request.key, request.hash, status, &response),
            )?;
            Ok(())
        })
        .await
    }

    /// Releases a claimed key when nothing was done. Durable.
    pub async fn release_idempotency_key(&self, request: KeyedRequest) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            db.conn.execute(
                "DELETE FROM idempotency WHERE actor = ?1 AND key = ?2 AND request = ?3 AND status = 0",
                (&request.actor, &request.key, request.hash),
            )?;
            Ok(())
        })
        .await
    }

    /// Deletes keys created up to `before` and returns the count.
    pub async fn sweep_idempotency_keys(&self, before: RunningTime) -> Result<usize, StoreError> {
        self.write(Durability::WriteBehind, 1, move |db| {
            Ok(db.conn.execute("DELETE FROM idempotency WHERE created_at <= ?1", [before.0])?)
        })
        .await
    }
}

fn claim(
    db: &mut Db<'_>,
    request: &KeyedRequest,
    now: RunningTime,
    expired_before: RunningTime,
    stale_before: RunningTime,
) -> Result<Claim, StoreError> {
    let found = db
        .conn
        .prepare_cached(
            "SELECT request, status, answer, created_at FROM idempotency WHERE actor = ?1 AND key = ?2",
        )?
        .query_row((&request.actor, &request.key), |row| {
            Ok((row.get::<_, [u8; 32]>(0)?, row.get(1)?, row.get::<_, Vec<u8>>(2)?, row.get::<_, i64>(3)?))
        })
        .optional()?;
    // While a request is in progress, the `answer` column holds the epoch of its server.
    let epoch_bytes = signed(db.epoch).to_be_bytes();
    match found {
        Some((.., at)) if at <= expired_before.0 => {}
        Some((hash, ..)) if hash != request.hash => return Ok(Claim::Mismatch),
        Some((_, 0, owner, at)) if is_live(db, &owner) && at > stale_before.0 => {
            return Ok(Claim::InProgress);
        }
        Some((_, status @ 1.., response, _)) => return Ok(Claim::Done { status, response }),
        Some((_, 0, ..)) | None => {}
    }
    evict_oldest(db.conn, &request.actor)?;
    db.conn.execute(
        "INSERT INTO idempotency (actor, key, request, status, answer, created_at) VALUES (?1, ?2, ?3, 0, ?4, ?5)
         ON CONFLICT (actor, key) DO UPDATE SET request = ?3, status = 0, answer = ?4, created_at = ?5",
        (&request.actor, &request.key, request.hash, epoch_bytes, now.0),
    )?;
    Ok(Claim::Acquired)
}

fn evict_oldest(conn: &Connection, actor: &str) -> Result<(), StoreError> {
    conn.prepare_cached(
        "DELETE FROM idempotency WHERE actor = ?1 AND key IN (
             SELECT key FROM idempotency WHERE actor = ?1 ORDER BY created_at DESC LIMIT 2147483647 OFFSET ?2)",
    )?
    .execute((actor, MAX_KEYS - 1))?;
    Ok(())
}

/// Deletes a user's stored responses, because the user ID may be reused.
pub(crate) fn delete_for_user(conn: &Connection, user: UserId) -> Result<(), StoreError> {
    // '0' follows '/'.
    let (from, to) = (format!("user/{}/", user.0), format!("user/{}0", user.0));
    conn.execute("DELETE FROM idempotency WHERE actor >= ?1 AND actor < ?2", (from, to))?;
    Ok(())
}

/// Whether the server that claimed a request still runs.
fn is_live(db: &Db<'_>, owner: &[u8]) -> bool {
    owner.try_into().is_ok_and(|epoch| db.live.contains(u64::from_be_bytes(epoch)))
}
