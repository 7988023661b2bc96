//! The writer's caches of attribute key IDs and recently written blob IDs. They are bounded, and cleared on rollback.

use std::collections::HashMap;

use store::error::StoreError;
use store::sql::{Connection, OptionalExtension};

/// Maximum number of cached keys. A typical fleet has a few dozen.
const MAX_KEYS: usize = 4096;
/// Maximum number of cached blob IDs, at about 60 bytes each.
const MAX_BLOBS: usize = 8192;

/// The setting that counts sweeps that removed blobs. It signals to other servers that their cached blob IDs are stale.
const SWEEPS: &str = "blob_sweeps";

#[derive(Default)]
pub(crate) struct Caches {
    keys: HashMap<String, i64>,
    blobs: HashMap<[u8; 32], i64>,
    /// The highest agent id, once this transaction has read it.
    last_agent: Option<i64>,
    /// The highest blob ID, once this transaction has read it.
    last_blob: Option<i64>,
    /// The value of `SWEEPS` for which `blobs` is valid.
    sweeps: Option<String>,
}

impl Caches {
    /// Drops what another process may have changed since the last transaction. Keys are never deleted.
    pub(crate) fn begin(&mut self) {
        self.last_agent = None;
        self.last_blob = None;
    }

    /// The id for a new agent. Unlike a sequence, this costs no round trip per agent and keeps the ids dense.
    pub(super) fn next_agent_id(&mut self, conn: &Connection) -> Result<i64, StoreError> {
        let last = match self.last_agent {
            Some(last) => last,
            None => conn.query_row("SELECT coalesce(max(id), 0) FROM agent", [], |row| row.get(0))?,
        };
        Ok(*self.last_agent.insert(last + 1))
    }

    /// Returns an attribute key's ID, assigning one if the key is new.
    pub(super) fn key_id(&mut self, conn: &Connection, name: &str) -> Result<i64, StoreError> {
        if let Some(id) = self.keys.get(name) {
            return Ok(*id);
        }
        let known = conn
            .prepare_cached("SELECT id FROM attribute_key WHERE name = ?1")?
            .query_row([name], |row| row.get::<_, i64>(0))
            .optional()?;
        let id = match known {
            Some(id) => id,
            None => conn
                .prepare_cached("INSERT INTO attribute_key (name) VALUES (?1) RETURNING id")?
                .query_row([name], |row| row.get(0))?,
        };
        if self.keys.len() >= MAX_KEYS {
            self.keys.clear();
        }
        self.keys.insert(name.to_owned(), id);
        Ok(id)
    }

    /// Returns a blob's ID, inserting the blob on a cache miss. This rarely stores a duplicate, whereas an index over
    /// all hashes would cost a random page for every agent with a unique blob.
    pub(super) fn blob_id(
        &mut self,
        conn: &Connection,
        hash: [u8; 32],
        content: &[u8],
    ) -> Result<i64, StoreError> {
        let last = self.check_blobs(conn)?;
        if let Some(id) = self.blobs.get(&hash) {
            return Ok(*id);
        }
        let id = *self.last_blob.insert(last + 1);
        let mut insert = conn.prepare_cached("INSERT INTO blob (id, sha256, content) VALUES (?1, ?2, ?3)")?;
        insert.submit_batched((id, hash, content))?;
        if self.blobs.len() >= MAX_BLOBS {
            self.blobs.clear();
        }
        self.blobs.insert(hash, id);
        Ok(id)
    }

    /// Returns the highest blob ID. The first call in a transaction also drops cached IDs that a sweep may have
    /// removed.
    fn check_blobs(&mut self, conn: &Connection) -> Result<i64, StoreError> {
        if let Some(last) = self.last_blob {
            return Ok(last);
        }
        let sql =
            "SELECT (SELECT coalesce(max(id), 0) FROM blob), (SELECT value FROM setting WHERE name = ?1)";
        let (last, sweeps) = conn.query_row(sql, [SWEEPS], |row| Ok((row.get(0)?, row.get(1)?)))?;
        if self.sweeps != sweeps {
            self.sweeps = sweeps;
            self.blobs.clear();
        }
        Ok(*self.last_blob.insert(last))
    }

    /// Invalidates every server's blob cache.
    pub(super) fn invalidate_blobs(&mut self, conn: &Connection) -> Result<(), StoreError> {
        self.last_blob = None;
        conn.execute(
            "INSERT INTO setting (name, value) VALUES (?1, '1')
             ON CONFLICT (name) DO UPDATE SET value = CAST(CAST(setting.value AS BIGINT) + 1 AS TEXT)",
            [SWEEPS],
        )?;
        Ok(())
    }
}
