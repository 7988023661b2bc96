//! Host access to the blob store.

use host_proto::id::HostId;
use store::StoreError;
use store::blobs::Chunk;

use crate::Store;

impl Store {
    /// Returns a blob if a replica or a task on this host needs it.
    pub async fn content_for_host(
        &self,
        sha256: String,
        host: HostId,
    ) -> Result<Option<Vec<Chunk>>, StoreError> {
        let hash = sha256.clone();
        let is_needed = self.read(move |reader| {
            let sql = "SELECT 1 FROM release_blob b JOIN replica r ON r.release_id = b.release_id
                       WHERE b.sha256 = $1 AND r.host_id = $2
                       UNION ALL SELECT 1 FROM task_blob b JOIN task t ON t.id = b.task_id
                       WHERE b.sha256 = $1 AND t.host_id = $2 LIMIT 1";
            Ok(reader.conn.prepare_cached(sql)?.exists((&hash, host.as_str()))?)
        });
        if is_needed.await? { self.content(sha256).await } else { Ok(None) }
    }
}
