//! Reads projects, releases and deployments. A project is loaded as one consistent snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use host_proto::id::{FileId, HostId, NetworkId, ProjectId, ReleaseId, ReplicaId, ServiceId};
use hosting_model::hosting::{
    Deployment, DeploymentFailure, DeploymentId, DeploymentItem, DeploymentStage, DeploymentState, FileKind,
    ItemOutcome, JobContainer, NetworkPlacement, Phase, Project, ProjectSnapshot, Release, Replica, Service,
    VolumeDocument, VolumePlacement, Watch,
};
use hosting_model::service::{NetworkSpec, ServiceSpec, SharedResources};
use model::RunningTime;
use store::error::StoreError;
use store::sql::{Connection, Row};
use store::value::{millis, optional_millis, unsigned};
use store::vault::Vault;

use super::cache::{Query, View};
use super::json;
use super::trash::{LIVE, is_hidden};
use crate::Store;

pub(super) static SNAPSHOT: Query<ProjectSnapshot> =
    Query { name: "snapshot", load: |conn, vault, id| load_snapshot(conn, id, Some(vault)) };
pub(super) static WITHOUT_SECRETS: Query<ProjectSnapshot> =
    Query { name: "snapshot without secrets", load: |conn, _, id| load_without_secrets(conn, id) };

impl Store {
    /// Every project except isolated copies and those in the trash, by name.
    pub async fn projects(&self) -> Result<Vec<Project>, StoreError> {
        self.read(|reader| {
            let sql = format!("SELECT {PROJECT} ORDER BY name");
            let all = json::rows(&mut reader.conn.prepare_cached(&sql)?, [], project)?;
            Ok(all.into_iter().filter(|project| !project.is_copy() && !is_hidden(&project.name)).collect())
        })
        .await
    }

    /// Returns the snapshot of a project by name or ID.
    pub async fn project(&self, key: impl Into<String>) -> Result<Option<ProjectSnapshot>, StoreError> {
        let key = key.into();
        let found = self.read_cached(move |view| {
            if let Some(snapshot) = view.peek(&SNAPSHOT, &key) {
                return Ok(Some(snapshot));
            }
            let mut select = view.conn.prepare_cached("SELECT id FROM project WHERE id = ?1 OR name = ?1")?;
            let id = json::first(&mut select, [&key], |row| Ok(row.get::<_, String>(0)?))?;
            id.map_or(Ok(None), |id| view.get(&SNAPSHOT, &id))
        });
        Ok(found.await?.filter(|snapshot| !is_hidden(&snapshot.project.name)).map(Arc::unwrap_or_clone))
    }

    /// Returns those of these projects that exist and are not in the trash, without copying them.
    pub async fn shared_projects(
        &self,
        ids: Vec<ProjectId>,
    ) -> Result<Vec<Arc<ProjectSnapshot>>, StoreError> {
        let mut found = self.read_cached(move |view| snapshots(view, &ids)).await?;
        found.retain(|snapshot| !is_hidden(&snapshot.project.name));
        Ok(found)
    }

    /// Returns the projects with resources on a host.
    pub async fn projects_on(&self, host: HostId) -> Result<Vec<ProjectSnapshot>, StoreError> {
        Ok(self.shared_projects_on(host).await?.into_iter().map(Arc::unwrap_or_clone).collect())
    }

    /// Like `projects_on`, without copying them.
    pub async fn shared_projects_on(&self, host: HostId) -> Result<Vec<Arc<ProjectSnapshot>>, StoreError> {
        self.read_cached(move |view| crate::project_lists::on_host(view, &host))
            .await
            .map(Arc::unwrap_or_clone)
    }

    /// Returns the projects with containers or volumes on any host.
    pub async fn placed_projects(&self) -> Result<Vec<Arc<ProjectSnapshot>>, StoreError> {
        self.read_cached(|view| {
            let sql = "SELECT project_id FROM replica UNION SELECT project_id FROM volume_place ORDER BY 1";
            let id = |row: &Row<'_>| json::parsed(row, 0, "project id");
            snapshots(view, &json::rows(&mut view.conn.prepare_cached(sql)?, [], id)?)
        })
        .await
    }

    /// Returns the IDs of all projects, which a server reconciles at startup.
    pub async fn project_ids(&self) -> Result<Vec<ProjectId>, StoreError> {
        self.read(|reader| {
            let sql = format!("SELECT id FROM project WHERE {LIVE} ORDER BY id");
            json::rows(&mut reader.conn.prepare_cached(&sql)?, [], |row| json::parsed(row, 0, "project id"))
        })
        .await
    }

