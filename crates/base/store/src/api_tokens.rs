//! API tokens. Only their hashes are stored.

use model::{ApiToken, ApiTokenId, Role, RunningTime, Scope, TokenHash, WallTime};
use serde_json::{Value, json};

use crate::accounts::{parse_role, parse_scope, scope_text};
use crate::audit::{self, AuditEntry};
use crate::error::StoreError;
use crate::sql::{Connection, OptionalExtension, Row};
use crate::store::Store;
use crate::value;
use crate::writer::{Db, Durability};

/// An API token to create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewApiToken {
    pub label: String,
    /// Upper bound on its role.
    pub role: Role,
    /// Upper bound on its scope; `None` inherits the owner's.
    pub scope: Option<Scope>,
    /// The user that it belongs to.
    pub owner: String,
    pub hash: TokenHash,
    pub created_at: RunningTime,
    pub expires_at: Option<WallTime>,
}

/// A valid token and its effective permissions, which never exceed its owner's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiAccess {
    pub token: ApiToken,
    /// The lesser of its role and its owner's.
    pub role: Role,
    /// The intersection of the token's scope and its owner's; `None` means unrestricted.
    pub scope: Option<Scope>,
}

const COLUMNS: &str =
    "t.id, t.label, t.role, t.created_by, t.created_at, t.expires_at, t.revoked_at, t.last_used_at, t.scope";

impl Store {
    /// Creates a token and records `entry` with its ID. Durable. Returns `StoreError::Missing` if the owner is unknown
    /// or disabled.
    pub async fn create_api_token(
        &self,
        new: NewApiToken,
        entry: AuditEntry,
    ) -> Result<ApiToken, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let id = db
                .conn
                .query_row(
                    "INSERT INTO api_token (label, role, sha256, created_by, created_at, expires_at, scope)
                     SELECT ?1, ?2, ?3, name, ?5, ?6, ?7 FROM account WHERE name = ?4 AND disabled_at IS NULL
                     RETURNING id",
                    (
                        &new.label,
                        Scope::cap(new.role, new.scope.as_ref()).as_str(),
                        new.hash.0,
                        &new.owner,
                        new.created_at.0,
                        new.expires_at.map(|at| at.0),
                        scope_text(new.scope.as_ref()),
                    ),
                    |row| row.get::<_, i64>(0),
                )
                .optional()?
                .ok_or(StoreError::Missing("the user"))?;
            let token = get(db.conn, ApiTokenId(id))?.ok_or(StoreError::Missing("the API token"))?;
            audit::record(db, &entry.with_object(format!("api-token/{id}")))?;
            Ok(token)
        })
        .await
    }

    /// Returns the token with this hash if it is valid at `now`: not revoked or expired, and with an owner who exists,
    /// is enabled and has access.
    pub async fn api_access(&self, hash: TokenHash, now: WallTime) -> Result<Option<ApiAccess>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(&format!(
                "SELECT {COLUMNS}, a.role, a.scope FROM api_token t JOIN account a ON a.name = t.created_by
                 WHERE t.sha256 = ?1 AND t.revoked_at IS NULL AND (t.expires_at IS NULL OR t.expires_at > ?2)
                 AND a.disabled_at IS NULL AND (a.access_until IS NULL OR a.access_until > ?2)",
            ))?;
            let found = statement
                .query_row((hash.0, now.0), |row| Ok((from_row(row), row.get::<_, String>(9)?, row.get(10)?)))
                .optional()?;
            let Some((token, owner, owner_scope)) = found else { return Ok(None) };
            let (token, owner) = (token?, parse_role(&owner)?);
            let scope = Scope::intersection(token.scope.as_ref(), parse_scope(owner_scope)?.as_ref());
            Ok(Some(ApiAccess { role: token.role.min(owner), scope, token }))
        })
        .await
    }

    /// All tokens, or those of one owner, the newest first, revoked ones included.
    pub async fn api_tokens(&self, owner: Option<String>) -> Result<Vec<ApiToken>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(&format!(
                "SELECT {COLUMNS} FROM api_token t WHERE t.created_by = ?1 OR ?1 IS NULL ORDER BY t.id DESC",
            ))?;
            let rows = statement.query_map([owner], |row| Ok(from_row(row)))?;
            rows.collect::<Result<Vec<_>, _>>()?.into_iter().collect()
        })
        .await
    }

    pub async fn api_token(&self, id: ApiTokenId) -> Result<Option<ApiToken>, StoreError> {
        self.read(move |reader| get(&reader.conn, id)).await
    }

    /// Revokes a token; `None` if it does not exist. Revoking again keeps the original time. Durable.
    pub async fn revoke_api_token(
        &self,
        id: ApiTokenId,
        entry: AuditEntry,
    ) -> Result<Option<ApiToken>, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let changed = db.conn.execute(
                "UPDATE api_token SET revoked_at = ?2 WHERE id = ?1 AND revoked_at IS NULL",
                (id.0, entry.at.0),
            )?;
            let token = get(db.conn, id)?;
            if let (Some(token), 1..) = (&token, changed) {
                audit::record(
                    db,
                    &entry.with_object(format!("api-token/{id}")).with(Some(audit_state(token)), None),
                )?;
            }
            Ok(token)
        })
        .await
    }

    /// Records a token's use, at most once a minute. Write-behind.
    pub async fn touch_api_token(&self, id: ApiTokenId, now: RunningTime) -> Result<(), StoreError> {
        let a_minute_ago = now.before(std::time::Duration::from_secs(60));
        self.write(Durability::WriteBehind, 1, move |db| {
            db.conn
                .prepare_cached(
                    "UPDATE api_token SET last_used_at = ?2
                     WHERE id = ?1 AND (last_used_at IS NULL OR last_used_at <= ?3)",
                )?
                .execute((id.0, now.0, a_minute_ago.0))?;
            Ok(())
        })
        .await
    }
}

/// Revokes all active tokens of a user who is being deleted.
pub(crate) fn revoke_all_for_owner(db: &Db<'_>, owner: &str, now: RunningTime) -> Result<usize, StoreError> {
    Ok(db.conn.execute(
        "UPDATE api_token SET revoked_at = ?2 WHERE created_by = ?1 AND revoked_at IS NULL",
        (owner, now.0),
    )?)
}

fn get(conn: &Connection, id: ApiTokenId) -> Result<Option<ApiToken>, StoreError> {
    conn.prepare_cached(&format!("SELECT {COLUMNS} FROM api_token t WHERE t.id = ?1"))?
        .query_row([id.0], |row| Ok(from_row(row)))
        .optional()?
        .transpose()
}

/// Returns the token's state for the audit log.
fn audit_state(token: &ApiToken) -> Value {
    json!({ "label": token.label, "role": token.role.as_str(), "owner": token.owner })
}

fn from_row(row: &Row<'_>) -> Result<ApiToken, StoreError> {
    Ok(ApiToken {
        id: ApiTokenId(row.get(0)?),
        label: row.get(1)?,
        role: parse_role(&row.get::<_, String>(2)?)?,
        scope: parse_scope(row.get(8)?)?,
        owner: row.get(3)?,
        created_at: value::millis(row, 4)?,
        expires_at: value::optional_wall_time(row, 5)?,
        revoked_at: value::optional_millis(row, 6)?,
        last_used_at: value::optional_millis(row, 7)?,
    })
}
