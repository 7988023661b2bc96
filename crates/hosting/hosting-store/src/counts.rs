//! Lightweight host and service counts for monitoring.

use std::collections::BTreeMap;

use host_proto::id::{HostId, ServiceId};
use store::error::StoreError;
use store::sql::Row;

use super::json;
use crate::Store;

/// The host fields that monitoring needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostSummary {
    pub id: HostId,
    /// Whether it removes nothing until an operator confirms.
    pub adopting: bool,
    /// Whether it has ever connected.
    pub has_connected: bool,
}

/// A service's replica counts.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ServiceCounts {
    /// The replica count of its current release; 0 without one.
    pub desired: u32,
    /// For each host, the number of serving replicas and how many of them last reported as working.
    pub by_host: BTreeMap<HostId, (u32, u32)>,
}

impl Store {
    /// Returns a summary of every host.
    pub async fn host_summaries(&self) -> Result<Vec<HostSummary>, StoreError> {
        self.read_snapshot(move |reader| {
            let sql = "SELECT id, adopting, last_seen IS NOT NULL FROM host";
            let row = |row: &Row<'_>| {
                Ok(HostSummary {
                    id: json::parsed(row, 0, "host id")?,
                    adopting: row.get(1)?,
                    has_connected: row.get(2)?,
                })
            };
            json::rows(&mut reader.conn.prepare_cached(sql)?, [], row)
        })
        .await
    }

    /// Returns the replica counts of every service.
    pub async fn service_counts(&self) -> Result<BTreeMap<ServiceId, ServiceCounts>, StoreError> {
        self.read_snapshot(move |reader| {
            // A scale without a count is a singleton.
            let sql = "SELECT s.id, CASE WHEN l.id IS NULL THEN 0 
                           WHEN json_extract(l.spec, '$.scale.kind') = 'global' THEN coalesce(nullif(
                               (SELECT count(DISTINCT host_id) FROM replica WHERE service_id = s.id AND job IS NULL), 0), 1)
                           ELSE coalesce(CAST(json_extract(l.spec, '$.scale.count') AS BIGINT), 1) END
                 FROM service s LEFT JOIN service_release l ON l.id = s.current";
            let row = |row: &Row<'_>| Ok((json::parsed(row, 0, "service id")?, row.get(1)?));
            let desired = json::rows(&mut reader.conn.prepare_cached(sql)?, [], row)?;
            let mut services: BTreeMap<ServiceId, ServiceCounts> = desired
                .into_iter()
                .map(|(id, desired)| (id, ServiceCounts { desired, by_host: BTreeMap::new() }))
                .collect();
            let sql = "SELECT service_id, host_id, count(*),
                 count(*) FILTER (WHERE (json_extract(report, '$.state') = 'running'
                         AND coalesce(json_extract(report, '$.health'), 'none') IN ('none', 'healthy'))
                     OR (json_extract(report, '$.state') = 'exited' AND CAST(json_extract(report, '$.exit_code') AS BIGINT) = 0
                         AND EXISTS (SELECT 1 FROM service_release l WHERE l.id = release_id
                             AND json_extract(l.spec, '$.container.restart') IS NOT NULL
                             AND (json_extract(l.spec, '$.ports') IS NULL OR json_extract(l.spec, '$.one_shot') IS NOT NULL))))
                       FROM replica WHERE phase = 'serving' GROUP BY service_id, host_id";
            let row = |row: &Row<'_>| {
                let (all, ready): (u32, u32) = (row.get(2)?, row.get(3)?);
                let key: (ServiceId, HostId) =
                    (json::parsed(row, 0, "service id")?, json::parsed(row, 1, "host id")?);
                Ok((key, (all, ready)))
            };
            for ((service, host), counts) in json::rows(&mut reader.conn.prepare_cached(sql)?, [], row)? {
                if let Some(service_counts) = services.get_mut(&service) {
                    service_counts.by_host.insert(host, counts);
                }
            }
            Ok(services)
        })
        .await
    }
}
