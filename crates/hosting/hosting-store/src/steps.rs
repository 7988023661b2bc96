//! Writes scheduler steps atomically, and stores hosts' replica reports.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use host_proto::desired::Domain;
use host_proto::id::{HostId, NetworkId, ProjectId, ReleaseId, ReplicaId, ServiceId, VolumeId};
use host_proto::report::ReplicaReport;
use hosting_model::hosting::{
    DeploymentFailure, DeploymentId, DeploymentStage, DeploymentState, Effect, ItemOutcome, NetworkPlacement,
    Phase, Replica, ReplicaHistory, VolumeDocument, VolumePlacement, Watch,
};
use model::RunningTime;
use store::audit::{AuditEntry, record};
use store::error::StoreError;
use store::version::Expected;
use store::writer::{Db, Durability};

use super::trash::{self, Deletion, TrashedProject};
use super::{json, past_replicas};
use crate::Store;

/// One change to a project.
#[derive(Debug, Clone)]
pub enum ProjectWrite {
    /// Creates or updates a network placement.
    PutNetwork(NetworkPlacement),
    /// Removes a network placement.
    RemoveNetwork(NetworkId),
    /// Creates a volume placement or updates its claims.
    PutVolume(VolumePlacement),
    /// Creates a replica.
    AddReplica(Box<Replica>),
    /// Creates the container of a job run.
    AddJob(Box<hosting_model::hosting::JobContainer>),
    /// Changes a job run.
    Task(super::tasks::TaskWrite),
    /// Advances a replica's phase.
    Phase(ReplicaId, Phase),
    /// Moves a replica to another release that has the same container.
    SetRelease(ReplicaId, ReleaseId),
    /// Pins a release to an image, by scope and digest, unless it has a pin in that scope.
    PinImage(ReleaseId, String, String),
    /// Deletes a replica's record.
    DeleteReplica(ReplicaId),
    /// Sets a service's outcome in a deployment.
    Item(DeploymentId, ServiceId, ItemOutcome),
    /// Updates a service's canary stages.
    Canary(DeploymentId, ServiceId, Vec<hosting_model::service::canary::Stage>),
    /// Sets a deployment's state and failure. It enters the first stage of that state.
    Deployment(DeploymentId, DeploymentState, Option<DeploymentFailure>),
    /// Moves a deployment to another stage of its state.
    Stage(DeploymentId, DeploymentStage),
    /// Updates a deployment's data steps.
    Data(DeploymentId, Box<hosting_model::hosting::DataSteps>),
    /// Makes a release current before its deployment is done, so that a rollback keeps it.
    SetCurrent(ServiceId, Option<ReleaseId>),
    /// Sets a deployment's watch.
    Watch(DeploymentId, Watch),
    /// Like `TrashVolume`, without an author and a reason.
    MarkVolumeForDeletion(VolumeId),
    /// Marks a volume for deletion, which puts it into the trash.
    TrashVolume(VolumeId, Deletion),
    /// Takes a marked volume out of its project. The trash purges a scratch copy at once.
    ReleaseVolume { id: VolumeId, is_scratch: bool },
    /// Takes a volume out of the trash.
    RestoreVolume(VolumePlacement),
    /// Puts the project into the trash, where `Store::remove_project` hides it.
    TrashProject(Box<TrashedProject>, Deletion),
    /// Takes the project out of the trash, with these manual domains.
    RestoreProject(Vec<(ServiceId, Domain)>),
    /// Gives a service that a rollback brings back one of its manual domains.
    RestoreDomain(ServiceId, Domain),
    /// Drops the record of a volume on a dead host. Its data is not deleted.
    AbandonVolume(VolumeId),
    /// Sets or clears the project's adoption.
    Adoption(Option<hosting_model::hosting::Adoption>),
    /// Confirms an effect of this change, which the guard would otherwise hold.
    Confirm(Effect),
}

/// A replica report with its timestamp.
#[derive(Debug, Clone)]
pub struct TimedReport {
    pub report: ReplicaReport,
    /// When the state and health last changed.
    pub since: RunningTime,
}

