//! Has hosts read the schemas that `scheduler::migration` compares, and stores what they report.

use std::time::Duration;

use host_proto::Secret;
use host_proto::id::{HostId, TaskId};
use host_proto::limits::MAX_TEXT_CHARS;
use host_proto::task::backup::BackupLocation;
use host_proto::task::{JOBS, Job, JobKind, Status, schema};
use hosting_model::database::Database;
use hosting_model::hosting::{
    DataStage, DataSteps, Deployment, Phase, ProjectSnapshot, Reading, SchemaSource, Task, TaskKind,
};
use hosting_model::service::StorageKind;
use hosting_store::ProjectWrite;
use hosting_store::tasks::TaskWrite;
use model::RunningTime;
use scheduler::Presence;
use scheduler::desired::engine_volume_name;
use scheduler::migration::{due_reading, with_finding};
use scheduler::storage::directories::{locate, with_directories};
use scheduler::storage::primary_copy;
use store::StoreError;

use super::Services;
use super::tasks::new_id;

/// How long a reading may take.
const TIMEOUT_MS: u64 = 60_000;
/// How long after that its result may still arrive.
const RESULT_GRACE: Duration = Duration::from_secs(15);

/// A job that reads a schema.
struct Look {
    host: HostId,
    /// What the host's agent must support.
    feature: &'static str,
    work: JobKind,
}

/// Why nothing can be read.
#[derive(Debug, thiserror::Error)]
enum Obstacle {
    #[error("its server is not running")]
    NotRunning,
    #[error("its volume was not found")]
    NoVolume,
    #[error("its host is offline")]
    Offline,
    #[error("its host's agent is too old")]
    OldAgent,
}

fn look_at(snapshot: &ProjectSnapshot, service: &str, source: &SchemaSource) -> Result<Look, Obstacle> {
    if let SchemaSource::Files(name) = source {
        let placed = with_directories(snapshot);
        let volume = primary_copy(&placed, name).ok_or(Obstacle::NoVolume)?;
        let source = if StorageKind::of(name).is_bind_mount() {
            BackupLocation::Directory(locate(&placed, name, &volume.host_id, &[]).ok_or(Obstacle::NoVolume)?)
        } else {
            BackupLocation::Volume(engine_volume_name(&placed, volume))
        };
        return Ok(Look {
            host: volume.host_id.clone(),
            feature: schema::FEATURE,
            work: JobKind::Schema { source },
        });
    }
    let service = snapshot.service(service).ok_or(Obstacle::NotRunning)?;
    let mut replicas = snapshot.replicas_of(&service.id);
    let replica =
        replicas.find(|it| it.phase == Phase::Serving && it.is_ready()).ok_or(Obstacle::NotRunning)?;
    let database = snapshot.release_of(replica).and_then(|release| Database::running(snapshot, release));
    let command = database.and_then(|database| match source {
        SchemaSource::Login => database.login_command(),
        _ => Some(database.schema_command()),
    });
    let command = Secret::new(command.ok_or(Obstacle::NotRunning)?);
    let work = JobKind::Exec { replica_id: replica.id.clone(), command };
    Ok(Look { host: replica.host_id.clone(), feature: JOBS, work })
}

impl Services {
    /// Starts and collects the readings that are due. Returns `None` if none has changed.
    pub(super) async fn read_schemas(
        &self,
        snapshot: &ProjectSnapshot,
        deployment: &Deployment,
        now: RunningTime,
    ) -> Result<Option<(DataSteps, Vec<ProjectWrite>)>, StoreError> {
        if let Some(data) = with_finding(snapshot, deployment) {
            return Ok(Some((data, Vec::new())));
        }
        let mut data = deployment.data.clone();
        let mut writes = Vec::new();
        for check in &mut data.schemas {
            let (service, source) = (check.service.clone(), check.source.clone());
            let Some(reading) = due_reading(snapshot, deployment, check, now) else { continue };
            if let Reading::Running(id) = reading {
                *reading = self.collect_reading(id, now).await?;
                continue;
            }
            let look = match look_at(snapshot, &service, &source).and_then(|look| self.if_possible(look)) {
                Ok(Some(look)) => look,
                Ok(None) => continue,
                Err(obstacle) => {
                    *reading = Reading::Unavailable(obstacle.to_string());
                    continue;
                }
            };
            let names = [snapshot.project.name.as_str(), &service, "schema"];
            let mut task = Task::new(new_id()?, TaskKind::Schema, names, &deployment.created_by, now);
            task.host_id = Some(look.host);
            task.details.timeout_ms = TIMEOUT_MS;
            let job = Job { id: task.id.clone(), log_offset: 0, timeout_ms: TIMEOUT_MS, work: look.work };
            let start = self.start_task(&task.id, &job)?;
            *reading = Reading::Running(task.id.clone());
            writes.extend([TaskWrite::Create(Box::new(task)), start].map(ProjectWrite::Task));
        }
        if data.stage == DataStage::Inspecting {
            data.stage = data.first_stage();
        }
        Ok((data != deployment.data).then_some((data, writes)))
    }

    /// `None` while the host may be reconnecting.
    fn if_possible(&self, look: Look) -> Result<Option<Look>, Obstacle> {
        match (self.live.presence(&look.host), self.live.has_feature(&look.host, look.feature)) {
            (Presence::Offline, _) => Err(Obstacle::Offline),
            (_, Some(false)) => Err(Obstacle::OldAgent),
            (_, Some(true)) => Ok(Some(look)),
            (_, None) => Ok(None),
        }
    }

    async fn collect_reading(&self, id: &TaskId, now: RunningTime) -> Result<Reading, StoreError> {
        let Some(task) = self.store.task(id.clone()).await? else {
            return Ok(Reading::Unavailable("its task has expired".to_owned()));
        };
        let Some(outcome) = task.outcome else {
            if task.host_id.is_some_and(|host| self.live.presence(&host) == Presence::Offline) {
                return Ok(Reading::Unavailable(Obstacle::Offline.to_string()));
            }
            if now.since(task.created_at) > Duration::from_millis(TIMEOUT_MS) + RESULT_GRACE {
                return Ok(Reading::Unavailable("its host did not answer in time".to_owned()));
            }
            return Ok(Reading::Running(id.clone()));
        };
        let log = self.store.task_log(id.clone(), 0).await?;
        let log = String::from_utf8_lossy(&log);
        if outcome.status == Status::Succeeded {
            return Ok(Reading::Read(schema::parse(&log)));
        }
        let error = outcome.error.as_deref().unwrap_or(outcome.status.as_str());
        if outcome.exit_code.is_none() {
            return Ok(Reading::Unavailable(error.to_owned()));
        }
        let mut last_line = log.trim_end().lines().next_back().unwrap_or(error).to_owned();
        host_proto::trim::sanitize_line(&mut last_line, MAX_TEXT_CHARS);
        Ok(Reading::Refused(last_line))
    }
}