    /// The releases of a service, newest first.
    pub async fn releases(&self, service: ServiceId, limit: u32) -> Result<Vec<Release>, StoreError> {
        let vault = self.vault();
        self.read_snapshot(move |reader| {
            let sql = format!(
                "SELECT {RELEASE} FROM service_release WHERE service_id = ?1 ORDER BY number DESC LIMIT ?2"
            );
            let mut found =
                json::rows(&mut reader.conn.prepare_cached(&sql)?, (service.as_str(), limit), |row| {
                    release(row, Some(&vault))
                })?;
            if found.iter().any(|release| release.spec.shared.is_unknown()) {
                let sql = "SELECT project_id FROM service WHERE id = ?1";
                let row = |row: &Row<'_>| Ok(row.get::<_, String>(0)?);
                let project = json::first(&mut reader.conn.prepare_cached(sql)?, [service.as_str()], row)?;
                let snapshot =
                    project.map(|id| load_without_secrets(&reader.conn, &id)).transpose()?.flatten();
                if let Some(ProjectSnapshot { project, networks, volumes, .. }) = snapshot {
                    found
                        .iter_mut()
                        .for_each(|release| backfill_shared(release, &project, &networks, &volumes));
                }
            }
            Ok(found)
        })
        .await
    }

    /// The releases with these IDs that still exist, without their sealed values.
    pub async fn releases_without_secrets(&self, ids: Vec<ReleaseId>) -> Result<Vec<Release>, StoreError> {
        self.read_snapshot(move |reader| {
            let sql = format!("SELECT {RELEASE} FROM service_release WHERE id = ?1");
            let (mut statement, mut found) = (reader.conn.prepare_cached(&sql)?, Vec::new());
            for id in &ids {
                found.extend(json::first(&mut statement, [id.as_str()], |row| release(row, None))?);
            }
            Ok(found)
        })
        .await
    }

    /// Returns a release with its secrets.
    pub async fn release(&self, id: ReleaseId) -> Result<Option<Release>, StoreError> {
        let vault = self.vault();
        self.read_snapshot(move |reader| {
            let mut statement = reader
                .conn
                .prepare_cached(&format!("SELECT {RELEASE} FROM service_release WHERE id = ?1"))?;
            json::first(&mut statement, [id.as_str()], |row| release(row, Some(&vault)))
        })
        .await
    }

    /// Returns the releases of a service that were deployed successfully.
    pub async fn successful_releases(&self, service: ServiceId) -> Result<BTreeSet<ReleaseId>, StoreError> {
        self.read_snapshot(move |reader| {
            let sql = "SELECT DISTINCT i.to_release FROM deployment_item i JOIN deployment d ON d.id = i.deployment_id
                       WHERE i.service_id = ?1 AND d.state = 'done' AND i.to_release IS NOT NULL";
            let mut statement = reader.conn.prepare_cached(sql)?;
            let ids = json::rows(&mut statement, [service.as_str()], |row| json::parsed(row, 0, "release id"))?;
            Ok(ids.into_iter().collect())
        })
        .await
    }

    /// Returns the releases of a service that a rollback of its project has replaced.
    pub async fn undone_releases(&self, service: ServiceId) -> Result<BTreeSet<ReleaseId>, StoreError> {
        self.read_snapshot(move |reader| {
            let sql =
                "SELECT i.from_release FROM deployment_item i JOIN deployment d ON d.id = i.deployment_id
                       WHERE i.service_id = ?1 AND d.state = 'done' AND i.from_release <> i.to_release
                       AND json_extract(d.data, '$.undoes') IS NOT NULL
                       AND NOT EXISTS (SELECT 1 FROM deployment_item l
                           WHERE l.to_release = i.from_release AND l.deployment_id > d.id)";
            let mut statement = reader.conn.prepare_cached(sql)?;
            let ids =
                json::rows(&mut statement, [service.as_str()], |row| json::parsed(row, 0, "release id"))?;
            Ok(ids.into_iter().collect())
        })
        .await
    }