impl Store {
    /// Applies writes and audit entries to a project, unless its version changed. Durable.
    pub async fn write_steps(
        &self,
        project: ProjectId,
        expected: Expected,
        writes: Vec<ProjectWrite>,
        entries: Vec<AuditEntry>,
        now: RunningTime,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, writes.len(), move |db| {
            apply_all(db, &project, &expected, &writes, now)?;
            entries.iter().try_for_each(|entry| record(db, entry))
        })
        .await
    }

    /// Stores a host's replica reports and returns the affected projects. Replicas of other hosts are ignored. May be
    /// lost in a crash: hosts report again.
    pub async fn report_replicas(
        &self,
        host: HostId,
        reports: Vec<TimedReport>,
    ) -> Result<BTreeSet<ProjectId>, StoreError> {
        self.write(Durability::WriteBehind, reports.len(), move |db| {
            let mut select = db.conn.prepare_cached(
                "SELECT project_id, report, history FROM replica WHERE id = ?1 AND host_id = ?2",
            )?;
            let mut update = db.conn.prepare_cached(
                "UPDATE replica SET report = ?2, reported_since = ?3, history = ?4 WHERE id = ?1",
            )?;
            let stored = |row: &store::sql::Row<'_>| {
                let project: ProjectId = json::parsed(row, 0, "project id")?;
                let report: Option<ReplicaReport> = json::read_optional(row, 1, "replica report")?;
                let history: Option<ReplicaHistory> = json::read_optional(row, 2, "replica history")?;
                Ok((project, report, history.unwrap_or_default()))
            };
            let mut projects = BTreeSet::new();
            for TimedReport { report, since } in &reports {
                let id = report.replica_id.as_str();
                let Some((project, previous, mut history)) =
                    json::first(&mut select, (id, host.as_str()), stored)?
                else {
                    continue;
                };
                history.record(previous.as_ref(), report, *since);
                crate::usage_marks::record(db.conn, previous.as_ref(), report, *since)?;
                let history = json::encode(&history, "replica history")?;
                update.execute((id, json::encode(report, "replica report")?, since.0, history))?;
                projects.insert(project);
            }
            Ok(projects)
        })
        .await
    }

    /// Deletes the records of replicas whose containers a host has removed as requested. Returns the affected projects.
    pub async fn confirm_replicas_removed(
        &self,
        host: HostId,
        ids: Vec<ReplicaId>,
        now: RunningTime,
    ) -> Result<BTreeSet<ProjectId>, StoreError> {
        self.write(Durability::Durable, ids.len(), move |db| {
            let mut delete = db.conn.prepare_cached(
                "DELETE FROM replica WHERE id = ?1 AND host_id = ?2 AND phase = 'removing' RETURNING project_id",
            )?;
            let mut projects = BTreeSet::new();
            for id in &ids {
                past_replicas::record(db.conn, id, now)?;
                let row = (id.as_str(), host.as_str());
                projects.extend(json::first(&mut delete, row, |row| json::parsed(row, 0, "project id"))?);
            }
            Ok(projects)
        })
        .await
    }

    /// Deletes the trash entries of volumes that a host has deleted as requested. Returns the affected projects.
    /// Volumes that are not being purged are kept.
    pub async fn confirm_volumes_deleted(
        &self,
        host: HostId,
        ids: Vec<VolumeId>,
    ) -> Result<BTreeSet<ProjectId>, StoreError> {
        self.write(Durability::Durable, ids.len(), move |db| {
            let mut delete = db.conn.prepare_cached(
                "DELETE FROM trash WHERE id = ?1 AND host_id = ?2 AND purging = 1 RETURNING project_id",
            )?;
            let mut projects = BTreeSet::new();
            for id in &ids {
                let row = (id.as_str(), host.as_str());
                projects.extend(json::first(&mut delete, row, |row| json::parsed(row, 0, "project id"))?);
            }
            Ok(projects)
        })
        .await
    }

    /// Returns the last address allocated on a network.
    pub async fn last_address(&self, network: NetworkId) -> Result<Option<Ipv4Addr>, StoreError> {
        self.read(move |reader| {
            let sql = "SELECT last_ip FROM network_place WHERE id = ?1";
            let row = |row: &store::sql::Row<'_>| json::parsed_optional(row, 0, "address");
            Ok(json::first(&mut reader.conn.prepare_cached(sql)?, [network.as_str()], row)?.flatten())
        })
        .await
    }
}

pub(super) fn outcome(outcome: &ItemOutcome) -> (&'static str, Option<&str>) {
    match outcome {
        ItemOutcome::Waiting => ("waiting", None),
        ItemOutcome::Done => ("done", None),
        ItemOutcome::Failed(reason) => ("failed", Some(reason)),
    }
}

