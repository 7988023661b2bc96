//! Starts a deployment: writes the project, its services, their new releases and the deployment items in one
//! transaction. It supersedes any deployment in progress.

use std::collections::BTreeMap;

use host_proto::id::{ProjectId, ServiceId};
use hosting_model::hosting::{
    DataSteps, Deployment, DeploymentFailure, DeploymentId, DeploymentItem, DeploymentState, ItemOutcome,
    Project, Release, Service,
};
use model::RunningTime;
use serde::{Deserialize, Serialize};
use serde_json::json;
use store::audit;
use store::audit::AuditEntry;
use store::error::StoreError;
use store::value::signed;
use store::vault::Vault;
use store::version::Expected;
use store::writer::{Db, Durability};

use super::json;
use super::project_sources::{self, NewSource};
use crate::Store;

/// What a deployment's plan said. It is stored unsealed, so it has no values of variables or secrets.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct PlanRecord {
    /// The changes of each service, by name.
    pub services: BTreeMap<String, Vec<String>>,
    /// The whole plan, line by line.
    pub text: Vec<String>,
}

/// A deployment to start.
#[derive(Debug, Clone)]
pub struct NewDeployment {
    /// The project's new state; created if it does not exist.
    pub project: Project,
    /// What it was deployed from; `None` for a deployment without files.
    pub source: Option<NewSource>,
    /// The project version that the plan is based on.
    pub expected: Expected,
    /// Services to create.
    pub services: Vec<Service>,
    /// Releases to create; the store assigns their numbers.
    pub releases: Vec<Release>,
    /// Additional writes, for an adoption.
    pub writes: Vec<super::steps::ProjectWrite>,
    /// The release change of each service.
    pub items: Vec<DeploymentItem>,
    pub data: DataSteps,
    pub plan: Option<PlanRecord>,
    pub created_by: String,
    pub message: String,
    pub created_at: RunningTime,
}

impl Store {
    /// Starts a deployment and records `entry`. Durable.
    pub async fn begin_deployment(
        &self,
        new: NewDeployment,
        entry: AuditEntry,
    ) -> Result<Deployment, StoreError> {
        let vault = self.vault();
        self.write(Durability::Durable, 4, move |db| begin(db, &vault, &new, &entry)).await
    }

    /// `None` for a deployment from before schema 65.
    pub async fn deployment_plan(&self, id: DeploymentId) -> Result<Option<PlanRecord>, StoreError> {
        self.read(move |reader| {
            let sql = "SELECT plan FROM deployment WHERE id = ?1 AND plan IS NOT NULL";
            json::first(&mut reader.conn.prepare_cached(sql)?, [id.0], |row| json::read(row, 0, "plan"))
        })
        .await
    }

    /// Rolls back a running deployment and records `entry`. Durable.
    pub async fn abort_deployment(
        &self,
        id: DeploymentId,
        reason: String,
        entry: AuditEntry,
    ) -> Result<bool, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let changed = db.conn.execute(
                "UPDATE deployment SET state = 'rolling back', stage = 'rolling back', failure = ?2, aborted = 1
                 WHERE id = ?1 AND state = 'running'",
                (id.0, json::encode(&DeploymentFailure::of_project(&reason), "deployment failure")?),
            )?;
            if changed > 0 {
                audit::record(db, &entry)?;
            }
            Ok(changed > 0)
        })
        .await
    }

    /// Removes a project that has no replicas or volumes left, and records `entry`. Its records are deleted unless the
    /// trash needs them. Hosts remove their resources separately. Durable.
    pub async fn remove_project(&self, id: ProjectId, entry: AuditEntry) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let used: i64 = db.conn.query_row(
                "SELECT (SELECT count(*) FROM replica WHERE project_id = ?1)
                 + (SELECT count(*) FROM volume_place WHERE project_id = ?1)",
                [id.as_str()],
                |row| row.get(0),
            )?;
            if used > 0 {
                return Err(StoreError::Changed("project"));
            }
            super::trash::remove_project(db.conn, &id, &entry.actor.name, entry.at)?;
            audit::record(db, &entry)
        })
        .await
    }
}

