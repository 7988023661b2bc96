//! The data steps of deployments, which are a JSON column.

use host_proto::id::{ProjectId, ReleaseId, ServiceId};
use hosting_model::hosting::{DataSteps, DeploymentId};
use store::error::StoreError;
use store::writer::Db;

use super::json;
use crate::Store;

impl Store {
    /// Returns the projects whose unfinished deployment has data steps.
    pub async fn projects_with_data_steps(&self) -> Result<Vec<ProjectId>, StoreError> {
        self.read(|reader| {
            let sql = "SELECT project_id FROM deployment
                       WHERE state IN ('running', 'rolling back') AND data IS NOT NULL ORDER BY id";
            json::rows(&mut reader.conn.prepare_cached(sql)?, [], |row| json::parsed(row, 0, "project id"))
        })
        .await
    }
}

pub(super) fn put(db: &Db<'_>, id: DeploymentId, data: &DataSteps) -> Result<(), StoreError> {
    let row = (id.0, json::encode(data, "data steps")?);
    db.conn.execute("UPDATE deployment SET data = ?2 WHERE id = ?1", row)?;
    if !data.is_pending() {
        db.conn
            .execute("UPDATE deployment SET stage = 'updating' WHERE id = ?1 AND stage = 'data'", [id.0])?;
    }
    Ok(())
}

pub(super) fn set_current(
    db: &Db<'_>,
    service: &ServiceId,
    release: Option<&ReleaseId>,
) -> Result<(), StoreError> {
    let row = (service.as_str(), release.map(ReleaseId::as_str));
    db.conn.execute("UPDATE service SET current = ?2 WHERE id = ?1", row)?;
    Ok(())
}
