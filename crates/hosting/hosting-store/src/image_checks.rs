//! The latest registry lookup of each project's image tags.

use host_proto::id::ProjectId;
use hosting_model::service::image_update::Check;
use model::RunningTime;
use store::error::StoreError;
use store::writer::Durability;

use super::json;
use crate::Store;

impl Store {
    /// The latest check of each of a project's tags.
    pub async fn image_checks(&self, project: ProjectId) -> Result<Vec<Check>, StoreError> {
        self.read(move |reader| {
            let sql = "SELECT image, digest, error, checked_at FROM image_check WHERE project_id = ?1";
            json::rows(&mut reader.conn.prepare_cached(sql)?, [project.as_str()], |row| {
                let (digest, error): (Option<String>, Option<String>) = (row.get(1)?, row.get(2)?);
                Ok(Check {
                    image: row.get(0)?,
                    result: digest.ok_or(error.unwrap_or_default()),
                    at: RunningTime(row.get(3)?),
                })
            })
        })
        .await
    }

    /// Stores a check, unless a later one is known that is not in the future. Durable.
    pub async fn put_image_check(&self, project: ProjectId, check: Check) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql = "INSERT INTO image_check (project_id, image, digest, error, checked_at) VALUES (?1, ?2, ?3, ?4, ?5)
                       ON CONFLICT (project_id, image) DO UPDATE
                       SET digest = excluded.digest, error = excluded.error, checked_at = excluded.checked_at
                       WHERE excluded.checked_at >= image_check.checked_at";
            let (digest, error) = (check.result.clone().ok(), check.result.clone().err());
            db.conn.execute(sql, (project.as_str(), &check.image, digest, error, check.at.0))?;
            Ok(())
        })
        .await
    }
}
