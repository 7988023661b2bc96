//! A project's record, as hosts keep it: what it takes to manage the project as it runs, without its history.

mod tables;
pub mod takeover;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use host_proto::id::{HostId, ProjectId, ReplicaId};
use hosting_model::hosting::ProjectSnapshot;
use hosting_model::lineage::Lineage;
use model::{RunningTime, WallTime};
use serde::{Deserialize, Serialize};
use store::audit::{self, AuditEntry};
use store::error::StoreError;
use store::sql::{Connection, params_from_iter};
use store::writer::Durability;
use tables::{Cell, Rows, TABLES};

use crate::project_sources::CURRENT;
use crate::{Store, json, projects};

/// Records of other formats are not imported.
pub const FORMAT: u32 = 1;
/// What [`OutsideRows`] holds.
const OUTSIDE: [(&str, &str); 4] = [
    ("id, purging, document", "FROM trash"),
    ("service_id, spec", "FROM manual_domain"),
    ("name, path, spec", "FROM domain_rules"),
    ("id", "FROM ingress_certificate"),
];

/// Secrets in it are sealed, as in the database.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Content {
    tables: BTreeMap<String, Rows>,
    source: Rows,
    source_blobs: Rows,
}

/// The rows of all records that reach hosts without changing a project's snapshot.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct OutsideRows(Vec<Rows>);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ProjectRecord {
    pub lineage: Lineage,
    /// Both clocks when it was written.
    #[serde(default)]
    pub written_at: (RunningTime, WallTime),
    pub content: Content,
}

/// A newer record, to replace a project's rows with.
#[derive(Debug)]
pub struct Import {
    pub project: ProjectId,
    pub record: ProjectRecord,
    /// The content that it was compared with.
    pub expected: Content,
    /// The hosts that follow the database. The import fails if it would change their containers.
    pub following: BTreeSet<HostId>,
    pub at: RunningTime,
}

impl Store {
    /// A project without its secrets, and the content of its record, at one moment.
    pub async fn record_content(
        &self,
        id: ProjectId,
    ) -> Result<(Option<ProjectSnapshot>, Content), StoreError> {
        self.read_snapshot(move |reader| {
            Ok((
                projects::load_without_secrets(&reader.conn, id.as_str())?,
                content(&reader.conn, id.as_str())?,
            ))
        })
        .await
    }

    /// Every project that is not in the trash, without its secrets. A snapshot is the same allocation until it changes.
    pub async fn record_sources(&self) -> Result<(Vec<Arc<ProjectSnapshot>>, OutsideRows), StoreError> {
        self.read_cached(|view| {
            let found = crate::project_lists::without_secrets(view)?.to_vec();
            let outside = OUTSIDE.iter().map(|(columns, from)| tables::select(view.conn, columns, from, ""));
            Ok((found, OutsideRows(outside.collect::<Result<_, _>>()?)))
        })
        .await
    }

    /// Includes deleted projects.
    pub async fn lineages(&self) -> Result<BTreeMap<ProjectId, Lineage>, StoreError> {
        self.read(|reader| {
            let mut select = reader.conn.prepare_cached("SELECT project_id, lineage FROM project_record")?;
            let rows = json::rows(&mut select, [], |row| {
                Ok((json::parsed(row, 0, "project id")?, json::read(row, 1, "lineage")?))
            })?;
            Ok(rows.into_iter().collect())
        })
        .await
    }

    /// Durable, because no host may get a version that the database could still lose.
    pub async fn put_lineage(&self, id: ProjectId, lineage: Lineage) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| put_lineage(db.conn, id.as_str(), &lineage)).await
    }

    /// Changes nothing if the record conflicts with another project, or names an unknown host. Durable.
    pub async fn import_record(&self, import: Import) -> Result<(), StoreError> {
        self.write(Durability::Durable, 4, move |db| {
            let (conn, id) = (db.conn, import.project.as_str());
            if content(conn, id)? != import.expected {
                return Err(StoreError::Changed("project"));
            }
            let before = projects::load_without_secrets(conn, id)?;
            replace(conn, id, &import.expected, &import.record.content)?;
            let after = projects::load_without_secrets(conn, id)?.ok_or(StoreError::Missing("project"))?;
            if import
                .following
                .iter()
                .any(|host| replicas_on(before.as_ref(), host) != replicas_on(Some(&after), host))
            {
                return Err(StoreError::Changed("a host of the project"));
            }
            claim_resources(conn, &after)?;
            withhold_until_reported(conn, &after)?;
            put_lineage(conn, id, &import.record.lineage)?;
            audit::record(
                db,
                &AuditEntry::system(import.at, "project.import", format!("project/{}", after.project.name)),
            )
        })
        .await
    }
}

