//! Rotations of enrolment tokens. While one runs, an agent may use either token and is bound to the one it used last.

use model::{CredentialId, RunningTime, TokenHash};
use opamp_proto::wire::AgentCapabilities as Bit;
use store::audit::AuditEntry;
use store::cluster::LIVE_EPOCHS_SQL;
use store::error::StoreError;
use store::secrets::SealedSecret;
use store::sql::{Connection, OptionalExtension};
use store::value::unsigned;
use store::writer::Durability;
use store::{audit, value};

use crate::Store;

/// A rotation and its progress. Replaced agents and those with a credential of their own are not counted.
#[derive(Debug, Clone)]
pub struct TokenRotation {
    /// The token that is being replaced.
    pub old: CredentialId,
    /// The hash of the old token.
    pub old_hash: TokenHash,
    /// Its successor.
    pub new: CredentialId,
    /// The label of both.
    pub label: String,
    /// When the rotation started.
    pub started_at: RunningTime,
    /// The new token's text, until either token is revoked.
    pub sealed: Option<SealedSecret>,
    /// Whether the new token was revoked first.
    pub cancelled: bool,
    /// Agents on the new token.
    pub moved: u64,
    /// Agents on the old token.
    pub remaining: u64,
    /// Remaining agents that are disconnected.
    pub offline: u64,
    /// Remaining agents that do not accept OpAMP connection settings.
    pub incapable: u64,
}

impl TokenRotation {
    /// The name under which the successor of a token is sealed.
    pub fn sealed_as(old: CredentialId) -> String {
        format!("token-rotation/{old}")
    }
}

impl Store {
    /// Creates a successor with the same label, expiry and agent defaults. `None` if the token is unknown, revoked or part of a running
    /// rotation. Durable.
    pub async fn rotate_token(
        &self,
        old: CredentialId,
        hash: TokenHash,
        sealed: SealedSecret,
        entry: AuditEntry,
    ) -> Result<Option<CredentialId>, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            db.pending.credential_changed();
            let sql = "INSERT INTO credential (label, sha256, created_at, expires_at, agent_labels, agent_expiry)
                       SELECT label, ?2, ?3, expires_at, agent_labels, agent_expiry FROM credential
                       WHERE id = ?1 AND revoked_at IS NULL AND NOT EXISTS (
                           SELECT 1 FROM token_rotation WHERE ?1 IN (old_id, new_id) AND ciphertext IS NOT NULL)
                       RETURNING id";
            let new = db.conn.query_row(sql, (old.0, hash.0, entry.at.0), |row| value::credential_id(row, 0));
            let Some(new) = new.optional()? else { return Ok(None) };
            db.conn.execute(
                "INSERT INTO token_rotation (new_id, old_id, key_id, ciphertext) VALUES (?1, ?2, ?3, ?4)",
                (new.0, old.0, &sealed.key_id, &sealed.ciphertext),
            )?;
            audit::record(db, &entry.with(None, Some(serde_json::json!({ "successor": new.0 }))))?;
            Ok(Some(new))
        })
        .await
    }

    /// All rotations, newest first.
    pub async fn token_rotations(&self) -> Result<Vec<TokenRotation>, StoreError> {
        self.read(|reader| {
            let agents = "SELECT count(*) FROM agent WHERE replaced_by IS NULL
                          AND uid NOT IN (SELECT uid FROM agent_credential WHERE in_use = 1) AND credential_id";
            let mut statement = reader.conn.prepare_cached(&format!(
                "SELECT o.id, o.sha256, n.id, n.label, n.created_at, r.key_id, r.ciphertext,
                     n.revoked_at IS NOT NULL AND (o.revoked_at IS NULL OR n.revoked_at < o.revoked_at),
                     ({agents} = n.id), ({agents} = o.id),
                     ({agents} = o.id AND (owner_epoch NOT IN {LIVE_EPOCHS_SQL} OR disconnected_at IS NOT NULL)),
                     ({agents} = o.id AND (capabilities & ?1) = 0)
                 FROM token_rotation r JOIN credential o ON o.id = r.old_id JOIN credential n ON n.id = r.new_id
                 ORDER BY n.id DESC"
            ))?;
            let rows = statement.query_map([Bit::AcceptsOpAmpConnectionSettings as i64], |row| {
                let key_id = row.get(5)?;
                Ok(TokenRotation {
                    old: value::credential_id(row, 0)?, old_hash: TokenHash(row.get(1)?), new: value::credential_id(row, 2)?,
                    label: row.get(3)?, started_at: value::millis(row, 4)?,
                    sealed: row.get::<_, Option<Vec<u8>>>(6)?.map(|ciphertext| SealedSecret { key_id, ciphertext }),
                    cancelled: row.get(7)?, moved: unsigned(row.get(8)?), remaining: unsigned(row.get(9)?),
                    offline: unsigned(row.get(10)?), incapable: unsigned(row.get(11)?),
                })
            })?;
            Ok(rows.collect::<Result<_, _>>()?)
        })
        .await
    }
}

/// Whether one of two tokens is the other's successor.
pub(crate) fn are_linked(conn: &Connection, a: CredentialId, b: CredentialId) -> Result<bool, StoreError> {
    let sql = "SELECT 1 FROM token_rotation WHERE new_id IN (?1, ?2) AND old_id IN (?1, ?2)";
    Ok(conn.prepare_cached(sql)?.exists((a.0, b.0))?)
}

/// Ends the rotation of a revoked token by erasing the sealed successor.
pub(crate) fn end(conn: &Connection, revoked: CredentialId) -> Result<(), StoreError> {
    conn.execute("UPDATE token_rotation SET ciphertext = NULL WHERE ?1 IN (old_id, new_id)", [revoked.0])?;
    Ok(())
}
