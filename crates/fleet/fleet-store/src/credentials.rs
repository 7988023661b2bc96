//! Enrolment tokens. Only their hashes are stored.

use std::time::Duration;

use model::credential::AgentDefaults;
use model::{Credential, CredentialId, Labels, RunningTime, TokenHash, WallTime};
use serde_json::json;
use store::audit::AuditEntry;
use store::error::StoreError;
use store::sql::{OptionalExtension, Row};
use store::writer::Durability;
use store::{audit, sql, value};

use crate::Store;

/// An enrolment token to create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewCredential {
    pub label: String,
    pub hash: TokenHash,
    pub created_at: RunningTime,
    /// When it stops enrolling new agents.
    pub expires_at: Option<WallTime>,
}

/// Selects credentials, excluding the placeholder `trust::NO_TOKEN`.
const SELECT: &str = "SELECT c.id, c.label, c.created_at, c.expires_at, c.revoked_at, c.last_used_at,
    (SELECT count(*) FROM agent a WHERE a.credential_id = c.id), c.agent_labels, c.agent_expiry
    FROM (SELECT * FROM credential WHERE id > 0) c";

impl Store {
    /// Creates a credential and records `entry` with its ID. Durable. Returns `StoreError::Exists` if the hash is
    /// taken.
    pub async fn create_credential(
        &self,
        new: NewCredential,
        entry: AuditEntry,
    ) -> Result<Credential, StoreError> {
        self.create_credential_with(new, AgentDefaults::default(), entry).await
    }

    /// Like `create_credential`, with default labels or an expiry for its agents.
    pub async fn create_credential_with(
        &self,
        new: NewCredential,
        defaults: AgentDefaults,
        entry: AuditEntry,
    ) -> Result<Credential, StoreError> {
        let labels = json!(defaults.labels).to_string();
        let expiry = defaults.expiry.map(|expiry| i64::try_from(expiry.as_millis()).unwrap_or(i64::MAX));
        self.write(Durability::Durable, 1, move |db| {
            db.pending.credential_changed();
            let id = db
                .conn
                .query_row(
                    "INSERT INTO credential (label, sha256, created_at, expires_at, agent_labels, agent_expiry)
                     VALUES (?1, ?2, ?3, ?4, ?5, ?6)
                     ON CONFLICT DO NOTHING RETURNING id",
                    (&new.label, new.hash.0, new.created_at.0, new.expires_at.map(|at| at.0), &labels, expiry),
                    |row| row.get::<_, i64>(0),
                )
                .optional()?
                .ok_or(StoreError::Exists("a credential with this secret"))?;
            audit::record(db, &entry.with_object(format!("token/{id}")))?;
            Ok(db.conn.query_row(&format!("{SELECT} WHERE c.id = ?1"), [id], from_row)?)
        })
        .await
    }

    /// The credential whose text has this hash, revoked or not.
    pub async fn credential_by_hash(&self, hash: TokenHash) -> Result<Option<Credential>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(&format!("{SELECT} WHERE c.sha256 = ?1"))?;
            Ok(statement.query_row([hash.0], from_row).optional()?)
        })
        .await
    }

    pub async fn credential(&self, id: CredentialId) -> Result<Option<Credential>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(&format!("{SELECT} WHERE c.id = ?1"))?;
            Ok(statement.query_row([id.0], from_row).optional()?)
        })
        .await
    }

    /// All credentials, the newest first, revoked ones included.
    pub async fn credentials(&self) -> Result<Vec<Credential>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(&format!("{SELECT} ORDER BY c.id DESC"))?;
            let rows = statement.query_map([], from_row)?;
            Ok(rows.collect::<Result<_, _>>()?)
        })
        .await
    }

    /// Returns all credentials with their hashes, including revoked ones. The server caches them, so that
    /// authenticating an agent needs no query.
    pub async fn credential_hashes(&self) -> Result<Vec<(TokenHash, Credential)>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT c.id, c.label, c.created_at, c.expires_at, c.revoked_at, c.last_used_at,
                 (SELECT count(*) FROM agent a WHERE a.credential_id = c.id), c.agent_labels, c.agent_expiry, c.sha256
                 FROM credential c",
            )?;
            let rows = statement.query_map([], |row| Ok((TokenHash(row.get(9)?), from_row(row)?)))?;
            Ok(rows.collect::<Result<_, _>>()?)
        })
        .await
    }

    /// Revokes a credential; `None` if it does not exist. Revoking again keeps the original time. Durable. The caller
    /// must close its live sessions.
    pub async fn revoke_credential(
        &self,
        id: CredentialId,
        entry: AuditEntry,
    ) -> Result<Option<Credential>, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            db.pending.credential_changed();
            let changed = db.conn.execute(
                "UPDATE credential SET revoked_at = ?2 WHERE id = ?1 AND revoked_at IS NULL",
                (id.0, entry.at.0),
            )?;
            crate::token_rotations::end(db.conn, id)?;
            let found =
                db.conn.query_row(&format!("{SELECT} WHERE c.id = ?1"), [id.0], from_row).optional()?;
            if let (Some(credential), 1..) = (&found, changed) {
                let before = json!({ "label": credential.label, "agents": credential.agents });
                audit::record(
                    db,
                    &entry.with_object(format!("token/{id}")).with(Some(before), entry.after.clone()),
                )?;
            }
            Ok(found)
        })
        .await
    }

    /// Records the last use of credentials; older times are ignored. Write-behind.
    pub async fn touch_credentials(&self, used: Vec<(CredentialId, RunningTime)>) -> Result<(), StoreError> {
        self.write(Durability::WriteBehind, used.len(), move |db| {
            let mut statement = db.conn.prepare_cached(
                "UPDATE credential SET last_used_at = ?2
                 WHERE id = ?1 AND (last_used_at IS NULL OR last_used_at < ?2)",
            )?;
            for (id, at) in &used {
                statement.execute((id.0, at.0))?;
            }
            Ok(())
        })
        .await
    }
}

fn from_row(row: &Row<'_>) -> sql::Result<Credential> {
    Ok(Credential {
        id: value::credential_id(row, 0)?,
        label: row.get(1)?,
        created_at: value::millis(row, 2)?,
        expires_at: value::optional_wall_time(row, 3)?,
        revoked_at: value::optional_millis(row, 4)?,
        last_used_at: value::optional_millis(row, 5)?,
        agents: value::unsigned(row.get(6)?),
        defaults: AgentDefaults {
            labels: agent_labels(&row.get::<_, String>(7)?),
            expiry: row
                .get::<_, Option<i64>>(8)?
                .map(|millis| Duration::from_millis(value::unsigned(millis))),
        },
    })
}

/// Decodes the column `agent_labels`.
pub(crate) fn agent_labels(text: &str) -> Labels {
    serde_json::from_str(text).unwrap_or_default()
}
