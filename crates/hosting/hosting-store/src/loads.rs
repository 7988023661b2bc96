//! Snapshot reads of hosts: their load, for scheduling, and the inputs to one host's desired state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use host_proto::id::{HostId, ProjectId, VolumeId};
use host_proto::inventory::Inventory;
use hosting_model::hosting::{Host, NetworkPlacement, ProjectSnapshot, RegistryCredential};
use hosting_model::service::ServiceSpec;
use model::scope::ScopedLabels;
use store::error::StoreError;
use store::secrets::SealedSecret;
use store::sql::{Connection, Params, Row};

use super::cache::{Query, View};
use super::{files, hosts, json, projects, trash};
use crate::Store;

pub(super) static NETWORKS: Query<Vec<(String, NetworkPlacement)>> =
    Query { name: "networks", load: |conn, _, host| networks_on(conn, host).map(Some) };

/// A host and the resources on it.
#[derive(Debug, Clone, PartialEq)]
pub struct HostLoad {
    /// Its `generation` and `last_seen` may be unset, as in [`Store::host_profiles`].
    pub host: Host,
    /// The changes to its labels that only some projects see.
    pub scoped_labels: ScopedLabels,
    /// Number of replicas across all projects.
    pub replicas: usize,
    /// The networks of all projects on it, each with the name under which it can be joined.
    pub networks: Arc<Vec<(String, NetworkPlacement)>>,
    /// Releases that publish ports and have replicas on it; empty unless requested.
    pub ports: Vec<HostPorts>,
    /// Its named volumes and foreign containers, if it has reported them.
    pub inventory: Option<Inventory>,
}

/// The ports that a service publishes on a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostPorts {
    pub project_id: ProjectId,
    /// The service as `project/service`.
    pub service: String,
    /// The specification that it runs there.
    pub spec: ServiceSpec,
}

/// The inputs to a host's desired state, except file contents.
#[derive(Debug, Clone)]
pub struct HostRows {
    pub host: Host,
    /// Projects with resources on it.
    pub projects: Vec<Arc<ProjectSnapshot>>,
    /// Its volumes that are in the trash.
    pub trash: Vec<trash::Entry>,
    /// Every credential for a registry with its sealed password.
    pub registries: Vec<(RegistryCredential, SealedSecret)>,
    /// By project, also those on other hosts.
    pub lan_access: BTreeMap<String, crate::lan_access::LanAccess>,
}

impl Store {
    /// Returns the load of the hosts in `among`, or of all hosts, sorted by name. `ports` includes the published ports.
    pub async fn host_loads(
        &self,
        among: Option<Vec<HostId>>,
        ports: bool,
    ) -> Result<Vec<HostLoad>, StoreError> {
        self.read_cached(move |view| match among {
            None => loads(view, all_hosts(view)?, "TRUE", [], ports),
            Some(ids) => {
                let ids = json::encode(&ids, "host id")?;
                let found = hosts_among(view.conn, &ids)?;
                loads(view, found, "{} IN (SELECT value FROM json_each(?1))", [&ids], ports)
            }
        })
        .await
    }

    /// Returns those of `ids` that belong to a project or are in the trash, on any host.
    pub async fn known_volumes(&self, ids: Vec<VolumeId>) -> Result<BTreeSet<VolumeId>, StoreError> {
        self.read_snapshot(move |reader| {
            let ids = json::encode(&ids, "volume id")?;
            let sql = "SELECT id FROM volume_place WHERE id IN (SELECT value FROM json_each(?1))
                       UNION SELECT id FROM trash WHERE id IN (SELECT value FROM json_each(?1))";
            let row = |row: &Row<'_>| json::parsed(row, 0, "volume id");
            let known = json::rows(&mut reader.conn.prepare_cached(sql)?, [&ids], row)?;
            Ok(known.into_iter().collect())
        })
        .await
    }

    /// Returns the inputs to a host's desired state.
    pub async fn host_rows(&self, id: HostId) -> Result<Option<HostRows>, StoreError> {
        self.read_cached(move |view| {
            let Some(host) = hosts::by_id(view.conn, &id)? else { return Ok(None) };
            let projects = crate::project_lists::on_host(view, &id)?.to_vec();
            Ok(Some(HostRows {
                host,
                projects,
                trash: trash::on_host(view.conn, &id)?,
                registries: files::registries(view.conn)?,
                lan_access: crate::lan_access::all(view.conn)?,
            }))
        })
        .await
    }
}

fn all_hosts(view: &View<'_>) -> Result<Vec<(Host, ScopedLabels)>, StoreError> {
    hosts::all_with(view, "scoped_labels", |host, row| Ok((host, json::read(row, 0, "label")?)))
}

