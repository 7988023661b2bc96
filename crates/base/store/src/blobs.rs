//! The blob store: sealed content by its SHA-256. It is part of the database, and so of every backup. A blob is a list
//! of chunks, each stored once. One from before schema 48 has its whole content in its own row.

use std::collections::BTreeSet;

use model::RunningTime;

use crate::error::StoreError;
use crate::secrets::SealedSecret;
use crate::store::Store;
use crate::writer::Durability;

/// A piece of a blob.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chunk {
    /// The name that it is sealed under. Chunks with the same name have the same content.
    pub name: String,
    pub sealed: SealedSecret,
}

impl Store {
    /// Returns the SHA-256 of every referenced file in the blob store.
    pub async fn file_blobs(&self) -> Result<BTreeSet<String>, StoreError> {
        self.read(|reader| crate::copy::file_blobs(&reader.conn, u32::MAX)).await
    }

    /// Stores a blob, which has at least one chunk, unless it already exists. Durable.
    pub async fn put_content(
        &self,
        sha256: String,
        chunks: Vec<Chunk>,
        now: RunningTime,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql = "INSERT INTO content_blob (sha256, key_id, created_at, ciphertext) VALUES ($1, '', $2, $3)
                       ON CONFLICT (sha256) DO NOTHING";
            if db.conn.execute(sql, (&sha256, now.0, Vec::<u8>::new()))? == 0 {
                return Ok(());
            }
            let mut put_chunk = db.conn.prepare_cached(
                "INSERT INTO content_chunk (name, key_id, ciphertext) VALUES ($1, $2, $3) ON CONFLICT (name) DO NOTHING",
            )?;
            let mut put_part = db.conn.prepare_cached(
                "INSERT INTO content_part (sha256, number, chunk_id)
                 VALUES ($1, $2, (SELECT id FROM content_chunk WHERE name = $3))",
            )?;
            for (number, Chunk { name, sealed }) in (0_i64..).zip(&chunks) {
                put_chunk.submit((name, &sealed.key_id, &sealed.ciphertext))?;
                put_part.submit((&sha256, number, name))?;
            }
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

    /// Returns the chunks of a blob, in order.
    pub async fn content(&self, sha256: String) -> Result<Option<Vec<Chunk>>, StoreError> {
        self.read(move |reader| {
            let mut select = reader.conn.prepare_cached(
                "SELECT coalesce(c.name, 'blob/' || b.sha256), coalesce(c.key_id, b.key_id),
                     coalesce(c.ciphertext, b.ciphertext)
                 FROM content_blob b LEFT JOIN content_part p ON p.sha256 = b.sha256
                 LEFT JOIN content_chunk c ON c.id = p.chunk_id WHERE b.sha256 = $1 ORDER BY p.number",
            )?;
            let chunks = select.query_map([&sha256], |row| {
                Ok(Chunk {
                    name: row.get(0)?,
                    sealed: SealedSecret { key_id: row.get(1)?, ciphertext: row.get(2)? },
                })
            })?;
            let chunks = chunks.collect::<Result<Vec<_>, _>>()?;
            Ok((!chunks.is_empty()).then_some(chunks))
        })
        .await
    }

    /// Deletes up to 16 unreferenced blobs that were stored before `before`, with the chunks that no other blob has.
    /// Returns the number of blobs.
    pub async fn expire_content(&self, before: RunningTime) -> Result<usize, StoreError> {
        self.write(Durability::WriteBehind, 1, move |db| {
            let mut unused = db.conn.prepare_cached(
                "SELECT sha256 FROM content_blob c WHERE created_at < $1
                 AND NOT EXISTS (SELECT 1 FROM release_blob b WHERE b.sha256 = c.sha256)
                 AND NOT EXISTS (SELECT 1 FROM project_source_blob b WHERE b.sha256 = c.sha256) LIMIT 16",
            )?;
            let blobs: Vec<String> = unused.query_map([before.0], |row| row.get(0))?.collect::<Result<_, _>>()?;
            let mut parts = db.conn.prepare_cached("SELECT chunk_id FROM content_part WHERE sha256 = $1")?;
            let mut delete_chunk = db.conn.prepare_cached(
                "DELETE FROM content_chunk WHERE id = $1 AND NOT EXISTS (SELECT 1 FROM content_part WHERE chunk_id = $1)",
            )?;
            for sha256 in &blobs {
                let chunks: Vec<i64> = parts.query_map([sha256], |row| row.get(0))?.collect::<Result<_, _>>()?;
                db.conn.execute("DELETE FROM content_blob WHERE sha256 = $1", [sha256])?;
                chunks.into_iter().try_for_each(|id| delete_chunk.submit([id]))?;
            }
            Ok(blobs.len())
        })
        .await
    }
}
