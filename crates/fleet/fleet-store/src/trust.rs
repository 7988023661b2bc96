//! Agents' approvals and credentials. A record is loaded, changed by `fleet_model::trust` and saved in one transaction.

mod admit;
mod authorities;
mod held;
mod list;

pub use admit::{Admitted, Applicant, NO_TOKEN};
pub use authorities::ClientCa;
use fleet_model::trust::{Approval, Csr, Issued, Origin, Policy, TrustRecord};
pub use list::{TrustCounts, TrustFilter, TrustRow};
use model::{RunningTime, TokenHash, WallTime};
use opamp_proto::InstanceUid;
use store::audit::AuditEntry;
use store::error::StoreError;
use store::sql::{Connection, OptionalExtension, Row};
use store::writer::Durability;
use store::{audit, sql};

use crate::Store;
use crate::value;

const POLICY: &str = "trust_policy";

const SELECT: &str = "SELECT approval, origin, since, decided_by, predecessor, csr_key, csr_approved, serial
    FROM agent_trust WHERE uid = ?1";
const SELECT_CREDENTIALS: &str =
    "SELECT serial, sha256, issued_at, expires_at, in_use, is_old, ca_id, certificate, csr_key, sealed
    FROM agent_credential WHERE uid = ?1 ORDER BY serial";

/// The agent that a presented certificate or token belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CredentialOwner {
    /// The agent.
    pub uid: InstanceUid,
    /// The credential's serial.
    pub serial: i64,
    /// Whether the agent was revoked.
    pub revoked: bool,
}

impl Store {
    /// The agents whose approval changed at or after `at`.
    pub async fn trust_changed_since(&self, at: RunningTime) -> Result<Vec<InstanceUid>, StoreError> {
        self.read(move |reader| {
            let mut statement =
                reader.conn.prepare_cached("SELECT uid FROM agent_trust WHERE since >= ?1")?;
            statement.query_and_then([at.0], |row| value::uid(&row.get::<_, [u8; 16]>(0)?))?.collect()
        })
        .await
    }

    /// The trust policy.
    pub async fn trust_policy(&self) -> Result<Policy, StoreError> {
        let Some(text) = self.setting(POLICY).await? else { return Ok(Policy::default()) };
        serde_json::from_str(&text).map_err(|_| StoreError::Corrupt("trust policy"))
    }

    /// Replaces the trust policy. Durable.
    pub async fn put_trust_policy(&self, policy: &Policy, entry: AuditEntry) -> Result<(), StoreError> {
        let text = serde_json::to_string(policy).map_err(|_| StoreError::Corrupt("trust policy"))?;
        self.write(Durability::Durable, 1, move |db| {
            db.conn.execute(
                "INSERT INTO setting (name, value) VALUES (?1, ?2)
                 ON CONFLICT (name) DO UPDATE SET value = excluded.value",
                (POLICY, &text),
            )?;
            audit::record(db, &entry)
        })
        .await
    }

    /// The owner of an unexpired credential.
    pub async fn credential_owner(
        &self,
        fingerprint: TokenHash,
        now: WallTime,
    ) -> Result<Option<CredentialOwner>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT c.uid, c.serial, t.approval = 'revoked' FROM agent_credential c
                 JOIN agent_trust t ON t.uid = c.uid WHERE c.sha256 = ?1 AND c.expires_at > ?2",
            )?;
            let mut rows = statement.query((fingerprint.0, now.0))?;
            let Some(row) = rows.next_row()? else { return Ok(None) };
            let uid = value::uid(&row.get::<_, [u8; 16]>(0)?)?;
            Ok(Some(CredentialOwner { uid, serial: row.get(1)?, revoked: row.get(2)? }))
        })
        .await
    }

    /// Changes the records of agents and returns them; unknown agents are left out. `change` returns the audit entries of
    /// what it did, and may run again if the transaction is retried. Durable.
    pub async fn update_trust<T: Send + 'static>(
        &self,
        uids: Vec<InstanceUid>,
        change: impl Fn(&mut TrustRecord) -> (T, Vec<AuditEntry>) + Send + 'static,
    ) -> Result<Vec<(TrustRecord, T)>, StoreError> {
        self.write(Durability::Durable, uids.len(), move |db| {
            prefetch(db.conn, &uids)?;
            let mut results = Vec::new();
            for uid in &uids {
                let Some(before) = load_or_implied(db.conn, *uid)? else { continue };
                let mut record = before.clone();
                let (result, entries) = change(&mut record);
                if record != before {
                    save(db.conn, &record)?;
                }
                entries.iter().try_for_each(|entry| audit::record(db, entry))?;
                results.push((record, result));
            }
            Ok(results)
        })
        .await
    }

    /// Removes the records of forgotten agents, unless they are blocked or hold a valid credential.
    pub async fn prune_trust(&self, now: WallTime) -> Result<usize, StoreError> {
        self.write(Durability::WriteBehind, 1, move |db| {
            Ok(db.conn.execute(
                "DELETE FROM agent_trust WHERE approval IN ('pending', 'approved')
                 AND NOT EXISTS (SELECT 1 FROM agent a WHERE a.uid = agent_trust.uid)
                 AND NOT EXISTS (SELECT 1 FROM agent_credential c WHERE c.uid = agent_trust.uid AND c.expires_at > ?1)",
                [now.0],
            )?)
        })
        .await
    }
}