    /// Maps each release of a service to the one it replaced when first deployed. Releases that replaced none are
    /// omitted.
    pub async fn replaced_releases(
        &self,
        service: ServiceId,
    ) -> Result<BTreeMap<ReleaseId, ReleaseId>, StoreError> {
        self.read_snapshot(move |reader| {
            let sql = "SELECT to_release, from_release FROM deployment_item
                       WHERE service_id = ?1 AND to_release IS NOT NULL ORDER BY deployment_id DESC";
            let row = |row: &Row<'_>| {
                let to: ReleaseId = json::parsed(row, 0, "release id")?;
                Ok((to, json::parsed_optional::<ReleaseId>(row, 1, "release id")?))
            };
            let pairs = json::rows(&mut reader.conn.prepare_cached(sql)?, [service.as_str()], row)?;
            // A release's oldest deployment comes last and wins; later ones are rollbacks to it.
            let first: BTreeMap<ReleaseId, Option<ReleaseId>> = pairs.into_iter().collect();
            Ok(first.into_iter().filter_map(|(to, from)| Some((to, from?))).collect())
        })
        .await
    }

    /// Returns the deployments of one or all projects with an ID below `before`, newest first.
    pub async fn deployments(
        &self,
        project: Option<ProjectId>,
        before: i64,
        limit: u32,
    ) -> Result<Vec<Deployment>, StoreError> {
        self.deployments_in(None, project, before, limit).await
    }

    /// Like `deployments`, within a scope.
    pub async fn deployments_in(
        &self,
        scope: Option<&model::Scope>,
        project: Option<ProjectId>,
        before: i64,
        limit: u32,
    ) -> Result<Vec<Deployment>, StoreError> {
        let in_scope = scope.map(|scope| store::sql::scopes::name_condition("p.name", "", &scope.projects));
        // The deployments of an isolated copy are listed only for that copy.
        let original =
            project.is_none().then(|| format!("p.id NOT IN ({}) AND p.{LIVE}", super::copies::COPY_IDS));
        let in_scope = (in_scope.into_iter().chain(original))
            .reduce(|one, other| format!("({one}) AND {other}"))
            .map(|condition| format!("AND project_id IN (SELECT p.id FROM project p WHERE {condition})"))
            .unwrap_or_default();
        self.read_snapshot(move |reader| {
            let sql = format!(
                "SELECT {DEPLOYMENT} FROM deployment WHERE (project_id = ?1 OR ?1 IS NULL) AND id < ?2 {in_scope}
                 ORDER BY id DESC LIMIT ?3"
            );
            let key = project.as_ref().map(ProjectId::as_str);
            let found = json::rows(&mut reader.conn.prepare_cached(&sql)?, (key, before, limit), deployment)?;
            found.into_iter().map(|deployment| with_items(&reader.conn, deployment)).collect()
        })
        .await
    }

    /// Returns a project's finished deployments whose watch ends after `after`, newest first, and their releases. Those
    /// that are done are left out once no replica runs a container that they introduced.
    pub async fn watched_deployments(
        &self,
        project: ProjectId,
        after: RunningTime,
    ) -> Result<(Vec<Deployment>, Vec<Release>), StoreError> {
        let vault = self.vault();
        self.read_snapshot(move |reader| {
            let conn = &reader.conn;
            // CROSS JOIN makes SQLite begin with the replicas, not with the project's history.
            let sql = format!(
                "SELECT {DEPLOYMENT} FROM deployment WHERE watch_until > ?2 AND id IN (
                     SELECT id FROM deployment WHERE project_id = ?1 AND state = 'failed'
                     UNION SELECT i.deployment_id FROM service_release l CROSS JOIN service_release t
                     CROSS JOIN deployment_item i
                     WHERE l.id IN (SELECT release_id FROM replica WHERE project_id = ?1)
                         AND t.service_id = l.service_id AND t.container_hash = l.container_hash
                         AND i.to_release = t.id AND (i.from_release IS NULL OR i.from_release <> i.to_release))"
            );
            let mut found =
                json::rows(&mut conn.prepare_cached(&sql)?, (project.as_str(), after.0), deployment)?;
            found.sort_by_key(|deployment| std::cmp::Reverse(deployment.id));
            let found = found.into_iter().map(|deployment| with_items(conn, deployment)).collect::<Result<Vec<_>, _>>()?;
            let items = found.iter().flat_map(|deployment| &deployment.items);
            let ids: BTreeSet<_> = items.flat_map(|item| item.from.iter().chain(&item.to)).collect();
            let sql = format!("SELECT {RELEASE} FROM service_release WHERE id = ?1");
            let mut releases = Vec::new();
            for id in ids {
                let mut select = conn.prepare_cached(&sql)?;
                releases.extend(json::first(&mut select, [id.as_str()], |row| release(row, Some(&vault)))?);
            }
            Ok((found, releases))
        })
        .await
    }

    pub async fn deployment(&self, id: DeploymentId) -> Result<Option<Deployment>, StoreError> {
        self.read_snapshot(move |reader| deployment_by_id(&reader.conn, id)).await
    }
}

