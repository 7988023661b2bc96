//! The blob store: sealed content by its SHA-256. It is part of the database, and so of every backup.

use std::collections::BTreeSet;

use model::UnixMillis;

use crate::error::StoreError;
use crate::secrets::SealedSecret;
use crate::sql::OptionalExtension;
use crate::store::Store;
use crate::writer::Durability;

pub fn sealed_from_row(row: &crate::sql::Row<'_>) -> crate::sql::Result<SealedSecret> {
    Ok(SealedSecret { key_id: row.get(0)?, ciphertext: row.get(1)? })
}

impl Store {
    /// Returns the SHA-256 of every referenced file in the blob store.
    pub async fn file_blobs(&self) -> Result<BTreeSet<String>, StoreError> {
        self.read(|reader| crate::copy::file_blobs(&reader.conn, u32::MAX)).await
    }

    /// Stores a blob unless it already exists. Durable.
    pub async fn put_content(
        &self,
        sha256: String,
        sealed: SealedSecret,
        now: UnixMillis,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql =
                "INSERT INTO content_blob (sha256, key_id, created_at, ciphertext) VALUES ($1, $2, $3, $4)
                       ON CONFLICT (sha256) DO NOTHING";
            db.conn.execute(sql, (&sha256, &sealed.key_id, now.0, &sealed.ciphertext))?;
            Ok(())
        })
        .await
    }

    /// Returns the hashes that are not stored.
    pub async fn missing_content(&self, hashes: Vec<String>) -> Result<Vec<String>, StoreError> {
        self.read(move |reader| {
            let mut stored = reader.conn.prepare_cached("SELECT 1 FROM content_blob WHERE sha256 = $1")?;
            let mut missing = Vec::new();
            for hash in hashes {
                if !stored.exists([&hash])? {
                    missing.push(hash);
                }
            }
            Ok(missing)
        })
        .await
    }

    pub async fn content(&self, sha256: String) -> Result<Option<SealedSecret>, StoreError> {
        self.read(move |reader| {
            let sql = "SELECT key_id, ciphertext FROM content_blob WHERE sha256 = $1";
            Ok(reader.conn.query_row(sql, [&sha256], sealed_from_row).optional()?)
        })
        .await
    }

    /// Deletes up to 16 unreferenced blobs that were stored before `before`, and returns the count.
    pub async fn expire_content(&self, before: UnixMillis) -> Result<usize, StoreError> {
        self.write(Durability::WriteBehind, 1, move |db| {
            let sql = "DELETE FROM content_blob WHERE sha256 IN (
                           SELECT sha256 FROM content_blob c WHERE created_at < $1
                           AND NOT EXISTS (SELECT 1 FROM release_blob b WHERE b.sha256 = c.sha256)
                           AND NOT EXISTS (SELECT 1 FROM project_source_blob b WHERE b.sha256 = c.sha256) LIMIT 16)";
            Ok(db.conn.execute(sql, [before.0])?)
        })
        .await
    }
}