/// Raises the project's version, which must be an expected one, and applies the writes.
pub(super) fn apply_all(
    db: &mut Db<'_>,
    project: &ProjectId,
    expected: &Expected,
    writes: &[ProjectWrite],
    now: RunningTime,
) -> Result<(), StoreError> {
    let sql = "UPDATE project SET version = version + 1 WHERE id = ?1 RETURNING version - 1";
    let mut update = db.conn.prepare_cached(sql)?;
    let version = json::first(&mut update, [project.as_str()], |row| Ok(row.get::<_, i64>(0)?))?;
    expected.check(store::value::unsigned(version.ok_or(StoreError::Missing("project"))?), "project")?;
    writes.iter().try_for_each(|write| apply(db, project, write, now))
}

pub(super) fn apply(
    db: &mut Db<'_>,
    project: &ProjectId,
    write: &ProjectWrite,
    now: RunningTime,
) -> Result<(), StoreError> {
    match write {
        ProjectWrite::PutNetwork(placement) => insert_network(db, placement)?,
        ProjectWrite::RemoveNetwork(id) => {
            db.conn.prepare_cached("DELETE FROM network_place WHERE id = ?1")?.execute([id.as_str()])?;
        }
        ProjectWrite::PutVolume(placement) => insert_volume(db, placement)?,
        ProjectWrite::AddReplica(replica) => insert_replica(db, project, replica)?,
        ProjectWrite::AddJob(job) => {
            insert_replica(db, project, &job.replica)?;
            let row = (json::encode(&(&job.task_id, &job.command), "job")?, job.replica.id.as_str());
            db.conn.execute("UPDATE replica SET job = $1 WHERE id = $2", row)?;
        }
        ProjectWrite::Task(write) => super::tasks::apply(db, write, now)?,
        ProjectWrite::Phase(id, phase) => {
            let sql = "UPDATE replica SET phase = ?2, phase_since = ?3 WHERE id = ?1";
            db.conn.prepare_cached(sql)?.execute((id.as_str(), phase.as_str(), now.0))?;
        }
        ProjectWrite::SetRelease(id, release) => {
            past_replicas::record(db.conn, id, now)?;
            let sql = "UPDATE replica SET release_id = ?2 WHERE id = ?1";
            db.conn.prepare_cached(sql)?.execute((id.as_str(), release.as_str()))?;
        }
        ProjectWrite::PinImage(id, scope, digest) => pin_image(db, id, scope, digest)?,
        ProjectWrite::DeleteReplica(id) => {
            past_replicas::record(db.conn, id, now)?;
            db.conn.prepare_cached("DELETE FROM replica WHERE id = ?1")?.execute([id.as_str()])?;
        }
        ProjectWrite::Item(deployment, service, result) => {
            let (status, reason) = outcome(result);
            let sql = "UPDATE deployment_item SET outcome = ?3, reason = ?4 WHERE deployment_id = ?1 AND service_id = ?2";
            db.conn.prepare_cached(sql)?.execute((deployment.0, service.as_str(), status, reason))?;
        }
        ProjectWrite::Canary(deployment, service, stages) => {
            super::transitions::raise_approval_request(db, *deployment, service, stages, now)?;
            let sql = "UPDATE deployment_item SET canary = ?3 WHERE deployment_id = ?1 AND service_id = ?2";
            db.conn.execute(sql, (deployment.0, service.as_str(), json::encode(stages, "canary")?))?;
        }
        ProjectWrite::Deployment(id, state, failure) => {
            super::transitions::advance(db, *id, *state, failure.as_ref(), now)?
        }
        ProjectWrite::Stage(id, stage) => {
            db.conn.execute("UPDATE deployment SET stage = ?2 WHERE id = ?1", (id.0, stage.as_str()))?;
        }
        ProjectWrite::Data(id, data) => super::data_steps::put(db, *id, data)?,
        ProjectWrite::SetCurrent(id, release) => super::data_steps::set_current(db, id, release.as_ref())?,
        ProjectWrite::Watch(id, watch) => {
            let sql = "UPDATE deployment SET watch_until = ?2, excused = ?3, baselines = ?4 WHERE id = ?1";
            let baselines = json::encode(&watch.baselines, "domain baselines")?;
            let excused = json::encode(&watch.excused, "deployment watch")?;
            db.conn.execute(sql, (id.0, watch.until.map(|until| until.0), excused, baselines))?;
        }
        ProjectWrite::AbandonVolume(id) => {
            db.conn.execute("DELETE FROM volume_place WHERE id = $1", [id.as_str()])?;
        }
        ProjectWrite::Adoption(adoption) => super::adoption::put(db.conn, project, adoption.as_ref())?,
        ProjectWrite::Confirm(effect) => super::sent::confirm(db.conn, project, effect)?,
        ProjectWrite::MarkVolumeForDeletion(id) => {
            trash::trash_volume(db.conn, id, &Deletion::default(), now)?
        }
        ProjectWrite::TrashVolume(id, deletion) => trash::trash_volume(db.conn, id, deletion, now)?,
        ProjectWrite::ReleaseVolume { id, is_scratch } => {
            trash::release_volume(db.conn, id, *is_scratch, now)?
        }
        ProjectWrite::RestoreVolume(placement) => trash::restore_volume(db, placement)?,
        ProjectWrite::TrashProject(trashed, deletion) => {
            trash::trash_project(db.conn, project, trashed, deletion, now)?
        }
        ProjectWrite::RestoreDomain(service, domain) => {
            super::removed_services::restore_domain(db.conn, project, service, domain)?
        }
        ProjectWrite::RestoreProject(domains) => trash::restore_project(db.conn, project, domains)?,
    }
    Ok(())
}