pub(super) fn deployment_by_id(
    conn: &Connection,
    id: DeploymentId,
) -> Result<Option<Deployment>, StoreError> {
    let sql = format!("SELECT {DEPLOYMENT} FROM deployment WHERE id = ?1");
    let found = json::first(&mut conn.prepare_cached(&sql)?, [id.0], deployment)?;
    found.map(|deployment| with_items(conn, deployment)).transpose()
}

/// The columns and tables that [`project`] reads.
pub(super) const PROJECT: &str =
    "id, name, networks, volumes, created_at, version, kind, production, password_hash, exemption,
    has_unlocked_data FROM project LEFT JOIN project_kind ON project_id = id";
const RELEASE: &str =
    "id, service_id, number, spec, files, container_hash, author, message, created_at, key_id, ciphertext";
const DEPLOYMENT: &str = "id, project_id, state, reason, created_by, message, created_at, finished_at, watch_until, excused, data, aborted, baselines, stage, failure";
const REPLICA: &str =
    "id, service_id, release_id, host_id, number, phase, phase_since, addresses, created_at, report,
    reported_since, history";

fn snapshots(view: &View<'_>, ids: &[ProjectId]) -> Result<Vec<Arc<ProjectSnapshot>>, StoreError> {
    ids.iter().filter_map(|id| view.get(&SNAPSHOT, id.as_str()).transpose()).collect()
}

/// Loads a project without its releases' sealed parts: environment, commands, labels, health check and jobs.
pub(super) fn load_without_secrets(
    conn: &Connection,
    key: &str,
) -> Result<Option<ProjectSnapshot>, StoreError> {
    load_snapshot(conn, key, None)
}

pub(super) fn load_snapshot(
    conn: &Connection,
    key: &str,
    vault: Option<&Vault>,
) -> Result<Option<ProjectSnapshot>, StoreError> {
    let sql = format!("SELECT {PROJECT} WHERE id = ?1 OR name = ?1");
    let Some(project) = json::first(&mut conn.prepare_cached(&sql)?, [key], project)? else {
        return Ok(None);
    };
    let id = project.id.as_str();
    let sql = "SELECT id, project_id, name, current, created_at FROM service
               WHERE project_id = ?1 AND removed_at IS NULL ORDER BY name";
    let services = json::rows(&mut conn.prepare_cached(sql)?, [id], service)?;
    let sql = format!("SELECT {REPLICA}, job FROM replica WHERE project_id = ?1 ORDER BY id");
    let (mut replicas, mut jobs) = (Vec::new(), Vec::new());
    let row = |row: &Row<'_>| Ok((replica(row)?, json::read_optional(row, 12, "job")?));
    for (replica, job) in json::rows(&mut conn.prepare_cached(&sql)?, [id], row)? {
        match job {
            Some((task_id, command)) => jobs.push(JobContainer { task_id, command, replica }),
            None => replicas.push(replica),
        }
    }
    let sql =
        "SELECT id, project_id, host_id, spec, subnet FROM network_place WHERE project_id = ?1 ORDER BY id";
    let networks = json::rows(&mut conn.prepare_cached(sql)?, [id], network)?;
    let sql = "SELECT id, project_id, host_id, spec, doomed, created_at FROM volume_place WHERE project_id = ?1 ORDER BY id";
    let volumes = json::rows(&mut conn.prepare_cached(sql)?, [id], volume)?;
    let sql = format!(
        "SELECT {DEPLOYMENT} FROM deployment INDEXED BY deployment_by_state WHERE project_id = ?1
         AND state IN ('running', 'rolling back') ORDER BY id DESC LIMIT 1"
    );
    let deployment = json::first(&mut conn.prepare_cached(&sql)?, [id], deployment)?;
    let deployment = deployment.map(|deployment| with_items(conn, deployment)).transpose()?;
    let mut referenced: BTreeSet<&ReleaseId> =
        services.iter().filter_map(|service| service.current.as_ref()).collect();
    referenced.extend(
        replicas.iter().chain(jobs.iter().map(|job| &job.replica)).map(|replica| &replica.release_id),
    );
    let items = deployment.iter().flat_map(|deployment| &deployment.items);
    referenced.extend(items.flat_map(|item| item.from.iter().chain(&item.to)));
    let sql = format!("SELECT {RELEASE} FROM service_release WHERE id = ?1");
    let mut statement = conn.prepare_cached(&sql)?;
    let mut releases = BTreeMap::new();
    for id in referenced {
        if let Some(mut release) = json::first(&mut statement, [id.as_str()], |row| release(row, vault))? {
            backfill_shared(&mut release, &project, &networks, &volumes);
            releases.insert(id.clone(), release);
        }
    }
    let adoption = super::adoption::get(conn, id)?;
    Ok(Some(ProjectSnapshot {
        project,
        services,
        releases,
        replicas,
        jobs,
        networks,
        volumes,
        deployment,
        adoption,
    }))
}

