//! Second factors of local users. One transaction decides each attempt, so a code works once and parallel guesses count.

use std::time::Duration;

use model::{RunningTime, TokenHash, UserId};
use serde_json::json;

use super::{TOTP_REQUIRED, put_setting};
use crate::audit::{self, AuditEntry};
use crate::error::StoreError;
use crate::sql::OptionalExtension;
use crate::store::Store;
use crate::writer::Durability;

/// From this many wrong codes in a row, each one locks the second factor: for 30 s at first, doubling up to 64 minutes.
const LOCKOUT_THRESHOLD: i64 = 5;

/// A user's second factor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Totp {
    /// The sealed TOTP secret.
    pub secret: Vec<u8>,
    /// Whether the user has confirmed it.
    pub enabled: bool,
    /// Unused recovery codes.
    pub recovery_codes: u32,
}

/// A code that a user entered.
#[derive(Debug, Clone, Copy)]
pub enum TotpProof {
    /// A valid TOTP code for this time step.
    Step(i64),
    /// The hash of any other input, which may be a recovery code.
    Other(TokenHash),
}

/// The result of an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TotpVerdict {
    /// Accepted and consumed.
    Accepted,
    /// Wrong or already used.
    Rejected,
    /// Locked after too many failures; holds the remaining time.
    Locked(Duration),
}

impl Store {
    /// Whether every local user needs a second factor.
    pub async fn totp_required(&self) -> Result<bool, StoreError> {
        Ok(self.setting(TOTP_REQUIRED).await?.is_some())
    }

    /// Sets whether local users need a second factor. Requiring it ends the sessions of those who have none. Durable.
    pub async fn set_totp_required(&self, required: bool, entry: AuditEntry) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            put_setting(db, TOTP_REQUIRED, required.then(|| entry.at.0.to_string()))?;
            if required {
                let sql = "DELETE FROM session WHERE account_id IN (SELECT id FROM account WHERE access_until IS NULL)
                           AND account_id NOT IN (SELECT account_id FROM totp WHERE last_step IS NOT NULL)";
                db.conn.execute(sql, [])?;
            }
            audit::record(db, &entry.with(None, Some(json!({ "require_totp": required }))))
        })
        .await
    }

    /// A user's second factor.
    pub async fn totp(&self, user: UserId) -> Result<Option<Totp>, StoreError> {
        self.read(move |reader| {
            let found = reader.conn.query_row(
                "SELECT secret, last_step IS NOT NULL, (SELECT count(*) FROM totp_recovery_code WHERE account_id = ?1)
                 FROM totp WHERE account_id = ?1",
                [user.0],
                |row| Ok(Totp { secret: row.get(0)?, enabled: row.get(1)?, recovery_codes: row.get(2)? }),
            );
            Ok(found.optional()?)
        })
        .await
    }

    /// The users whose second factor is enabled.
    pub async fn totp_users(&self) -> Result<Vec<UserId>, StoreError> {
        self.read(|reader| {
            let mut select =
                reader.conn.prepare_cached("SELECT account_id FROM totp WHERE last_step IS NOT NULL")?;
            Ok(select.query_map([], |row| row.get(0).map(UserId))?.collect::<Result<_, _>>()?)
        })
        .await
    }

    /// Stores a secret that is not yet required. Durable. [`StoreError::Exists`] if one is enabled.
    pub async fn begin_totp(&self, user: UserId, secret: Vec<u8>) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let stored = db.conn.execute(
                "INSERT INTO totp (account_id, secret, failures, locked_until) VALUES (?1, ?2, 0, 0)
                 ON CONFLICT (account_id) DO UPDATE SET secret = excluded.secret WHERE totp.last_step IS NULL",
                (user.0, &secret),
            )?;
            (stored > 0).then_some(()).ok_or(StoreError::Exists("a second factor for this user"))
        })
        .await
    }

    /// Enables the secret whose code for `step` the user entered, and ends the user's other sessions. Durable.
    pub async fn enable_totp(
        &self,
        session: &model::Session,
        (secret, step): (Vec<u8>, i64),
        recovery_codes: Vec<TokenHash>,
        entry: AuditEntry,
    ) -> Result<(), StoreError> {
        let (user, current_session) = (session.user.0, session.hash.0);
        self.write(Durability::Durable, 1, move |db| {
            let sql =
                "UPDATE totp SET last_step = ?2 WHERE account_id = ?1 AND secret = ?3 AND last_step IS NULL";
            if db.conn.execute(sql, (user, step, &secret))? == 0 {
                return Err(StoreError::Missing("the unconfirmed second factor"));
            }
            for code in &recovery_codes {
                db.conn.execute(
                    "INSERT INTO totp_recovery_code (account_id, sha256) VALUES (?1, ?2)",
                    (user, code.0),
                )?;
            }
            db.conn.execute(
                "DELETE FROM session WHERE account_id = ?1 AND sha256 <> ?2",
                (user, current_session),
            )?;
            audit::record(db, &entry)
        })
        .await
    }

    /// Verifies a code and updates the lockout. Durable.
    pub async fn verify_totp(
        &self,
        user: UserId,
        proof: TotpProof,
        now: RunningTime,
    ) -> Result<TotpVerdict, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql = "SELECT failures, locked_until FROM totp WHERE account_id = ?1";
            let found =
                db.conn.query_row(sql, [user.0], |row| Ok((row.get::<_, i64>(0)?, RunningTime(row.get(1)?))));
            let Some((failures, locked_until)) = found.optional()? else { return Ok(TotpVerdict::Rejected) };
            if locked_until > now {
                return Ok(TotpVerdict::Locked(locked_until.since(now)));
            }
            let used = match proof {
                TotpProof::Step(step) => db.conn.execute(
                    "UPDATE totp SET last_step = ?2 WHERE account_id = ?1 AND last_step < ?2",
                    (user.0, step),
                )?,
                TotpProof::Other(hash) => db.conn.execute(
                    "DELETE FROM totp_recovery_code WHERE account_id = ?1 AND sha256 = ?2",
                    (user.0, hash.0),
                )?,
            };
            let failures = if used > 0 { 0 } else { failures + 1 };
            let until = match failures - LOCKOUT_THRESHOLD {
                ..0 => 0,
                excess => now.0 + (30_000 << excess.min(7)),
            };
            let sql = "UPDATE totp SET failures = ?2, locked_until = ?3 WHERE account_id = ?1";
            db.conn.execute(sql, (user.0, failures, until))?;
            Ok(if used > 0 { TotpVerdict::Accepted } else { TotpVerdict::Rejected })
        })
        .await
    }

    /// Removes a user's second factor and recovery codes, if there are any. Durable.
    pub async fn remove_totp(&self, user: UserId, entry: AuditEntry) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            match db.conn.execute("DELETE FROM totp WHERE account_id = ?1", [user.0])? {
                0 => Ok(()),
                _ => audit::record(db, &entry),
            }
        })
        .await
    }
}