fn insert_network(db: &Db<'_>, placement: &NetworkPlacement) -> Result<(), StoreError> {
    let sql = "INSERT INTO network_place (id, project_id, host_id, spec, subnet) VALUES (?1, ?2, ?3, ?4, ?5)
               ON CONFLICT (id) DO UPDATE SET spec = excluded.spec";
    db.conn.prepare_cached(sql)?.execute((
        placement.id.as_str(),
        placement.project_id.as_str(),
        placement.host_id.as_str(),
        json::encode(&placement.spec, "network")?,
        placement.subnet.to_string(),
    ))?;
    Ok(())
}

pub(super) fn insert_volume(db: &Db<'_>, placement: &VolumePlacement) -> Result<(), StoreError> {
    let sql = "INSERT INTO volume_place (id, project_id, host_id, spec, doomed, created_at) VALUES (?1, ?2, ?3, ?4, ?5, ?6)
               ON CONFLICT (id) DO UPDATE SET spec = excluded.spec";
    let document = VolumeDocument { spec: placement.spec.clone(), state: placement.state.clone() };
    db.conn.prepare_cached(sql)?.execute((
        placement.id.as_str(),
        placement.project_id.as_str(),
        placement.host_id.as_str(),
        json::encode(&document, "volume")?,
        placement.pending_deletion,
        placement.created_at.0,
    ))?;
    Ok(())
}

fn insert_replica(db: &Db<'_>, project: &ProjectId, replica: &Replica) -> Result<(), StoreError> {
    let addresses: Vec<(&str, Ipv4Addr)> =
        replica.addresses.iter().map(|address| (address.network_id.as_str(), address.ip)).collect();
    db.conn
        .prepare_cached(
            "INSERT INTO replica (id, service_id, project_id, release_id, host_id, number, phase, phase_since, addresses,
             created_at) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10)",
        )?
        .execute((
            replica.id.as_str(),
            replica.service_id.as_str(),
            project.as_str(),
            replica.release_id.as_str(),
            replica.host_id.as_str(),
            replica.number,
            replica.phase.as_str(),
            replica.phase_since.0,
            json::encode(&addresses, "address")?,
            replica.created_at.0,
        ))?;
    for address in &replica.addresses {
        db.conn
            .prepare_cached("UPDATE network_place SET last_ip = ?2 WHERE id = ?1")?
            .execute((address.network_id.as_str(), address.ip.to_string()))?;
    }
    Ok(())
}

fn pin_image(db: &Db<'_>, id: &ReleaseId, scope: &str, digest: &str) -> Result<(), StoreError> {
    let mut select = db.conn.prepare_cached("SELECT spec FROM service_release WHERE id = $1")?;
    let Some(mut spec) = json::first(&mut select, [id.as_str()], |row| super::projects::spec(row, 0))? else {
        return Ok(());
    };
    spec.image_pins.entry(scope.to_owned()).or_insert_with(|| digest.to_owned());
    db.conn.execute(
        "UPDATE service_release SET spec = $1 WHERE id = $2",
        (json::encode(&spec, "release")?, id.as_str()),
    )?;
    Ok(())
}
