//! Named secrets and settings. The control plane seals and opens secrets with a key that the database never sees.

use model::RunningTime;

use crate::error::StoreError;
use crate::sql::OptionalExtension;
use crate::store::Store;
use crate::writer::Durability;

/// A secret as it is stored.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SealedSecret {
    /// ID of the key that sealed it.
    pub key_id: String,
    /// Nonce and ciphertext.
    pub ciphertext: Vec<u8>,
}

impl Store {
    /// Creates or replaces a secret. Durable.
    pub async fn put_secret(
        &self,
        name: impl Into<String>,
        secret: SealedSecret,
        now: RunningTime,
    ) -> Result<(), StoreError> {
        let name = name.into();
        self.write(Durability::Durable, 1, move |db| {
            db.conn.execute(
                "INSERT INTO secret (name, key_id, ciphertext, updated_at) VALUES (?1, ?2, ?3, ?4)
                 ON CONFLICT (name) DO UPDATE SET key_id = excluded.key_id, ciphertext = excluded.ciphertext,
                 updated_at = excluded.updated_at",
                (&name, &secret.key_id, &secret.ciphertext, now.0),
            )?;
            Ok(())
        })
        .await
    }

    pub async fn secret(&self, name: impl Into<String>) -> Result<Option<SealedSecret>, StoreError> {
        let name = name.into();
        self.read(move |reader| {
            let mut statement =
                reader.conn.prepare_cached("SELECT key_id, ciphertext FROM secret WHERE name = ?1")?;
            let secret = statement
                .query_row([&name], |row| Ok(SealedSecret { key_id: row.get(0)?, ciphertext: row.get(1)? }));
            Ok(secret.optional()?)
        })
        .await
    }

    /// Returns the name and key ID of every secret, sorted by name, for key rotation.
    pub async fn secret_names(&self) -> Result<Vec<(String, String)>, StoreError> {
        self.read(move |reader| {
            let mut statement =
                reader.conn.prepare_cached("SELECT name, key_id FROM secret ORDER BY name")?;
            let rows = statement.query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?;
            Ok(rows.collect::<Result<_, _>>()?)
        })
        .await
    }

    /// Deletes a secret. Returns whether it existed. Durable.
    pub async fn delete_secret(&self, name: impl Into<String>) -> Result<bool, StoreError> {
        let name = name.into();
        self.write(Durability::Durable, 1, move |db| {
            Ok(db.conn.execute("DELETE FROM secret WHERE name = ?1", [&name])? > 0)
        })
        .await
    }

    /// Creates or replaces a setting. Durable.
    pub async fn put_setting(
        &self,
        name: impl Into<String>,
        value: impl Into<String>,
    ) -> Result<(), StoreError> {
        let (name, value) = (name.into(), value.into());
        self.write(Durability::Durable, 1, move |db| {
            db.conn.execute(
                "INSERT INTO setting (name, value) VALUES (?1, ?2)
                 ON CONFLICT (name) DO UPDATE SET value = excluded.value",
                (&name, &value),
            )?;
            Ok(())
        })
        .await
    }

    /// Stores a setting only if its value is still `expected`, and returns whether it was. A secret that belongs to the
    /// setting is stored in the same transaction. Durable.
    pub async fn swap_setting(
        &self,
        name: &'static str,
        expected: Option<String>,
        value: String,
        secret: Option<(&'static str, SealedSecret, RunningTime)>,
    ) -> Result<bool, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let changed = match &expected {
                None => db.conn.execute(
                    "INSERT INTO setting (name, value) VALUES (?1, ?2) ON CONFLICT DO NOTHING",
                    (name, &value),
                )?,
                Some(expected) => db.conn.execute(
                    "UPDATE setting SET value = ?2 WHERE name = ?1 AND value = ?3",
                    (name, &value, expected),
                )?,
            };
            if let Some((name, secret, now)) = secret.as_ref().filter(|_| changed > 0) {
                db.conn.execute(
                    "INSERT INTO secret (name, key_id, ciphertext, updated_at) VALUES (?1, ?2, ?3, ?4)
                     ON CONFLICT (name) DO UPDATE SET key_id = excluded.key_id, ciphertext = excluded.ciphertext,
                     updated_at = excluded.updated_at",
                    (*name, &secret.key_id, &secret.ciphertext, now.0),
                )?;
            }
            Ok(changed > 0)
        })
        .await
    }

    pub async fn setting(&self, name: impl Into<String>) -> Result<Option<String>, StoreError> {
        let name = name.into();
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached("SELECT value FROM setting WHERE name = ?1")?;
            Ok(statement.query_row([&name], |row| row.get(0)).optional()?)
        })
        .await
    }
}