/// Fills in the network and volume definitions of a legacy release, from its project or else from existing placements.
/// If a network has several placements, the internal one wins.
fn backfill_shared(
    release: &mut Release,
    project: &Project,
    networks: &[NetworkPlacement],
    volumes: &[VolumePlacement],
) {
    let ServiceSpec { shared, container, .. } = &mut release.spec;
    if !shared.is_unknown() {
        return;
    }
    let mut placed_specs: Vec<NetworkSpec> = networks.iter().map(|network| network.spec.clone()).collect();
    placed_specs.sort_by_key(|network| !network.internal);
    let networks: Vec<NetworkSpec> = project.networks.iter().cloned().chain(placed_specs).collect();
    let volumes = project.volumes.iter().chain(volumes.iter().map(|volume| &volume.spec)).cloned();
    *shared = SharedResources::of(container, &networks, &volumes.collect::<Vec<_>>());
}

/// Persists the backfilled definitions of a project's referenced releases, before the project's own definitions change.
pub(super) fn persist_shared(conn: &Connection, snapshot: &ProjectSnapshot) -> Result<(), StoreError> {
    let sql = "UPDATE service_release SET spec = ?2 WHERE id = ?1 AND json_extract(spec, '$.shared') IS NULL";
    let mut update = conn.prepare_cached(sql)?;
    for release in snapshot.releases.values() {
        let spec = release.spec.to_json().map_err(|_| StoreError::Corrupt("release"))?;
        update.execute((release.id.as_str(), spec))?;
    }
    Ok(())
}

fn with_items(conn: &Connection, mut deployment: Deployment) -> Result<Deployment, StoreError> {
    let sql = "SELECT service_id, from_release, to_release, outcome, reason, service_name, canary, replaces
               FROM deployment_item WHERE deployment_id = ?1 ORDER BY place";
    deployment.items = json::rows(&mut conn.prepare_cached(sql)?, [deployment.id.0], item)?;
    Ok(deployment)
}

pub(super) fn project(row: &Row<'_>) -> Result<Project, StoreError> {
    Ok(Project {
        id: json::parsed(row, 0, "project id")?,
        name: row.get(1)?,
        networks: json::read(row, 2, "network")?,
        volumes: json::read(row, 3, "volume")?,
        created_at: millis(row, 4)?,
        version: unsigned(row.get(5)?),
        classification: super::kinds::read(row, 6)?,
    })
}

pub(super) fn service(row: &Row<'_>) -> Result<Service, StoreError> {
    Ok(Service {
        id: json::parsed(row, 0, "service id")?,
        project_id: json::parsed(row, 1, "project id")?,
        name: row.get(2)?,
        current: json::parsed_optional(row, 3, "release id")?,
        created_at: millis(row, 4)?,
    })
}

pub(super) fn spec(row: &Row<'_>, column: usize) -> Result<ServiceSpec, StoreError> {
    let text: String = row.get(column)?;
    ServiceSpec::from_json(&text).map_err(|_| StoreError::Corrupt("release"))
}

fn release(row: &Row<'_>, vault: Option<&Vault>) -> Result<Release, StoreError> {
    let files: Vec<(String, String, FileId)> = json::read(row, 4, "file")?;
    let mut named = BTreeMap::new();
    for (kind, name, id) in files {
        named.insert((FileKind::of(&kind).ok_or(StoreError::Corrupt("file"))?, name), id);
    }
    let (id, mut spec) = (json::parsed(row, 0, "release id")?, spec(row, 3)?);
    if let Some(vault) = vault {
        super::sealed::open_release(vault, &id, &mut spec, row, 9)?;
    }
    Ok(Release {
        id,
        service_id: json::parsed(row, 1, "service id")?,
        number: row.get(2)?,
        spec,
        files: named,
        container_hash: row.get(5)?,
        author: row.get(6)?,
        message: row.get(7)?,
        created_at: millis(row, 8)?,
    })
}

