//! Projects in the trash. One keeps its rows, with its services and their releases. Once it has no containers and
//! volumes left, it is hidden under another name, and gives up what a new project of its name could collide with.

use std::collections::BTreeSet;

use host_proto::desired::Domain;
use host_proto::id::{ProjectId, ReleaseId, ServiceId};
use hosting_model::hosting::{Adoption, ProjectSnapshot};
use hosting_model::service::VolumeName;
use model::RunningTime;
use serde::{Deserialize, Serialize};
use store::error::StoreError;
use store::sql::{Connection, Row};

use super::{Deletion, Entry, Item, get, insert, take};
use crate::{Store, adoption, json};

/// The condition for a project that is not hidden. Users cannot put a colon into a name.
pub(crate) const LIVE: &str = "name NOT LIKE '%:%'";

pub(crate) fn is_hidden(name: &str) -> bool {
    name.contains(':')
}

/// What a project needs to return, besides its own rows.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TrashedProject {
    /// The release that each service ran.
    pub releases: Vec<(ServiceId, ReleaseId)>,
    /// The names of the volumes that it had.
    pub volumes: BTreeSet<VolumeName>,
    /// The manual domains of a hidden project.
    pub domains: Vec<(ServiceId, Domain)>,
    /// The adoption of a hidden project.
    pub adoption: Option<Adoption>,
    schedules: Vec<Schedule>,
}

/// A row of `backup_schedule`.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Schedule {
    id: String,
    document: String,
    /// Who set it, and the account that answers for it.
    owner: Option<(String, Option<i64>)>,
}

impl Store {
    /// Loads a project that is in the trash, under its own name.
    pub async fn trashed_project(&self, entry: &Entry) -> Result<Option<ProjectSnapshot>, StoreError> {
        let (id, vault) = (entry.id.clone(), self.vault());
        let load =
            self.read_snapshot(move |reader| crate::projects::load_snapshot(&reader.conn, &id, Some(&vault)));
        let mut snapshot = load.await?;
        snapshot.iter_mut().for_each(|snapshot| snapshot.project.name.clone_from(&entry.project));
        Ok(snapshot)
    }
}

/// Adds or replaces a project's entry.
pub(crate) fn trash_project(
    conn: &Connection,
    id: &ProjectId,
    project: &TrashedProject,
    deletion: &Deletion,
    now: RunningTime,
) -> Result<(), StoreError> {
    let name: String =
        conn.query_row("SELECT name FROM project WHERE id = ?1", [id.as_str()], |row| row.get(0))?;
    let entry =
        Entry::new(id.as_str(), &name, Item::Project(Box::new(project.clone())), deletion.clone(), now);
    conn.execute("DELETE FROM trash WHERE id = ?1", [id.as_str()])?;
    insert(conn, &Entry { project_id: Some(id.clone()), ..entry })
}

/// Drops the entry of a project that runs again, because it was deployed or its removal was aborted.
pub(crate) fn drop_if_running(conn: &Connection, deployment: i64) -> Result<(), StoreError> {
    let sql = "DELETE FROM trash WHERE id IN (SELECT s.project_id FROM deployment d
               JOIN service s ON s.project_id = d.project_id WHERE d.id = ?1 AND s.current IS NOT NULL)";
    conn.prepare_cached(sql)?.execute([deployment])?;
    Ok(())
}

