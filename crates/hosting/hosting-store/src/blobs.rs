//! Host access to the blob store.

use host_proto::id::HostId;
use store::blobs::sealed_from_row;
use store::sql::OptionalExtension;
use store::{SealedSecret, StoreError};

use crate::Store;

impl Store {
    /// Returns a blob if a replica or a task on this host needs it.
    pub async fn content_for_host(
        &self,
        sha256: String,
        host: HostId,
    ) -> Result<Option<SealedSecret>, StoreError> {
        self.read(move |reader| {
            let sql = "SELECT key_id, ciphertext FROM content_blob WHERE sha256 = $1 AND EXISTS (
                           SELECT 1 FROM release_blob b JOIN replica r ON r.release_id = b.release_id
                           WHERE b.sha256 = $1 AND r.host_id = $2
                           UNION ALL SELECT 1 FROM task_blob b JOIN task t ON t.id = b.task_id
                           WHERE b.sha256 = $1 AND t.host_id = $2)";
            Ok(reader.conn.query_row(sql, (&sha256, host.as_str()), sealed_from_row).optional()?)
        })
        .await
    }
}