fn replica(row: &Row<'_>) -> Result<Replica, StoreError> {
    let phase: String = row.get(5)?;
    let addresses: Vec<(NetworkId, std::net::Ipv4Addr)> = json::read(row, 7, "address")?;
    let address = |(network_id, ip)| hosting_model::hosting::Address { network_id, ip };
    Ok(Replica {
        id: json::parsed::<ReplicaId>(row, 0, "replica id")?,
        service_id: json::parsed(row, 1, "service id")?,
        release_id: json::parsed(row, 2, "release id")?,
        host_id: json::parsed(row, 3, "host id")?,
        number: row.get(4)?,
        phase: Phase::of(&phase).ok_or(StoreError::Corrupt("replica phase"))?,
        phase_since: millis(row, 6)?,
        addresses: addresses.into_iter().map(address).collect(),
        created_at: millis(row, 8)?,
        report: json::read_optional(row, 9, "replica report")?,
        reported_since: optional_millis(row, 10)?,
        history: json::read_optional(row, 11, "replica history")?.unwrap_or_default(),
    })
}

pub(super) fn network(row: &Row<'_>) -> Result<NetworkPlacement, StoreError> {
    Ok(NetworkPlacement {
        id: json::parsed(row, 0, "network id")?,
        project_id: json::parsed(row, 1, "project id")?,
        host_id: json::parsed(row, 2, "host id")?,
        spec: json::read(row, 3, "network")?,
        subnet: json::parsed(row, 4, "subnet")?,
    })
}

pub(super) fn volume(row: &Row<'_>) -> Result<VolumePlacement, StoreError> {
    let VolumeDocument { spec, state } = json::read(row, 3, "volume")?;
    Ok(VolumePlacement {
        id: json::parsed(row, 0, "volume id")?,
        project_id: json::parsed(row, 1, "project id")?,
        host_id: json::parsed(row, 2, "host id")?,
        spec,
        state,
        pending_deletion: row.get(4)?,
        created_at: millis(row, 5)?,
    })
}

fn deployment(row: &Row<'_>) -> Result<Deployment, StoreError> {
    let state: String = row.get(2)?;
    let stage: String = row.get(13)?;
    let aborted = row.get::<_, i64>(11)? != 0;
    let mut failure: Option<DeploymentFailure> = json::read_optional(row, 14, "deployment failure")?;
    // A row from before schema 63 has only text. An abort names the jobs when its rollback ends.
    if let Some(reason) = row.get::<_, Option<String>>(3)? {
        failure.get_or_insert_with(|| DeploymentFailure::of_project(&reason)).names_jobs = !aborted;
    }
    Ok(Deployment {
        id: DeploymentId(row.get(0)?),
        project_id: json::parsed(row, 1, "project id")?,
        state: DeploymentState::of(&state).ok_or(StoreError::Corrupt("deployment state"))?,
        stage: DeploymentStage::of(&stage).ok_or(StoreError::Corrupt("deployment stage"))?,
        failure,
        items: Vec::new(),
        created_by: row.get(4)?,
        message: row.get(5)?,
        created_at: millis(row, 6)?,
        finished_at: optional_millis(row, 7)?,
        aborted,
        watch: Watch {
            until: optional_millis(row, 8)?,
            baselines: json::read_optional(row, 12, "domain baselines")?.unwrap_or_default(),
            excused: json::read_optional(row, 9, "deployment watch")?.unwrap_or_default(),
        },
        data: json::read_optional(row, 10, "data steps")?.unwrap_or_default(),
    })
}

fn item(row: &Row<'_>) -> Result<DeploymentItem, StoreError> {
    let outcome: String = row.get(3)?;
    let outcome = match outcome.as_str() {
        "waiting" => ItemOutcome::Waiting,
        "done" => ItemOutcome::Done,
        "failed" => ItemOutcome::Failed(row.get::<_, Option<String>>(4)?.unwrap_or_default()),
        _ => return Err(StoreError::Corrupt("deployment outcome")),
    };
    Ok(DeploymentItem {
        service_id: json::parsed(row, 0, "service id")?,
        service_name: row.get(5)?,
        from: json::parsed_optional(row, 1, "release id")?,
        to: json::parsed_optional(row, 2, "release id")?,
        outcome,
        canary: json::read_optional(row, 6, "canary")?.unwrap_or_default(),
        replaces: json::parsed_optional(row, 7, "service id")?,
    })
}