fn content(conn: &Connection, id: &str) -> Result<Content, StoreError> {
    let read = |table: &tables::Table| Ok((table.name.to_owned(), table.read(conn, id)?));
    let blobs = format!("FROM project_source_blob WHERE source_id = (SELECT s.id {CURRENT})");
    Ok(Content {
        tables: TABLES.iter().map(read).collect::<Result<_, StoreError>>()?,
        source: tables::select(conn, "s.project_id, s.complete, s.key_id, s.ciphertext", CURRENT, id)?,
        source_blobs: tables::select(conn, "sha256", &blobs, id)?,
    })
}

fn put_lineage(conn: &Connection, id: &str, lineage: &Lineage) -> Result<(), StoreError> {
    let sql = "INSERT INTO project_record (project_id, lineage) VALUES (?1, ?2)
               ON CONFLICT (project_id) DO UPDATE SET lineage = excluded.lineage";
    conn.execute(sql, (id, json::encode(lineage, "lineage")?))?;
    Ok(())
}

fn replace(conn: &Connection, id: &str, old: &Content, new: &Content) -> Result<(), StoreError> {
    // A record has no removed services, and may have brought one of them back.
    conn.execute("DELETE FROM service WHERE project_id = ?1 AND removed_at IS NOT NULL", [id])?;
    for table in &TABLES {
        // A record that is older than a table says nothing about it.
        if let Some(rows) = new.tables.get(table.name) {
            table.write(conn, id, rows)?;
        }
    }
    for row in new.source.iter().filter(|_| new.source != old.source) {
        let sql = "INSERT INTO project_source (project_id, complete, key_id, ciphertext)
                   VALUES (?1, ?2, ?3, ?4) RETURNING id";
        let source = Cell::Integer(conn.query_row(sql, params_from_iter(row), |row| row.get(0))?);
        for blob in new.source_blobs.iter().flatten() {
            conn.execute(
                "INSERT INTO project_source_blob (source_id, sha256) VALUES (?1, ?2)",
                [&source, blob],
            )?;
        }
    }
    for sql in [
        "UPDATE project SET version = version + 1 WHERE id = ?1",
        "UPDATE replica SET phase_since = created_at WHERE project_id = ?1 AND phase_since = 0",
        // These describe the project as it was.
        "UPDATE deployment SET watch_until = NULL, dismissed = 1 WHERE project_id = ?1",
        "DELETE FROM sent_project WHERE project_id = ?1",
        "DELETE FROM confirmed_effect WHERE project_id = ?1",
    ] {
        conn.execute(sql, [id])?;
    }
    Ok(())
}

fn replicas_on(project: Option<&ProjectSnapshot>, host: &HostId) -> BTreeSet<ReplicaId> {
    let replicas = project.into_iter().flat_map(|project| &project.replicas);
    replicas.filter(|replica| replica.host_id == *host).map(|replica| replica.id.clone()).collect()
}

/// Claims the project's subnets, its domains, and those of its uploads that the server still has.
fn claim_resources(conn: &Connection, project: &ProjectSnapshot) -> Result<(), StoreError> {
    let id = &project.project.id;
    let sql = "SELECT 1 FROM network_place a JOIN network_place b ON b.host_id = a.host_id AND b.id <> a.id
               AND (b.subnet = a.subnet OR b.mesh_alias = a.mesh_alias) WHERE a.project_id = ?1";
    if conn.prepare_cached(sql)?.exists([id.as_str()])? {
        return Err(StoreError::Exists("a network with its subnet"));
    }
    project.releases.values().try_for_each(|release| crate::sent::keep_uploads(conn, release))?;
    let sql = "SELECT 1 FROM manual_domain m JOIN service s ON s.id = m.service_id WHERE s.project_id = ?1";
    let has_domains = project.releases.values().any(|release| !release.spec.domains.is_empty())
        || conn.prepare_cached(sql)?.exists([id.as_str()])?;
    crate::ingress::claim(conn, id, has_domains)
}

/// A held host may have moved on from the record too, so it is sent only the replicas that it reports.
fn withhold_until_reported(conn: &Connection, project: &ProjectSnapshot) -> Result<(), StoreError> {
    for host in project.hosts() {
        let mut select = conn.prepare_cached("SELECT replicas FROM host_hold WHERE host_id = ?1")?;
        let held = json::first(&mut select, [host.as_str()], |row| json::read(row, 0, "host hold"))?;
        let all = &held.unwrap_or_else(BTreeSet::new) | &replicas_on(Some(project), host);
        conn.execute(
            "UPDATE host_hold SET replicas = ?2 WHERE host_id = ?1",
            (host.as_str(), json::encode(&all, "host hold")?),
        )?;
    }
    Ok(())
}
