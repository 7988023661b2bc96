//! Versions of the secrets that configurations reference. The sealed values are rows of [`store::secrets`].

use model::RunningTime;
use store::audit::AuditEntry;
use store::error::StoreError;
use store::secrets::SealedSecret;
use store::writer::Durability;
use store::{audit, value};

use crate::Store;

/// One version of a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigSecret {
    /// The name in `${secret:NAME}`.
    pub name: String,
    /// Version number, starting at 1.
    pub version: u32,
    /// The value, sealed under [`Self::sealed_as`].
    pub sealed: SealedSecret,
    pub created_by: String,
    pub created_at: RunningTime,
    /// False once it is replaced or removed.
    pub is_current: bool,
}

impl ConfigSecret {
    /// The name that a version is sealed and stored under.
    pub fn sealed_as(name: &str, version: u32) -> String {
        format!("config-secret/{name}/{version}")
    }
}

const RETIRE: &str = "UPDATE config_secret SET retired_at = ?2 WHERE name = ?1 AND retired_at IS NULL";

impl Store {
    /// All versions of all secrets, retired ones included.
    pub async fn config_secrets(&self) -> Result<Vec<ConfigSecret>, StoreError> {
        self.read(|reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT c.name, c.version, s.key_id, s.ciphertext, c.created_by, c.created_at, c.retired_at IS NULL
                 FROM config_secret c JOIN secret s ON s.name = c.sealed_as ORDER BY c.name, c.version",
            )?;
            let rows = statement.query_map([], |row| {
                Ok(ConfigSecret {
                    name: row.get(0)?,
                    version: row.get(1)?,
                    sealed: SealedSecret { key_id: row.get(2)?, ciphertext: row.get(3)? },
                    created_by: row.get(4)?,
                    created_at: value::millis(row, 5)?,
                    is_current: row.get(6)?,
                })
            })?;
            Ok(rows.collect::<Result<_, _>>()?)
        })
        .await
    }

    /// Adds a version and retires the previous one. Durable.
    pub async fn put_config_secret(&self, new: ConfigSecret, entry: AuditEntry) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let (sealed_as, at) = (ConfigSecret::sealed_as(&new.name, new.version), new.created_at.0);
            db.conn.execute(RETIRE, (&new.name, at))?;
            db.conn.execute(
                "INSERT INTO secret (name, key_id, ciphertext, updated_at) VALUES (?1, ?2, ?3, ?4)",
                (&sealed_as, &new.sealed.key_id, &new.sealed.ciphertext, at),
            )?;
            db.conn.execute(
                "INSERT INTO config_secret (name, version, sealed_as, created_by, created_at)
                 VALUES (?1, ?2, ?3, ?4, ?5)",
                (&new.name, new.version, &sealed_as, &new.created_by, at),
            )?;
            audit::record(db, &entry)
        })
        .await
    }

    /// Retires the current version of a secret. Durable.
    pub async fn retire_config_secret(&self, name: String, entry: AuditEntry) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            db.conn.execute(RETIRE, (&name, entry.at.0))?;
            audit::record(db, &entry)
        })
        .await
    }
}
