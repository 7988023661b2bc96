//! What the writer remembers between writes: numbers of attribute keys and of bulky texts written lately.
//! Bounded; emptied when a transaction is rolled back.

use std::collections::HashMap;

use crate::error::StoreError;
use crate::sql::{Connection, OptionalExtension};

/// Keys remembered. A fleet has some dozens.
const MAX_KEYS: usize = 4096;
/// Bulky texts remembered, about 60 bytes each.
const MAX_BLOBS: usize = 8192;

pub(crate) struct Caches {
    keys: HashMap<String, i64>,
    blobs: HashMap<[u8; 32], i64>,
    /// The highest agent id, once this transaction has read it.
    last_agent: Option<i64>,
}

impl Caches {
    pub(crate) fn new() -> Self {
        Self { keys: HashMap::new(), blobs: HashMap::new(), last_agent: None }
    }

    /// Forgets what another process can have changed since the last transaction. Keys are never deleted.
    pub(crate) fn begin(&mut self, is_shared: bool) {
        self.last_agent = None;
        if is_shared {
            self.forget_blobs();
        }
    }

    /// The id for a new agent. Unlike a sequence, this costs no round trip per agent and keeps the ids dense.
    pub(super) fn next_agent_id(&mut self, conn: &Connection) -> Result<i64, StoreError> {
        let last = match self.last_agent {
            Some(last) => last,
            None => conn.query_row("SELECT coalesce(max(id), 0) FROM agent", [], |row| row.get(0))?,
        };
        Ok(*self.last_agent.insert(last + 1))
    }

    /// The number of an attribute's key, which is given one when it is new.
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

    /// The number of a bulky text, which is stored when it is not remembered. The same text can so be stored
    /// twice, rarely; an index over all hashes would cost every agent with a text of its own a random page.
    pub(super) fn blob_id(
        &mut self,
        conn: &Connection,
        hash: [u8; 32],
        content: &[u8],
    ) -> Result<i64, StoreError> {
        if let Some(id) = self.blobs.get(&hash) {
            return Ok(*id);
        }
        let id = match conn {
            Connection::Sqlite(sqlite) => {
                conn.execute("INSERT INTO blob (sha256, content) VALUES (?1, ?2)", (hash, content))?;
                sqlite.last_insert_rowid()
            }
            Connection::Postgres(_) => conn.query_row(
                "WITH stored AS (SELECT id FROM blob WHERE sha256 = ?1 LIMIT 1),
                     added AS (INSERT INTO blob (sha256, content) SELECT ?1, ?2 WHERE NOT EXISTS (SELECT FROM stored)
                               RETURNING id)
                 SELECT id FROM stored UNION ALL SELECT id FROM added",
                (hash, content),
                |row| row.get(0),
            )?,
        };
        if self.blobs.len() >= MAX_BLOBS {
            self.blobs.clear();
        }
        self.blobs.insert(hash, id);
        Ok(id)
    }

    /// Forgets texts that a sweep may have removed.
    pub(super) fn forget_blobs(&mut self) {
        self.blobs.clear();
    }
}