fn begin(
    db: &mut Db<'_>,
    vault: &Vault,
    new: &NewDeployment,
    entry: &AuditEntry,
) -> Result<Deployment, StoreError> {
    put_project(db, new)?;
    for item in new.items.iter().filter(|item| item.from.is_none()) {
        super::removed_services::revive(db.conn, &item.service_id)?;
    }
    new.writes
        .iter()
        .try_for_each(|write| super::steps::apply(db, &new.project.id, write, new.created_at))?;
    for service in &new.services {
        let mut insert = db.conn.prepare_cached(
            "INSERT INTO service (id, project_id, name, created_at) VALUES (?1, ?2, ?3, ?4)
             ON CONFLICT (project_id, name) DO NOTHING",
        )?;
        let row = (service.id.as_str(), service.project_id.as_str(), &service.name, service.created_at.0);
        if insert.execute(row)? == 0 {
            return Err(StoreError::Changed("project"));
        }
    }
    for release in &new.releases {
        insert_release(db, vault, release)?;
    }
    db.conn.execute(
        "UPDATE deployment SET state = ?2, stage = 'ended', finished_at = ?3
         WHERE project_id = ?1 AND state IN ('running', 'rolling back')",
        (new.project.id.as_str(), DeploymentState::Superseded.as_str(), new.created_at.0),
    )?;
    let stage = DeploymentState::Running.first_stage(&new.data);
    let sql = "INSERT INTO deployment (project_id, state, stage, created_by, message, created_at, plan)
               VALUES (?1, 'running', ?2, ?3, ?4, ?5, ?6) RETURNING id";
    let plan = new.plan.as_ref().map(|plan| json::encode(plan, "plan")).transpose()?;
    let row =
        (new.project.id.as_str(), stage.as_str(), &new.created_by, &new.message, new.created_at.0, plan);
    let id: i64 = db.conn.prepare_cached(sql)?.query_row(row, |row| row.get(0))?;
    for (position, item) in new.items.iter().enumerate() {
        insert_item(db, id, position, item)?;
    }
    if new.data != DataSteps::default() {
        super::data_steps::put(db, DeploymentId(id), &new.data)?;
    }
    if let Some(source) = &new.source {
        project_sources::put(db, vault, &new.project.id, Some(DeploymentId(id)), source, entry)?;
    }
    super::ingress::claim(
        db.conn,
        &new.project.id,
        new.releases.iter().any(|release| !release.spec.domains.is_empty()),
    )?;
    let mut details = json!({ "deployment": id, "services": new.items.len(), "message": new.message });
    for (key, detail) in entry.after.iter().filter_map(|after| after.as_object()).flatten() {
        details[key] = detail.clone();
    }
    audit::record(db, &entry.with(None, Some(details)))?;
    super::transitions::load(db, DeploymentId(id))
}

fn put_project(db: &Db<'_>, new: &NewDeployment) -> Result<(), StoreError> {
    let found = super::projects::load_without_secrets(db.conn, new.project.id.as_str())?;
    let version = found.as_ref().map_or(0, |rows| rows.project.version);
    new.expected.check(version, "project")?;
    if let Some(snapshot) = &found {
        super::projects::persist_shared(db.conn, snapshot)?;
    }
    let project = &new.project;
    db.conn
        .prepare_cached(
            "INSERT INTO project (id, name, networks, volumes, source, created_at, version)
             VALUES (?1, ?2, ?3, ?4, '', ?5, ?6)
             ON CONFLICT (id) DO UPDATE SET networks = excluded.networks, volumes = excluded.volumes,
             version = excluded.version",
        )?
        .execute((
            project.id.as_str(),
            &project.name,
            json::encode(&project.networks, "network")?,
            json::encode(&project.volumes, "volume")?,
            project.created_at.0,
            signed(version + 1),
        ))?;
    Ok(())
}

/// A release that only stops or keeps containers may name uploads that were lost with an earlier server.
pub(crate) fn insert_release(db: &Db<'_>, vault: &Vault, release: &Release) -> Result<(), StoreError> {
    let files: Vec<(&str, &str, &str)> =
        release.files.iter().map(|((kind, name), id)| (kind.as_str(), name.as_str(), id.as_str())).collect();
    let number = next_number(db, &release.service_id)?;
    let mut spec = release.spec.clone();
    let (key_id, ciphertext) = super::sealed::seal_release(vault, &release.id, &mut spec)?;
    db.conn
        .prepare_cached(
            "INSERT INTO service_release (id, service_id, number, spec, files, container_hash, author, message,
             created_at, key_id, ciphertext) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11)",
        )?
        .execute((
            release.id.as_str(),
            release.service_id.as_str(),
            number,
            spec.to_json().map_err(|_| StoreError::Corrupt("release"))?,
            json::encode(&files, "file")?,
            &release.container_hash,
            &release.author,
            &release.message,
            release.created_at.0,
            key_id,
            ciphertext,
        ))?;
    super::sent::keep_uploads(db.conn, release)
}

fn next_number(db: &Db<'_>, service: &ServiceId) -> Result<i64, StoreError> {
    let sql = "SELECT coalesce(max(number), 0) + 1 FROM service_release WHERE service_id = ?1";
    Ok(db.conn.prepare_cached(sql)?.query_row([service.as_str()], |row| row.get(0))?)
}

fn insert_item(db: &Db<'_>, id: i64, position: usize, item: &DeploymentItem) -> Result<(), StoreError> {
    let (outcome, reason) = super::steps::outcome(&item.outcome);
    debug_assert_eq!(item.outcome, ItemOutcome::Waiting);
    // Retention may have deleted the target of a rollback since it was planned.
    if let Some(to) = &item.to
        && !db.conn.prepare_cached("SELECT 1 FROM service_release WHERE id = ?1")?.exists([to.as_str()])?
    {
        return Err(StoreError::Changed("project"));
    }
    db.conn
        .prepare_cached(
            "INSERT INTO deployment_item (deployment_id, place, service_id, from_release, to_release, outcome, reason,
             service_name, canary, replaces) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10)",
        )?
        .execute((
            id,
            i64::try_from(position).unwrap_or(i64::MAX),
            item.service_id.as_str(),
            item.from.as_ref().map(|id| id.as_str()),
            item.to.as_ref().map(|id| id.as_str()),
            outcome,
            reason,
            &item.service_name,
            json::encode(&item.canary, "canary")?,
            item.replaces.as_ref().map(|id| id.as_str()),
        ))?;
    Ok(())
}
