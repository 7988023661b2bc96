//! Deletes history that is older than its retention period.

use model::UnixMillis;

use crate::error::StoreError;
use crate::store::Store;
use crate::writer::Durability;

/// Rows per transaction, so that other writes do not wait long.
const BATCH: u32 = 2_000;

impl Store {
    /// Deletes the audit entries from before a time, except those that [`Store::access_created_by`] reads.
    pub async fn prune_audit(&self, before: UnixMillis) -> Result<(), StoreError> {
        let sql = "DELETE FROM audit WHERE id IN (SELECT id FROM audit WHERE at < ?1
            AND action NOT LIKE 'user.%' AND action NOT LIKE 'token.%' AND action NOT LIKE 'webhook.%'
            AND action NOT LIKE 'approval-rule.%' AND action NOT LIKE 'backup-target.%' LIMIT ?2)";
        while self
            .write(Durability::Behind, 1, move |db| Ok(db.conn.execute(sql, (before.0, i64::from(BATCH)))?))
            .await?
            > 0
        {}
        Ok(())
    }
}
