//! Replicas that are gone, so that the logs which their hosts keep can be found. They belong to a project's ID, and a
//! later project of the same name has none of them.

use host_proto::id::{HostId, ProjectId, ReleaseId, ReplicaId};
use model::RunningTime;
use store::error::StoreError;
use store::sql::{Connection, Row};
use store::value::millis;

use super::json;
use crate::Store;

/// Number of rows kept per project. A count, unlike an age, does not depend on the clock.
const MAX_PER_PROJECT: u32 = 2000;

/// A replica, with a release that it ran.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PastReplica {
    pub id: ReplicaId,
    pub host_id: HostId,
    pub number: u32,
    pub release_id: ReleaseId,
    pub release_number: u32,
    /// When it was removed, or passed to another release.
    pub ended_at: RunningTime,
}

impl Store {
    /// Returns the names of the services that have past replicas, in order.
    pub async fn past_services(&self, project: ProjectId) -> Result<Vec<String>, StoreError> {
        self.read(move |reader| {
            let sql = "SELECT DISTINCT service FROM past_replica WHERE project_id = ?1 ORDER BY service";
            let row = |row: &Row<'_>| {
                let name: String = row.get(0)?;
                Ok(name)
            };
            json::rows(&mut reader.conn.prepare_cached(sql)?, [project.as_str()], row)
        })
        .await
    }

    /// Returns the past replicas of a service, newest first. The service may have been removed.
    pub async fn past_replicas(
        &self,
        project: ProjectId,
        service: String,
    ) -> Result<Vec<PastReplica>, StoreError> {
        self.read(move |reader| {
            let sql = "SELECT id, host_id, number, release_id, release_number, ended_at FROM past_replica
                       WHERE project_id = ?1 AND service = ?2 ORDER BY ended_at DESC, id DESC";
            let row = |row: &Row<'_>| {
                Ok(PastReplica {
                    id: json::parsed(row, 0, "replica id")?,
                    host_id: json::parsed(row, 1, "host id")?,
                    number: row.get(2)?,
                    release_id: json::parsed(row, 3, "release id")?,
                    release_number: row.get(4)?,
                    ended_at: millis(row, 5)?,
                })
            };
            json::rows(&mut reader.conn.prepare_cached(sql)?, (project.as_str(), &service), row)
        })
        .await
    }
}

/// Records a replica before it loses its release. The output of a job run is stored with its task instead.
pub(super) fn record(conn: &Connection, replica: &ReplicaId, now: RunningTime) -> Result<(), StoreError> {
    let sql = "INSERT INTO past_replica (id, release_id, project_id, host_id, service, number, release_number, ended_at)
               SELECT r.id, r.release_id, r.project_id, r.host_id, s.name, r.number, l.number, CAST(?2 AS BIGINT)
               FROM replica r JOIN service s ON s.id = r.service_id JOIN service_release l ON l.id = r.release_id
               WHERE r.id = ?1 AND r.job IS NULL
               ON CONFLICT (id, release_id) DO UPDATE SET ended_at = excluded.ended_at";
    conn.prepare_cached(sql)?.execute((replica.as_str(), now.0))?;
    let own = "project_id = (SELECT project_id FROM replica WHERE id = ?1)";
    let sql = format!(
        "DELETE FROM past_replica WHERE {own} AND ended_at <
         (SELECT ended_at FROM past_replica WHERE {own} ORDER BY ended_at DESC LIMIT 1 OFFSET {MAX_PER_PROJECT})"
    );
    conn.prepare_cached(&sql)?.execute([replica.as_str()])?;
    Ok(())
}