/// Whether an agent is pending, rejected or revoked.
pub(crate) fn is_unapproved(conn: &Connection, uid: InstanceUid) -> Result<bool, StoreError> {
    let sql = "SELECT 1 FROM agent_trust WHERE uid = ?1 AND approval <> 'approved'";
    Ok(conn.prepare_cached(sql)?.exists([uid.as_bytes()])?)
}

/// A known agent without a record was approved by its enrolment token.
fn load_or_implied(conn: &Connection, uid: InstanceUid) -> Result<Option<TrustRecord>, StoreError> {
    if let Some(record) = load(conn, uid)? {
        return Ok(Some(record));
    }
    let mut statement = conn.prepare_cached("SELECT enrolled_at FROM agent WHERE uid = ?1")?;
    let enrolled = statement.query_row([uid.as_bytes()], |row| value::millis(row, 0)).optional()?;
    Ok(enrolled.map(|at| TrustRecord::new(uid, Origin::Token, Approval::Approved, at)))
}

fn load(conn: &Connection, uid: InstanceUid) -> Result<Option<TrustRecord>, StoreError> {
    let mut statement = conn.prepare_cached(SELECT)?;
    let mut rows = statement.query([uid.as_bytes()])?;
    let Some(row) = rows.next_row()? else { return Ok(None) };
    let mut credentials = conn.prepare_cached(SELECT_CREDENTIALS)?;
    Ok(Some(TrustRecord {
        uid,
        approval: Approval::of(&row.get::<_, String>(0)?).ok_or(StoreError::Corrupt("approval"))?,
        origin: Origin::of(&row.get::<_, String>(1)?).ok_or(StoreError::Corrupt("origin"))?,
        since: value::millis(&row, 2)?,
        decided_by: row.get(3)?,
        predecessor: value::optional_uid(row.get(4)?)?,
        csr: Option::zip(row.get(5)?, row.get(6)?).map(|(key, approved)| Csr { key, approved }),
        serial: row.get(7)?,
        credentials: credentials.query_map([uid.as_bytes()], issued)?.collect::<Result<_, _>>()?,
    }))
}

fn issued(row: &Row<'_>) -> sql::Result<Issued> {
    Ok(Issued {
        serial: row.get(0)?,
        fingerprint: value::hash(row, 1)?,
        issued_at: value::wall_time(row, 2)?,
        expires_at: value::wall_time(row, 3)?,
        in_use: row.get(4)?,
        old: row.get(5)?,
        certificate: Option::zip(row.get(6)?, row.get(7)?),
        csr_key: row.get(8)?,
        sealed: row.get(9)?,
    })
}

fn save(conn: &Connection, record: &TrustRecord) -> Result<(), StoreError> {
    let uid = record.uid.as_bytes();
    for sql in [SELECT, SELECT_CREDENTIALS] {
        conn.prepare_cached(sql)?.invalidate([uid])?;
    }
    conn.prepare_cached("DELETE FROM agent_trust WHERE uid = ?1")?.submit([uid])?;
    let (key, approved) = record.csr.as_ref().map(|csr| (&csr.key, csr.approved)).unzip();
    let (approval, origin) = (record.approval.as_str(), record.origin.as_str());
    let predecessor = record.predecessor.as_ref().map(InstanceUid::as_bytes);
    conn.prepare_cached(
        "INSERT INTO agent_trust (uid, approval, origin, since, decided_by, predecessor, csr_key, csr_approved, serial)
         VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)",
    )?
    .submit((uid, approval, origin, record.since.0, &record.decided_by, predecessor, key, approved, record.serial))?;
    let mut insert = conn.prepare_cached(
        "INSERT INTO agent_credential (uid, serial, sha256, issued_at, expires_at, in_use, is_old, ca_id, certificate,
         csr_key, sealed) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11)",
    )?;
    for credential in &record.credentials {
        let Issued { serial, fingerprint, csr_key, sealed, in_use, old, .. } = credential;
        let (ca, pem) = credential.certificate.as_ref().map(|(ca, pem)| (ca, pem)).unzip();
        let (from, until) = (credential.issued_at.0, credential.expires_at.0);
        insert.submit((uid, serial, fingerprint.0, from, until, in_use, old, ca, pem, csr_key, sealed))?;
    }
    Ok(())
}

/// Prefetches the records of many agents.
pub(crate) fn prefetch(conn: &Connection, uids: &[InstanceUid]) -> Result<(), StoreError> {
    for sql in [SELECT, SELECT_CREDENTIALS] {
        conn.prepare_cached(sql)?.prefetch(uids.iter().map(|uid| [uid.as_bytes()]))?;
    }
    Ok(())
}