/// Deletes a project that has no containers and volumes, or hides it if the trash holds it or a volume of it.
pub(crate) fn remove_project(
    conn: &Connection,
    id: &ProjectId,
    by: &str,
    now: RunningTime,
) -> Result<(), StoreError> {
    let key = id.as_str();
    if !conn.prepare_cached("SELECT 1 FROM trash WHERE project_id = ?1 AND purging = 0")?.exists([key])? {
        conn.execute("DELETE FROM project WHERE id = ?1", [key])?;
        return Ok(());
    }
    if get(conn, key)?.is_none() {
        trash_project(conn, id, &TrashedProject::default(), &Deletion::new(by, "removed"), now)?;
    }
    let mut entry = get(conn, key)?.ok_or(StoreError::Missing("project"))?;
    let Item::Project(project) = &mut entry.item else { return Err(StoreError::Corrupt("trash entry")) };
    let sql = format!(
        "UPDATE project SET name = ?2, version = version + 1 WHERE id = ?1 AND {LIVE}
         AND id NOT IN (SELECT project_id FROM deployment WHERE finished_at IS NULL)"
    );
    if conn.execute(&sql, (key, format!("{}:trash-{key}", entry.project)))? == 0 {
        return Err(StoreError::Changed("project"));
    }
    let sql = "DELETE FROM manual_domain WHERE service_id IN (SELECT id FROM service WHERE project_id = ?1)
               RETURNING service_id, spec";
    let domain = |row: &Row<'_>| Ok((json::parsed(row, 0, "service id")?, json::read(row, 1, "domain")?));
    project.domains = json::rows(&mut conn.prepare_cached(sql)?, [key], domain)?;
    project.schedules = take_schedules(conn, &entry.project)?;
    project.adoption = adoption::get(conn, key)?;
    adoption::put(conn, id, None)?;
    conn.execute("DELETE FROM network_place WHERE project_id = ?1", [key])?;
    conn.execute(
        "UPDATE trash SET document = ?2 WHERE id = ?1",
        (key, json::encode(&entry, "trash entry")?),
    )?;
    Ok(())
}

fn take_schedules(conn: &Connection, project: &str) -> Result<Vec<Schedule>, StoreError> {
    let sql = "SELECT s.id, s.document, o.created_by, o.account_id FROM backup_schedule s
               LEFT JOIN ownership o ON o.kind = 'backup-schedule' AND o.name = s.id WHERE s.project = ?1";
    let row = |row: &Row<'_>| {
        let (author, account): (Option<String>, Option<i64>) = (row.get(2)?, row.get(3)?);
        Ok(Schedule { id: row.get(0)?, document: row.get(1)?, owner: author.map(|author| (author, account)) })
    };
    let schedules = json::rows(&mut conn.prepare_cached(sql)?, [project], row)?;
    for schedule in &schedules {
        conn.execute("DELETE FROM ownership WHERE kind = 'backup-schedule' AND name = ?1", [&schedule.id])?;
        conn.execute("DELETE FROM backup_schedule WHERE id = ?1", [&schedule.id])?;
    }
    Ok(schedules)
}

/// Takes a project out of the trash, with its schedules and these of its manual domains.
pub(crate) fn restore_project(
    conn: &Connection,
    id: &ProjectId,
    domains: &[(ServiceId, Domain)],
) -> Result<(), StoreError> {
    let key = id.as_str();
    let Some(Entry { project: name, item: Item::Project(project), .. }) = get(conn, key)? else {
        return Err(StoreError::Changed("the trash"));
    };
    if conn.prepare_cached("SELECT 1 FROM project WHERE name = ?2 AND id <> ?1")?.exists((key, &name))? {
        return Err(StoreError::Exists("another project with this name"));
    }
    take(conn, key)?;
    conn.execute("UPDATE project SET name = ?2 WHERE id = ?1", (key, &name))?;
    for (service, domain) in domains {
        let row = (&domain.name, &domain.path, service.as_str(), json::encode(domain, "domain")?);
        conn.execute("INSERT INTO manual_domain VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO NOTHING", row)?;
    }
    // A project that had this name meanwhile may have left schedules behind.
    if !project.schedules.is_empty() {
        take_schedules(conn, &name)?;
    }
    for Schedule { id, document, owner } in &project.schedules {
        conn.execute("INSERT INTO backup_schedule VALUES (?1, ?2, ?3, ?4)", (id, &name, false, document))?;
        let Some((author, account)) = owner else { continue };
        conn.execute(
            "INSERT INTO ownership (kind, name, created_by, account_id)
             VALUES ('backup-schedule', ?1, ?2, (SELECT id FROM account WHERE id = ?3)) ON CONFLICT DO NOTHING",
            (id, author, *account),
        )?;
    }
    Ok(())
}

/// Deletes a project's entry, and the project if it is hidden.
pub(super) fn purge(conn: &Connection, id: &str) -> Result<(), StoreError> {
    conn.execute("DELETE FROM trash WHERE id = ?1", [id])?;
    conn.execute(&format!("DELETE FROM project WHERE id = ?1 AND NOT ({LIVE})"), [id])?;
    Ok(())
}
