//! Host access to the blob store.

use host_proto::id::{HostId, ProjectId};
use store::StoreError;
use store::blobs::Chunk;
use store::writer::Durability;

use crate::Store;

impl Store {
    /// Gives a project's releases the uploads that were missing when they were imported, and have been sent since.
    pub async fn link_uploads(&self, project: ProjectId) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let Some(snapshot) = crate::projects::load_without_secrets(db.conn, project.as_str())? else {
                return Ok(());
            };
            snapshot.releases.values().try_for_each(|release| crate::sent::keep_uploads(db.conn, release))
        })
        .await
    }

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