/// `ids` is a JSON array.
fn hosts_among(conn: &Connection, ids: &str) -> Result<Vec<(Host, ScopedLabels)>, StoreError> {
    let columns = hosts::COLUMNS;
    let sql = format!(
        "SELECT {columns}, scoped_labels FROM host WHERE id IN (SELECT value FROM json_each(?1)) ORDER BY name"
    );
    let last_column = columns.split(',').count();
    let row = |row: &Row<'_>| Ok((hosts::host(row)?, json::read(row, last_column, "label")?));
    json::rows(&mut conn.prepare_cached(&sql)?, [ids], row)
}

/// `condition` selects the hosts in `found`. It is SQL in which `{}` stands for the host ID column.
fn loads<P: Params + Copy>(
    view: &View<'_>,
    found: Vec<(Host, ScopedLabels)>,
    condition: &str,
    params: P,
    ports: bool,
) -> Result<Vec<HostLoad>, StoreError> {
    let conn = view.conn;
    let on_host = condition.replace("{}", "host_id");
    let sql = format!("SELECT host_id, inventory FROM host_inventory WHERE {on_host}");
    let row = |row: &Row<'_>| Ok((json::parsed(row, 0, "host id")?, json::read(row, 1, "inventory")?));
    let mut inventories =
        BTreeMap::<HostId, Inventory>::from_iter(json::rows(&mut conn.prepare_cached(&sql)?, params, row)?);
    let condition = condition.replace("{}", "r.host_id");
    let sql = format!("SELECT host_id, count(*) FROM replica r WHERE {condition} GROUP BY host_id");
    let count = |row: &Row<'_>| {
        let count = usize::try_from(row.get::<_, i64>(1)?).unwrap_or(0);
        Ok((json::parsed::<HostId>(row, 0, "host id")?, count))
    };
    let counts = json::rows(&mut conn.prepare_cached(&sql)?, params, count)?;
    let counts: BTreeMap<HostId, usize> = counts.into_iter().collect();
    let mut used: BTreeMap<HostId, Vec<HostPorts>> = BTreeMap::new();
    if ports {
        let sql = format!(
            "SELECT DISTINCT r.host_id, r.project_id, p.name || '/' || s.name, l.spec FROM replica r
             JOIN service s ON s.id = r.service_id JOIN project p ON p.id = r.project_id
             JOIN service_release l ON l.id = r.release_id
             WHERE r.phase IN ('preparing', 'starting', 'serving') AND json_extract(l.spec, '$.ports') IS NOT NULL
             AND r.job IS NULL AND {condition}"
        );
        let row = |row: &Row<'_>| {
            let host_ports = HostPorts {
                project_id: json::parsed(row, 1, "project id")?,
                service: row.get(2)?,
                spec: projects::spec(row, 3)?,
            };
            Ok((json::parsed::<HostId>(row, 0, "host id")?, host_ports))
        };
        for (host, host_ports) in json::rows(&mut conn.prepare_cached(&sql)?, params, row)? {
            used.entry(host).or_default().push(host_ports);
        }
    }
    let load = |(host, scoped_labels): (Host, ScopedLabels)| -> Result<HostLoad, StoreError> {
        Ok(HostLoad {
            scoped_labels,
            replicas: counts.get(&host.id).copied().unwrap_or(0),
            networks: view.get(&NETWORKS, host.id.as_str())?.unwrap_or_default(),
            ports: used.remove(&host.id).unwrap_or_default(),
            inventory: inventories.remove(&host.id),
            host,
        })
    };
    found.into_iter().map(load).collect()
}

fn networks_on(conn: &Connection, host: &str) -> Result<Vec<(String, NetworkPlacement)>, StoreError> {
    let sql = format!(
        "SELECT {} WHERE id IN (SELECT project_id FROM network_place WHERE host_id = ?1)",
        projects::PROJECT
    );
    let owners = json::rows(&mut conn.prepare_cached(&sql)?, [host], projects::project)?;
    let owners: BTreeMap<_, _> = owners.iter().map(|project| (&project.id, project)).collect();
    let sql =
        "SELECT id, project_id, host_id, spec, subnet FROM network_place WHERE host_id = ?1 ORDER BY id";
    json::rows(&mut conn.prepare_cached(sql)?, [host], |row| {
        let placement = projects::network(row)?;
        let owner = owners.get(&placement.project_id).ok_or(StoreError::Corrupt("network"))?;
        Ok((placement.global_name(owner), placement))
    })
}
