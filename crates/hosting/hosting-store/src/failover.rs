//! Persists which hosts have failed over.

use host_proto::id::HostId;
use store::audit::{AuditEntry, record};
use store::error::StoreError;
use store::writer::Durability;

use super::json;
use crate::Store;

impl Store {
    /// The hosts whose stateless replicas run elsewhere.
    pub async fn failed_over_hosts(&self) -> Result<Vec<HostId>, StoreError> {
        self.read(|reader| {
            let mut select = reader.conn.prepare_cached("SELECT host_id FROM host_failover")?;
            json::rows(&mut select, [], |row| json::parsed(row, 0, "host id"))
        })
        .await
    }

    /// Records that a host failed over or returned, with `entry` if that is a change. Durable.
    pub async fn set_failed_over(
        &self,
        host: HostId,
        failed_over: bool,
        entry: AuditEntry,
    ) -> Result<(), StoreError> {
        let sql = match failed_over {
            true => "INSERT INTO host_failover SELECT id FROM host WHERE id = $1 ON CONFLICT DO NOTHING",
            false => "DELETE FROM host_failover WHERE host_id = $1",
        };
        self.write(Durability::Durable, 1, move |db| match db.conn.execute(sql, [host.as_str()])? {
            0 => Ok(()),
            _ => record(db, &entry),
        })
        .await
    }
}
