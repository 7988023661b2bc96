//! User login sessions.

use model::{RunningTime, Session, TokenHash, UserId, WallTime};

use crate::accounts::sign_in::TOTP_REQUIRED;
use crate::accounts::{parse_role, parse_scope};
use crate::audit::{self, AuditEntry};
use crate::error::StoreError;
use crate::sql::{OptionalExtension, Row};
use crate::store::Store;
use crate::value;
use crate::writer::Durability;

/// The setting that holds the time of the first login, in Unix milliseconds.
pub const FIRST_LOGIN: &str = "first_login";

/// A session to create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewSession {
    /// SHA-256 of the cookie or bearer token.
    pub hash: TokenHash,
    pub user: UserId,
    /// SHA-256 of the session's CSRF token.
    pub csrf_hash: TokenHash,
    pub created_at: RunningTime,
    pub expires_at: WallTime,
}

impl Store {
    /// Creates a session. Durable. Returns `StoreError::Missing` if the user is unknown or disabled.
    pub async fn create_session(&self, new: NewSession, entry: AuditEntry) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let inserted = db.conn.execute(
                "INSERT INTO session (sha256, account_id, csrf_sha256, created_at, expires_at)
                 SELECT ?1, id, ?3, ?4, ?5 FROM account WHERE id = ?2 AND disabled_at IS NULL",
                (new.hash.0, new.user.0, new.csrf_hash.0, new.created_at.0, new.expires_at.0),
            )?;
            if inserted == 0 {
                return Err(StoreError::Missing("the user"));
            }
            db.conn.execute(
                "INSERT INTO setting (name, value) VALUES (?1, ?2) ON CONFLICT (name) DO NOTHING",
                (FIRST_LOGIN, new.created_at.0.to_string()),
            )?;
            audit::record(db, &entry)
        })
        .await
    }

    /// Returns the unexpired session with this hash, unless its user is disabled or has lost access.
    pub async fn session(&self, hash: TokenHash, now: WallTime) -> Result<Option<Session>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT s.account_id, a.name, a.role, s.csrf_sha256, s.created_at, s.expires_at, a.scope,
                     a.access_until IS NULL AND EXISTS (SELECT 1 FROM setting WHERE name = ?3)
                     AND NOT EXISTS (SELECT 1 FROM totp t WHERE t.account_id = a.id AND t.last_step IS NOT NULL)
                 FROM session s JOIN account a ON a.id = s.account_id
                 WHERE s.sha256 = ?1 AND s.expires_at > ?2 AND a.disabled_at IS NULL
                 AND (a.access_until IS NULL OR a.access_until > ?2)",
            )?;
            statement
                .query_row((hash.0, now.0, TOTP_REQUIRED), |row| Ok(session_from_row(hash, row)))
                .optional()?
                .transpose()
        })
        .await
    }

    /// A user's unexpired sessions as they were created, newest first.
    pub async fn sessions_of(&self, user: UserId, now: WallTime) -> Result<Vec<NewSession>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT sha256, csrf_sha256, created_at, expires_at FROM session
                 WHERE account_id = ?1 AND expires_at > ?2 ORDER BY created_at DESC, sha256",
            )?;
            let from_row = |row: &Row<'_>| -> Result<NewSession, StoreError> {
                Ok(NewSession {
                    hash: value::hash(row, 0)?,
                    user,
                    csrf_hash: value::hash(row, 1)?,
                    created_at: value::millis(row, 2)?,
                    expires_at: value::wall_time(row, 3)?,
                })
            };
            let rows = statement.query_map((user.0, now.0), |row| Ok(from_row(row)))?;
            rows.collect::<Result<Vec<_>, _>>()?.into_iter().collect()
        })
        .await
    }

    /// The names of the users whose sessions and API tokens work.
    pub async fn users_with_access(&self, now: WallTime) -> Result<Vec<String>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT name FROM account WHERE disabled_at IS NULL AND (access_until IS NULL OR access_until > ?1)",
            )?;
            let names = statement.query_map([now.0], |row| row.get::<_, String>(0))?;
            Ok(names.collect::<Result<Vec<_>, _>>()?)
        })
        .await
    }

    /// Deletes a session. Returns whether it existed. Durable.
    pub async fn delete_session(&self, hash: TokenHash, entry: AuditEntry) -> Result<bool, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let existed = db.conn.execute("DELETE FROM session WHERE sha256 = ?1", [hash.0])? > 0;
            if existed {
                audit::record(db, &entry)?;
            }
            Ok(existed)
        })
        .await
    }

    /// Deletes expired sessions and returns the count.
    pub async fn sweep_sessions(&self, now: WallTime) -> Result<usize, StoreError> {
        self.write(Durability::WriteBehind, 1, move |db| {
            Ok(db.conn.execute("DELETE FROM session WHERE expires_at <= ?1", [now.0])?)
        })
        .await
    }
}

fn session_from_row(hash: TokenHash, row: &Row<'_>) -> Result<Session, StoreError> {
    Ok(Session {
        hash,
        user: UserId(row.get(0)?),
        user_name: row.get(1)?,
        role: parse_role(&row.get::<_, String>(2)?)?,
        scope: parse_scope(row.get(6)?)?,
        lacks_totp: row.get(7)?,
        csrf_hash: value::hash(row, 3)?,
        created_at: value::millis(row, 4)?,
        expires_at: value::wall_time(row, 5)?,
    })
}
