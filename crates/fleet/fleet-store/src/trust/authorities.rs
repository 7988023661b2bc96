//! The CAs that sign agents' certificates.

use model::RunningTime;
use store::audit::AuditEntry;
use store::error::StoreError;
use store::secrets::SealedSecret;
use store::writer::Durability;
use store::{audit, value};

use crate::Store;

/// A client CA.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientCa {
    /// Sequential ID, starting at 1.
    pub id: i64,
    /// Its certificate, PEM.
    pub certificate: String,
    /// When it was created.
    pub created_at: RunningTime,
}

impl ClientCa {
    /// The name of the secret that holds a CA's private key.
    pub fn key_name(id: i64) -> String {
        format!("client-ca/{id}")
    }
}

impl Store {
    /// The client CAs, newest first.
    pub async fn client_cas(&self) -> Result<Vec<ClientCa>, StoreError> {
        self.read(|reader| {
            let sql = "SELECT id, certificate, created_at FROM client_ca ORDER BY id DESC";
            let mut statement = reader.conn.prepare_cached(sql)?;
            let rows = statement.query_map([], |row| {
                Ok(ClientCa { id: row.get(0)?, certificate: row.get(1)?, created_at: value::millis(row, 2)? })
            })?;
            Ok(rows.collect::<Result<_, _>>()?)
        })
        .await
    }

    /// Adds the CA that signs from now on, deletes the previous one's key and marks all certificates as old. Durable.
    pub async fn add_client_ca(
        &self,
        ca: ClientCa,
        key: SealedSecret,
        entry: AuditEntry,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            db.conn.execute(
                "INSERT INTO client_ca (id, certificate, created_at) VALUES (?1, ?2, ?3)",
                (ca.id, &ca.certificate, ca.created_at.0),
            )?;
            db.conn.execute(
                "INSERT INTO secret (name, key_id, ciphertext, updated_at) VALUES (?1, ?2, ?3, ?4)",
                (ClientCa::key_name(ca.id), &key.key_id, &key.ciphertext, ca.created_at.0),
            )?;
            db.conn.execute("DELETE FROM secret WHERE name = ?1", [ClientCa::key_name(ca.id - 1)])?;
            db.conn.execute("UPDATE agent_credential SET is_old = 1 WHERE ca_id IS NOT NULL", [])?;
            audit::record(db, &entry.with_object(format!("client-ca/{}", ca.id)))
        })
        .await
    }

    /// Removes a CA and expires its certificates. Durable.
    pub async fn retire_client_ca(&self, id: i64, entry: AuditEntry) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            if db.conn.execute("DELETE FROM client_ca WHERE id = ?1", [id])? == 0 {
                return Err(StoreError::Missing("this client CA"));
            }
            db.conn.execute("UPDATE agent_credential SET expires_at = issued_at WHERE ca_id = ?1", [id])?;
            audit::record(db, &entry)
        })
        .await
    }
}
